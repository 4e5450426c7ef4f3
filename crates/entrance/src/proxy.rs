//! Passes one request to a replica, and its answer back.

use std::error::Error;
use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use http_body_util::{Either, Full};
use hyper::body::{Body, Incoming};
use hyper::header::{CONTENT_LENGTH, CONTENT_TYPE, HeaderValue, LOCATION, TRANSFER_ENCODING};
use hyper::http::request::Parts;
use hyper::upgrade::OnUpgrade;
use hyper::{Request, Response, StatusCode, Version};
use hyper_util::rt::TokioIo;
use metadata::Endpoint;
use parking_lot::RwLock;
use runtime::Registry;
use runtime::idle::{Activity, Busy};
use tokio::sync::OwnedSemaphorePermit;
use tokio::time::{Instant, sleep};

use crate::backend::Lease;
use crate::body::{self, Holding, RequestBody};
use crate::headers;
use crate::limits::{ENTRANCE_PATIENCE, duration};
use crate::metrics::Metrics;
use crate::refusal::Refusal;
use crate::routes::{App, RouteConfig, Routes};
use crate::upstream::{Cluster, DialError};

const CHALLENGES: &str = "/.well-known/acme-challenge/";
const RETRY_AFTER: Duration = Duration::from_millis(100);

pub(crate) type Answer = Response<Either<Full<Bytes>, Holding<Running>>>;

/// The places that a request takes until its answer is sent.
pub(crate) struct Running {
    _lease: Lease,
    _place: OwnedSemaphorePermit,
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
    choices: AtomicU64,
}

/// Why a replica gave no answer.
enum Miss {
    /// The request can go to another replica.
    Retry(Box<Request<RequestBody>>, DialError),
    Final(Refusal),
}

impl Entrance {
    #[must_use]
    pub fn new(cluster: Arc<dyn Cluster>, registry: Registry, https_port: u16) -> Entrance {
        Entrance {
            cluster,
            routes: RwLock::default(),
            unrouted: Metrics::new(&registry, ""),
            registry,
            https_port,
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
        let (place, uploads) = {
            let routes = self.routes.read();
            let target = routes.find(&host, head.uri.path()).ok_or(Refusal::NoRoute)?;
            *app = Some(target.app.clone());
            if target.config.https_only && !client.is_encrypted {
                return self.redirect(&host, authority.port().is_some(), &head);
            }
            (target.app.requests.clone().try_acquire_owned().map_err(|_| Refusal::Busy)?, target.app.uploads.clone())
        };
        let body = body::receive(incoming, || uploads.enter(client.address)).await?;
        let busy = client.activity.busy();
        let upgrade = head.extensions.remove::<OnUpgrade>().filter(|_| headers::is_websocket(&head.headers));
        let scheme = if client.is_encrypted { "https" } else { "http" };
        headers::rewrite(&mut head, &authority, client.address, scheme, body.size_hint().exact().is_none());
        let (response, lease) = self.forward(&host, Request::from_parts(head, body)).await?;
        relay(response, upgrade, Running { _lease: lease, _place: place, _busy: busy })
    }

    /// A client that has named no port came through port 80, perhaps of a load balancer, and so gets 443.
    fn redirect(&self, host: &str, names_port: bool, head: &Parts) -> Result<Answer, Refusal> {
        let port = if names_port { format!(":{}", self.https_port) } else { String::new() };
        let location = format!("https://{host}{port}{}", head.uri.path_and_query().map_or("/", |it| it.as_str()));
        let mut answer = text(StatusCode::PERMANENT_REDIRECT, String::new());
        answer.headers_mut().insert(LOCATION, location.try_into().map_err(|_| Refusal::BadPath)?);
        Ok(answer)
    }

    /// Tries one replica after the other, and waits while there is none.
    async fn forward(
        &self,
        host: &str,
        mut request: Request<RequestBody>,
    ) -> Result<(Response<Incoming>, Lease), Refusal> {
        let deadline = Instant::now() + duration(ENTRANCE_PATIENCE);
        let mut missed = Vec::new();
        let mut may_repeat = request.method().is_idempotent();
        while Instant::now() < deadline {
            let Some((endpoint, mut lease)) = self.choose(host, request.uri().path(), &missed) else {
                if !missed.is_empty() && missed.drain(..).all(|(_, error)| error == DialError::Refused) {
                    return Err(Refusal::BadAnswer);
                }
                sleep(RETRY_AFTER).await;
                continue;
            };
            match self.send(&mut lease, request, &mut may_repeat).await {
                Ok(response) => return Ok((response, lease)),
                Err(Miss::Final(refusal)) => return Err(refusal),
                Err(Miss::Retry(unsent, error)) => {
                    request = *unsent;
                    missed.push((endpoint, error));
                }
            }
        }
        Err(Refusal::NoReplica)
    }

    /// The replica with the fewest running requests, and among equals a random one.
    fn choose(&self, host: &str, path: &str, missed: &[(Endpoint, DialError)]) -> Option<(Endpoint, Lease)> {
        let routes = self.routes.read();
        let choice = self.choices.fetch_add(1, Ordering::Relaxed);
        let is_worth_trying =
            |endpoint: Endpoint| self.cluster.is_up(endpoint.node) && missed.iter().all(|(it, _)| *it != endpoint);
        let backends = routes.find(host, path)?.backends.iter().filter(|it| is_worth_trying(it.endpoint));
        let backend = backends.min_by_key(|it| (it.running(), base::hash64(&[choice, it.endpoint.guest.vm.0])))?;
        Some((backend.endpoint, backend.clone().lease()))
    }

    async fn send(
        &self,
        lease: &mut Lease,
        mut request: Request<RequestBody>,
        may_repeat: &mut bool,
    ) -> Result<Response<Incoming>, Miss> {
        let mut reuse = true;
        loop {
            let copy = if *may_repeat { copy_of(&request) } else { None };
            let link = match lease.link(&*self.cluster, reuse, copy.is_some()).await {
                Ok(link) => link,
                Err(error) => return Err(Miss::Retry(Box::new(request), error)),
            };
            let mut failure = match link.sender.try_send_request(request).await {
                Ok(response) => return Ok(response),
                Err(failure) => failure,
            };
            if link.silence.is_too_long() {
                return Err(Miss::Final(Refusal::NoAnswer));
            }
            let Some(again) = failure.take_message().or(copy) else {
                let of_client = failure.error().source().and_then(|cause| cause.downcast_ref::<Refusal>());
                return Err(Miss::Final(of_client.copied().unwrap_or(Refusal::BadAnswer)));
            };
            if !link.is_reused {
                // A request that crashes its replica must not crash them all.
                *may_repeat = false;
                return Err(Miss::Retry(Box::new(again), DialError::Refused));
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

fn text(status: StatusCode, body: String) -> Answer {
    let mut answer = Response::new(Either::Left(Full::from(body)));
    *answer.status_mut() = status;
    answer.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static("text/plain; charset=utf-8"));
    answer
}
