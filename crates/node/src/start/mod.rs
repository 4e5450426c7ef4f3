//! Starting a node: what happens in which order.

mod core_thread;
mod enroll;
mod prepare;
mod stop;
#[cfg(test)]
pub(crate) mod tests;

use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;

use base::limits::{
    CHECKPOINT_BYTES_MAX, CHECKPOINT_CHUNK_BYTES, META_CHECKPOINT_ENTRIES, META_CHECKPOINT_KEEP_ENTRIES,
    WAL_SEGMENT_BYTES,
};
use base::{ClusterId, NodeId, VersionRange};
use engine::{CoreConfig, EngineId, Engines};
use metadata::Metadata;
use runtime::{CancellationToken, Registry, Supervisor, TaskFailure, TaskResult};
use tokio::sync::{mpsc, oneshot, watch};
use transport::{Identity, Local, Transport, TransportError};
use vmm::{Vmm, VmmConfig};
use wire::{Member, NodeAddress};

use self::core_thread::{Wiring, ended_by_core, wait_recovered};
pub use self::enroll::enroll;
pub(crate) use self::prepare::missing_address;
pub use self::prepare::obstacle;
pub use self::stop::run;
use crate::config::Config;
use crate::data_dir::{ClusterRecord, ClusterRecordWriter, DataDir};
use crate::driver::{Departed, End, NodeSinks};
use crate::error::NodeError;
use crate::formation;
use crate::handle::{NodeHandle, REQUEST_QUEUE};
use crate::health::Health;
use crate::host;
use crate::join;
use crate::journals::Journals;
use crate::listeners::{self, Listeners};
use crate::metrics::Scraper;
use crate::tasks;
use crate::vault::Vault;
use crate::{background, vms};
use workers::Services;

/// Completions, reports, actions and lines that wait for their taker.
const QUEUE: usize = 4_096;

/// A running node.
pub struct Node {
    handle: NodeHandle,
    /// The configured name; the cluster may call it otherwise.
    told_name: String,
    /// Where Kafka listens.
    pub kafka: SocketAddr,
    /// Where Kafka clients are told to connect.
    pub kafka_advertised: String,
    /// Where the API listens.
    pub api: SocketAddr,
    /// Where peers connect (UDP and TCP).
    pub peer: Vec<SocketAddr>,
    stop_clients: CancellationToken,
    /// Cancelled when the API's clients have been answered or cut off.
    clients_gone: CancellationToken,
    stop_core: CancellationToken,
    core_ended: oneshot::Receiver<End>,
    departed: oneshot::Receiver<Departed>,
    supervisor: Supervisor,
    vmm: Arc<Vmm>,
    shutdown: Arc<workers::Shutdown>,
    /// It also keeps the data directory locked.
    log_ends: crate::log_ends::LogEndRecorder,
}

/// The resources that exist before the node knows its cluster.
struct NodeResources {
    data: Arc<DataDir>,
    supervisor: Supervisor,
    registry: Registry,
    handle: NodeHandle,
    journals: Journals,
    /// For each engine.
    requests: Vec<mpsc::Receiver<crate::handle::CoreRequest>>,
    metadata: watch::Sender<Arc<Metadata>>,
}

impl NodeResources {
    fn open(config: &Config) -> Result<NodeResources, NodeError> {
        let data = Arc::new(DataDir::open(&config.data_dir)?);
        let supervisor = Supervisor::new(tokio::runtime::Handle::current());
        let journals = find_journals(&data, config)?;
        let engines = journals.engines;
        if config.engines.is_some_and(|wanted| wanted != engines) {
            tracing::warn!(
                "{} is ignored: this data directory was created with {} engine(s). To change that, replace the node with a new \
                 one",
                config.named("engines"),
                engines.count()
            );
        }
        let (queues, requests): (Vec<_>, _) = engines.all_with_volumes().map(|_| mpsc::channel(REQUEST_QUEUE)).unzip();
        let (metadata, view) = watch::channel(Arc::new(Metadata::default()));
        let handle = NodeHandle {
            engines,
            congestion: queues.iter().map(|_| Default::default()).collect(),
            queues: queues.into(),
            views: Arc::default(),
            shared: Arc::default(),
            metadata: view,
        };
        Ok(NodeResources { data, supervisor, registry: Registry::new(), handle, journals, requests, metadata })
    }
}

fn find_journals(data: &DataDir, config: &Config) -> Result<Journals, NodeError> {
    Journals::find(data.journal(), config.engines.unwrap_or(Engines::ONE))
}

impl Node {
    /// Starts a node: locks the data directory, takes its ports, finds its cluster, recovers, then serves.
    ///
    /// # Errors
    /// See [`NodeError`]; nothing is left running.
    pub async fn start(config: Config) -> Result<Node, NodeError> {
        config.check().map_err(|error| NodeError::Config(error.to_string()))?;
        vms::check_kernel(&config)?;
        let resources = NodeResources::open(&config)?;
        let listeners = Listeners::bind(&config, resources.handle.clone(), &resources.registry).await?;
        formation::found_cluster(&resources.data, &config)?;
        let identity = Identity::load_or_create(&resources.data.identity())?;
        let (vm_events, vm_event_queue) = mpsc::channel(QUEUE);
        let mut vmm_config = VmmConfig::new(resources.data.path(), &config.name);
        vmm_config.kernel.clone_from(&config.kernel);
        vmm_config.images = image_dir().unwrap_or(vmm_config.images);
        let vmm = Arc::new(Vmm::new(vmm_config, vm_events)?);
        let vault = Vault::new(resources.handle.clone(), identity.clone(), config.secrets_key_file.as_deref())?;
        vmm.set_secret_source(vms::secret_source(vault.clone()));
        let bound = Transport::bind(config.transport(&identity), &resources.supervisor, &resources.registry);
        let (bound, hypervisor) = tokio::join!(bound, vmm.detect());
        let (transport, first) = bound.map_err(|error| peers_refused(error, &config))?;
        let engines = resources.journals.engines;
        let views = resources.handle.views.clone();
        let split =
            move |messages| engines.split(messages, views.runs_volumes.load(std::sync::atomic::Ordering::Relaxed));
        let mut inboxes = transport.add_engines(engines.count(), Box::new(split));
        inboxes.insert(0, first);

        let addresses = (listeners.kafka_address, listeners.api_address);
        let mut me = member(&config, &resources.data, &transport, addresses, hypervisor.as_ref().ok())?;
        let record = formation::find_place(&resources.data, config.join.as_ref(), &transport, &me).await?;
        me.node = record.node;
        take_place(&resources, &transport, &record, (me.versions, resources.data.home()?));

        let adopted = vmm.adopt().await?;
        for vm in &adopted {
            tracing::info!(vm = %vm.id, name = vm.name, "running VM adopted");
        }
        let node = Parts { resources, listeners, transport, inboxes, vmm, vm_event_queue, adopted, vault };
        node.run(&config, me, record).await
    }

    /// The node, as its listeners see it.
    #[must_use]
    pub fn handle(&self) -> &NodeHandle {
        &self.handle
    }

    /// This node's id.
    #[must_use]
    pub fn id(&self) -> NodeId {
        self.handle.me()
    }

    /// What the cluster calls it: its configured name, unless another member had that one.
    #[must_use]
    pub fn name(&self) -> String {
        self.handle.metadata().name_of(self.id(), &self.told_name).to_owned()
    }

    fn warn_of_its_name(&self) {
        let name = self.name();
        if name != self.told_name {
            let told = &self.told_name;
            tracing::warn!(
                "another member is called {told}, so the cluster calls this node {name}: to change that, start it under another name"
            );
        }
    }

    /// Its cluster.
    #[must_use]
    pub fn cluster(&self) -> ClusterId {
        self.handle.cluster()
    }

    /// Calls `apply` whenever the cluster's `log.level` changes. `None` means that it is no longer set.
    ///
    /// # Errors
    /// If the node is stopping.
    pub fn follow_log_level(&self, apply: impl Fn(Option<&str>) + Send + 'static) -> Result<(), NodeError> {
        let level_of = |state: &Metadata| state.cluster_setting::<String>(metadata::cluster_settings::LOG_LEVEL);
        let mut states = self.handle.metadata.clone();
        tasks::start(&self.supervisor, "log-level", async move {
            let mut level = None;
            while states.wait_for(|state| level_of(state) != level).await.is_ok() {
                level = level_of(&states.borrow());
                apply(level.as_deref());
            }
            std::future::pending().await
        })
    }
}

/// How this node describes itself to the cluster, still without its id.
fn member(
    config: &Config,
    data: &DataDir,
    transport: &Transport,
    (kafka, api): (SocketAddr, SocketAddr),
    hypervisor: Option<&vmm::Hypervisor>,
) -> Result<Member, NodeError> {
    find_journals(data, config)?.create()?;
    if let Some(advertised) = config.peer_advertise.as_ref().and_then(|peer| peer.addresses.first()) {
        transport.advertise_port(advertised.port());
    }
    Ok(Member {
        node: NodeId(0),
        name: config.name.clone(),
        address: NodeAddress {
            endpoint: transport.endpoint_id(),
            direct: transport.listen_addrs().into_iter().flat_map(|bound| config.peer_addresses(bound)).collect(),
            relay_url: config.relay.clone(),
            kafka: config.kafka_address(kafka),
            api: config.api_address(api),
        },
        capabilities: host::measure(data.path(), hypervisor),
        labels: config.labels.clone(),
        store: data.store()?,
        versions: config.versions(),
    })
}

/// The errors of listening name the setting as the user does.
fn peers_refused(error: TransportError, config: &Config) -> NodeError {
    let refused = |address, error| listeners::refused("the node", address, config.named("peer_listen"))(error);
    match error {
        TransportError::AddressInUse(address) => refused(address, std::io::ErrorKind::AddrInUse.into()),
        TransportError::Listen { address, source } => refused(address, source),
        other => other.into(),
    }
}

/// Images are made once per host and user, not per data directory: `$XDG_CACHE_HOME/muster/images` or
/// `~/.cache/muster/images`, if there is such a place.
fn image_dir() -> Option<std::path::PathBuf> {
    let set = |name: &str| std::env::var_os(name).filter(|value| !value.is_empty()).map(std::path::PathBuf::from);
    let cache = set("XDG_CACHE_HOME").or_else(|| set("HOME").map(|home| home.join(".cache")))?;
    let images = cache.join("muster").join("images");
    std::fs::create_dir_all(&images).ok()?;
    Some(images)
}

/// From now on this process speaks to others as a member.
fn take_place(
    resources: &NodeResources,
    transport: &Transport,
    record: &ClusterRecord,
    (versions, home): (VersionRange, u64),
) {
    // Set once per process, here.
    let _ = resources.handle.views.place.set((record.node, record.cluster));
    let _ = resources.handle.views.process.set(record.incarnation);
    resources.supervisor.set_node(record.node, record.incarnation);
    transport.set_local(Local {
        cluster: record.cluster,
        cluster_incarnation: record.cluster_incarnation(),
        recovery: record.recovery_id(),
        node: record.node,
        incarnation: record.incarnation,
        home,
        versions,
    });
    transport.set_cluster_version(record.cluster_version);
    if let Some(accepted) = &record.joined {
        let members = accepted.members.iter().map(|m| (m.address.endpoint, (m.node, m.address.clone()))).collect();
        if let Err(error) = transport.set_members(&Arc::new(members), Arc::default()) {
            tracing::warn!(%error, "a member is not dialled");
        }
    }
}

/// Everything that exists once the node knows its cluster.
struct Parts {
    resources: NodeResources,
    listeners: Listeners,
    transport: Transport,
    inboxes: Vec<transport::Inboxes>,
    vmm: Arc<Vmm>,
    vm_event_queue: mpsc::Receiver<vmm::VmEvent>,
    adopted: Vec<vmm::AdoptedVm>,
    vault: Vault,
}

impl Parts {
    async fn run(self, config: &Config, me: Member, record: ClusterRecord) -> Result<Node, NodeError> {
        let Parts { resources, listeners, transport, inboxes, vmm, vm_event_queue, adopted, vault } = self;
        let peer = transport.listen_addrs();
        let kafka_advertised = me.address.kafka.clone();
        let stop_clients = CancellationToken::new();
        let stop_core = CancellationToken::new();
        let (vm_reports, vms) = mpsc::channel(QUEUE.max(adopted.len()));
        vms::say_adopted(&vm_reports, adopted);
        let (vm_actions, vm_action_queue) = mpsc::channel(QUEUE);
        let (joins, join_queue) = mpsc::channel(QUEUE);
        let (recovered_tx, recovered_rx) = oneshot::channel();
        let (departed_tx, mut departed) = oneshot::channel();

        let tree = resources.supervisor.clone();
        let handle = &resources.handle;
        let data_dir = Arc::<Path>::from(resources.data.path());
        let services = background::connect(handle, &transport);
        let balancer = crate::apps::Balancer::serve(handle, &services, &config.data_dir);
        let host = vms::host::VmHost {
            handle,
            balancer: &balancer,
            vmm: &vmm,
            services: &services,
            tree: &tree,
            config,
            io_threads: transport.io_threads(),
            ports: listeners.ports(),
        };
        vms::serve(&host)?;
        let background::Background { attachments, consoles, imports, shutdown } =
            background::start(&host, &vault, &resources.registry)?;
        let health = Health {
            handle: handle.clone(),
            services: services.clone(),
            attachments: attachments.clone(),
            vault: vault.clone(),
            vmm: vmm.clone(),
        };
        health.serve();
        crate::access::report::serve(handle, &services, config);
        tasks::start(&tree, "sso/keys", crate::sso::refresh_keys(handle.clone()))?;
        tasks::start(&tree, "vms/host", ended_by_node(host::watch_hypervisor(vmm.clone(), vm_reports.clone())))?;
        let actions = vms::run_actions(handle.clone(), vmm.clone(), vm_action_queue, vm_reports.clone());
        tasks::start(&tree, "vms/actions", ended_by_node(actions))?;
        tasks::start(
            &tree,
            "vms/events",
            ended_by_node(vms::forward_events(resources.handle.clone(), vm_event_queue, vm_reports, consoles)),
        )?;
        tasks::start(&tree, "joins", ended_by_node(join::serve_calls(resources.handle.clone(), join_queue)))?;

        let (core_config, generation) = (core_config(config, me, &record), record.generation());
        let sinks = NodeSinks {
            vm_actions,
            joins,
            metadata: resources.metadata,
            record: ClusterRecordWriter::new(resources.data.clone(), record),
            recovered: Some(recovered_tx),
            departed: Some(departed_tx),
        };
        let log_ends = sinks.record.log_end_recorder(resources.journals.clone());
        let wiring = Wiring {
            io_uring: config.io_uring,
            data_dir: data_dir.to_path_buf(),
            journals: resources.journals.clone(),
            transport: transport.clone(),
            handle: handle.clone(),
            supervisor: tree.clone(),
            registry: resources.registry.clone(),
        };
        let mut core_ended =
            wiring.start(&core_config, inboxes.into_iter().zip(resources.requests), (sinks, vms), &stop_core)?;
        wait_recovered(recovered_rx, &mut core_ended, &mut departed, &stop_core).await?;
        tasks::start(&tree, "record/log-ends", log_ends.clone().run())?;
        if let Some(dir) = config.state_dir.clone() {
            tasks::start(
                &tree,
                "record/host",
                crate::standing::keep_record(
                    dir,
                    config.data_dir.clone(),
                    handle.clone(),
                    config.name.clone(),
                    generation,
                ),
            )?;
        }
        let http = crate::apps::HttpEntrance::new(
            balancer.clone(),
            vault.clone(),
            resources.registry.clone(),
            config.entrance(),
            config.trusted_proxies.clone(),
        );
        let ports = crate::apps::publish(balancer.clone(), http, services.clone(), config.peer_listen.is_ipv6());
        tasks::start(&tree, "apps/ports", ports)?;
        let kafka = listeners.kafka_address;
        let api = listeners.api_address;
        let scraper = Scraper {
            handle: resources.handle.clone(),
            registry: resources.registry,
            supervisor: tree.clone(),
            transport,
            services: services.clone(),
            attachments,
            data_dir,
            turn: Arc::default(),
        };
        serve_diagnostics(&services, &scraper, &vmm, &listeners, config);
        let clients_gone =
            listeners.serve(Arc::new(imports), vault, scraper, host_names(config), &tree, &stop_clients)?;
        Ok(Node {
            handle: resources.handle,
            told_name: config.name.clone(),
            kafka,
            kafka_advertised,
            api,
            peer,
            stop_clients,
            clients_gone,
            stop_core,
            core_ended,
            departed,
            supervisor: resources.supervisor,
            vmm,
            shutdown,
            log_ends,
        })
    }
}

/// Answers `muster top`, `muster node peers`, `muster doctor` and `muster debug bundle`.
fn serve_diagnostics(services: &Services, scraper: &Scraper, vmm: &Arc<Vmm>, listeners: &Listeners, config: &Config) {
    let Scraper { handle, registry, supervisor, transport, .. } = scraper.clone();
    crate::doctor::serve(services, &handle, &transport, vmm, config);
    crate::peer_paths::serve(services, transport.clone());
    crate::outgoing::serve(services);
    crate::report::serve(services, scraper, config);
    let (vmm, connections) = (vmm.clone(), listeners.kafka_connections());
    crate::activity::serve(
        services,
        crate::activity::Sources { handle, registry, supervisor, transport, vmm, connections },
    );
}

fn core_config(config: &Config, me: Member, record: &ClusterRecord) -> CoreConfig {
    CoreConfig {
        me,
        cluster: record.cluster,
        formation: formation::formation(record),
        engines: Engines::ONE,
        engine: EngineId::FIRST,
        has_volume_journal: false,
        incarnation: record.incarnation,
        seed: record.seed,
        segment_bytes: WAL_SEGMENT_BYTES,
        sector_bytes: crate::disk::sector_bytes(&config.data_dir),
        density: match crate::disk::is_btrfs(&config.data_dir) {
            true => engine::Density::never_pinning(WAL_SEGMENT_BYTES),
            false => engine::Density::of(WAL_SEGMENT_BYTES),
        },
        election_timeout: config.election_timeout,
        heartbeat_interval: config.heartbeat_interval,
        checkpoint_entries: META_CHECKPOINT_ENTRIES,
        retention_check: base::limits::RETENTION_CHECK,
        checkpoint_keep_entries: META_CHECKPOINT_KEEP_ENTRIES,
        compaction_keys_max: base::limits::COMPACTION_KEYS_MAX,
        checkpoint_part_bytes: CHECKPOINT_CHUNK_BYTES,
        checkpoint_bytes_max: CHECKPOINT_BYTES_MAX,
        node_lost_after: config.node_lost_after.unwrap_or(base::limits::NODE_LOST_AFTER),
        observe: false,
    }
}

/// A task whose queues are open as long as the node runs.
async fn ended_by_node(task: impl Future<Output = ()>) -> TaskResult {
    task.await;
    Err(TaskFailure::new("its queue was closed"))
}

/// Names, besides addresses and `localhost`, by which clients may call the API.
fn host_names(config: &Config) -> Vec<String> {
    let host = |advertised: &String| advertised.rsplit_once(':').map_or(advertised.clone(), |(host, _)| host.into());
    config
        .api_advertise
        .iter()
        .map(host)
        .chain(config.api_host.clone())
        .chain([compute::addresses::API_HOST.to_owned()])
        .collect()
}
