//! The source of a move: copies its guest while that runs, halts it, and sends the rest.

use std::collections::BTreeMap;
use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use base::{NodeId, VmId};
use compute::VM_VOLUMES_MAX;
use guestnet::protocol::{FromRelay, ToRelay, Tunnel, encode, open_tunnel, read};
use parking_lot::Mutex;
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::UnixStream;
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout};

use super::convergence::{Convergence, PAUSES_MS, Stall, Verdict};
use super::machine::Machine;
use super::protocol::{FileName, Lane, Offer, OfferedDisk, Remainder, Sockets, ToSource, ToTarget};
use super::protocol::{register, send, splice, unexpected};
use super::{CAUSE_REPORTED_WITHIN, Expected, HALTED_FILE, MET_WITHIN, MoveProgress, MoveStep, PeerStream};
use super::{files, is_halted, mirrors};
use crate::disks::monitor::{Monitor, said};
use crate::event::Accelerator;
use crate::guest::Guest;
use crate::image::BOOT_FILES;
use crate::launch::Host;
use crate::template::CpuFeatures;

/// The target may have to fetch a large image before it asks for anything.
const PREPARED_WITHIN: Duration = Duration::from_secs(600);
/// After this long without a decision, the source asks for an abort. The guest is halted meanwhile.
const DECIDED_WITHIN: Duration = Duration::from_secs(10);
/// How long the guest's network may take to answer.
const NETWORK_ANSWERS_WITHIN: Duration = Duration::from_secs(2);
/// Between two looks at a copy while the guest runs, and while it is halted.
const POLL: Duration = Duration::from_millis(20);
const POLL_HALTED: Duration = Duration::from_millis(1);
const RESTORE_PAUSE: Duration = Duration::from_millis(200);

/// The connection to the network of a guest that has been handed over. Dropping it tells that network that the guest stays.
pub(crate) type Departure = Arc<Mutex<Option<UnixStream>>>;

pub(crate) struct Order {
    pub id: u64,
    pub vm: VmId,
    pub target: NodeId,
    pub guest: Arc<Guest>,
    pub departure: Departure,
}

/// Why a copy has ended without a commit.
#[derive(Debug, thiserror::Error)]
enum Failure {
    /// The target may know the cause.
    #[error("the copy broke off: {0}")]
    BrokeOff(#[from] io::Error),
    #[error("{0}")]
    GivenUp(&'static str),
}

const STALLED: Failure = Failure::GivenUp("the copy has made no progress for 30 s");
const OUTRUN: Failure = Failure::GivenUp(
    "the guest changes its memory faster than it can be copied; raise vm.move.rate.bytes, or try again when it is quieter",
);

/// Sends the guest. If that fails, `report` gets the reason, and a guest that was not handed over runs on. The caller drops
/// this future when the move is decided.
pub(crate) async fn send_guest<F: Future<Output = ()>>(host: &Host, order: Order, report: impl FnOnce(String) -> F) {
    let vm = order.vm;
    let mut source = Source::register(host, order);
    let turn = host.volumes.monitor_turn(vm).await;
    let failure = source.run().await;
    match failure {
        // The lanes stay open for a moment, or the target would report their end as the cause.
        Failure::GivenUp(_) => {
            report(failure.to_string()).await;
            sleep(CAUSE_REPORTED_WITHIN).await;
            drop((source, turn));
            restore(host, vm).await;
        }
        Failure::BrokeOff(_) => {
            let control = source.control.take();
            drop((source, turn));
            let late_report = async {
                sleep(CAUSE_REPORTED_WITHIN).await;
                report(failure.to_string()).await;
            };
            tokio::join!(restore(host, vm), late_report);
            drop(control);
        }
    }
}

/// Undoes whatever a move has left in the hypervisor, and lets the guest run unless it was handed over. The hypervisor may be
/// paused for lack of a lease, so this tries until it succeeds.
pub(crate) async fn restore(host: &Host, vm: VmId) {
    let directory = host.directory(vm);
    let _turn = host.volumes.monitor_turn(vm).await;
    while !is_halted(&directory) {
        match async { clean_up(&mut Monitor::connect(&directory).await?).await }.await {
            Ok(()) => return,
            Err(error) => tracing::debug!(%vm, %error, "cannot clean up after a move yet"),
        }
        sleep(RESTORE_PAUSE).await;
    }
}

async fn clean_up(monitor: &mut Monitor) -> io::Result<()> {
    let has_ended =
        |state: &Value| matches!(state["status"].as_str(), None | Some("none" | "completed" | "failed" | "cancelled"));
    while !has_ended(&monitor.execute("query-migrate", json!({})).await?) {
        monitor.execute("migrate_cancel", json!({})).await?;
        sleep(POLL_HALTED).await;
    }
    // QEMU has given up its disks if the copy was complete, and removes no job until it has them again.
    if monitor.execute("query-status", json!({})).await?["status"] != "running" {
        monitor.execute("cont", json!({})).await?;
    }
    mirrors::clean_up(monitor).await?;
    set_capabilities(monitor, false).await
}

async fn set_capabilities(monitor: &mut Monitor, state: bool) -> io::Result<()> {
    let all = ["auto-converge", "pause-before-switchover"].map(|name| json!({ "capability": name, "state": state }));
    monitor.execute("migrate-set-capabilities", json!({ "capabilities": all })).await.map(drop)
}

/// Tells the network of a guest that the guest has gone. It is a relay from then on.
pub(crate) async fn release(mut link: UnixStream) -> io::Result<UnixStream> {
    match ask_network(&mut link, &ToRelay::Release).await? {
        FromRelay::Released => Ok(link),
        _ => Err(unexpected()),
    }
}

async fn ask_network(link: &mut UnixStream, order: &ToRelay) -> io::Result<FromRelay> {
    link.write_all(&encode(order)).await?;
    timeout(NETWORK_ANSWERS_WITHIN, read(link)).await?
}

struct Source<'a> {
    host: &'a Host,
    order: Order,
    directory: PathBuf,
    progress: Arc<Mutex<MoveProgress>>,
    arrivals: mpsc::Receiver<(Lane, PeerStream)>,
    lanes: BTreeMap<Lane, PeerStream>,
    control: Option<PeerStream>,
    splices: JoinSet<()>,
    /// The guest's volumes, whose files the target may fetch.
    volumes: Vec<u64>,
}

impl Drop for Source<'_> {
    fn drop(&mut self) {
        self.host.migrations.outgoing.send_modify(|all| drop(all.remove(&self.order.id)));
    }
}

impl<'a> Source<'a> {
    fn register(host: &'a Host, order: Order) -> Source<'a> {
        // The control lane, the memory, the root disk and the volumes.
        let (lanes, arrivals) = mpsc::channel(VM_VOLUMES_MAX + 3);
        let progress = Arc::<Mutex<MoveProgress>>::default();
        let expected = Expected { target: order.target, lanes, progress: progress.clone() };
        host.migrations.outgoing.send_modify(|all| drop(all.insert(order.id, expected)));
        let directory = host.directory(order.vm);
        Source {
            host,
            order,
            directory,
            progress,
            arrivals,
            lanes: BTreeMap::new(),
            control: None,
            splices: JoinSet::new(),
            volumes: Vec::new(),
        }
    }

    async fn run(&mut self) -> Failure {
        if let Err(failure) = self.copy().await {
            return failure;
        }
        // The target closes the lane when it fails, and also once it runs the guest.
        match timeout(DECIDED_WITHIN, self.control().read_u8()).await {
            Ok(_) => io::Error::other("the target has hung up").into(),
            Err(_) => Failure::GivenUp("the target did not take the guest over in time"),
        }
    }

    fn control(&mut self) -> &mut PeerStream {
        self.control.as_mut().expect("the control lane is the first")
    }

    async fn lane(&mut self, wanted: Lane) -> io::Result<PeerStream> {
        loop {
            if let Some(stream) = self.lanes.remove(&wanted) {
                return Ok(stream);
            }
            let arrival = timeout(MET_WITHIN, self.arrivals.recv()).await.ok().flatten();
            let (lane, stream) = arrival.ok_or_else(|| io::Error::other("the target has not called"))?;
            self.lanes.insert(lane, stream);
        }
    }

    async fn copy(&mut self) -> Result<(), Failure> {
        let machine = Machine::read(&self.directory)?;
        let rate = self.host.migrations.peers()?.rate();
        let mut monitor = Monitor::connect(&self.directory).await?;
        clean_up(&mut monitor).await?;
        let offer = self.offer(&mut monitor, &machine).await?;
        self.control = Some(self.lane(Lane::Control).await?);
        send(self.control(), &ToTarget::Offer(Box::new(offer))).await?;
        let disks = self.serve_files(&machine, rate).await?;
        self.copy_disks(&mut monitor, &disks, rate).await?;

        let opening = timeout(NETWORK_ANSWERS_WITHIN, open_tunnel(&self.directory, Tunnel::Depart));
        let mut network = opening.await.map_err(io::Error::from)??;
        let halted_at = self.copy_memory(&mut monitor, &machine, rate).await?;
        *self.progress.lock() = MoveProgress { step: MoveStep::Switching, ..MoveProgress::default() };
        let halted = ToRelay::Halted(self.order.id);
        let (answer, ()) =
            tokio::try_join!(ask_network(&mut network, &halted), self.hand_over(&mut monitor, disks.len()))?;
        let FromRelay::Legacy(state) = answer else { return Err(unexpected().into()) };
        let earlier = self.order.departure.lock().replace(network);
        assert!(earlier.is_none(), "move {} hands its guest over twice", self.order.id);
        let remainder = Remainder {
            network: state,
            log_offset: self.order.guest.log_offset(),
            halted_us: halted_at.elapsed().as_micros() as u64,
        };
        Ok(send(self.control(), &ToTarget::Finished(remainder)).await?)
    }

    async fn offer(&mut self, monitor: &mut Monitor, machine: &Machine) -> io::Result<Offer> {
        let drives = monitor.execute("query-block", json!({})).await?;
        let describe = |drive: &Value| {
            let image = &drive["inserted"]["image"];
            let volume =
                drive["inserted"]["node-name"].as_str()?.strip_prefix("volume-").and_then(|id| id.parse().ok());
            self.volumes.extend(volume);
            Some(OfferedDisk {
                serial: drive["device"].as_str()?.to_owned(),
                bytes: image["virtual-size"].as_u64()?,
                used_bytes: image["actual-size"].as_u64().unwrap_or(0),
                snapshots: volume.map(|id| self.host.volumes.snapshots(id)).unwrap_or_default(),
            })
        };
        let disks = drives.as_array().into_iter().flatten().filter_map(describe).collect();
        let has_hosts_processor =
            machine.platform.accelerator == Accelerator::Kvm.to_string() && machine.cpu_model.is_none();
        Ok(Offer {
            machine: machine.clone(),
            boot_checksums: machine.boot.as_deref().map(crate::image::boot_checksums).transpose()?,
            cpu_features: if has_hosts_processor { Some(CpuFeatures::of_host(monitor).await?.encode()) } else { None },
            disks,
            clone_seed: crate::guest::setup::load(&self.directory).and_then(|setup| setup.clone_seed),
        })
    }

    /// Returns the disks to mirror, once the target is ready.
    async fn serve_files(&mut self, machine: &Machine, rate: u64) -> Result<Vec<String>, Failure> {
        let progress = self.progress.clone();
        loop {
            let request = timeout(PREPARED_WITHIN, read(self.control())).await;
            let name = match request.map_err(|_| Failure::GivenUp("the target was not ready within 10 minutes"))?? {
                ToSource::Ready(disks) => return Ok(disks),
                ToSource::Fetch(name) => name,
            };
            let file = self.open(name, machine.boot.as_deref())?;
            files::serve(self.control(), file, rate, &progress).await?;
        }
    }

    fn open(&self, name: FileName, boot: Option<&Path>) -> io::Result<File> {
        let path = match name {
            FileName::Boot(index) => {
                boot.zip(BOOT_FILES.get(index)).map(|(boot, name)| boot.join(name)).ok_or_else(unexpected)?
            }
            FileName::Seed => self.directory.join(crate::disks::SEED_FILE),
            FileName::Volume(id, snapshot) if self.volumes.contains(&id) => self.host.volumes.file(id, snapshot),
            FileName::Volume(..) => return Err(unexpected()),
        };
        File::open(&path).map_err(|error| io::Error::other(format!("cannot read {}: {error}", path.display())))
    }

    async fn copy_disks(&mut self, monitor: &mut Monitor, disks: &[String], rate: u64) -> Result<(), Failure> {
        let sockets = Sockets::open(&self.directory)?;
        for serial in disks {
            let lane = self.lane(Lane::Disk(serial.clone())).await?;
            mirrors::start(monitor, &sockets, serial, lane, rate / disks.len() as u64, &mut self.splices).await?;
        }
        let began = Instant::now();
        let mut stall = Stall::default();
        loop {
            let mirrors::Mirrored { done_bytes, total_bytes, have_caught_up } = mirrors::check(monitor).await?;
            if have_caught_up {
                return Ok(());
            }
            if stall.has_stalled(began.elapsed(), done_bytes) {
                return Err(STALLED);
            }
            *self.progress.lock() =
                MoveProgress { step: MoveStep::Disks, done_bytes, total_bytes, ..Default::default() };
            sleep(POLL).await;
        }
    }

    /// Returns when QEMU has halted the guest for the last of its memory, with the time at which it did.
    async fn copy_memory(&mut self, monitor: &mut Monitor, machine: &Machine, rate: u64) -> Result<Instant, Failure> {
        let lane = self.lane(Lane::Memory).await?;
        set_capabilities(monitor, true).await?;
        let mut accepted_ms = PAUSES_MS[0];
        let parameters = json!({
            "max-bandwidth": rate, "downtime-limit": accepted_ms, "cpu-throttle-initial": 30, "cpu-throttle-increment": 20,
        });
        monitor.execute("migrate-set-parameters", parameters).await?;
        monitor.stopped_at = None;
        if !machine.tracks_writes() {
            monitor.execute("stop", json!({})).await?;
        }
        self.splices.spawn(splice(register(monitor.begin_migration("migrate").await?)?, lane));
        let began = Instant::now();
        let mut convergence = Convergence::default();
        loop {
            let state = monitor.execute("query-migrate", json!({})).await?;
            match state["status"].as_str().unwrap_or_default() {
                "pre-switchover" => return Ok(monitor.stopped_at.unwrap_or_else(Instant::now)),
                "setup" | "active" => {}
                other => return Err(explain(state["error-desc"].as_str().unwrap_or(other)).into()),
            }
            let progress = memory_progress(&state);
            *self.progress.lock() = progress;
            match convergence.judge(began.elapsed(), progress.passes, state["ram"]["transferred"].as_u64().unwrap_or(0))
            {
                Verdict::Stalled => return Err(STALLED),
                Verdict::Outrun => return Err(OUTRUN),
                Verdict::GoOn { pause_ms } if pause_ms == accepted_ms => {}
                Verdict::GoOn { pause_ms } => {
                    accepted_ms = pause_ms;
                    monitor.execute("migrate-set-parameters", json!({ "downtime-limit": pause_ms })).await?;
                }
            }
            match monitor.stopped_at {
                Some(_) => sleep(POLL_HALTED).await,
                None => monitor.await_stop(POLL).await?,
            }
        }
    }

    /// Finishes the copies of the disks, and then that of the memory.
    async fn hand_over(&mut self, monitor: &mut Monitor, disks: usize) -> io::Result<()> {
        mirrors::finish(monitor, disks).await?;
        std::fs::write(self.directory.join(HALTED_FILE), self.order.id.to_string())?;
        monitor.execute("migrate-continue", json!({ "state": "pre-switchover" })).await?;
        // QEMU continues the guest by itself if this fails, so the target must not be told before.
        monitor.finish_migration().await
    }
}

fn memory_progress(state: &Value) -> MoveProgress {
    let number = |field: &str| state["ram"][field].as_u64().unwrap_or(0);
    MoveProgress {
        step: MoveStep::Memory,
        done_bytes: number("total").saturating_sub(number("remaining")),
        total_bytes: number("total"),
        passes: number("dirty-sync-count"),
        throttle_percent: state["cpu-throttle-percentage"].as_u64().unwrap_or(0),
    }
}

/// QEMU writes to a socket of this process, which is closed when the lane to the target ends.
fn explain(description: &str) -> io::Error {
    match description.contains("Broken pipe") {
        true => io::Error::other("the connection to the target has ended"),
        false => said(description),
    }
}
