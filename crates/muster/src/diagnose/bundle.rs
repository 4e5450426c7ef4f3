//! `muster debug bundle`. It asks only for what is listed here, and redacts all of it.

use std::fs::{File, OpenOptions};
use std::io::{Read, Seek, SeekFrom};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use anyhow::{Context, ensure};
use clap::ArgMatches;
use flate2::Compression;
use flate2::write::GzEncoder;
use operations::limits::{BUNDLE_EVENTS_MAX, RECENT_LOG_BYTES_MAX};
use operations::outputs::{ClusterStatus, RecordView};
use operations::{Diagnosis, redact};
use ports::NodeReport;
use rpc::{OpError, human};
use serde_json::{Value, json};

use super::{doctor, host_config, names_a_host};
use crate::client::Client;
use crate::requests::{GetClusterStatus, Request, decode, spec};
use crate::{activity, remote, service, terminal};

/// None of these returns records, values of keys, credentials, or the settings of a VM.
const OPERATIONS: &[&str] = &[
    "access.status",
    "backup.status",
    "cluster.consensus",
    "cluster.doctor",
    "cluster.settings",
    "cluster.version",
    "group.list",
    "image.list",
    "node.peers",
    "process.list",
    "replica.list",
    "task.list",
    "tls.status",
    "topic.list",
    "vm.list",
    "volume.list",
];
const CALLS_AT_ONCE: usize = 16;
/// Without a leader, the events cannot be read.
const EVENTS_WITHIN: Duration = Duration::from_secs(20);
const ROOT: &str = "muster-bundle";

pub(super) fn run(args: &ArgMatches) -> anyhow::Result<()> {
    let now_s = SystemTime::UNIX_EPOCH.elapsed().map_or(0, |time| time.as_secs());
    let path = args.get_one::<PathBuf>("file").cloned().unwrap_or_else(|| format!("{ROOT}-{now_s}.tar.gz").into());
    let logs = args.get_many::<PathBuf>("log").into_iter().flatten();
    let logs = logs.map(|log| end_of(log).with_context(|| format!("cannot read {}", log.display())));
    let logs = logs.collect::<anyhow::Result<Vec<_>>>()?;
    let file = OpenOptions::new().write(true).create_new(true).mode(0o600).open(&path);
    let file = file.with_context(|| format!("cannot create {}", path.display()))?;
    crate::sudo::hand_to_caller(&file);
    let archive = tar::Builder::new(GzEncoder::new(file, Compression::default()));
    let bundle = Bundle { archive, now_s, files: 0, missing: Vec::new() };
    let (files, missing) = bundle.fill(args, &logs).map_err(|error| {
        let _ = std::fs::remove_file(&path);
        error.context(format!("cannot write {}", path.display()))
    })?;
    let mut text: String = missing.iter().map(|what| format!("missing: {}\n", human::one_line(what))).collect();
    text += &format!("wrote {}: {files} files, with names and addresses but no secrets", path.display());
    let fields = json!({ "file": path.display().to_string(), "files": files, "missing": missing });
    terminal::tell(remote::format(args), "written", fields, text)
}

struct Bundle {
    archive: tar::Builder<GzEncoder<File>>,
    now_s: u64,
    files: usize,
    /// What could not be collected, each with the reason.
    missing: Vec<String>,
}

impl Bundle {
    /// Returns the number of files, and what is missing.
    fn fill(mut self, args: &ArgMatches, logs: &[String]) -> anyhow::Result<(usize, Vec<String>)> {
        let client = remote::diagnosing_client(args).with_stream_limit(EVENTS_WITHIN);
        let answered = !args.get_flag("local") && activity::during("collecting", || self.cluster(&client))?;
        if !answered || names_a_host(args) {
            self.host(args)?;
        }
        for (number, log) in (1..).zip(logs) {
            self.text(&format!("local/{number}.log"), log)?;
        }
        match service::journal() {
            Some(Ok(journal)) => self.text("local/journal.log", &journal)?,
            Some(Err(error)) => self.miss("the journal", &format!("{error:#}")),
            None => {}
        }
        let about =
            json!({ "version": env!("CARGO_PKG_VERSION"), "time_ms": self.now_s * 1_000, "missing": self.missing });
        self.json("bundle.json", about)?;
        self.archive.into_inner()?.finish()?.sync_all()?;
        Ok((self.files, self.missing))
    }

    /// Returns whether a node answered.
    fn cluster(&mut self, client: &Client) -> anyhow::Result<bool> {
        let status = match ask(client, "cluster.status", json!({})) {
            Ok(status) => status,
            Err(error) => {
                self.miss("the cluster", &error.message);
                return Ok(false);
            }
        };
        let mut calls: Vec<_> = OPERATIONS.iter().map(|operation| (*operation, json!({}))).collect();
        calls.push(("topic.consume", json!({ "name": metadata::EVENTS_TOPIC, "tail": BUNDLE_EVENTS_MAX })));
        match decode::<ClusterStatus>(GetClusterStatus::spec(), &status) {
            Ok(status) => calls.extend(status.nodes.iter().map(|node| ("node.report", json!({ "name": node.name })))),
            Err(error) => self.miss("the nodes' reports", &error.message),
        }
        self.json("cluster/cluster.status.json", status)?;
        for calls in calls.chunks(CALLS_AT_ONCE) {
            let answers: Vec<_> = std::thread::scope(|scope| {
                let start =
                    |(operation, input): (&'static str, Value)| scope.spawn(move || ask(client, operation, input));
                let asking: Vec<_> = calls.iter().cloned().map(start).collect();
                asking.into_iter().map(|thread| thread.join().expect("a call does not panic")).collect()
            });
            for ((operation, input), answer) in calls.iter().zip(answers) {
                let name = input["name"].as_str().unwrap_or_default();
                match answer {
                    Ok(answer) => self.answer(operation, name, answer)?,
                    Err(error) => self.miss(format!("{operation} {name}").trim_end(), &error.message),
                }
            }
        }
        Ok(true)
    }

    fn answer(&mut self, operation: &str, name: &str, answer: Value) -> anyhow::Result<()> {
        match operation {
            "node.report" => {
                let report: NodeReport = decode(spec(operation), &answer)?;
                for (file, text) in &report.files {
                    self.text(&format!("nodes/{}/{}", file_name(name), file_name(file)), text)?;
                }
                Ok(())
            }
            "topic.consume" => {
                let event = |record: &Value| {
                    let record: RecordView = decode(spec(operation), record).ok()?;
                    serde_json::from_str::<Value>(&record.value?).ok()
                };
                self.json("cluster/events.json", answer.as_array().into_iter().flatten().filter_map(event).collect())
            }
            _ => self.json(&format!("cluster/{operation}.json"), answer),
        }
    }

    fn host(&mut self, args: &ArgMatches) -> anyhow::Result<()> {
        let Ok(config) = host_config(args, None) else {
            // The error quotes the line, which may hold a mistyped token.
            self.miss("this host", "its configuration cannot be read; `muster doctor` with the same options says why");
            return Ok(());
        };
        node::describe_host(&config).iter().try_for_each(|(name, text)| self.text(&format!("local/{name}"), text))?;
        self.json("local/doctor.json", json!(Diagnosis::new(doctor::examine(&config)?)))
    }

    fn miss(&mut self, what: &str, reason: &str) {
        self.missing.push(format!("{what}: {}", redact(reason)));
    }

    fn json(&mut self, name: &str, mut value: Value) -> anyhow::Result<()> {
        redact_texts(&mut value);
        self.append(name, &format!("{value:#}\n"))
    }

    fn text(&mut self, name: &str, text: &str) -> anyhow::Result<()> {
        self.append(name, &redact(text))
    }

    fn append(&mut self, name: &str, redacted: &str) -> anyhow::Result<()> {
        let mut header = tar::Header::new_gnu();
        header.set_size(redacted.len() as u64);
        header.set_mode(0o600);
        header.set_mtime(self.now_s);
        self.files += 1;
        Ok(self.archive.append_data(&mut header, format!("{ROOT}/{name}"), redacted.as_bytes())?)
    }
}

/// All pages, from the node's own copy where that saves waiting for a leader.
fn ask(client: &Client, operation: &str, mut input: Value) -> Result<Value, OpError> {
    let spec = spec(operation);
    if spec.fields().any(|(field, _)| field == "stale") {
        input["stale"] = true.into();
    }
    frontends::pages::whole(spec, &input, client.value(spec, &input)?, |input| client.value(spec, input))
}

fn redact_texts(value: &mut Value) {
    match value {
        Value::String(text) => *text = redact(text),
        Value::Array(items) => items.iter_mut().for_each(redact_texts),
        Value::Object(fields) => fields.values_mut().for_each(redact_texts),
        _ => {}
    }
}

/// A name that a node has chosen, as one part of a path.
fn file_name(name: &str) -> String {
    name.replace(|c: char| !c.is_ascii_alphanumeric() && !"-.".contains(c), "_").replace("..", "_")
}

/// The last whole lines of a file.
fn end_of(path: &Path) -> anyhow::Result<String> {
    let about = path.metadata()?;
    ensure!(about.is_file(), "it is not a regular file");
    let mut file = File::open(path)?;
    let mut bytes = Vec::new();
    // Secrets in UTF-16 are found only after decoding. The first two bytes tell the encoding.
    (&file).take(2).read_to_end(&mut bytes)?;
    let skipped = about.len().saturating_sub(RECENT_LOG_BYTES_MAX as u64).next_multiple_of(2);
    file.seek(SeekFrom::Start(skipped + 2))?;
    file.take(RECENT_LOG_BYTES_MAX as u64).read_to_end(&mut bytes)?;
    let text = rpc::decode_text(&bytes).replace("\r\n", "\n").replace('\r', "\n");
    Ok(if skipped == 0 { &text } else { text.split_once('\n').map_or("", |(_, whole)| whole) }.to_owned())
}
