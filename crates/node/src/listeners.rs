//! The ports that clients use: Kafka, the API, the schema registry and PostgreSQL's protocol.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::sync::Arc;

use base::Millis;
use engine::{Reply, Request, Target};
use frontends::rest::{self, Probes, Readiness, RestFrontend, Served, ServerLimits, serve, serve_service};
use futures::future::{BoxFuture, join_all};
use kafka::{Listener, ListenerConfig, check_overcommit};
use ports::Ports;
use rpc::Pipeline;
use runtime::{CancellationToken, Registry, Supervisor, TaskFailure, TaskResult};
use tokio::net::{TcpListener, UnixListener};

use crate::addresses::bind_tcp;
use crate::config::Config;
use crate::error::NodeError;
use crate::handle::NodeHandle;
use crate::metrics::Scraper;
use crate::observe::{Clock, Watcher};
use crate::tls::Renewer;
use crate::vault::Vault;
use crate::{queries, schema_registry, tasks};

/// How long a probe may take to ask the core.
const PROBE_WITHIN: Millis = Millis(1_000);
/// How long a stopping node waits at most for what ended calls leave behind to reach the leader.
const LAST_WORDS_WITHIN: Millis = Millis(500);

/// The listeners, bound: clients can connect already, and wait until they are served.
pub(crate) struct Listeners {
    kafka: Listener,
    api: TcpListener,
    schemas: Option<TcpListener>,
    postgres: Option<TcpListener>,
    query_launcher: Arc<queries::Launcher>,
    sockets: Vec<UnixListener>,
    certificates: Renewer,
    console: rest::ConsoleFiles,
    entrance_ports: [u16; 2],
    postgres_is_strict: bool,
    pub kafka_address: SocketAddr,
    pub api_address: SocketAddr,
}

/// `setting` is what the user calls the address.
pub(crate) fn refused(
    what: &'static str,
    address: SocketAddr,
    setting: String,
) -> impl Fn(std::io::Error) -> NodeError {
    move |error| {
        let reason = match error.kind() {
            std::io::ErrorKind::AddrInUse => "the port is in use by another process".to_owned(),
            std::io::ErrorKind::AddrNotAvailable => "this host has no such address".to_owned(),
            _ => error.to_string(),
        };
        NodeError::Listen { what, address, reason, setting: setting.clone() }
    }
}

impl Listeners {
    pub async fn bind(config: &Config, handle: NodeHandle, registry: &Registry) -> Result<Listeners, NodeError> {
        let certificates = Renewer::new(config, handle.clone())?;
        let (kafka, api) = (config.kafka_listen, config.api_listen);
        check_overcommit(kafka, config.kafka_allow_limited_address_space)
            .map_err(|error| NodeError::Config(error.to_string()))?;
        let kafka_failed = refused("Kafka", kafka, config.named("kafka_listen"));
        let files = rustix::process::getrlimit(rustix::process::Resource::Nofile).current;
        let data_dir = std::path::absolute(&config.data_dir).unwrap_or_else(|_| config.data_dir.clone());
        let kafka = ListenerConfig {
            data_dir,
            auto_create_topics: config.kafka_auto_create_topics,
            follower_fetching: config.kafka_follower_fetching,
            session_lifetime: config.kafka_reauthenticate_after,
            default_partitions: config.kafka_default_partitions,
            ..ListenerConfig::new(kafka).within_open_files(files)
        };
        let kafka = Listener::bind(kafka, Arc::new(handle), registry).await.map_err(&kafka_failed)?;
        let api_failed = refused("the API", api, config.named("api_listen"));
        let api = bind_tcp(api).map_err(&api_failed)?;
        let kafka_address = kafka.local_addr().map_err(kafka_failed)?;
        let api_address = api.local_addr().map_err(api_failed)?;
        let bind_optional = |what, key, address: Option<SocketAddr>| {
            let Some(address) = address else { return Ok(None) };
            let failed = refused(what, address, config.named(key));
            let listener = bind_tcp(address).map_err(&failed)?;
            let address = listener.local_addr().map_err(failed)?;
            tracing::info!(%address, "{what} listens");
            Ok::<_, NodeError>(Some(listener))
        };
        let schemas = bind_optional("the schema registry", "schema_registry_listen", config.schema_registry_listen)?;
        let postgres = bind_optional("the PostgreSQL port", "postgres_listen", config.postgres_listen)?;
        let query_launcher = Arc::new(queries::Launcher::new(config));
        let sockets = bind_sockets(config, api_address)?;
        let console = config.console;
        Ok(Listeners {
            kafka,
            api,
            schemas,
            postgres,
            query_launcher,
            sockets,
            certificates,
            console,
            postgres_is_strict: config.postgres_is_strict,
            entrance_ports: config.entrance().map(|address| address.port()),
            kafka_address,
            api_address,
        })
    }

    pub fn ports(&self) -> BTreeSet<u16> {
        let optional = self.schemas.iter().chain(&self.postgres).filter_map(|listener| listener.local_addr().ok());
        optional.chain([self.kafka_address, self.api_address]).map(|address| address.port()).collect()
    }

    pub fn kafka_connections(&self) -> kafka::ConnectionTable {
        self.kafka.connections()
    }

    /// Serves all until `stop`. The returned token is cancelled once the API has let its calls end.
    pub fn serve(
        self,
        images: Arc<dyn ports::Images>,
        vault: Vault,
        scraper: Scraper,
        host_names: Vec<String>,
        tree: &Supervisor,
        stop: &CancellationToken,
    ) -> Result<CancellationToken, NodeError> {
        let handle = scraper.handle.clone();
        let services = scraper.services.clone();
        let operations = Arc::new(operations::registry().map_err(NodeError::start("the API"))?);
        tasks::start(tree, "listeners/certificates", self.certificates.run(vault.clone(), services.clone()))?;
        tasks::start(tree, "listeners/removal", stop_once_removed(handle.clone(), stop.clone()))?;
        let guests = crate::access::guests::serve(&handle, &services);
        let shared = Arc::new(handle.clone());
        let io_threads = scraper.transport.io_threads();
        let ports = Arc::new(Ports {
            core: shared.clone(),
            console: shared.clone(),
            decoder: Arc::new(crate::schema_registry::RecordDecoder::default()),
            hosts: Arc::new(services.clone()),
            images,
            issuers: shared.clone(),
            random: shared,
            tasks: Arc::new(crate::ports::TaskLists(services.clone())),
            vault: Arc::new(vault),
            entrance_ports: self.entrance_ports,
        });
        let tables = operations::sql::SystemTables {
            registry: operations.clone(),
            ports: ports.clone(),
            clock: Arc::new(Clock),
        };
        let upkeep =
            workers::queries::serve(&services, Arc::new(queries::Engine { launcher: self.query_launcher, tables }));
        tasks::start(tree, "queries", async {
            upkeep.await;
            Err(TaskFailure::new("it returned"))
        })?;
        let pipeline = Pipeline::new(
            operations,
            ports,
            Arc::new(Clock),
            Arc::new(handle.clone()),
            Arc::new(Watcher { audit: handle.audit(), registry: scraper.registry.clone() }),
        );
        scraper.serve();
        let schemas = schema_registry::service(handle.clone());
        let frontend = RestFrontend {
            pipeline: Arc::new(pipeline),
            probes: Arc::new(scraper),
            version: env!("CARGO_PKG_VERSION").to_owned(),
            host_names,
            console: self.console,
            services: vec![(schema_registry::PREFIX, schemas.clone())],
        };
        // All are asked to end by `stop`, before the tree, which waits for nobody: clients go first.
        let (kafka, stopped) = (self.kafka.with_guests(guests.kafka).run(io_threads, stop.child_token()), stop.clone());
        let node = handle.clone();
        tasks::start(tree, "listeners/kafka", async move {
            node.knows_access_mode().await;
            kafka.await;
            unless_stopped(&stopped).await
        })?;
        if let Some(listener) = self.postgres {
            let backend = Arc::new(crate::access::postgres_clients::Backend {
                pipeline: frontend.pipeline.clone(),
                handle: handle.clone(),
            });
            let serving = postgres::serve(listener, handle.shared.acceptor.clone(), backend, self.postgres_is_strict);
            let stopped = stop.clone();
            tasks::start(tree, "listeners/postgres", async move {
                stopped.run_until_cancelled(serving).await;
                unless_stopped(&stopped).await
            })?;
        }
        let with_tls = |listener| rest::Listener::Tcp(listener, handle.shared.acceptor.clone());
        if let Some(listener) = self.schemas.map(with_tls) {
            let stopped = stop.clone();
            tasks::start(tree, "listeners/schema-registry", async move {
                serve_service(listener, schemas, stopped.cancelled()).await;
                unless_stopped(&stopped).await
            })?;
        }
        let api = self
            .sockets
            .into_iter()
            .map(rest::Listener::Unix)
            .chain([with_tls(self.api), rest::Listener::Guests(guests.api)])
            .collect();
        let gone = CancellationToken::new();
        let (last, stopped) = (gone.clone().drop_guard(), stop.clone());
        tasks::start(tree, "listeners/api", async move {
            serve_api(api, Arc::new(frontend), handle, &stopped).await;
            drop(last);
            unless_stopped(&stopped).await
        })?;
        Ok(gone)
    }
}

fn bind_sockets(config: &Config, api: SocketAddr) -> Result<Vec<UnixListener>, NodeError> {
    let file = config.api_socket.iter().map(|path| {
        frontends::socket::bind_file(path)
            .map_err(|error| format!("{} {}: {error}", config.named("api_socket"), path.display()))
    });
    let all = file.chain([frontends::socket::bind(api).map_err(|error| error.to_string())]);
    all.collect::<Result<_, _>>().map_err(|reason| NodeError::Start { what: "the API's Unix socket", reason })
}

/// Each listener has its own limits, so that nothing from the network keeps the host's administrators out.
async fn serve_api(
    listeners: Vec<rest::Listener>,
    frontend: Arc<RestFrontend<Ports>>,
    handle: NodeHandle,
    stop: &CancellationToken,
) {
    let one = |listener| serve(listener, frontend.clone(), ServerLimits::default(), stop.cancelled());
    let served = join_all(listeners.into_iter().map(one)).await;
    let sum = |count: fn(&Served) -> u64| served.iter().map(count).sum::<u64>();
    let (connections, refused) = (sum(|it| it.connections), sum(|it| it.refused));
    let (ended, cut) = (sum(|it| it.ended), sum(|it| it.cut as u64));
    tracing::info!(connections, refused, ended, cut, "the API stopped");
    if ended > 0 {
        // Calls that were ended leave orders with the core, such as to end the lease with which they queued. Those get the
        // time of one more question to the leader to arrive there; a lease whose order is lost ends by itself.
        let _ = handle.request_within(LAST_WORDS_WITHIN, Target::Here, Request::Barrier).await;
    }
}

/// A removed node may have to run on to hand over its replicas, but it can no longer rely on hearing of revoked rights.
async fn stop_once_removed(mut handle: NodeHandle, stop: CancellationToken) -> TaskResult {
    let me = handle.me();
    if handle.metadata.wait_for(|state| state.distrusted().any(|node| node == me)).await.is_ok() {
        tracing::warn!("this node is being removed from the cluster, and no longer serves clients");
        stop.cancel();
    }
    std::future::pending().await
}

/// A listener ended: as asked, or not.
async fn unless_stopped(stop: &CancellationToken) -> TaskResult {
    if stop.is_cancelled() {
        // Ending is the tree's to order.
        return std::future::pending().await;
    }
    Err(TaskFailure::new("it ended unexpectedly"))
}

impl Probes for Scraper {
    fn ready(&self) -> BoxFuture<'static, Readiness> {
        let status = self.handle.request_within(PROBE_WITHIN, Target::Here, Request::Status);
        Box::pin(async move {
            let reason = match status.await {
                Ok(Reply::Status(status)) if status.ready => return Readiness::Ready,
                Ok(Reply::Status(status)) => status.reason,
                Ok(other) => format!("unexpected answer {other:?}"),
                Err(error) => error.message,
            };
            Readiness::NotReady { reason }
        })
    }

    fn metrics(&self) -> BoxFuture<'static, String> {
        Box::pin(self.clone().scrape())
    }

    fn cluster_metrics(&self) -> BoxFuture<'static, String> {
        Box::pin(self.clone().scrape_cluster(crate::metrics::Detail::Full))
    }

    fn summary_metrics(&self) -> BoxFuture<'static, String> {
        Box::pin(self.clone().scrape_cluster(crate::metrics::Detail::Summary))
    }
}
