//! `muster demo`: what muster does, in one command. Three nodes form a cluster, a VM boots, its console is read out of
//! Kafka by a stock client, and an app takes orders through an update and the death of a node. A query counts them.

mod counter;
mod orders;
mod query;
mod shop;

use std::io::{BufRead, BufReader};
use std::net::SocketAddr;
use std::path::PathBuf;
use std::process::{Command, Stdio};
use std::sync::mpsc::{Receiver, RecvTimeoutError, sync_channel};
use std::time::{Duration, Instant};

use anyhow::{Context, anyhow, bail};
use clap::ArgMatches;
use frontends::render::Format;
use operations::outputs::{ReportedPhase, VmPhase};
use rpc::{OpError, human};
use serde_json::{Value, json};

use self::shop::APP;
use crate::dev::{Cluster, HeldPorts, Plan, WhenTaken, api_flag, ready_fields, starting_fields};
use crate::requests::{GetClusterStatus, Request, VmCreate, VmLogsFollow, VmWait};
use crate::signals::Signals;
use crate::{remote, terminal};

/// The VM that the demo makes.
const VM: &str = "hello";
/// How long the guest's words may take to come out of Kafka.
const CONSOLE_WAIT: Duration = Duration::from_secs(60);
/// Between looks for Ctrl-C.
const LOOK_INTERVAL: Duration = Duration::from_millis(50);
/// How the reason of a VM begins that waits for a hypervisor to be installed (`compute::place`).
const NO_HYPERVISOR: &str = "no node can run VMs";
/// How long that reason must stand to be believed: in a data directory of before, the tables first say what the nodes
/// offered when they ran last, and the reason that followed from that.
const NO_HYPERVISOR_STANDS: Duration = Duration::from_secs(5);

struct Demo {
    cluster: Cluster,
    /// Dropped after the cluster, because it locks the directory.
    plan: Plan,
    told: Progress,
}

/// Tells how far the demo is.
#[derive(Clone, Copy)]
struct Progress {
    began: Instant,
    format: Format,
}

impl Progress {
    /// A line of progress; programs also get `fields`.
    fn step(self, event: &str, fields: Value, text: &str) -> anyhow::Result<()> {
        let seconds = terminal::seconds_since(self.began);
        let all = terminal::merged(json!({ "seconds": seconds, "text": text }), fields);
        terminal::tell(self.format, event, all, format!("[{seconds:5.1} s] {text}"))
    }
}

/// Runs the demo and stays until Ctrl-C, or leaves at once with `--exit`.
pub(crate) fn run(args: &ArgMatches) -> anyhow::Result<()> {
    // Catch signals first, so that Ctrl-C cannot leave the temporary directory behind.
    let signals = Signals::catch()?;
    if let Some(dir) = args.get_one::<PathBuf>("data-dir") {
        let (plan, held) = Plan::open(dir, None, WhenTaken::Move, args, signals)?;
        return start_and_show(plan, held, args);
    }
    let temporary = Temporary::make()?;
    let (plan, held) = Plan::open(&temporary.0, None, WhenTaken::Move, args, signals)?;
    start_and_show(plan, held, args)
        .with_context(|| format!("the demo failed; the logs of the nodes are in {}", temporary.keep().display()))
}

fn start_and_show(plan: Plan, held: HeldPorts, args: &ArgMatches) -> anyhow::Result<()> {
    let began = Instant::now();
    let told = Progress { began, format: remote::format(args) };
    let starting = format!("starting {} nodes in {}", plan.layout.nodes.len(), plan.dir.display());
    told.step("starting", starting_fields(&plan), &starting)?;
    let Some(cluster) = Cluster::start(&plan, held)? else { return Ok(()) };
    let ready = ready_fields(&plan, terminal::seconds_since(began));
    told.step("ready", ready, "the cluster is ready")?;
    let mut demo = Demo { plan, cluster, told };
    let stays = !args.get_flag("exit");
    let mut shown = demo.show(stays);
    if shown.is_err() && demo.plan.signals.has_come() {
        shown = Ok(());
    } else if shown.is_ok() && stays {
        terminal::tell(told.format, "running", Value::Null, "\nThe cluster keeps running. Ctrl-C stops it.")?;
        shown = demo.cluster.watch(&demo.plan.signals);
    }
    told.step("stopping", Value::Null, "stopping")?;
    demo.cluster.stop(&demo.plan.signals);
    shown
}

impl Demo {
    /// Suggests commands only if the cluster `stays` to answer them.
    fn show(&mut self, stays: bool) -> anyhow::Result<()> {
        self.create_vm()?;
        self.wait_for_vm(VM)?;
        let line = self.read_console()?;
        self.told.step("greeting", json!({ "line": line }), &format!("read from Kafka: {line}"))?;
        let server = self.show_shop()?;
        let sql = self.show_query()?;
        // Programs get the status as the node sent it.
        let spec = GetClusterStatus::spec();
        let value = self.cluster.client.value(spec, &GetClusterStatus {}.input()).map_err(told)?;
        let shown = spec.text(&value);
        let suggestions = if stays { format!("\n{}\n{sql}", self.suggestions(server)) } else { String::new() };
        let text = format!("\n$ muster status\n{shown}\n{suggestions}");
        terminal::tell(self.told.format, "status", json!({ "status": value }), text)
    }

    fn call<R: Request>(&self, request: &R) -> Result<R::Output, OpError> {
        self.cluster.client.request(request)
    }

    fn create_vm(&self) -> anyhow::Result<()> {
        match self.call(&VmCreate { name: VM }) {
            Ok(_) => self.told.step("vm", json!({ "vm": VM }), &format!("VM {VM} is created")),
            Err(error) if error.code == base::ErrorCode::AlreadyExists => {
                self.told.step("vm", json!({ "vm": VM }), &format!("VM {VM} exists already"))
            }
            Err(error) => Err(told(error)),
        }
    }

    /// Shows each change until the VM runs.
    fn wait_for_vm(&self, name: &str) -> anyhow::Result<()> {
        let items = self.cluster.client.request_stream(&VmWait { name }).map_err(told)?;
        let changes = in_background("vm.wait", items)?;
        let mut lacking: Option<(Instant, String)> = None;
        loop {
            let vm = match changes.recv_timeout(LOOK_INTERVAL) {
                Ok(item) => item.map_err(|error| anyhow!("{}", error.message))?.vm,
                Err(RecvTimeoutError::Disconnected) => return Ok(()),
                Err(RecvTimeoutError::Timeout) if self.plan.signals.came_within(Duration::ZERO) => bail!("interrupted"),
                Err(RecvTimeoutError::Timeout) => match &lacking {
                    Some((since, reason)) if since.elapsed() > NO_HYPERVISOR_STANDS => bail!("{reason}"),
                    _ => continue,
                },
            };
            // The stream ends with an error if the VM was deleted.
            let Some(vm) = vm else { continue };
            let place = vm.node.as_ref().map(|node| format!(" on {node}")).unwrap_or_default();
            let reason = human::one_line(&vm.reason);
            let phase = human::one_line(vm.phase.as_str());
            let shown = if reason.is_empty() { String::new() } else { format!(": {reason}") };
            let fields = json!({ "vm": name, "phase": phase, "node": vm.node, "reason": reason });
            self.told.step("vm", fields, &format!("VM {name} is {phase}{place}{shown}"))?;
            let is_pending = vm.phase == ReportedPhase::Known(VmPhase::Pending);
            lacking = (is_pending && reason.starts_with(NO_HYPERVISOR)).then(|| (Instant::now(), reason));
        }
    }

    /// The guest's greeting, read out of the console's topic: by kcat, or, where that is missing, by muster itself.
    fn read_console(&self) -> anyhow::Result<String> {
        let topic = format!("vm.{VM}.console");
        let fields = json!({ "topic": topic });
        let mut kcat = Command::new("kcat");
        let broker = self.plan.layout.first().kafka.to_string();
        kcat.args(["-b", &broker, "-C", "-t", &topic, "-o", "beginning", "-u", "-q"]);
        let spawned = kcat.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::null()).spawn();
        match spawned {
            Ok(mut child) => {
                self.told.step("reading", fields, &format!("reading the topic {topic} with kcat"))?;
                let out = child.stdout.take().context("kcat has no output")?;
                let lines = BufReader::new(out).lines().map_while(Result::ok);
                let found = self.find_greeting(lines);
                let _ = child.kill();
                let _ = child.wait();
                found
            }
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => {
                let text = format!("reading the topic {topic} with `muster vm logs` (kcat is not installed)");
                self.told.step("reading", fields, &text)?;
                let logs = VmLogsFollow { name: VM, follow: true };
                let items = self.cluster.client.request_stream(&logs).map_err(told)?;
                self.find_greeting(items.map_while(Result::ok).map(|item| item.line))
            }
            Err(error) => Err(error).context("cannot run kcat"),
        }
    }

    /// The line that the guest greets with, within [`CONSOLE_WAIT`].
    fn find_greeting(&self, lines: impl Iterator<Item = String> + Send + 'static) -> anyhow::Result<String> {
        let greeting = format!("hello from {VM} on ");
        let wanted = greeting.clone();
        let greetings = lines.map(|line| human::one_line(&line)).filter(move |line| line.contains(&wanted));
        let found = in_background("console", greetings.take(1))?;
        let deadline = Instant::now() + CONSOLE_WAIT;
        loop {
            match found.recv_timeout(LOOK_INTERVAL) {
                Ok(line) => return Ok(line),
                Err(RecvTimeoutError::Disconnected) => {
                    bail!("the console ended without the guest's greeting, \"{greeting}...\"")
                }
                Err(RecvTimeoutError::Timeout) if Instant::now() > deadline => {
                    bail!(
                        "the guest's greeting, \"{greeting}...\", did not arrive in Kafka within {} s",
                        CONSOLE_WAIT.as_secs()
                    )
                }
                Err(RecvTimeoutError::Timeout) if self.plan.signals.came_within(Duration::ZERO) => bail!("interrupted"),
                Err(RecvTimeoutError::Timeout) => {}
            }
        }
    }

    fn suggestions(&self, server: SocketAddr) -> String {
        let first = self.plan.layout.first();
        let (api, kafka, muster) = (api_flag(first.api), first.kafka, terminal::program());
        let console = crate::console::url(first.api);
        format!(
            "The console is at {console}\n\n\
             Things to try:\n  curl 'http://{server}/cgi-bin/order?1'\n  {muster} app scale {APP} 3 --wait{api}\n  \
             {muster} vm logs -f {VM}{api}\n  kcat -b {kafka} -C -t muster.events -o beginning -e\n  \
             echo hello | kcat -b {kafka} -P -t greetings && kcat -b {kafka} -C -t greetings -e"
        )
    }
}

/// Reads `items` on a detached thread, for a read cannot be given up: the thread ends with its source or with the process.
fn in_background<T: Send + 'static>(
    name: &str,
    mut items: impl Iterator<Item = T> + Send + 'static,
) -> anyhow::Result<Receiver<T>> {
    let (sender, receiver) = sync_channel(1);
    std::thread::Builder::new().name(name.into()).spawn(move || items.try_for_each(|item| sender.send(item)))?;
    Ok(receiver)
}

fn told(error: OpError) -> anyhow::Error {
    match error.hint {
        Some(hint) => anyhow!("{} ({hint})", error.message),
        None => anyhow!("{}", error.message),
    }
}

/// A directory that goes when the demo ends well.
struct Temporary(PathBuf);

impl Temporary {
    fn make() -> anyhow::Result<Temporary> {
        let base = std::env::temp_dir();
        let dir = (0..100u32).map(|n| base.join(format!("muster-demo-{}-{n}", std::process::id())));
        for dir in dir {
            match std::fs::create_dir(&dir) {
                Ok(()) => return Ok(Temporary(dir)),
                Err(error) if error.kind() == std::io::ErrorKind::AlreadyExists => {}
                Err(error) => return Err(error).with_context(|| format!("cannot make {}", dir.display())),
            }
        }
        bail!("cannot make a directory in {}", base.display())
    }

    fn keep(mut self) -> PathBuf {
        std::mem::take(&mut self.0)
    }
}

impl Drop for Temporary {
    fn drop(&mut self) {
        if !self.0.as_os_str().is_empty() {
            let _ = std::fs::remove_dir_all(&self.0);
        }
    }
}
