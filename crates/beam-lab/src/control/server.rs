//! Serves the control API. A random path keeps other users of the machine, and web pages, out.

use std::io;
use std::net::Ipv4Addr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use base::ErrorCode;
use http_body_util::{BodyExt, Limited};
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper::{Request, Response, StatusCode};
use hyper_util::rt::{TokioIo, TokioTimer};
use rpc::OpError;
use serde::de::DeserializeOwned;
use serde_json::json;
use tokio::net::TcpStream;
use tokio::sync::Notify;

use super::{Status, Target};
use crate::cluster::Cluster;
use crate::lab::Shared;
use crate::limits::{FIRST_MESSAGE_TIMEOUT, REQUEST_BYTES_MAX};
use crate::network::Listener;
use crate::{URL_VARIABLE, cannot, random_token};

/// Where the API is served.
pub(crate) struct Endpoint {
    pub url: String,
    listener: Listener,
    prefix: String,
}

pub(crate) struct Control {
    pub lab: Arc<Shared>,
    pub cluster: Option<Arc<Cluster>>,
    pub stop: Notify,
}

impl Endpoint {
    pub async fn bind() -> Result<Endpoint, OpError> {
        let listener = Listener::bind(&[Ipv4Addr::LOCALHOST.into()], 0).await.map_err(cannot("listen on 127.0.0.1"))?;
        let prefix = format!("/{}", random_token()?);
        Ok(Endpoint { url: format!("http://127.0.0.1:{}{prefix}", listener.port), listener, prefix })
    }

    pub async fn serve(self, control: Arc<Control>) {
        let exchange = || Exchange { control: control.clone(), prefix: self.prefix.clone(), stops: false.into() };
        self.listener.serve(|stream| exchange().serve(stream)).await;
    }
}

/// A connection, with its one request.
struct Exchange {
    control: Arc<Control>,
    prefix: String,
    /// The cluster stops once the response has been sent.
    stops: AtomicBool,
}

impl Exchange {
    async fn serve(self, stream: TcpStream) -> io::Result<()> {
        let mut http = http1::Builder::new();
        http.keep_alive(false).timer(TokioTimer::new()).header_read_timeout(FIRST_MESSAGE_TIMEOUT);
        let served = http.serve_connection(TokioIo::new(stream), service_fn(|request| self.respond(request))).await;
        if self.stops.into_inner() {
            self.control.stop.notify_one();
        }
        served.map_err(io::Error::other)
    }

    async fn respond(&self, request: Request<Incoming>) -> hyper::http::Result<Response<String>> {
        let (head, body) = request.into_parts();
        let outcome = match Limited::new(body, REQUEST_BYTES_MAX).collect().await {
            Ok(body) => {
                self.carry_out(head.method.as_str(), head.uri.path().strip_prefix(&self.prefix), &body.to_bytes()).await
            }
            Err(error) => Err(OpError::invalid_argument(format!("cannot read the body: {error}"))),
        };
        let status = match outcome.as_ref().map_err(|error| error.code) {
            Ok(()) => StatusCode::OK,
            Err(ErrorCode::InvalidArgument) => StatusCode::BAD_REQUEST,
            Err(ErrorCode::NotFound) => StatusCode::NOT_FOUND,
            Err(ErrorCode::DeadlineExceeded) => StatusCode::GATEWAY_TIMEOUT,
            Err(_) => StatusCode::CONFLICT,
        };
        let body = outcome.map_or_else(|error| json!({ "error": error }), |()| json!(self.control.status()));
        Response::builder().status(status).header("content-type", "application/json").body(format!("{body}\n"))
    }

    async fn carry_out(&self, method: &str, path: Option<&str>, body: &[u8]) -> Result<(), OpError> {
        let network = &self.control.lab.network;
        let cluster = || {
            self.control.cluster.as_ref().ok_or_else(|| {
                OpError::failed_precondition(
                    "this needs `muster beam cluster start`: a test starts and stops its nodes itself",
                )
            })
        };
        match (method, path) {
            ("GET", Some("/status")) => {}
            ("POST", Some("/partition")) => network.partition(parse(body)?)?,
            ("POST", Some("/delay")) => network.delay(parse(body)?)?,
            ("POST", Some("/heal")) => {
                network.heal();
                if let Some(cluster) = &self.control.cluster {
                    cluster.connect().await?;
                }
            }
            ("POST", Some("/kill")) => cluster()?.kill(&parse::<Target>(body)?.node).await?,
            ("POST", Some("/restart")) => cluster()?.restart(&parse::<Target>(body)?.node).await?,
            ("POST", Some("/stop")) => cluster().map(|_| self.stops.store(true, Ordering::Relaxed))?,
            _ => {
                let routes = "GET /status and POST /partition, /delay, /heal, /kill, /restart and /stop";
                let hint = format!("below ${URL_VARIABLE}, there are {routes}");
                return Err(OpError::not_found("there is no such route").hint(hint));
            }
        }
        Ok(())
    }
}

impl Control {
    pub fn status(&self) -> Status {
        let Shared { network, environment, directory, .. } = &*self.lab;
        let (mut nodes, rules) = (network.nodes(), network.rules());
        for node in &mut nodes {
            node.pid = self.cluster.as_ref().and_then(|cluster| cluster.pid(&node.name));
        }
        Status {
            nodes,
            delays: rules.delays(),
            partition: rules.partition,
            epmd_port: network.epmd_port,
            cookie_file: environment.cookie_file.display().to_string(),
            logs: directory.0.display().to_string(),
            environment: environment.variables.clone(),
        }
    }
}

fn parse<T: DeserializeOwned>(body: &[u8]) -> Result<T, OpError> {
    serde_json::from_str(&rpc::decode_text(body))
        .map_err(|error| OpError::invalid_argument(format!("the body is not the expected JSON: {error}")))
}
