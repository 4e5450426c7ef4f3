//! Calls to a node's API.

mod connection;
mod failover;
pub(crate) mod route;

use std::io::{BufRead, BufReader};
use std::time::Duration;

use base::{ErrorCode, Millis};
use data_encoding::HEXLOWER;
use frontends::http::{HttpCall, request_for};
use frontends::limits::ANSWER_BYTES_MAX;
use frontends::rest::{DEADLINE_HEADER, IDEMPOTENCY_HEADER};
use parking_lot::Mutex;
use rpc::{OpError, Spec};
use serde_json::Value;
use tls::{ConnectError, Trust};

use self::connection::{Connection, HttpError, Response, Target};
pub(crate) use self::connection::{Timeouts, fetch, handshake};
use self::route::{Channel, Route};

/// How long a call may take beyond the deadline that it asked for.
const GRACE: Duration = Duration::from_secs(5);
/// Connections that are kept for later calls.
const IDLE_CONNECTIONS_MAX: usize = 3;
/// What every release recommends to a caller of a path that it does not know.
const NO_ROUTE: &str = "GET /openapi.json";
const MAYBE_DONE: &str = "it may still have been carried out: check before you repeat it";

/// The API of one node. Calls block, so async code makes them in `spawn_blocking`.
pub(crate) struct Client {
    route: Route,
    idle: Mutex<Vec<Connection>>,
    /// What is wrong with the environment or the stored logins. Every call fails with it.
    unusable: Option<OpError>,
    /// How long the node may try, if not as long as the operation itself allows.
    deadline: Option<Millis>,
    stream_limit: Option<Duration>,
    failover: Option<failover::Failover>,
}

/// Items of a stream, as they come.
pub(crate) struct Items {
    lines: BufReader<Response>,
    over: bool,
}

impl Client {
    /// A client of the API at `address`, with the user's token or login for it.
    pub(crate) fn new(address: &str) -> Client {
        Route::find(address).map_or_else(
            |error| Client { unusable: Some(error), ..Client::along(Route::anonymous(address)) },
            Client::along,
        )
    }

    pub(crate) fn along(route: Route) -> Client {
        Client { route, idle: Mutex::default(), unusable: None, deadline: None, stream_limit: None, failover: None }
    }

    /// The same, whose calls give up after so long.
    pub(crate) fn with_deadline(self, deadline: Option<Millis>) -> Client {
        Client { deadline, ..self }
    }

    /// The same, whose streams break off after so long.
    pub(crate) fn with_stream_limit(self, limit: Duration) -> Client {
        Client { stream_limit: Some(limit), ..self }
    }

    /// Carries out an operation and returns its output, or all items of its stream as an array. The input must be valid.
    pub(crate) fn value(&self, spec: &Spec, input: &Value) -> Result<Value, OpError> {
        if spec.streams {
            return self.stream(spec, input)?.collect();
        }
        self.on_some_node(spec, |node, key| node.read_json(node.call(spec, input, key)?))
    }

    /// Starts an operation that answers with a stream.
    pub(crate) fn stream(&self, spec: &Spec, input: &Value) -> Result<Items, OpError> {
        Ok(Items {
            lines: BufReader::new(self.on_some_node(spec, |node, key| node.call(spec, input, key))?),
            over: false,
        })
    }

    /// Returns the response to a call that has succeeded.
    fn call(&self, spec: &Spec, input: &Value, key: Option<&str>) -> Result<Response, OpError> {
        self.unusable.clone().map_or(Ok(()), Err)?;
        let call = request_for(spec, input);

        let allowed = self.deadline.unwrap_or_else(|| spec.deadline_for(input)).min(spec.limits.deadline_max);
        match self.ask(spec, &call, key, allowed) {
            // A cluster that is still at cluster version 1 keeps no keys: it refused, and nothing was done.
            Err(error) if key.is_some() && error.code == ErrorCode::UnsupportedVersion => {
                self.ask(spec, &call, None, allowed)
            }
            Err(error) if self.route.stored && error.code == ErrorCode::Unauthenticated => {
                Err(error.hint("renew the stored login with `muster login`, or remove it with `muster logout`"))
            }
            Err(error) if error.code == ErrorCode::NotFound && error.hint.iter().any(|it| it.contains(NO_ROUTE)) => {
                Err(error.hint(
                    "the node may run an older release, which lacks this: upgrade it, or name another with --api",
                ))
            }
            answer => answer,
        }
    }

    /// Asks once more if the connection breaks before the answer and the key makes that harmless.
    fn ask(&self, spec: &Spec, call: &HttpCall, key: Option<&str>, allowed: base::Millis) -> Result<Response, OpError> {
        if self.deadline.is_some_and(|asked| asked > allowed) {
            // A node refuses a longer deadline, but scripts for release 0.2.0 rely on it being shortened.
            static WARNING: std::sync::Once = std::sync::Once::new();
            let limit = rpc::human::duration(allowed.0);
            let warning = format!("warning: --deadline is shortened to {limit}, the limit for {}", spec.name);
            WARNING.call_once(|| crate::terminal::complain(&warning));
        }
        let response = match self.send(call, key, allowed) {
            Err(error) if key.is_some() && broke_off(&error) => {
                self.send(call, key, allowed).map_err(|_| self.no_answer(&error).hint(MAYBE_DONE))?
            }
            sent => sent.map_err(|error| self.no_answer(&error))?,
        };
        let status = response.status;
        if status.is_success() {
            return Ok(response);
        }
        let problem = self.read_json(response)?;
        Err(if problem.get("code").is_some() { failure(&problem, "detail") } else { self.not_a_node(status) })
    }

    fn read_json(&self, mut response: Response) -> Result<Value, OpError> {
        let status = response.status;
        let body = response.read_all(ANSWER_BYTES_MAX).map_err(|error| self.no_answer(&error))?;
        self.keep(response.into_connection());
        serde_json::from_slice(&body).map_err(|_| self.not_a_node(status))
    }

    fn not_a_node(&self, status: hyper::StatusCode) -> OpError {
        OpError::new(ErrorCode::Internal, format!("{} answered HTTP {status}", self.route.address))
            .hint("is this the API of a muster node? --api names another address")
    }

    /// Sends a request, and waits for the head of the answer.
    fn send(&self, call: &HttpCall, key: Option<&str>, deadline: Millis) -> Result<Response, HttpError> {
        // The scheme says nothing here: the route decides about TLS.
        let host = if matches!(self.route.channel, Channel::SocketFile(_)) { "127.0.0.1" } else { &self.route.address };
        let target = Target::parse(&format!("http://{host}{}", call.target))?;
        let mut request = target.request(call.method).header("content-type", "application/json");
        if let Some(authorization) = self.route.authorization.clone().or_else(|| target.basic_authorization()) {
            request = request.header("authorization", authorization);
        }
        if let Some(key) = key {
            request = request.header(IDEMPOTENCY_HEADER, key);
        }
        if self.deadline.is_some() {
            request = request.header(DEADLINE_HEADER, deadline.0.to_string());
        }
        let request = request.body(call.body.as_ref().map(Value::to_string).unwrap_or_default())?;
        let timeouts = Timeouts { response: Some(Duration::from_millis(deadline.0) + GRACE), body: self.stream_limit };
        self.connect(&target)?.send(request, timeouts)
    }

    /// Takes an idle connection that is still open, or opens a new one.
    fn connect(&self, target: &Target) -> Result<Connection, HttpError> {
        loop {
            let Some(mut connection) = self.idle.lock().pop() else { break };
            if connection.is_reusable() {
                return Ok(connection);
            }
        }
        Connection::open(&self.route, target)
    }

    fn keep(&self, connection: Connection) {
        let mut idle = self.idle.lock();
        if idle.len() < IDLE_CONNECTIONS_MAX {
            idle.push(connection);
        }
    }

    fn handshake_failed(&self, error: &ConnectError) -> OpError {
        let hint = match (error, &self.route.channel) {
            (ConnectError::UnknownAuthority, Channel::Tls(Trust::Pinned(_))) => {
                "it belongs to another cluster, or the authority was replaced; no credentials were sent. Check the fingerprint \
                 with `muster tls status` on a node, then run `muster login --fingerprint` or `muster logout`"
            }
            (ConnectError::UnknownAuthority, _) => {
                "get the fingerprint with `muster tls status` on a node, and pass it to `muster login --fingerprint` or in \
                 MUSTER_FINGERPRINT"
            }
            (ConnectError::NoTls, _) => {
                "run `muster access enable` on the node; `muster logout` removes a stored login"
            }
            _ => "check the address, this machine's clock, and `muster tls status` on a node",
        };
        let message = format!("cannot connect securely to {}: {error}", self.route.address);
        OpError::new(ErrorCode::Unreachable, rpc::human::one_line(&message)).hint(hint)
    }

    pub(crate) fn no_answer(&self, error: &HttpError) -> OpError {
        if let HttpError::Io(error) = error
            && let Some(error) = error.get_ref().and_then(|inner| inner.downcast_ref())
        {
            return self.handshake_failed(error);
        }
        let refused = matches!(error, HttpError::Io(error) if error.kind() == std::io::ErrorKind::ConnectionRefused);
        let address = &self.route.address;
        match error {
            HttpError::InvalidRequest(error) => {
                OpError::invalid_argument(format!("{address:?} is not an address for --api (or MUSTER_API): {error}"))
                    .hint("write HOST:PORT, such as 127.0.0.1:7400")
            }
            _ if refused && self.route.stored => {
                OpError::new(ErrorCode::Unreachable, format!("no node answers at {address}"))
                    .hint("your login works on every node of its cluster: name one with --api, or run `muster logout`")
            }
            _ if refused && address == crate::command::API_DEFAULT && crate::service::is_installed() => OpError::new(
                ErrorCode::Unreachable,
                format!("no node answers at {address}: this host's service is not running"),
            )
            .hint("start it with `sudo systemctl start muster`; if it does not stay up, `sudo muster doctor` says why"),
            _ if refused => OpError::new(
                ErrorCode::Unreachable,
                format!("no node answers at {address}: start one with `muster up`, or name another with --api"),
            ),
            HttpError::TooLarge { .. } => answer_too_large(),
            HttpError::ResponseTimeout | HttpError::BodyTimeout => {
                OpError::new(ErrorCode::DeadlineExceeded, format!("the node at {address} did not answer in time"))
                    .hint(MAYBE_DONE)
            }
            _ => OpError::new(ErrorCode::Unreachable, format!("cannot reach the node at {address}: {error}"))
                .hint("--api names another node"),
        }
    }
}

impl Iterator for Items {
    type Item = Result<Value, OpError>;

    fn next(&mut self) -> Option<Self::Item> {
        if self.over {
            return None;
        }
        let item = read_item(&mut self.lines).transpose();
        self.over = !matches!(item, Some(Ok(_)));
        item
    }
}

/// The next line of a stream, or `None` at its end.
fn read_item(lines: impl BufRead) -> Result<Option<Value>, OpError> {
    let broken = |why: String| {
        OpError::new(ErrorCode::Unreachable, format!("the connection broke off: {why}"))
            .hint("run it again when the node is back, or name another node with --api")
    };
    let mut line = Vec::new();
    lines.take(ANSWER_BYTES_MAX).read_until(b'\n', &mut line).map_err(|error| broken(error.to_string()))?;
    let item: Value = match line.len() as u64 {
        0 => return Ok(None),
        ANSWER_BYTES_MAX => return Err(answer_too_large()),
        _ => serde_json::from_slice(&line).map_err(|error| broken(error.to_string()))?,
    };
    match item.get("error") {
        Some(error) => Err(failure(error, "message")),
        None => Ok(Some(item)),
    }
}

fn answer_too_large() -> OpError {
    let limit = rpc::human::bytes(ANSWER_BYTES_MAX as usize);
    OpError::new(ErrorCode::TooLarge, format!("the node's answer is too large: the command line reads up to {limit}"))
        .hint("ask for less at once")
}

/// 128 random bits in hexadecimal, which identify a call or an upload.
pub(crate) fn random_key() -> Result<String, OpError> {
    let mut bytes = [0; 16];
    getrandom::fill(&mut bytes).map_err(|error| {
        OpError::new(ErrorCode::Internal, format!("the operating system gives no random bytes: {error}"))
    })?;
    Ok(HEXLOWER.encode(&bytes))
}

/// Whether the connection was there and ended before the answer: the call may have been carried out.
fn broke_off(error: &HttpError) -> bool {
    use std::io::ErrorKind::{BrokenPipe, ConnectionAborted, ConnectionReset, UnexpectedEof};
    let HttpError::Io(error) = error else { return false };
    matches!(error.kind(), BrokenPipe | ConnectionAborted | ConnectionReset | UnexpectedEof)
}

/// A failure as the API writes it.
pub(crate) fn failure(value: &Value, message: &str) -> OpError {
    let text = |name: &str| value.get(name).and_then(Value::as_str).map(str::to_owned);
    let code = text("code").and_then(|code| ErrorCode::ALL.iter().find(|known| known.as_str() == code).copied());
    OpError {
        code: code.unwrap_or(ErrorCode::Internal),
        message: text(message).unwrap_or_else(|| "it failed for an unknown reason".into()),
        hint: text("hint"),
        field: text("field"),
    }
}
