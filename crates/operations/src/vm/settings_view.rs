//! The settings of a VM as `vm.inspect` shows them: without the values of variables, the content of files and cloud-init
//! data, which may be secrets.

use std::collections::BTreeMap;

use compute::{Restart, VmOptions};
use rpc::human::{bytes, duration};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::program::variable_name;
use crate::image::health_check;

/// Named as in `vm.create`; null or empty where the default applies.
#[derive(Serialize, Deserialize, JsonSchema)]
pub struct SettingsView {
    image_digest: Option<String>,
    entrypoint: Option<Vec<String>>,
    command: Vec<String>,
    /// The command in one line.
    command_line: String,
    /// Names only.
    env: Vec<String>,
    /// Paths only.
    files: Vec<String>,
    /// Names only.
    secret: Vec<String>,
    user: Option<String>,
    workdir: Option<String>,
    stop_signal: Option<String>,
    stop_grace: Option<String>,
    health_check: Option<String>,
    pid_1: Option<bool>,
    hostname: Option<String>,
    restart: String,
    node_label: BTreeMap<String, String>,
    spread: Option<String>,
    pub publish: Vec<String>,
    egress: Option<Vec<String>>,
    #[serde(default)]
    role: Vec<String>,
    pub volume: Vec<String>,
    #[serde(default)]
    folder: Vec<String>,
    #[serde(default)]
    add_host: Vec<String>,
    keep_root: Option<bool>,
    root_size: Option<String>,
    cpu_percent: Option<u32>,
    io_rate: Option<String>,
    iops: Option<u64>,
    /// Its size.
    cloud_init: Option<String>,
    owner: Option<u64>,
}

impl SettingsView {
    pub(crate) fn new(options: VmOptions) -> SettingsView {
        let health_check = options.health_check().map(health_check);
        let VmOptions { image, program, network, disks, policy, limits, cloud_init, roles, conventions: _ } = options;
        let size = |size: u64| bytes(size as usize);
        SettingsView {
            image_digest: image.map(|image| image.digest),
            entrypoint: program.entrypoint,
            command_line: program.command.iter().map(|word| quoted(word)).collect::<Vec<_>>().join(" "),
            command: program.command,
            env: program.env.iter().map(|variable| variable_name(variable).to_owned()).collect(),
            files: program.files.into_iter().map(|file| file.path).collect(),
            secret: program.secrets.iter().flatten().map(ToString::to_string).collect(),
            user: program.user,
            workdir: program.workdir,
            stop_signal: program.stop_signal,
            stop_grace: program.stop_grace_ms.map(duration),
            health_check,
            pid_1: program.pid_1,
            hostname: program.hostname,
            restart: match policy.restart {
                Restart::OnFailure => "on-failure",
                Restart::Always => "always",
                Restart::Never => "never",
            }
            .into(),
            node_label: policy.labels,
            spread: policy.spread,
            publish: network.publish.iter().map(ToString::to_string).collect(),
            egress: network.egress.map(|rules| if rules.is_empty() { vec!["none".to_owned()] } else { rules }),
            role: super::roles::texts(roles.as_deref()),
            volume: disks.volumes.iter().map(ToString::to_string).collect(),
            folder: disks.folders().iter().map(ToString::to_string).collect(),
            add_host: program.extra_hosts.iter().flatten().map(|(name, address)| format!("{name}={address}")).collect(),
            keep_root: disks.keep_root.then_some(true),
            root_size: disks.root_bytes.map(size),
            cpu_percent: limits.cpu_percent,
            io_rate: limits.io_bytes_per_second.map(size),
            iops: limits.io_operations_per_second,
            cloud_init: cloud_init.map(|data| bytes(data.len())),
            owner: policy.owner,
        }
    }
}

/// As a shell would need it.
pub(crate) fn quoted(word: &str) -> String {
    let plain = !word.is_empty() && word.chars().all(|c| c.is_alphanumeric() || "-_./:=,+@%".contains(c));
    if plain { word.to_owned() } else { format!("'{}'", word.replace('\'', r"'\''")) }
}
