//! Gives the HTTP entrance its routes, certificates and ports.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;

use async_trait::async_trait;
use base::NodeId;
use compute::Protocol;
use compute::app::{AppRecord, Route, Tls};
use entrance::{Cluster, Connection, Entrance, RouteConfig};
use metadata::balancing::NotConnected;
use metadata::{Endpoint, Metadata, acme, secret_purpose};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio_util::task::AbortOnDropHandle;

use super::balancer::Balancer;
use super::local::{Dial, THE_NODE};
use crate::addresses::bind_tcp;
use crate::vault::Vault;

/// Requests for unknown challenges that may ask the leader at once. Anybody can send them.
const CATCH_UPS_MAX: usize = 8;

/// For each app, the ports at which it cannot be reached here, and why.
pub(super) type Problems = BTreeMap<String, BTreeMap<u16, String>>;

struct Replicas {
    balancer: Arc<Balancer>,
    catch_ups: Semaphore,
}

#[async_trait]
impl Cluster for Replicas {
    async fn dial(&self, endpoint: Endpoint) -> Result<Connection, NotConnected> {
        let upstream = self.balancer.dial(endpoint.node, Dial::relayed(endpoint, Protocol::Tcp, THE_NODE)).await?;
        Ok(Connection::new(Box::new(upstream.stream), upstream.places))
    }

    fn count_client(&self, app: &str) -> Option<OwnedSemaphorePermit> {
        self.balancer.count_client(app)
    }

    fn is_up(&self, node: NodeId) -> bool {
        self.balancer.handle.views.is_up(node)
    }

    async fn challenge(&self, host: &str, token: &str) -> Option<String> {
        let handle = &self.balancer.handle;
        let answer = || handle.metadata().acme.answer(host, token).map(str::to_owned);
        if answer().is_none()
            && let Ok(_turn) = self.catch_ups.try_acquire()
        {
            handle.catch_up().await;
        }
        answer()
    }
}

struct Listener {
    address: SocketAddr,
    is_encrypted: bool,
    task: Option<AbortOnDropHandle<()>>,
}

pub(crate) struct HttpEntrance {
    entrance: Arc<Entrance>,
    vault: Vault,
    listeners: [Listener; 2],
    /// By their sealed keys, so that each is parsed once.
    certificates: BTreeMap<Vec<u8>, tls::Identity>,
}

#[derive(Debug, thiserror::Error)]
enum CertificateError {
    #[error(transparent)]
    Sealed(#[from] engine::RequestError),
    #[error(transparent)]
    Invalid(#[from] tls::Error),
}

impl HttpEntrance {
    pub fn new(
        balancer: Arc<Balancer>,
        vault: Vault,
        registry: runtime::Registry,
        [http, https]: [SocketAddr; 2],
        trusted_proxies: Vec<ipnet::IpNet>,
    ) -> HttpEntrance {
        let replicas = Arc::new(Replicas { balancer, catch_ups: Semaphore::new(CATCH_UPS_MAX) });
        let listeners = [
            Listener { address: http, is_encrypted: false, task: None },
            Listener { address: https, is_encrypted: true, task: None },
        ];
        HttpEntrance {
            entrance: Arc::new(Entrance::new(replicas, registry, https.port(), trusted_proxies)),
            vault,
            listeners,
            certificates: BTreeMap::new(),
        }
    }

    /// Follows the cluster's state.
    pub(super) fn update(&mut self, metadata: &Metadata) -> Problems {
        let mut problems = Problems::new();
        let parsed = std::mem::take(&mut self.certificates);
        let mut configs = Vec::new();
        for app in metadata.apps.values() {
            let maintenance = app.maintenance.clone().map(bytes::Bytes::from);
            for (route, tls) in routes(app) {
                let certificate = self.certificate(metadata, route, tls, &parsed);
                let https_only = !matches!(certificate, Ok(None));
                let certificate = certificate.unwrap_or_else(|error| {
                    let reason = format!("the certificate for {} is unusable: {error}", route.host);
                    problems.entry(app.name.clone()).or_default().insert(self.listeners[1].address.port(), reason);
                    None
                });
                let endpoints = metadata.endpoints(app, |spec| spec.routes.contains(route).then(|| spec.routed_port()));
                configs.push(RouteConfig {
                    route: route.clone(),
                    app: app.name.clone(),
                    endpoints,
                    https_only,
                    certificate,
                    limits: app.traffic_limits(),
                    is_elastic: app.is_elastic(),
                    maintenance: maintenance.clone(),
                });
            }
        }
        self.entrance.set_routes(configs);
        for listener in &mut self.listeners {
            listener.update(&self.entrance, metadata, &mut problems);
        }
        problems
    }

    fn certificate(
        &mut self,
        metadata: &Metadata,
        route: &Route,
        tls: Option<&Tls>,
        parsed: &BTreeMap<Vec<u8>, tls::Identity>,
    ) -> Result<Option<tls::Identity>, CertificateError> {
        let stored = match tls {
            None => None,
            Some(Tls::Secret(name)) => {
                metadata.secrets.get(name).map(|secret| (secret_purpose(name), &secret.value, None))
            }
            Some(Tls::Acme) => {
                let issued = metadata.acme.hosts.get(&route.host).and_then(|record| record.certificate.as_ref());
                issued.map(|it| (acme::KEY_PURPOSE.to_owned(), &it.key, Some(it.chain.as_str())))
            }
        };
        let Some((purpose, sealed, chain)) = stored else { return Ok(None) };
        let identity = match parsed.get(&sealed.bytes) {
            Some(identity) => identity.clone(),
            None => {
                let pem = self.vault.open(&purpose, sealed)?;
                let pem = String::from_utf8_lossy(&pem);
                tls::Identity::from_pem(chain.unwrap_or(&pem), &pem)?
            }
        };
        self.certificates.insert(sealed.bytes.clone(), identity.clone());
        Ok(Some(identity))
    }
}

/// The routes of all revisions in use. The target revision says whether its own have TLS, and whether they redirect.
fn routes(app: &AppRecord) -> impl Iterator<Item = (&Route, Option<&Tls>)> {
    app.specs_in_use()
        .chain([app.spec()])
        .flat_map(|spec| spec.routes.iter().map(|route| ((&route.host, &route.path), (route, spec.tls.as_ref()))))
        .collect::<BTreeMap<_, _>>()
        .into_values()
}

impl Listener {
    /// Listens while any app needs this port.
    fn update(&mut self, entrance: &Arc<Entrance>, metadata: &Metadata, problems: &mut Problems) {
        let users = metadata
            .app_specs()
            .filter(|(_, spec)| !spec.routes.is_empty() && (spec.tls.is_some() || !self.is_encrypted));
        let users: Vec<&str> = users.map(|(app, _)| app).collect();
        if users.is_empty() {
            self.task = None;
        } else if self.task.is_none() {
            match bind_tcp(self.address) {
                Ok(socket) => {
                    self.task = Some(AbortOnDropHandle::new(tokio::spawn(entrance::serve(
                        entrance.clone(),
                        socket,
                        self.is_encrypted,
                    ))));
                }
                Err(error) => {
                    let setting = if self.is_encrypted { "https_listen" } else { "http_listen" };
                    let reason = format!("{} (the setting `{setting}`)", guestnet::bind_problem(&error));
                    for app in users {
                        problems.entry(app.to_owned()).or_default().insert(self.address.port(), reason.clone());
                    }
                }
            }
        }
    }
}
