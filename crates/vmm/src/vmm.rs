//! [`Vmm`], through which a node runs its VMs.

use std::collections::BTreeMap;
use std::os::unix::fs::PermissionsExt;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use base::limits::{VM_CPUS_MAX, VM_MEMORY_MIB_MIN, VM_NAME_BYTES_MAX};
use base::{NodeId, StartId, VmEpoch, VmId, VmIncarnation};
use parking_lot::Mutex;
use runtime::error_chain;
use tokio::sync::{OnceCell, mpsc, oneshot};
use tokio::task::JoinHandle;

use crate::adoption::{Found, adopt};
use crate::confinement::{self, Confinement};
use crate::detect::{DetectError, HypervisorCheck};
use crate::error::VmmError;
use crate::event::{AdoptedVm, Hypervisor, StartVm, VmEvent};
use crate::image::ImageStore;
use crate::launch::Host;
use crate::leases::Leases;
use crate::leftover::read_or_repair;
use crate::record::Record;
use crate::supervisor::{MoveRequest, Reply, Request, Supervisor};

/// Requests for one VM that wait for its supervisor, which handles them immediately.
const REQUEST_QUEUE: usize = 32;
/// How much longer than the grace time a supervisor may take at shutdown: to quit, to kill, to deliver its events.
const SHUTDOWN_MARGIN: Duration = Duration::from_secs(13);
/// The longest node name that is shown to a guest.
const NODE_NAME_BYTES_MAX: usize = 64;

/// Where a host keeps its VMs, and what they run on.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct VmmConfig {
    /// One directory per VM: record, sockets, log. Belongs to one daemon at a time.
    pub vms: PathBuf,
    /// Images and kernels; several daemons of a host may share it.
    pub images: PathBuf,
    /// This node's name, which guests print on their console.
    pub node: String,
    /// The guest kernel: a bzImage or vmlinux with its modules in `modules` next to it. By default Debian's is downloaded.
    pub kernel: Option<PathBuf>,
    /// The QEMU to use, by default `qemu-system-x86_64` from PATH.
    pub qemu: Option<PathBuf>,
}

impl VmmConfig {
    /// Everything under `data_dir`, in `vms` and `images`.
    #[must_use]
    pub fn new(data_dir: &std::path::Path, node: &str) -> VmmConfig {
        let vms = data_dir.join("vms");
        let images = data_dir.join("images");
        VmmConfig { vms, images, node: node.to_owned(), kernel: None, qemu: None }
    }
}

/// The VMs of this host. Dropping it leaves them running, to be taken over by [`adopt`](Self::adopt);
/// [`shutdown`](Self::shutdown) stops them. Must be used inside a tokio runtime.
pub struct Vmm {
    pub(crate) host: Arc<Host>,
    events: mpsc::Sender<VmEvent>,
    vms: Mutex<BTreeMap<VmId, Handle>>,
    stopping: AtomicBool,
}

struct Handle {
    requests: mpsc::Sender<Request>,
    task: JoinHandle<()>,
}

impl Vmm {
    /// Creates the directories; starts nothing. What happens to VMs is sent to `events`.
    ///
    /// # Errors
    /// A directory that cannot be created.
    pub fn new(config: VmmConfig, events: mpsc::Sender<VmEvent>) -> Result<Vmm, VmmError> {
        for path in [&config.vms, &config.images] {
            std::fs::create_dir_all(path).map_err(io(path))?;
        }
        std::fs::set_permissions(&config.vms, PermissionsExt::from_mode(0o700)).map_err(io(&config.vms))?;
        // Hypervisors work elsewhere: a relative path would mean another place to them.
        let [vms, images] = [config.vms, config.images].map(|path| path.canonicalize().map_err(io(&path)));
        let kernel = config.kernel.map(|path| std::path::absolute(&path).unwrap_or(path));
        let vms = vms?;
        let host = Host {
            volumes: crate::disks::VolumeStore::new(vms.with_file_name("volumes")),
            vms,
            node: for_command_line(&config.node),
            qemu: config.qemu,
            images: ImageStore::new(images?, kernel),
            image_source: std::sync::OnceLock::new(),
            hypervisor: HypervisorCheck::default(),
            tsc_khz: OnceCell::new(),
            leases: Leases::default(),
            secrets: crate::guest::Secrets::default(),
            guests: crate::guest::Guests::default(),
            migrations: crate::migration::Migrations::default(),
        };
        Ok(Vmm { host: Arc::new(host), events, vms: Mutex::new(BTreeMap::new()), stopping: AtomicBool::new(false) })
    }

    /// The hypervisor that VMs run on. The first call tests it, which takes up to two seconds; later ones test again only
    /// if something was installed, upgraded or removed.
    ///
    /// # Errors
    /// Why this host cannot run VMs, and what to do about it.
    pub async fn detect(&self) -> Result<Hypervisor, DetectError> {
        self.host.hypervisor().await
    }

    /// Says where the files of imported images come from. Only the first call counts.
    pub fn set_image_source(&self, source: crate::ImageSource) {
        self.host.image_source.get_or_init(|| source);
    }

    /// The same for the values of secrets.
    pub fn set_secret_source(&self, source: crate::SecretSource) {
        self.host.secrets.0.get_or_init(|| source);
    }

    /// Does in advance what the first start of a microVM would have to wait for.
    ///
    /// # Errors
    /// What is missing, and what to do about it.
    pub async fn warm_up(&self) -> Result<(), crate::ImageError> {
        self.host.tsc_khz().await;
        let progress = |what: &str| tracing::info!(what, "preparing to run VMs");
        self.host.images.ensure(crate::IMAGE_MINIMAL, Arc::new(progress)).await.map(drop)
    }

    /// Starts a VM. Returns once the request is accepted; then comes `Started` (and `Ready`, once the guest agent
    /// said hello) or `Failed`. Accepted again without effect while that incarnation runs. A VM that runs under a lower
    /// epoch or incarnation is ended first. The request is recorded on disk before anything is begun.
    ///
    /// # Errors
    /// A request that is wrong, or older than what this host knows.
    pub async fn start(&self, spec: StartVm) -> Result<(), VmmError> {
        check(&spec)?;
        self.renew(spec.id, spec.epoch, spec.lease);
        self.request_start(&spec, |reply| Request::Start(spec.clone(), reply)).await
    }

    /// Begins to copy a guest to `to`. A failure is reported as an event. The guest stays halted until it is
    /// [resumed](Self::resume_guest) or [removed](Self::remove).
    ///
    /// # Errors
    /// That guest does not run here.
    pub async fn send_guest(&self, id: u64, guest: StartId, to: NodeId) -> Result<(), VmmError> {
        self.request_move(guest, MoveRequest::Send { id, guest, to }).await
    }

    /// Ends the copy of a guest, and lets it run here. Only for a move that can no longer be committed.
    ///
    /// # Errors
    /// As [`stop`](Self::stop).
    pub async fn resume_guest(&self, guest: StartId) -> Result<(), VmmError> {
        self.request_move(guest, MoveRequest::Resume { guest }).await
    }

    /// Fetches a guest from `from`. An event says that it is here, or why not. It stays halted until it is
    /// [continued](Self::continue_guest) or [removed](Self::remove).
    ///
    /// # Errors
    /// As [`start`](Self::start).
    pub async fn receive_guest(&self, id: u64, spec: StartVm, from: NodeId) -> Result<(), VmmError> {
        check(&spec)?;
        let request = MoveRequest::Receive { id, spec: spec.clone(), from };
        self.request_start(&spec, |reply| Request::Move(Box::new(request.clone()), reply)).await
    }

    /// Lets a guest run that has been received. Only for a move that is committed. Then comes `Started`, or `Exited`.
    ///
    /// # Errors
    /// That guest is no longer here.
    pub async fn continue_guest(&self, id: u64, guest: StartId, lease: compute::VmLease) -> Result<(), VmmError> {
        self.renew(guest.vm, guest.epoch, lease);
        self.request_move(guest, MoveRequest::Continue { id, guest }).await
    }

    async fn request_move(&self, guest: StartId, request: MoveRequest) -> Result<(), VmmError> {
        self.request(guest.vm, |reply| Request::Move(Box::new(request), reply)).await
    }

    async fn request_start(&self, spec: &StartVm, request: impl Fn(Reply) -> Request) -> Result<(), VmmError> {
        let id = spec.id;
        // A supervisor that is just ending (its VM was removed) drops the request: its successor takes it.
        for _ in 0..2 {
            let requests = self.supervisor(spec)?;
            if let Some(outcome) = ask(&requests, id, &request).await? {
                return outcome;
            }
        }
        Err(VmmError::Busy(id))
    }

    /// Stops a VM: asks the guest, through its agent and by its power button; after `grace` tells the hypervisor, then
    /// kills. A guest that is still writing to a lasting disk gets more time.
    /// Returns once the request is accepted; then comes `Stopped`, at once if the VM does not run.
    ///
    /// # Errors
    /// An older epoch than this host knows; a VM that this host does not know, which therefore does not run here.
    pub async fn stop(&self, id: VmId, epoch: VmEpoch, grace: Duration) -> Result<(), VmmError> {
        self.request(id, |reply| Request::Stop { epoch, grace, reply }).await
    }

    /// Extends the lease of a VM that runs, or is being started, under `epoch`. Never waits.
    ///
    /// Returns whether the guest is paused by that deadline even if this process dies now. After an unlimited lease or an
    /// adoption, that is not so until the shim has confirmed a deadline.
    pub fn renew(&self, id: VmId, epoch: VmEpoch, lease: compute::VmLease) -> bool {
        self.host.leases.renew(id, epoch, lease)
    }

    /// What is in force for a VM; none if it has no hypervisor here. Reads its record.
    #[must_use]
    pub fn confinement(&self, id: VmId) -> Option<Confinement> {
        let record = Record::read(&self.host.directory(id)).ok()?.filter(|record| record.process.is_some())?;
        let paused = self.host.leases.slot(id, record.epoch()).paused.load(Ordering::SeqCst);
        Some(Confinement { paused, restrictions: record.shim.map_or_else(confinement::none, |shim| shim.confinement) })
    }

    /// The guest of a VM.
    ///
    /// # Errors
    /// If it does not run here.
    pub fn guest(&self, id: VmId) -> Result<Arc<crate::Guest>, guest_protocol::Refusal> {
        self.host.guests.get(id)
    }

    /// Ends a VM and deletes its files. A guest with a writable volume is stopped, any other is killed.
    /// Returns once the request is accepted; then comes `Removed`.
    ///
    /// # Errors
    /// As [`stop`](Self::stop).
    pub async fn remove(&self, id: VmId, epoch: VmEpoch) -> Result<(), VmmError> {
        self.request(id, |reply| Request::Remove { epoch, reply }).await
    }

    /// Stops all VMs at once, each with `grace`, and waits for them. Each that ran reports `Exited` with the reason
    /// `HostShutdown`: it was not asked to stop for good. Nothing is accepted any more.
    pub async fn shutdown(&self, grace: Duration) {
        self.close(grace, false).await;
    }

    /// Like [`shutdown`](Self::shutdown), but guests with a shim run on for the next daemon, unless the host itself is
    /// shutting down.
    pub async fn detach(&self, grace: Duration) {
        self.close(grace, !confinement::systemd::is_shutting_down().await).await;
    }

    async fn close(&self, grace: Duration, spare_shims: bool) {
        self.stopping.store(true, Ordering::SeqCst);
        let handles = std::mem::take(&mut *self.vms.lock());
        for (id, handle) in &handles {
            if handle.requests.send(Request::Shutdown { grace, spare_shims }).await.is_err() {
                tracing::debug!(vm = %id, "the VM has ended already");
            }
        }
        let deadline = tokio::time::Instant::now() + grace + crate::write_out::WRITE_OUT_MAX + SHUTDOWN_MARGIN;
        for (id, handle) in handles {
            if tokio::time::timeout_at(deadline, handle.task).await.is_err() {
                tracing::error!(vm = %id, "this VM did not stop in time; its hypervisor may still be running");
            }
        }
    }

    /// Looks for VMs of an earlier daemon in the VM directory; to be called once, before any start. Those that run
    /// and answer are taken over (`Started` with `adopted`, then `Ready`); those that do not answer are killed, and
    /// those that are gone are reported as `Exited` with the reason `Lost`. Epochs known there fence from now on.
    ///
    /// # Errors
    /// A directory that cannot be read, or a VM that may or may not run. A VM whose record cannot be read is logged and
    /// skipped; it is not started either.
    pub async fn adopt(&self) -> Result<Vec<AdoptedVm>, VmmError> {
        let entries = std::fs::read_dir(&self.host.vms).map_err(io(&self.host.vms))?;
        let mut adopted = Vec::new();
        for directory in entries.flatten().map(|entry| entry.path()) {
            let Some(id) = directory.file_name().and_then(|name| name.to_str()?.parse().ok()) else { continue };
            match read_or_repair(&directory, id) {
                Ok(Some(record)) if record.id() == id => adopted.extend(self.adopt_one(record).await?),
                Ok(_) => {}
                Err(error) => {
                    tracing::error!(vm = %id, error = error_chain(&error), "this VM is not taken over: its record cannot be read");
                }
            }
        }
        Ok(adopted)
    }

    async fn adopt_one(&self, record: Record) -> Result<Option<AdoptedVm>, VmmError> {
        let id = record.id();
        if self.vms.lock().contains_key(&id) {
            return Ok(None);
        }
        let (requests, queue) = mpsc::channel(REQUEST_QUEUE);
        let mut supervisor = Supervisor::new(Arc::clone(&self.host), record.clone(), true, self.events.clone());
        let mut taken = None;
        if record.live {
            match adopt(&self.host, &record).await {
                Ok(Found::Alive(running)) => {
                    let pid = running.process.pid();
                    let (epoch, incarnation) = (record.epoch(), record.incarnation());
                    taken = Some(AdoptedVm { id, name: record.name, epoch, incarnation, pid });
                    supervisor.set_running(running);
                }
                Ok(Found::Gone { detail }) => supervisor.report_lost(detail),
                Err(error) => return Err(VmmError::Unknown { id, reason: error_chain(&error) }),
            }
        } else if record.was_cut_off {
            supervisor.report_cut_off();
        }
        let task = tokio::spawn(supervisor.run(queue));
        self.vms.lock().insert(id, Handle { requests, task });
        Ok(taken)
    }

    /// The VM's supervisor, begun if there is none.
    fn supervisor(&self, spec: &StartVm) -> Result<mpsc::Sender<Request>, VmmError> {
        let mut vms = self.vms.lock();
        if self.stopping.load(Ordering::SeqCst) {
            return Err(VmmError::ShuttingDown(spec.id));
        }
        if let Some(handle) = vms.get(&spec.id)
            && !handle.requests.is_closed()
        {
            return Ok(handle.requests.clone());
        }
        let directory = self.host.directory(spec.id);
        let known = read_or_repair(&directory, spec.id).map_err(io(&directory))?;
        let ran = known.is_some();
        let record =
            known.unwrap_or_else(|| Record::new(spec.id, &spec.name, VmEpoch::default(), VmIncarnation::default()));
        let (requests, queue) = mpsc::channel(REQUEST_QUEUE);
        let supervisor = Supervisor::new(Arc::clone(&self.host), record, ran, self.events.clone());
        let task = tokio::spawn(supervisor.run(queue));
        vms.insert(spec.id, Handle { requests: requests.clone(), task });
        Ok(requests)
    }

    async fn request(&self, id: VmId, request: impl FnOnce(Reply) -> Request) -> Result<(), VmmError> {
        if self.stopping.load(Ordering::SeqCst) {
            return Err(VmmError::ShuttingDown(id));
        }
        let requests = self.vms.lock().get(&id).map(|handle| handle.requests.clone()).ok_or(VmmError::NotFound(id))?;
        ask(&requests, id, request).await?.unwrap_or(Err(VmmError::NotFound(id)))
    }
}

/// Hands a request to a supervisor. None if that has ended.
async fn ask(
    requests: &mpsc::Sender<Request>,
    id: VmId,
    request: impl FnOnce(Reply) -> Request,
) -> Result<Option<Result<(), VmmError>>, VmmError> {
    let (reply, answer) = oneshot::channel();
    match requests.try_send(request(reply)) {
        Err(mpsc::error::TrySendError::Full(_)) => Err(VmmError::Busy(id)),
        Err(mpsc::error::TrySendError::Closed(_)) => Ok(None),
        Ok(()) => Ok(answer.await.ok()),
    }
}

fn check(spec: &StartVm) -> Result<(), VmmError> {
    let invalid = |reason: String| Err(VmmError::Invalid { id: spec.id, reason });
    let good = |char: char| char.is_ascii_alphanumeric() || "._-".contains(char);
    if spec.name.is_empty() || spec.name.len() > VM_NAME_BYTES_MAX || !spec.name.chars().all(good) {
        return invalid(format!(
            "its name {:?} must have 1 to {VM_NAME_BYTES_MAX} ASCII letters, digits, `.`, `_` or `-`",
            spec.name
        ));
    }
    if spec.cpus == 0 || spec.cpus > VM_CPUS_MAX {
        return invalid(format!("it must have 1 to {VM_CPUS_MAX} CPUs, not {}", spec.cpus));
    }
    if spec.memory_mib < VM_MEMORY_MIB_MIN {
        return invalid(format!("it must have at least {VM_MEMORY_MIB_MIN} MiB of memory, not {}", spec.memory_mib));
    }
    Ok(())
}

/// A node's name as one word of a kernel command line.
fn for_command_line(name: &str) -> String {
    let clean = name.chars().map(|char| if char.is_ascii_alphanumeric() || "._-:".contains(char) { char } else { '_' });
    clean.take(NODE_NAME_BYTES_MAX).collect()
}

fn io(path: &std::path::Path) -> impl FnOnce(std::io::Error) -> VmmError {
    move |source| VmmError::Io { path: path.to_owned(), source }
}
