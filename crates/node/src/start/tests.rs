//! A core with everything around it, as a node lays it out.

use std::time::Duration;

use base::{ErrorCode, Millis};
use engine::{Event, Request, Target};
use journal::{DiskDone, OpId};
use transport::TransportConfig;

use super::core_thread::{Engine, Queues, reporter, start_core};
use super::stop::TASKS_END;
use super::*;
use crate::disk::Disk;
use crate::driver::{EngineMailboxes, Sinks, Sources};

/// Longer than anything here takes.
const PATIENCE: Duration = Duration::from_secs(60);

/// What the first node of a cluster is made of, on an empty directory, before its core begins.
pub(crate) struct Founder {
    pub config: CoreConfig,
    /// Its place, as its transport is to say it to others.
    pub local: Local,
    pub handle: NodeHandle,
    pub sources: Sources,
    pub sinks: Sinks,
    disk_done: mpsc::Sender<Event>,
    recovery: oneshot::Receiver<()>,
}

/// A core that runs, alone, and what stands around it.
struct Alone {
    handle: NodeHandle,
    supervisor: Supervisor,
    /// Where the disk tells the core what it has done.
    disk_done: mpsc::Sender<Event>,
    ended: oneshot::Receiver<End>,
}

/// Starts a core on an empty directory, as a node does, and waits until it has recovered.
async fn alone(dir: &Path) -> Result<Alone, NodeError> {
    let (alone, recovery) = begun(dir, |_| {}).await?;
    recovery.await.expect("it recovers");
    Ok(alone)
}

/// The same with something changed in its configuration. What comes with it is told once the core has recovered.
async fn begun(dir: &Path, change: impl FnOnce(&mut CoreConfig)) -> Result<(Alone, oneshot::Receiver<()>), NodeError> {
    let Founder { mut config, handle, sources, sinks, disk_done, recovery, .. } = founder(dir).await?;
    change(&mut config);
    let supervisor = sinks.supervisor.clone();
    let stop = CancellationToken::new();
    let (report, ended) = reporter(supervisor.clone(), stop.clone());
    start_core(Engine { config, sources, sinks }, Vec::new(), handle.clone(), stop, report)?;
    Ok((Alone { handle, supervisor, disk_done, ended }, recovery))
}

/// Lays out everything as a node does.
pub(crate) async fn founder(dir: &Path) -> Result<Founder, NodeError> {
    let config = Config { peer_listen: SocketAddr::from(([127, 0, 0, 1], 0)), ..Config::embedded(dir) };
    let NodeResources { data, supervisor, registry, handle, journals, mut requests, metadata } =
        NodeResources::open(&config)?;
    formation::found_cluster(&data, &config)?;
    let identity = Identity::load_or_create(&data.identity())?;
    let address = NodeAddress { endpoint: identity.endpoint(), ..NodeAddress::default() };
    let (store, versions) = (data.store()?, config.versions());
    let mut me = Member { name: config.name.clone(), address, store, versions, ..Member::default() };
    let listen = TransportConfig { identity, listen: config.peer_listen, tcp: true, relay: None, hints: Vec::new() };
    let (transport, inboxes) = Transport::bind(listen, &supervisor, &registry).await?;
    let record = formation::find_place(&data, None, &transport, &me).await?;
    me.node = record.node;

    let local = Local {
        cluster: record.cluster,
        cluster_incarnation: record.cluster_incarnation(),
        recovery: record.recovery_id(),
        node: record.node,
        incarnation: record.incarnation,
        home: data.home()?,
        versions,
    };
    let core_config = core_config(&config, me, &record);
    let ((vm_actions, _), (joins, _), (_, vms)) = (mpsc::channel(1), mpsc::channel(1), mpsc::channel(1));
    let (recovered, recovery) = oneshot::channel();
    let record = ClusterRecordWriter::new(data.clone(), record);
    let node = NodeSinks { vm_actions, joins, metadata, record, recovered: Some(recovered), departed: None };
    let wiring =
        Wiring { data_dir: dir.to_owned(), journals, transport, handle, supervisor, registry, io_uring: false };
    let (sender, mail) = mpsc::channel(1);
    let mailboxes = EngineMailboxes { from: EngineId::FIRST, senders: vec![sender] };
    let queues = Queues { inboxes, requests: requests.remove(0), mail };
    let Engine { mut sources, mut sinks, .. } = wiring.connect(&core_config, mailboxes, queues, Some((node, vms)))?;
    let Wiring { handle, registry, .. } = wiring;
    let (disk_done, disk) = mpsc::channel(QUEUE);
    (sources.disk, sinks.disk) = (disk, Disk::start(data.journal(), disk_done.clone(), &registry)?);
    Ok(Founder { config: core_config, local, handle, sources, sinks, disk_done, recovery })
}

#[tokio::test]
async fn a_core_that_panics_says_why_and_leaves_nobody_waiting() {
    let dir = tempfile::tempdir().expect("a directory");
    let Alone { handle, supervisor, disk_done, ended } = alone(dir.path()).await.expect("it starts");
    let ask = |target| handle.request_within(Millis(600_000), target, Request::Status);
    assert!(ask(Target::Here).await.is_ok(), "it runs");
    // Nobody else is there to answer.
    let waits = ask(Target::Node(NodeId(2)));

    let never_asked_for = Event::Disk { op: OpId(u64::MAX), result: Ok(DiskDone::Done) };
    disk_done.send(never_asked_for).await.expect("it listens");
    let end = tokio::time::timeout(PATIENCE, ended).await.expect("a core that panicked goes on");
    let why = ended_by_core(end).to_string();
    assert!(why.contains("a broken invariant") && why.contains("is not under way"), "{why}");

    for asked in [waits, ask(Target::Here)] {
        let answer = tokio::time::timeout(PATIENCE, asked).await.expect("whoever asked waits on");
        assert_eq!(answer.map_err(|error| error.code), Err(ErrorCode::ShuttingDown));
    }
    supervisor.shutdown(TASKS_END).await;
}

#[tokio::test]
async fn a_core_that_cannot_be_made_says_why() {
    let dir = tempfile::tempdir().expect("a directory");
    // The command line refuses it; the core has it for granted.
    let elections_before_heartbeats = |config: &mut CoreConfig| config.election_timeout = Millis(0);
    let (core, recovery) = begun(dir.path(), elections_before_heartbeats).await.expect("its thread starts");
    let end = tokio::time::timeout(PATIENCE, core.ended).await.expect("it does not end");
    let why = ended_by_core(end).to_string();
    assert!(why.contains("a broken invariant: elections must take longer"), "{why}");
    assert!(recovery.await.is_err(), "it was never there, and yet has recovered");
    core.supervisor.shutdown(TASKS_END).await;
}
