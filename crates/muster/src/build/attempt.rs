//! The steps of one build: boot the VM, send the input, run BuildKit, and import its output.

use std::io::{self, BufWriter, Write};
use std::time::Duration;

use base::ErrorCode;
use frontends::render::Format;
use guest_protocol::limits::CHUNK_BYTES_MAX;
use rpc::{OpError, human};
use serde_json::json;

use super::cache::{self, Cache};
use super::network::Network;
use super::options::Options;
use super::transcript::Transcript;
use super::{Job, as_op_error};
use crate::escape::Escaping;
use crate::guest::api::Api;
use crate::guest::leased::wait_until_running;
use crate::guest::process::{Collected, Process};
use crate::requests::{CommandStartAs, Flags, ImageImport, LeaseRevoke, VmCreateAttached};
use crate::{image, terminal};

const SCRIPT: &str = include_str!("build.sh");
/// As in the script.
const CACHE_PATH: &str = "/var/lib/containerd";
const BUILDKIT_DID_NOT_START: u8 = 100;
const QUEUE_PAUSE: Duration = Duration::from_secs(1);

pub(super) struct Attempt {
    pub api: Api,
    pub options: Options,
    pub format: Format,
    pub job: Job,
    pub vm: String,
    pub lease: u64,
}

impl Attempt {
    /// The name changes only after BuildKit has succeeded, and the node has verified every layer.
    pub fn run(&self) -> anyhow::Result<()> {
        self.create_vm()?;
        wait_until_running(&self.api, &self.vm).map_err(|error| {
            let cache = cache::name(&self.job.project);
            as_op_error(error).hint(format!(
                "a build needs --build-memory-mib on the node of its cache; `muster volume delete {cache}` unties it"
            ))
        })?;
        let network = Network::of_node(&self.api)?;
        self.send_input(&network)?;
        let Job { name, source, input, .. } = &self.job;
        image::import_written(
            &self.api.client,
            &ImageImport { name, path: source, fingerprint: &input.fingerprint },
            self.format,
            |archive| {
                self.run_buildkit(&network, archive).map_err(as_op_error)?;
                // The VM shuts down during the import.
                self.api.retrying(&LeaseRevoke { lease: self.lease }).map(drop)
            },
        )?;
        Ok(())
    }

    fn create_vm(&self) -> Result<(), OpError> {
        let image = image::ensure(&self.api.client, &self.options.image, self.format).map_err(|error| {
            error.hint("builds need an image with BuildKit; --builder names one from a mirror, or one that is imported")
        })?;
        let project = &self.job.project;
        let mut has_told = false;
        loop {
            let state = cache::prepare(&self.api, project)?;
            if state != Cache::Busy {
                match self.try_create(&image, state) {
                    // Another build was quicker.
                    Err(error)
                        if error.code == ErrorCode::FailedPrecondition
                            && cache::prepare(&self.api, project)? == Cache::Busy => {}
                    outcome => return outcome,
                }
            }
            if !std::mem::replace(&mut has_told, true) {
                terminal::complain(&format!(
                    "waiting for the volume {}, which another build is using",
                    cache::name(project)
                ));
            }
            std::thread::sleep(QUEUE_PAUSE);
        }
    }

    fn try_create(&self, image: &str, cache: Cache) -> Result<(), OpError> {
        let mut flags = Flags::from_iter([
            ("cpus".into(), json!(self.options.cpus)),
            ("memory_mib".into(), json!(self.options.memory_mib)),
        ]);
        if cache == Cache::Free {
            flags.insert("volume".into(), json!([format!("{}:{CACHE_PATH}", cache::name(&self.job.project))]));
        } else {
            terminal::complain("building without the cache, whose node does not answer");
        }
        self.api
            .once(&VmCreateAttached {
                flags,
                name: &self.vm,
                image,
                owner: self.lease,
                attached: true,
                restart: "never",
                failover: "no",
            })
            .map(drop)
    }

    fn start(&self, command: &[&str]) -> anyhow::Result<Process> {
        let process = Process::new(&self.api, &self.vm)?;
        process.call(&CommandStartAs { process: process.id(), command, user: "0" })?;
        Ok(process)
    }

    fn send_input(&self, network: &Network) -> anyhow::Result<()> {
        let tar = self.start(&["/.muster/bin/tar", "-x", "-C", "/"])?;
        let (reader, writer) = io::pipe()?;
        let packed = std::thread::scope(|scope| {
            let packing = scope.spawn(|| {
                self.job.input.pack(&self.options.config, network, BufWriter::with_capacity(CHUNK_BYTES_MAX, writer))
            });
            tar.feed(reader).map(|()| packing.join().expect("packing does not panic"))
        })?;
        let mut complaints = Collected::default();
        let code = tar.drain(&mut io::sink(), &mut complaints)?;
        match packed {
            Err(error) if error.kind() != io::ErrorKind::BrokenPipe || code == 0 => Err(error.into()),
            _ if code != 0 => {
                anyhow::bail!("the context was not unpacked: {}", human::shorten(&complaints.text(), 300))
            }
            _ => Ok(()),
        }
    }

    fn run_buildkit(&self, network: &Network, archive: &mut dyn Write) -> anyhow::Result<()> {
        let arguments = self.job.input.arguments();
        let command: Vec<_> = ["/.muster/bin/sh", "-c", SCRIPT, "build"]
            .into_iter()
            .chain(arguments.iter().map(String::as_str))
            .collect();
        let logins = network.logins();
        let mut transcript =
            Transcript::new(Escaping::new(io::stderr()), self.job.input.secrets.values().chain(&logins));
        let code = self.start(&command)?.drain(archive, &mut transcript)?;
        let reason = transcript.error.unwrap_or(format!("BuildKit ended with code {code}"));
        let error = OpError::failed_precondition(human::shorten(&reason, 1_000));
        let hint = match code {
            0 => return Ok(()),
            _ if transcript.saw_full_disk => {
                format!(
                    "its disk was full; `muster volume grow {} --size SIZE` enlarges it",
                    cache::name(&self.job.project)
                )
            }
            BUILDKIT_DID_NOT_START => "BuildKit did not start; check --builder and --builder-config".to_owned(),
            _ if code == 137 || reason.ends_with("exit code: 137") => {
                "it may have run out of memory; raise --build-memory-mib".to_owned()
            }
            _ => "the step and its output are shown above".to_owned(),
        };
        Err(error.hint(hint).into())
    }
}
