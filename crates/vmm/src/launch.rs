//! Starts a guest: image, disks, directory, shim, hypervisor, connections.

mod error;

use std::fs::{File, OpenOptions, Permissions};
use std::io::{Read, Seek, SeekFrom};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::pin::Pin;
use std::time::Duration;

use base::limits::{VM_CPUS_EMULATED_MAX, VM_CPUS_MAX};
use base::{ClusterVersion, VmEpoch, VmId, VmIncarnation};
use compute::{ImageRef, VmOptions};
use tokio::sync::OnceCell;
use tokio::time::Instant;

pub(crate) use self::error::HypervisorFailure;
pub(crate) use self::error::LaunchError;
use crate::agent::AgentLink;
use crate::backend::qemu_disks::Machine;
use crate::backend::{
    AGENT_SOCKET, CONSOLE_SOCKET, CONTROL_SOCKET, Control, ControlCommand, Guest, PID_FILE, connect_socket, qemu,
};
use crate::confinement::cgroup::{self, Cgroup};
use crate::confinement::{self, Restriction, user};
use crate::detect::{DetectError, HypervisorCheck};
use crate::disks::{self, Disk, Standby};
use crate::error::SourceError;
use crate::event::{Accelerator, Hypervisor, StartVm};
use crate::guest::setup;
use crate::image::{BootFiles, IMAGE_MINIMAL, ImageStore, Progress};
use crate::leases::Leases;
use crate::migration::machine::{self, Machine as RecordedMachine};
use crate::migration::target::Incoming;
use crate::migration::{HALTED_FILE, Migrations};
use crate::process::Process;
use crate::record::{self, Record};
use crate::running::Running;
use crate::shim::{self, Plan, Shim, ShimRecord};
use crate::template::SavedState;

/// The hypervisor's output. Its end is quoted when the hypervisor fails.
pub(crate) const LOG_FILE: &str = "hypervisor.log";
/// How much of it is quoted.
const LOG_QUOTE_BYTES_MAX: u64 = 2 << 10;
/// How long a hypervisor may take to open its sockets (about 45 ms on an idle host).
const CONTROL_WITHIN: Duration = Duration::from_secs(20);
/// Between tries to connect.
const CONNECT_PAUSE: Duration = Duration::from_millis(5);

/// Gives the absolute path of an image's file, after fetching it from another node if need be; or why it cannot.
pub type ImageSource =
    Box<dyn Fn(ImageRef, Progress) -> Pin<Box<dyn Future<Output = Result<PathBuf, SourceError>> + Send>> + Send + Sync>;

/// What all supervisors of a host share.
pub(crate) struct Host {
    pub(crate) vms: PathBuf,
    pub(crate) node: String,
    pub(crate) volumes: crate::disks::VolumeStore,
    pub(crate) qemu: Option<PathBuf>,
    pub(crate) images: ImageStore,
    pub(crate) image_source: std::sync::OnceLock<ImageSource>,
    pub(crate) hypervisor: HypervisorCheck,
    pub(crate) tsc_khz: OnceCell<u64>,
    pub(crate) leases: Leases,
    pub(crate) secrets: crate::guest::Secrets,
    pub(crate) guests: crate::guest::Guests,
    pub(crate) migrations: Migrations,
}

impl Host {
    /// The hypervisor to use, or why this host cannot run VMs and what to do about it.
    pub(crate) async fn hypervisor(&self) -> Result<Hypervisor, DetectError> {
        self.hypervisor.current(self.qemu.as_deref()).await
    }

    pub(crate) async fn tsc_khz(&self) -> u64 {
        let measure = || async { tokio::task::spawn_blocking(crate::tsc::measure_khz).await.unwrap_or(0) };
        *self.tsc_khz.get_or_init(measure).await
    }

    pub(crate) fn directory(&self, id: VmId) -> PathBuf {
        record::directory(&self.vms, id)
    }
}

/// A launch under way. It may be abandoned at any point, so dropping it ends its processes. It waits for them, because
/// the next start needs their ports and disks.
struct Launch<'a> {
    spec: &'a StartVm,
    hypervisor: Hypervisor,
    directory: &'a Path,
    record: Record,
    /// Until it belongs to `process`.
    shim: Option<Shim>,
    process: Option<Process>,
}

impl Drop for Launch<'_> {
    fn drop(&mut self) {
        self.process.iter().for_each(Process::end);
        self.shim.iter().for_each(Shim::end);
    }
}

/// Where a hypervisor gets the state of its guest.
enum Origin<'a> {
    Boot,
    Template(SavedState),
    Move(&'a mut Incoming, &'a [Disk]),
}

/// Starts the VM that `spec` describes, or continues its `incoming` guest. On failure nothing is left running, and the error
/// says why.
pub(crate) async fn launch(
    host: &Host,
    spec: &StartVm,
    progress: Progress,
    mut incoming: Option<&mut Incoming>,
) -> Result<Running, LaunchError> {
    let hypervisor = host.hypervisor().await?;
    let cpus_max = match hypervisor.accelerator {
        Accelerator::Kvm => VM_CPUS_MAX,
        Accelerator::Tcg => VM_CPUS_EMULATED_MAX,
    };
    if spec.cpus > cpus_max {
        return Err(LaunchError::TooManyCpus { hypervisor, max: cpus_max, requested: spec.cpus });
    }
    let template = spec.options.as_deref().and_then(VmOptions::template);
    let loaded = template.filter(|_| incoming.is_none());
    loaded.map_or(Ok(()), |template| crate::template::check_platform(template, &hypervisor))?;
    let directory = &host.directory(spec.id);
    clear(directory).map_err(LaunchError::io("clear the directory"))?;
    let clone_seed = match &incoming {
        Some(incoming) => incoming.clone_seed(),
        None => template.map(|_| setup::random_seed()).transpose()?,
    };
    setup::save(directory, spec, &host.node, clone_seed, &host.secrets).await?;
    let image = fetch_image(host, spec, &progress).await?;
    let (boot, disks) = prepare(host, spec, image.as_deref(), progress, incoming.as_deref_mut()).await?;
    let template_file = template.and(image.as_deref());
    template_file.map_or(Ok(()), crate::template::allow_mapping).map_err(LaunchError::io("open the template"))?;
    let saved = match loaded.zip(template_file) {
        Some((template, file)) => {
            Some(SavedState::read(template, file).await.map_err(LaunchError::io("read the template"))?)
        }
        None => None,
    };
    // A clone has the devices of its original. Below version 5, older nodes must be able to continue what is saved here.
    let rtc = match &saved {
        Some(saved) => saved.has_rtc(),
        None => spec.cluster_version >= ClusterVersion::V5 || hypervisor.accelerator == Accelerator::Tcg,
    };
    let replayed = incoming.as_ref().map(|incoming| incoming.machine().clone());
    let (memory_padding, cpu_model) = match (&replayed, template, &spec.mobility) {
        (Some(machine), ..) => (machine.memory_padding, machine.cpu_model.clone()),
        (None, Some(template), _) => (template.memory_padding.unwrap_or(0), template.cpu_model.clone()),
        (None, None, Some(mobility)) => {
            let cpu_model = mobility.cpu_model.clone().filter(|_| hypervisor.accelerator == Accelerator::Kvm);
            // On `q35`, the machine's version decides on the revision.
            let cpu_model = match cpu_model {
                Some(model) if Machine::of(spec.options.as_deref()) == Machine::Micro => {
                    Some(qemu::pinned_cpu_model(&hypervisor, model).await)
                }
                model => model,
            };
            (machine::padding_for(&machine::platform(&hypervisor)), cpu_model)
        }
        (None, None, None) => (0, None),
    };
    let guest = Guest {
        memory_padding,
        cpu_model: cpu_model.as_deref(),
        replayed: replayed.as_ref().map(|machine| &machine.hardware[..]),
        directory,
        rtc,
        token: &token(spec.id, spec.epoch, spec.incarnation),
        boot: boot.as_ref(),
        options: spec.options.as_deref(),
        disks: &disks,
        template: template_file,
        user: None,
        cpus: spec.cpus,
        memory_mib: spec.memory_mib,
        name: &spec.name,
        node: &host.node,
        tsc_khz: host.tsc_khz().await,
    };
    let mut record = Record::new(spec.id, &spec.name, spec.epoch, spec.incarnation);
    record.live = true;
    record.exports = spec.volumes.iter().map(disks::Export::from).collect();
    record.hypervisor = qemu::KIND.to_owned();
    let log = OpenOptions::new().create(true).append(true).open(directory.join(LOG_FILE));
    let log = log.map_err(LaunchError::io("open the log"))?;
    let mut launch = Launch { spec, hypervisor, directory, record, shim: None, process: None };
    let process = match &spec.options {
        Some(options) => launch.spawn_under_shim(guest, options, log).await?,
        None => launch.spawn(&guest, log)?,
    };
    let origin = match (incoming, saved) {
        (Some(incoming), _) => Origin::Move(incoming, &disks),
        (None, saved) => saved.map_or(Origin::Boot, Origin::Template),
    };
    let running = launch.begin(host, process, origin).await;
    disks::opened(disks);
    running
}

async fn fetch_image(host: &Host, spec: &StartVm, progress: &Progress) -> Result<Option<PathBuf>, LaunchError> {
    let Some(image) = spec.options.as_ref().and_then(|options| options.image.clone()) else { return Ok(None) };
    fetch(host, image, progress).await.map(Some)
}

async fn fetch(host: &Host, image: compute::ImageRef, progress: &Progress) -> Result<PathBuf, LaunchError> {
    let source = host.image_source.get().ok_or(LaunchError::NoImageSource)?;
    source(image, progress.clone()).await.map_err(LaunchError::ImportedImage)
}

/// Fetches and creates the files that the guest needs.
async fn prepare(
    host: &Host,
    spec: &StartVm,
    image: Option<&Path>,
    progress: Progress,
    mut incoming: Option<&mut Incoming>,
) -> Result<(Option<BootFiles>, Vec<Disk>), LaunchError> {
    let options = spec.options.as_deref();
    let mut folders = Vec::new();
    for (index, folder) in options.iter().flat_map(|options| options.disks.folders()).enumerate() {
        folders.push(Disk::read_only(fetch(host, folder.image.clone(), &progress).await?, &format!("folder{index}")));
    }

    let built_in = if image.is_some() { IMAGE_MINIMAL } else { &spec.image };
    let boot = match (&mut incoming, Machine::of(options)) {
        (Some(incoming), _) => {
            incoming.local_volumes(host, spec).await?;
            incoming.boot_files(host).await?
        }
        (None, Machine::Micro) => Some(host.images.ensure(built_in, progress).await?),
        (None, Machine::System) => None,
    };
    boot.iter().try_for_each(|boot| boot.check_drivers(options))?;
    let mut disks = disks::prepare(host, spec, image, incoming.as_ref().map(|it| it.root_bytes())).await?;
    if let Some(incoming) = incoming {
        incoming.seed(&disks).await?;
    }
    disks.extend(folders);
    // A clone has the modules of its own kernel.
    disks.extend(
        options
            .filter(|options| options.template().is_none())
            .and(boot.as_ref())
            .map(|boot| Disk::read_only(&boot.modules, guest_protocol::modules::SERIAL)),
    );
    Ok((boot, disks))
}

impl Launch<'_> {
    fn spawn(&self, guest: &Guest<'_>, log: File) -> Result<Process, LaunchError> {
        self.record.write(self.directory).map_err(LaunchError::io("write the record"))?;
        let mut command = qemu::command(&self.hypervisor, guest);
        command.stdout(log.try_clone().map_err(LaunchError::io("open the log"))?).stderr(log);
        Process::spawn(command).map_err(|error| LaunchError::Spawn { program: self.hypervisor.path.clone(), error })
    }

    async fn spawn_under_shim(
        &mut self,
        guest: Guest<'_>,
        options: &VmOptions,
        log: File,
    ) -> Result<Process, LaunchError> {
        let directory = self.directory;
        let shim =
            self.shim.insert(Shim::spawn(directory, guest.token, log).map_err(LaunchError::io("start the shim"))?);
        let identity = shim.process.identity.clone();
        let cgroup = Cgroup::create(guest.token, &identity).await;
        let user = user::choose(identity.pid);
        shim.cgroup = cgroup.as_ref().ok().and_then(Cgroup::to_remove);
        let recorded = ShimRecord { process: identity, cgroup: shim.cgroup.clone(), confinement: Vec::new() };
        self.record.shim = Some(recorded.clone());
        self.record.write(directory).map_err(LaunchError::io("write the record"))?;

        let guest = Guest { user: user.ok(), ..guest };
        let command = qemu::command(&self.hypervisor, &guest);
        let machine = RecordedMachine {
            platform: machine::platform(&self.hypervisor),
            hardware: qemu::hardware(&self.hypervisor, &guest),
            memory_padding: guest.memory_padding,
            cpu_model: guest.cpu_model.map(str::to_owned),
            boot: guest.boot.and_then(|boot| Some(boot.kernel.parent()?.to_owned())),
        };
        machine.write(directory).map_err(LaunchError::io("record the machine"))?;
        let plan = Plan {
            program: command.get_program().to_owned(),
            arguments: command.get_args().map(ToOwned::to_owned).collect(),
            network: guestnet::Config {
                directory: directory.to_owned(),
                epoch: self.spec.epoch.0,
                publish: options.network.publish.iter().map(ToString::to_string).collect(),
                egress: options.network.egress.clone(),
                name_servers: None,
                incarnation: self.spec.incarnation.0,
                uses_cluster: options.roles.is_some(),
                plain_names: options.conventions.is_some(),
                inherits: guest.replayed.is_some(),
            },
            user: guest.user,
            exports: self.record.exports.len(),
            huge_pages: options.template().is_none(),
        };
        let pid = shim.run(&plan).await?;
        let process = Process::started_in(pid, directory).map_err(LaunchError::io("watch the hypervisor"))?;
        let mut process =
            process.ok_or_else(|| explain(&self.hypervisor, HypervisorFailure::Exited(None), directory))?;
        process.shim = Some(Box::new(self.shim.take().expect("it was stored above")));

        confinement::prefer_as_oom_victim(pid);
        let volumes =
            guest.disks.iter().filter(|disk| disk.volume.is_some() && !disk.is_export).map(|disk| disk.path.as_path());
        let mut confinement = cgroup::limit(cgroup, pid, self.spec, &volumes.chain([directory]).collect::<Vec<_>>());
        confinement.push(Restriction::new("user", user.map(|id| format!("id {id}"))));
        confinement.push(confinement::sandbox(&self.hypervisor));
        self.record.shim = Some(ShimRecord { confinement, ..recorded });
        Ok(process)
    }

    /// Connects to the hypervisor, and lets the guest begin as soon as it has a lease.
    async fn begin(mut self, host: &Host, process: Process, origin: Origin<'_>) -> Result<Running, LaunchError> {
        let directory = self.directory;
        let process = self.process.insert(process);
        self.record.process = Some(process.identity.clone());
        self.record.write(directory).map_err(LaunchError::io("write the record"))?;
        let explain = |failure| explain(&self.hypervisor, failure, directory);
        let is_moving = matches!(origin, Origin::Move(..));
        let standby = Standby::new(is_moving);
        host.volumes.exports.serve(directory, &self.record.exports, standby.clone());
        let connections = connect(directory, process).await.map_err(explain)?;
        match origin {
            Origin::Boot => {}
            Origin::Template(saved) => saved.load(directory).await.map_err(explain)?,
            Origin::Move(incoming, disks) => {
                let arrive = async {
                    incoming.load(host, self.spec, disks).await?;
                    incoming.commit().await
                };
                tokio::select! {
                    arrived = arrive => arrived.map_err(|error| with_log_quote(error, directory))?,
                    _ = process.wait() => return Err(explain(HypervisorFailure::ExitedWhileReceiving)),
                }
            }
        }
        standby.end();
        if let Some(shim) = &mut process.shim {
            shim.attach(directory, host.leases.slot(self.spec.id, self.spec.epoch));
        }
        resume(&connections.control, process).await.map_err(explain)?;
        let process = self.process.take().expect("it was stored above");
        Ok(Running::new(host, self.record.clone(), self.hypervisor.to_string(), is_moving, process, connections))
    }
}

/// A hypervisor that cannot load a guest says why only in its output.
fn with_log_quote(error: LaunchError, directory: &Path) -> LaunchError {
    match error {
        LaunchError::Load(error) => {
            LaunchError::Load(std::io::Error::other(format!("{error}{}", log_quote(directory))))
        }
        other => other,
    }
}

async fn resume(control: &Control, process: &mut Process) -> Result<(), HypervisorFailure> {
    let mut pauses = process.pauses();
    tokio::select! {
        _ = pauses.wait_for(|paused| !paused) => {}
        _ = process.wait() => return Err(HypervisorFailure::ExitedWhilePaused),
    }
    tokio::select! {
        biased;
        answer = control.call(ControlCommand::Resume) => answer.map(drop).map_err(HypervisorFailure::NotResumed),
        // The lease has expired meanwhile. The hypervisor finds the command when it is continued.
        Ok(_) = pauses.wait_for(|paused| *paused) => Ok(()),
    }
}

/// The argument that identifies the hypervisor of one start of a VM.
pub(crate) fn token(id: VmId, epoch: VmEpoch, incarnation: VmIncarnation) -> String {
    format!("{}{epoch}-{incarnation}", token_prefix(id))
}

/// With which the tokens of all starts of a VM begin.
pub(crate) fn token_prefix(id: VmId) -> String {
    format!("muster-vm-{id}-")
}

/// Creates the directory and removes the sockets and logs of an earlier start from it.
fn clear(directory: &Path) -> std::io::Result<()> {
    std::fs::create_dir_all(directory)?;
    // A hypervisor that has changed its user works here, and must find no way to the files of other VMs.
    std::fs::set_permissions(directory, Permissions::from_mode(0o700))?;
    let sockets = [CONTROL_SOCKET, CONSOLE_SOCKET, AGENT_SOCKET, shim::SOCKET];
    for file in
        sockets.into_iter().chain([PID_FILE, LOG_FILE, shim::UNREAD_CONSOLE_FILE, HALTED_FILE, guestnet::LEGACY_FILE])
    {
        disks::unless_missing(std::fs::remove_file(directory.join(file)))?;
    }
    RecordedMachine::forget(directory)
}

/// The daemon's connections to a hypervisor.
pub(crate) struct Connections {
    pub(crate) control: Control,
    pub(crate) console: tokio::net::UnixStream,
    pub(crate) agent: AgentLink,
}

/// Waits until the hypervisor has opened its sockets, or has ended instead.
async fn connect(directory: &Path, process: &mut Process) -> Result<Connections, HypervisorFailure> {
    let deadline = Instant::now() + CONTROL_WITHIN;
    let connecting = async {
        loop {
            match open(directory).await {
                Ok(connections) => return Ok(connections),
                Err(error) if Instant::now() > deadline => {
                    return Err(HypervisorFailure::NoControlSocket { limit: CONTROL_WITHIN, error });
                }
                Err(_) => tokio::time::sleep(CONNECT_PAUSE).await,
            }
        }
    };
    tokio::select! {
        connected = connecting => connected,
        status = process.wait() => Err(HypervisorFailure::Exited(status)),
    }
}

pub(crate) async fn open(directory: &Path) -> std::io::Result<Connections> {
    let control = Control::connect(directory).await?;
    let console = connect_socket(directory, CONSOLE_SOCKET).await?;
    let agent = AgentLink::new(connect_socket(directory, AGENT_SOCKET).await?);
    Ok(Connections { control, console, agent })
}

/// Adds the hypervisor's name and the end of its output to `failure`.
fn explain(hypervisor: &Hypervisor, failure: HypervisorFailure, directory: &Path) -> LaunchError {
    LaunchError::Hypervisor { hypervisor: hypervisor.to_string(), failure, log_quote: log_quote(directory) }
}

/// The end of the hypervisor's output, to be appended to a message. Empty if the hypervisor printed nothing.
pub(crate) fn log_quote(directory: &Path) -> String {
    match log_end(&directory.join(LOG_FILE)) {
        Ok(said) if !said.is_empty() => format!("; it says: {said}"),
        _ => String::new(),
    }
}

fn log_end(path: &Path) -> std::io::Result<String> {
    let mut file = std::fs::File::open(path)?;
    let length = file.metadata()?.len();
    file.seek(SeekFrom::Start(length.saturating_sub(LOG_QUOTE_BYTES_MAX)))?;
    let mut bytes = Vec::new();
    file.take(LOG_QUOTE_BYTES_MAX).read_to_end(&mut bytes)?;
    let text = String::from_utf8_lossy(&bytes);
    Ok(text.lines().map(str::trim).filter(|line| !line.is_empty()).collect::<Vec<_>>().join("; "))
}
