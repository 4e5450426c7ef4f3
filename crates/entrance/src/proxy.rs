//! Passes one request to a replica, and its answer back.

use std::error::Error;
use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use base::Millis;
use bytes::Bytes;
use compute::app::TrafficLimits;
use http_body_util::{Either, Full};
use hyper::body::{Body, Incoming};
use hyper::header::{
    CACHE_CONTROL, CONTENT_LENGTH, CONTENT_TYPE, HeaderValue, LOCATION, RETRY_AFTER, TRANSFER_ENCODING,
};
use hyper::http::request::Parts;
use hyper::upgrade::OnUpgrade;
use hyper::{Request, Response, StatusCode, Version};
use hyper_util::rt::TokioIo;
use ipnet::IpNet;
use metadata::balancing::{Choice, NotConnected, ReplicaSearch};
use parking_lot::RwLock;
use runtime::Registry;
use runtime::idle::{Activity, Busy};
use tokio::sync::OwnedSemaphorePermit;
use tokio::time::{Instant, sleep};

use crate::backend::Lease;
use crate::body::{self, Holding, RequestBody};
use crate::headers;
use crate::limits::{ENTRANCE_PATIENCE, ENTRANCE_SILENCE_MAX, duration};
use crate::metrics::Metrics;
use crate::refusal::Refusal;
use crate::routes::{App, RouteConfig, Routes};
use crate::upstream::Cluster;
use crate::visitor::Visitor;

const CHALLENGES: &str = "/.well-known/acme-challenge/";

pub(crate) type Answer = Response<Either<Full<Bytes>, Holding<Running>>>;

/// The places that a request takes until its answer is sent.
pub(crate) struct Running {
    _lease: Lease,
    _place: OwnedSemaphorePermit,
    _counted: Option<OwnedSemaphorePermit>,
    _busy: Busy,
}

/// One client's connection.
pub(crate) struct Client {
    pub address: IpAddr,
    pub is_encrypted: bool,
    pub activity: Arc<Activity>,
}

/// The entrance of one node.
pub struct Entrance {
    cluster: Arc<dyn Cluster>,
    pub(crate) routes: RwLock<Routes>,
    registry: Registry,
    unrouted: Metrics,
    https_port: u16,
    trusted_proxies: Vec<IpNet>,
    choices: AtomicU64,
}

/// Why a replica gave no answer.
enum Miss {
    /// The request can go to another replica.
    Retry(Box<Request<RequestBody>>, NotConnected),
    Final(Refusal),
}

impl Entrance {
    #[must_use]
    pub fn new(
        cluster: Arc<dyn Cluster>,
        registry: Registry,
        https_port: u16,
        trusted_proxies: Vec<IpNet>,
    ) -> Entrance {
        Entrance {
            cluster,
            routes: RwLock::default(),
            unrouted: Metrics::new(&registry, ""),
            registry,
            https_port,
            trusted_proxies,
            choices: AtomicU64::new(0),
        }
    }

    pub fn set_routes(&self, configs: Vec<RouteConfig>) {
        let next = self.routes.read().successor(configs, &self.registry);
        *self.routes.write() = next;
    }

    pub(crate) async fn answer(&self, request: Request<Incoming>, client: &Client) -> Answer {
        let began = Instant::now();
        let mut app = None;
        let answer = self.route(request, client, &mut app).await;
        let answer = answer.unwrap_or_else(|refusal| text(refusal.status(), format!("{refusal}\n")));
        app.as_ref().map_or(&self.unrouted, |app| &app.metrics).record(answer.status(), began.elapsed());
        answer
    }

    async fn route(
        &self,
        request: Request<Incoming>,
        client: &Client,
        app: &mut Option<Arc<App>>,
    ) -> Result<Answer, Refusal> {
        let (mut head, incoming) = request.into_parts();
        let authority = headers::authority(&head)?;
        let host = authority.host().trim_end_matches('.').to_ascii_lowercase();
        headers::check(&head)?;
        if let Some(token) = head.uri.path().strip_prefix(CHALLENGES)
            && let Some(answer) = self.cluster.challenge(&host, token).await
        {
            return Ok(text(StatusCode::OK, answer));
        }
        let peer = Visitor { address: client.address, is_encrypted: client.is_encrypted };
        let visitor = peer.behind(&head.headers, &self.trusted_proxies);
        let (place, counted, uploads, limits) = {
            let routes = self.routes.read();
            let target = routes.find(&host, head.uri.path()).ok_or(Refusal::NoRoute)?;
            *app = Some(target.app.clone());
            let config = &target.config;
            if config.route.redirect.is_some() || (config.https_only && !visitor.is_encrypted) {
                return self.redirect(config, &host, authority.port_u16(), visitor.is_encrypted, &head);
            }
            if let Some(page) = &config.maintenance {
                return Ok(maintenance(page.clone()));
            }
            let place = target.app.requests.clone().try_acquire_owned().map_err(|_| Refusal::Busy)?;
            let counted = if config.is_elastic { self.cluster.count_client(&config.app) } else { None };
            (place, counted, target.app.uploads.clone(), config.limits)
        };
        let body = body::receive(incoming, limits, || uploads.enter(visitor.address)).await?;
        let busy = client.activity.busy();
        let upgrade = head.extensions.remove::<OnUpgrade>().filter(|_| headers::is_websocket(&head.headers));
        let scheme = if visitor.is_encrypted { "https" } else { "http" };
        headers::rewrite(&mut head, &authority, visitor.address, scheme, body.size_hint().exact().is_none());
        let (response, lease) = self.forward(&host, Request::from_parts(head, body), limits).await?;
        if headers::is_event_stream(response.headers()) {
            lease.allow_silence();
        }
        relay(response, upgrade, Running { _lease: lease, _place: place, _counted: counted, _busy: busy })
    }

    /// A client that has named no port came through port 80, perhaps of a load balancer, and so gets 443.
    fn redirect(
        &self,
        config: &RouteConfig,
        host: &str,
        port: Option<u16>,
        is_encrypted: bool,
        head: &Parts,
    ) -> Result<Answer, Refusal> {
        let scheme = if is_encrypted || config.https_only { "https" } else { "http" };
        let host = config.route.redirect.as_deref().unwrap_or(host);
        let port = port.map(|own| if config.https_only && !is_encrypted { self.https_port } else { own });
        let port = port.map(|port| format!(":{port}")).unwrap_or_default();
        let location = format!("{scheme}://{host}{port}{}", head.uri.path_and_query().map_or("/", |it| it.as_str()));
        let mut answer = text(StatusCode::PERMANENT_REDIRECT, String::new());
        answer.headers_mut().insert(LOCATION, location.try_into().map_err(|_| Refusal::BadPath)?);
        Ok(answer)
    }

    /// Sends the request to the replicas that [`ReplicaSearch`] chooses, until one answers.
    async fn forward(
        &self,
        host: &str,
        mut request: Request<RequestBody>,
        limits: TrafficLimits,
    ) -> Result<(Response<Incoming>, Lease), Refusal> {
        let began = Instant::now();
        let patience = limits.replica_wait_ms.map_or(ENTRANCE_PATIENCE, Millis);
        let silence_max = limits.response_timeout_ms.map_or(ENTRANCE_SILENCE_MAX, Millis);
        let mut search = ReplicaSearch::new(patience, self.choices.fetch_add(1, Ordering::Relaxed));
        let mut may_repeat = request.method().is_idempotent();
        loop {
            let (endpoint, mut lease) = match self.choose(host, request.uri().path(), &mut search, began) {
                (Choice::Try(endpoint), Some(lease)) => (endpoint, lease),
                (Choice::Wait(pause), _) => {
                    sleep(duration(pause)).await;
                    continue;
                }
                (Choice::GiveUp(NotConnected::Refused), _) => return Err(Refusal::BadAnswer),
                _ => return Err(Refusal::NoReplica),
            };
            match self.send(&mut lease, request, &mut may_repeat, silence_max).await {
                Ok(response) => return Ok((response, lease)),
                Err(Miss::Final(refusal)) => return Err(refusal),
                Err(Miss::Retry(unsent, why)) => {
                    request = *unsent;
                    search.missed(endpoint, why);
                }
            }
        }
    }

    /// The search's next step by the current routes, with a lease if that is to try a replica.
    fn choose(&self, host: &str, path: &str, search: &mut ReplicaSearch, began: Instant) -> (Choice, Option<Lease>) {
        let routes = self.routes.read();
        let backends = routes.find(host, path).map_or(&[][..], |target| &target.backends);
        let candidates = backends.iter().filter(|it| self.cluster.is_up(it.endpoint.node));
        let choice =
            search.next(Millis(began.elapsed().as_millis() as u64), candidates.map(|it| (it.endpoint, it.running())));
        (choice, backends.iter().find(|it| choice == Choice::Try(it.endpoint)).map(|it| it.clone().lease()))
    }

    async fn send(
        &self,
        lease: &mut Lease,
        mut request: Request<RequestBody>,
        may_repeat: &mut bool,
        silence_max: Millis,
    ) -> Result<Response<Incoming>, Miss> {
        let mut reuse = true;
        loop {
            let copy = if *may_repeat { copy_of(&request) } else { None };
            let link = match lease.link(&*self.cluster, reuse, copy.is_some()).await {
                Ok(link) => link,
                Err(error) => return Err(Miss::Retry(Box::new(request), error)),
            };
            link.silence.allow(Some(duration(silence_max)));
            let mut failure = match link.sender.try_send_request(request).await {
                Ok(response) => return Ok(response),
                Err(failure) => failure,
            };
            if link.silence.is_too_long() {
                return Err(Miss::Final(Refusal::NoAnswer(silence_max)));
            }
            let Some(again) = failure.take_message().or(copy) else {
                let of_client = failure.error().source().and_then(|cause| cause.downcast_ref::<Refusal>());
                return Err(Miss::Final(of_client.copied().unwrap_or(Refusal::BadAnswer)));
            };
            if !link.is_reused {
                // A request that crashes its replica must not crash them all.
                *may_repeat = false;
                return Err(Miss::Retry(Box::new(again), NotConnected::Refused));
            }
            request = again;
            reuse = false;
        }
    }
}

fn copy_of(request: &Request<RequestBody>) -> Option<Request<RequestBody>> {
    let Either::Left(body) = request.body() else { return None };
    let mut copy = Request::new(Either::Left(body.clone()));
    *copy.method_mut() = request.method().clone();
    *copy.uri_mut() = request.uri().clone();
    *copy.headers_mut() = request.headers().clone();
    Some(copy)
}

/// Makes a replica's answer the entrance's.
fn relay(mut response: Response<Incoming>, upgrade: Option<OnUpgrade>, running: Running) -> Result<Answer, Refusal> {
    *response.version_mut() = Version::HTTP_11;
    if response.status() == StatusCode::SWITCHING_PROTOCOLS {
        let client = upgrade.ok_or(Refusal::BadAnswer)?;
        let replica = hyper::upgrade::on(&mut response);
        tokio::spawn(async move {
            let _running = running;
            let (client, replica) = tokio::try_join!(client, replica).ok()?;
            tokio::io::copy_bidirectional(&mut TokioIo::new(client), &mut TokioIo::new(replica)).await.ok()
        });
        return Ok(response.map(|_| Either::Left(Full::default())));
    }
    if response.headers().contains_key(TRANSFER_ENCODING) {
        response.headers_mut().remove(CONTENT_LENGTH);
    }
    headers::remove_hop_by_hop(response.headers_mut());
    Ok(response.map(|body| Either::Right(Holding { body, _held: running })))
}

/// Neither caches nor search engines keep it.
fn maintenance(page: Bytes) -> Answer {
    let mut answer = Response::new(Either::Left(Full::new(page)));
    *answer.status_mut() = StatusCode::SERVICE_UNAVAILABLE;
    let headers = [(CONTENT_TYPE, "text/html; charset=utf-8"), (CACHE_CONTROL, "no-store"), (RETRY_AFTER, "60")];
    answer.headers_mut().extend(headers.map(|(name, value)| (name, HeaderValue::from_static(value))));
    answer
}

fn text(status: StatusCode, body: String) -> Answer {
    let mut answer = Response::new(Either::Left(Full::from(body)));
    *answer.status_mut() = status;
    answer.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static("text/plain; charset=utf-8"));
    answer
}
