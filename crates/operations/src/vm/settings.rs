//! The settings that `vm.create` and `vm.update` share. What is not given stays as it is.

use std::collections::BTreeMap;

use base::limits::VM_CPUS_EMULATED_MAX;
use compute::limits::VM_SETTINGS_BYTES_MAX;
use compute::{ImageKind, Network, Restart, VmOptions, VmSpec};
use metadata::Metadata;
use ports::Ports;
use rpc::{FollowUp, Local, OpError, Operation, Role};
use schemars::JsonSchema;
use serde::Deserialize;

use super::program::ProgramSettings;
use super::references;
use crate::common::find_node;

const MINIMAL_MEMORY_MIB: u64 = 128;
const ROOT_BYTES_MIN: u64 = 16 << 20;
const IO_RATE_MIN: u64 = 1 << 20;
/// Of a root disk, and of an I/O rate.
const SIZE_BYTES_MAX: u64 = 8 << 40;
/// Of all labels together: they are repeated in the reason for each node.
const LABELS_BYTES_MAX: usize = 512;

const SHORT: &[(&str, char)] = &[
    ("cpus", 'c'),
    ("memory_mib", 'm'),
    ("env", 'e'),
    ("user", 'u'),
    ("workdir", 'w'),
    ("publish", 'p'),
    ("volume", 'v'),
];
const LOCAL: &[(&str, Local)] = &[("env", Local::Environment), ("files", Local::Files), ("cloud_init", Local::Text)];

#[derive(Deserialize, JsonSchema)]
pub(crate) struct Settings {
    /// The image to boot; by default `minimal`. The command line also takes a path or a reference such as `nginx:1.27`.
    #[schemars(length(min = 1, max = 255))]
    image: Option<String>,
    /// Start as a clone of this template, in place of booting an image.
    #[schemars(length(min = 1, max = 255))]
    template: Option<String>,
    /// Virtual CPUs; by default 1.
    #[schemars(range(min = 1, max = 256))]
    cpus: Option<u32>,
    /// Guest memory in MiB; by default 128 for `minimal`, 256 for a container image, 1024 for a whole system.
    #[schemars(range(min = 80))]
    memory_mib: Option<u64>,
    /// Run it only on this node, given by name or id.
    node: Option<String>,
    #[serde(flatten)]
    program: ProgramSettings,
    /// When to start it again after it has ended; by default on failure, and always for an app.
    restart: Option<RestartPolicy>,
    /// Whether it is started elsewhere when its node is lost, and paused while that node is cut off; by default yes.
    failover: Option<Failover>,
    /// Run it only on nodes with these labels.
    node_label: Option<BTreeMap<String, String>>,
    /// Keep VMs with this same name apart, in different zones and on different nodes, as far as possible. For an app:
    /// `preferred` (the default) or `required`.
    #[schemars(length(min = 1, max = 63))]
    spread: Option<String>,
    /// Ports of its node (for an app, of every node) that lead to the guest, each `[ADDRESS:]PORT:GUEST_PORT[/udp]`;
    /// by default on 127.0.0.1.
    publish: Option<Vec<String>>,
    /// What it may connect to: `all` (the default), `none`, or a list of destinations.
    egress: Option<Vec<String>>,
    /// Let it use Kafka and the API of this cluster, with these roles: each `ROLE[:PREFIX]`, or `none` for ACLs alone.
    #[schemars(length(max = 32))]
    role: Option<Vec<String>>,
    /// Volumes to mount, each `NAME:/PATH[:ro]`. Local ones tie the VM to their node, except in a live move. With `:nocopy`, a new one does not get the image's files.
    volume: Option<Vec<String>>,
    /// Read-only folders, each `IMAGE:/PATH`; the command line also takes `./FOLDER:/PATH`. One at the path of a new volume fills it.
    folder: Option<Vec<String>>,
    /// Keep the root disk from one start to the next. This ties the VM to its node, except in a live move.
    keep_root: Option<bool>,
    /// Size of the root disk, such as `20G`.
    root_size: Option<String>,
    /// Limit of its CPU time, in percent of one core.
    #[schemars(range(min = 1, max = 25_600))]
    cpu_percent: Option<u32>,
    /// Limit of the bytes that it reads and writes per second, such as `50M`.
    io_rate: Option<String>,
    /// Limit of its disk operations per second.
    #[schemars(range(min = 10, max = 10_000_000))]
    iops: Option<u64>,
    /// User data for cloud-init, for an image of a whole system.
    cloud_init: Option<String>,
}

#[derive(Clone, Copy, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
enum RestartPolicy {
    OnFailure,
    Always,
    Never,
}

#[derive(Clone, Copy, PartialEq, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
enum Failover {
    Yes,
    No,
}

/// How the command line takes these settings.
pub(crate) fn with_flags(operation: Operation<Ports>) -> Operation<Ports> {
    let wait = FollowUp { flag: "wait", operation: "vm.wait", help: "Wait until it runs, showing its progress" };
    with_setting_flags(operation).follow_up(wait)
}

/// The same without `--wait`.
pub(crate) fn with_setting_flags(operation: Operation<Ports>) -> Operation<Ports> {
    operation.trailing("command").short(SHORT).local(LOCAL)
}

/// The options of a VM for which none were given.
pub(crate) fn default_options() -> Box<VmOptions> {
    let policy = compute::Policy { failover: true, ..Default::default() };
    Box::new(VmOptions { policy, ..VmOptions::default() })
}

pub(crate) fn default_spec(options: Box<VmOptions>) -> VmSpec {
    VmSpec { cpus: 1, memory_mib: MINIMAL_MEMORY_MIB, image: "minimal".into(), node: None, options: Some(options) }
}

pub(crate) fn default_memory_mib(spec: &VmSpec) -> u64 {
    match spec.options.as_deref().and_then(image_kind) {
        None => MINIMAL_MEMORY_MIB,
        Some(ImageKind::Container) => 256,
        Some(ImageKind::System) => 1_024,
        Some(ImageKind::Template) => {
            spec.options.as_deref().and_then(VmOptions::template).map_or(0, |it| it.memory_mib)
        }
    }
}

impl Settings {
    /// Whoever controls a VM can read its image, volumes and secrets, so naming them requires a role for each.
    pub fn authorize(&self, call: &rpc::Call<ports::Ports>, metadata: &Metadata) -> Result<(), OpError> {
        let volumes = self.volume.iter().flatten().filter_map(|mount| mount.split(':').next());
        volumes
            .chain(self.program.secrets())
            .try_for_each(|name| rpc::require(&call.principal, Role::Operator, name))?;
        let folders = self.folder.iter().flatten().map(|text| references::folder_image(text));
        self.image
            .iter()
            .chain(&self.template)
            .map(String::as_str)
            .chain(folders)
            .try_for_each(|image| crate::image::authorize(call, metadata, image))
    }

    /// The warning for a clone that may connect anywhere, although the VM that its programs come from could not.
    pub fn open_clone_warning(&self, metadata: &Metadata, current: Option<&VmSpec>) -> Option<String> {
        let name = self.template.as_ref().or(self.image.as_ref())?;
        let template = metadata.images.get(name)?.image.config.template.as_ref()?;
        let has_rules = current.and_then(|spec| spec.options.as_ref()).is_some_and(|it| it.network.egress.is_some());
        (template.had_egress_rules == Some(true) && self.egress.is_none() && !has_rules).then(|| {
            format!(
                "template {name} was saved from a VM with egress rules, but its clones may connect anywhere; give `--egress none` or \
                 rules, or `--egress all` if you mean that"
            )
        })
    }

    /// Whether the guest is explicitly allowed to connect anywhere.
    pub fn allows_all_egress(&self) -> bool {
        self.egress.as_deref().is_some_and(|rules| !rules.is_empty() && Network::parse_egress(rules) == Ok(None))
    }

    /// The secrets and volumes that these settings name and the cluster lacks, such as `secret db-password`.
    pub fn missing(&self, metadata: &Metadata) -> Vec<String> {
        let secrets = self.program.secrets().filter(|name| !metadata.secrets.contains_key(*name));
        let volumes = self.volume.iter().flatten().filter_map(|mount| mount.split(':').next());
        let volumes = volumes.filter(|name| !metadata.volumes.contains_key(*name));
        secrets.map(|name| format!("secret {name}")).chain(volumes.map(|name| format!("volume {name}"))).collect()
    }

    /// Whether `setting` gets a value that is checked against the current one, which must not be unset first.
    pub fn replaces(&self, setting: &str) -> bool {
        match setting {
            "egress" => self.egress.is_some(),
            "root-size" | "root_size" => self.root_size.is_some(),
            _ => false,
        }
    }

    /// The specification of a new VM.
    pub fn create(self, metadata: &Metadata, mut options: Box<VmOptions>) -> Result<VmSpec, OpError> {
        options.conventions =
            (metadata.cluster_version >= base::ClusterVersion::V4).then_some(compute::Conventions::Docker);
        let memory_mib = self.memory_mib;
        let spec = self.apply(metadata, default_spec(options))?;
        Ok(VmSpec { memory_mib: memory_mib.unwrap_or(default_memory_mib(&spec)), ..spec })
    }

    /// `spec` with these settings.
    pub fn apply(self, metadata: &Metadata, mut spec: VmSpec) -> Result<VmSpec, OpError> {
        let mut options = spec.options.take().unwrap_or_else(default_options);
        if let Some(name) = &self.template {
            if self.image.as_ref().is_some_and(|image| image != name) {
                return Err(OpError::field("template", "cannot be combined with an image"));
            }
            crate::template::find(metadata, name)?;
        }
        if let Some(image) = self.image.as_ref().or(self.template.as_ref()) {
            options.image = crate::image::resolve(metadata, image)?;
            spec.image.clone_from(image);
        }
        if let Some(node) = &self.node {
            spec.node = Some(find_node(metadata, node)?);
        }
        if let Some(template) = options.template() {
            spec.cpus = template.cpus;
            spec.memory_mib = template.memory_mib;
        }
        set(&mut spec.cpus, self.cpus);
        set(&mut spec.memory_mib, self.memory_mib);
        check_cpus(metadata, &spec)?;
        self.apply_policy(&mut options.policy)?;
        self.apply_devices(metadata, &mut options)?;
        set(&mut options.roles, self.role.as_deref().map(super::roles::parse).transpose()?);
        self.program.apply(&mut options.program)?;
        set(&mut options.cloud_init, self.cloud_init.map(Some));
        check_whole(&options)?;
        spec.options = Some(options);
        crate::template::check_clone(&spec)?;
        let is_replicated =
            |mount: &compute::VolumeMount| metadata.volumes.get(&mount.name).is_some_and(|it| it.replicas() > 1);
        let tie = spec.no_failover(compute::LEASE_NODES_MIN, is_replicated);
        match tie.filter(|_| self.failover == Some(Failover::Yes)) {
            Some(tie) => Err(OpError::field("failover", format!("is not possible for this VM: {tie}"))),
            None => Ok(spec),
        }
    }

    fn apply_policy(&self, policy: &mut compute::Policy) -> Result<(), OpError> {
        let restart = self.restart.map(|restart| match restart {
            RestartPolicy::OnFailure => Restart::OnFailure,
            RestartPolicy::Always => Restart::Always,
            RestartPolicy::Never => Restart::Never,
        });
        set(&mut policy.restart, restart);
        set(&mut policy.failover, self.failover.map(|failover| failover == Failover::Yes));
        set(&mut policy.labels, self.node_label.clone());
        set(&mut policy.spread, self.spread.clone().map(Some));
        let bytes: usize = policy.labels.iter().map(|(key, value)| key.len() + value.len()).sum();
        if bytes > LABELS_BYTES_MAX || policy.labels.contains_key("") {
            let problem = format!("must be KEY=VALUE, at most {LABELS_BYTES_MAX} bytes in all");
            return Err(OpError::field("node_label", problem));
        }
        Ok(())
    }

    fn apply_devices(&self, metadata: &Metadata, options: &mut VmOptions) -> Result<(), OpError> {
        let refused = |field| move |reason| OpError::field(field, format!("is refused: {reason}"));
        if let Some(ports) = &self.publish {
            options.network.publish = Network::parse_publish(ports).map_err(refused("publish"))?;
        }
        match self.egress.as_deref() {
            // A list that a program has filtered down to nothing must not open everything.
            Some([]) => options.network.egress = Some(Vec::new()),
            Some(rules) => {
                let rules = Network::parse_egress(rules).map_err(refused("egress"))?;
                let before = options.network.egress.as_deref().unwrap_or_default();
                super::egress::check_new(metadata, before, rules.as_deref().unwrap_or_default())?;
                options.network.egress = rules;
            }
            None => {}
        }
        if let Some(mounts) = &self.volume {
            options.disks.volumes = references::volumes(metadata, mounts)?;
        }
        if let Some(mounts) = &self.folder {
            options.disks.folders = references::folders(metadata, mounts)?;
        }
        if let Some(text) = &self.root_size {
            let bytes = size("root_size", text, ROOT_BYTES_MIN)?;
            let is_kept = options.disks.keep_root && self.keep_root != Some(false);
            if is_kept && bytes < options.disks.root_bytes.unwrap_or(compute::ROOT_BYTES_DEFAULT) {
                return Err(OpError::field("root_size", "is refused: a kept root disk cannot shrink")
                    .hint("`--unset keep-root` discards that disk"));
            }
            options.disks.root_bytes = Some(bytes);
        }
        if let Some(text) = &self.io_rate {
            options.limits.io_bytes_per_second = Some(size("io_rate", text.trim_end_matches("/s"), IO_RATE_MIN)?);
        }
        set(&mut options.disks.keep_root, self.keep_root);
        set(&mut options.limits.cpu_percent, self.cpu_percent.map(Some));
        set(&mut options.limits.io_operations_per_second, self.iops.map(Some));
        Ok(())
    }
}

pub(crate) fn set<T>(setting: &mut T, given: Option<T>) {
    if let Some(given) = given {
        *setting = given;
    }
}

/// An error that quotes the beginning of what was given.
pub(crate) fn must_be(field: &str, what: &str, given: &str) -> OpError {
    OpError::field(field, format!("must be {what}, is \"{}\"", rpc::human::shorten(given, 80)))
}

fn size(field: &str, text: &str, least: u64) -> Result<u64, OpError> {
    let what = format!("a size with its unit, from {}M to {}T", least >> 20, SIZE_BYTES_MAX >> 40);
    rpc::parse_size(text)
        .filter(|bytes| (least..=SIZE_BYTES_MAX).contains(bytes))
        .ok_or_else(|| must_be(field, &what, text))
}

/// Whether the settings or the image name a program. A whole system and a template bring their own, which does not count here.
pub(crate) fn names_a_program(options: &VmOptions) -> bool {
    let image = options.image.as_ref().filter(|image| image.kind == ImageKind::Container).map(|image| &image.config);
    // A manifest is planned before its images are pulled.
    let is_unknown = options.image.as_ref().is_some_and(|image| image.bytes == 0);
    let of_image =
        is_unknown || image.is_some_and(|config| !config.command.is_empty() || !config.entrypoint.is_empty());
    !options.program.command.is_empty()
        || options.program.entrypoint.as_ref().map_or(of_image, |words| !words.is_empty())
}

fn image_kind(options: &VmOptions) -> Option<ImageKind> {
    options.image.as_ref().map(|image| image.kind)
}

/// Refuses settings that would have no effect with that image, and too many of them.
fn check_whole(options: &VmOptions) -> Result<(), OpError> {
    if options.program.pid_1.is_some() && image_kind(options) == Some(ImageKind::System) {
        return Err(OpError::field("pid_1", "is not possible in a whole system, which has its own init"));
    }
    if options.program.hostname.is_some() && image_kind(options) == Some(ImageKind::System) {
        return Err(OpError::field("hostname", "is set by cloud-init in a whole system"));
    }
    for (field, is_set) in
        [("folder", options.disks.folders.is_some()), ("add_host", options.program.extra_hosts.is_some())]
    {
        if is_set && image_kind(options) == Some(ImageKind::System) {
            return Err(OpError::field(field, "is not possible in a whole system; use cloud-init"));
        }
    }
    if options.cloud_init.is_some() && image_kind(options) != Some(ImageKind::System) {
        return Err(OpError::field("cloud_init", "needs the image of a whole system"));
    }
    if options.image.is_none() && (options.disks.keep_root || options.disks.root_bytes.is_some()) {
        let field = if options.disks.keep_root { "keep_root" } else { "root_size" };
        return Err(OpError::field(field, "needs another image: `minimal` has no root disk"));
    }
    let bytes = wire::encode(options).len();
    if bytes > VM_SETTINGS_BYTES_MAX {
        let message = format!(
            "the VM's files and settings have {} KiB; the limit is {} KiB",
            bytes.div_ceil(1 << 10),
            VM_SETTINGS_BYTES_MAX >> 10
        );
        return Err(OpError::new(base::ErrorCode::TooLarge, message)
            .hint("put large files into the image, a folder or a volume"));
    }
    Ok(())
}

/// Refuses more CPUs than a VM can have on the nodes that could run it.
fn check_cpus(metadata: &Metadata, spec: &VmSpec) -> Result<(), OpError> {
    let mut hosts = metadata.nodes.values().filter(|record| spec.node.is_none_or(|node| node == record.member.node));
    if spec.cpus <= VM_CPUS_EMULATED_MAX || hosts.any(|record| record.member.capabilities.accelerator != "tcg") {
        return Ok(());
    }
    let problem = format!("must be at most {VM_CPUS_EMULATED_MAX} on nodes that cannot use KVM");
    Err(OpError::field("cpus", problem).hint("`muster node list` shows why they cannot"))
}
