//! A guest's set-up and its program's exit, kept in the VM's directory for the next daemon. Neither outlasts the guest, so
//! neither is synced.

use std::fs::{self, OpenOptions};
use std::io::{self, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;

use compute::{ImageConfig, ImageKind, Program, VmOptions};
use guest_protocol::{Exit, File, HealthCheck, Process, Root, Secret, Setup, Volume, signal_number};

use crate::event::StartVm;
use crate::launch::LaunchError;

const SETUP_FILE: &str = "setup.cbor";
const EXIT_FILE: &str = "exit.cbor";
const STOP_GRACE_MS_DEFAULT: u64 = 10_000;

/// Replaces what an earlier start has left. Fails if the guest could not get its secrets.
pub(crate) async fn save(
    directory: &Path,
    spec: &StartVm,
    node: &str,
    clone_seed: Option<[u8; 32]>,
    secrets: &super::Secrets,
) -> Result<(), LaunchError> {
    for name in [SETUP_FILE, EXIT_FILE] {
        let _ = fs::remove_file(directory.join(name));
    }
    let Some(options) = &spec.options else { return Ok(()) };
    let setup = Setup { clone_seed, ..plan(spec, options, node)? };
    secrets.fill(setup.clone()).await?;
    write(&directory.join(SETUP_FILE), &wire::encode(&setup)).map_err(LaunchError::io("write the set-up"))
}

pub(crate) fn load(directory: &Path) -> Option<Setup> {
    wire::decode(&fs::read(directory.join(SETUP_FILE)).ok()?).ok()
}

pub(super) fn save_exit(directory: &Path, exit: &Exit) {
    if let Err(error) = write(&directory.join(EXIT_FILE), &wire::encode(exit)) {
        tracing::warn!(directory = %directory.display(), %error, "cannot record a program's exit code");
    }
}

pub(crate) fn load_exit(directory: &Path) -> Option<Exit> {
    wire::decode(&fs::read(directory.join(EXIT_FILE)).ok()?).ok()
}

/// Environments hold secrets.
fn write(path: &Path, bytes: &[u8]) -> io::Result<()> {
    OpenOptions::new().write(true).create(true).truncate(true).mode(0o600).open(path)?.write_all(bytes)
}

fn plan(spec: &StartVm, options: &VmOptions, node: &str) -> Result<Setup, LaunchError> {
    let image = options.image.as_ref().map(|image| image.config.clone()).unwrap_or_default();
    let program = options.program.clone();
    let name = &spec.name;
    let hostname = program.hostname.as_ref().unwrap_or(name);
    let identity =
        vec![format!("MUSTER_VM={name}"), format!("MUSTER_NODE={node}"), format!("MUSTER_EPOCH={}", spec.epoch.0)];
    let cluster = if options.roles.is_some() { compute::addresses::cluster_environment() } else { Vec::new() };
    let signal = program.stop_signal.as_deref().unwrap_or(&image.stop_signal);
    let stop_signal = signal_number(if signal.is_empty() { "TERM" } else { signal })
        .ok_or_else(|| LaunchError::UnknownSignal(signal.to_owned()))?;
    let arguments = arguments(&program, &image);
    let is_container = options.image.as_ref().is_some_and(|image| image.kind == ImageKind::Container);
    let seeded = (is_container && options.conventions.is_some()).then_some(true);
    let mounts = &options.disks.volumes;
    let files = program.files.into_iter().map(|file| File { path: file.path, mode: file.mode, content: file.content });
    Ok(Setup {
        hostname: hostname.clone(),
        aliases: program.aliases,
        extra_hosts: program.extra_hosts,
        folders: options.disks.folders.as_ref().map(|all| all.iter().map(|folder| folder.path.clone()).collect()),
        clone_seed: None,
        resumed: spec.is_resumed.then_some(true),
        root: match options.image.as_ref().map(|image| image.kind) {
            None => Root::Initrd,
            Some(ImageKind::Container | ImageKind::Template) => Root::Overlay,
            Some(ImageKind::System) => Root::System,
        },
        volumes: mounts
            .iter()
            .map(|mount| Volume {
                path: mount.path.clone(),
                read_only: mount.read_only,
                seeded: seeded.filter(|_| mount.nocopy.is_none()),
            })
            .collect(),
        program: Process {
            arguments,
            env: [vec![format!("HOSTNAME={hostname}")], image.env, cluster, program.env, identity].concat(),
            user: program.user.unwrap_or(image.user),
            workdir: program.workdir.unwrap_or(image.workdir),
        },
        files: files.collect(),
        secrets: program.secrets.map(|secrets| {
            secrets
                .into_iter()
                .map(|it| Secret { name: it.name, variable: it.variable, file: it.file, value: Vec::new() })
                .collect()
        }),
        attached: program.attached,
        stop_signal,
        stop_grace_ms: program.stop_grace_ms.unwrap_or(STOP_GRACE_MS_DEFAULT),
        pid_1: program.pid_1,
        health: options.health_check().map(|check| HealthCheck {
            only_reports: program.health.is_none().then_some(true),
            command: check.command.clone(),
            interval_ms: check.interval_ms,
            timeout_ms: check.timeout_ms,
            retries: check.retries,
            start_period_ms: check.start_period_ms,
        }),
    })
}

pub(crate) fn random_seed() -> Result<[u8; 32], LaunchError> {
    let mut seed = [0; 32];
    getrandom::fill(&mut seed)
        .map_err(|error| io::Error::other(error.to_string()))
        .map_err(LaunchError::io("get random bytes"))?;
    Ok(seed)
}

/// As with Docker, another entrypoint also discards the image's command.
fn arguments(program: &Program, image: &ImageConfig) -> Vec<String> {
    let command =
        if program.entrypoint.is_none() && program.command.is_empty() { &image.command } else { &program.command };
    program.entrypoint.as_ref().unwrap_or(&image.entrypoint).iter().chain(command).cloned().collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_vm_from_before_version_4_gets_neither_the_images_check_nor_its_files() {
        let check = compute::HealthCheck {
            command: "true".into(),
            interval_ms: 1,
            timeout_ms: 1,
            retries: 1,
            start_period_ms: 0,
        };
        let config = ImageConfig { health: Some(Box::new(check)), ..ImageConfig::default() };
        let image = compute::ImageRef { digest: String::new(), kind: ImageKind::Container, bytes: 1, config };
        let mut options = VmOptions { image: Some(image), ..VmOptions::default() };
        options.disks.volumes.push(compute::VolumeMount {
            name: "a".into(),
            id: 1,
            path: "/a".into(),
            read_only: false,
            nocopy: None,
        });
        let start = StartVm {
            id: base::VmId(1),
            name: "web".into(),
            epoch: base::VmEpoch(1),
            incarnation: base::VmIncarnation(1),
            cpus: 1,
            memory_mib: 128,
            image: "box".into(),
            options: None,
            lease: compute::VmLease::Unlimited,
            cluster_version: base::ClusterVersion::NEWEST,
            is_resumed: false,
            volumes: Vec::new(),
            mobility: None,
        };
        for conventions in [None, Some(compute::Conventions::Docker)] {
            let setup = plan(&start, &VmOptions { conventions, ..options.clone() }, "node1").unwrap();
            assert_eq!([setup.health.is_some(), setup.volumes[0].seeded.is_some()], [conventions.is_some(); 2]);
        }
    }

    #[test]
    fn settings_override_the_images_entrypoint_and_command() {
        let words = |text: &str| text.split_whitespace().map(str::to_owned).collect::<Vec<_>>();
        let image = ImageConfig { entrypoint: words("init"), command: words("serve"), ..ImageConfig::default() };
        for (entrypoint, command, expect) in
            [(None, "", "init serve"), (None, "ls", "init ls"), (Some("sh"), "", "sh"), (Some(""), "ls", "ls")]
        {
            let program = Program { entrypoint: entrypoint.map(words), command: words(command), ..Program::default() };
            assert_eq!(arguments(&program, &image), words(expect));
        }
    }
}
