//! Blocking HTTP/1.1 over a socket that the command line has opened and checked itself.
//!
//! This uses hyper, on which reqwest is built, and not reqwest. A token may only be sent over the very connection whose
//! other end was checked: the owner of a Unix socket, or a loopback address. reqwest opens its own connections, and it
//! rewrites `..` in a path, which can be the name of a key.

use std::error::Error;
use std::io::{self, Read};
use std::net::{SocketAddr, TcpStream, ToSocketAddrs};
use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::net::UnixStream;
use std::sync::Arc;
use std::time::{Duration, Instant};

use http_body_util::BodyExt;
use hyper::body::{Bytes, Incoming};
use hyper::client::conn::http1::{self, SendRequest};
use hyper::header::{ACCEPT, HOST, USER_AGENT};
use hyper::http::request;
use hyper::{Request, StatusCode, Uri};
use hyper_util::rt::TokioIo;
use rustix::io::Errno;
use rustix::net::{RecvFlags, sockopt};
use tls::limits::TLS_HANDSHAKE_TIMEOUT;
use tls::{ClientStream, ConnectError, Fingerprint, Trust};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::runtime::Runtime;
use tokio::sync::Notify;
use tokio::time::{sleep, timeout, timeout_at};
use tokio_util::io::InspectWriter;

use super::route::{Channel, Route};
use crate::login::store;

/// Linux gives up after nine unanswered probes.
const KEEPALIVE: Duration = Duration::from_secs(3);
const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);
/// An older connection is not used again, because the server may be about to close it.
const IDLE_MAX: Duration = Duration::from_secs(15);
/// How long hyper may take to finish the previous exchange before a new connection is opened instead.
const READY_TIMEOUT: Duration = Duration::from_millis(100);
/// The longest answer that [`fetch`] reads.
const FETCH_BYTES_MAX: u64 = 10 << 20;

/// Why a request got no complete answer.
#[derive(Debug, derive_more::Display, derive_more::From)]
pub(crate) enum HttpError {
    #[display("http: {_0}")]
    #[from]
    InvalidRequest(hyper::http::Error),
    #[display("io: {_0}")]
    #[from]
    Io(io::Error),
    #[display("protocol: {_0}")]
    Protocol(hyper::Error),
    #[display("timeout: receive response")]
    ResponseTimeout,
    #[display("timeout: receive body")]
    BodyTimeout,
    #[display("the response body is larger than request limit: {bytes_max}")]
    TooLarge { bytes_max: u64 },
}

/// No variant has a `source()`, because its text contains the cause already.
impl Error for HttpError {}

impl From<hyper::Error> for HttpError {
    fn from(error: hyper::Error) -> HttpError {
        let causes = std::iter::successors(error.source(), |cause| (*cause).source());
        let cause = causes.filter_map(|cause| cause.downcast_ref::<io::Error>()).next();
        match cause {
            Some(cause) if cause.kind() != io::ErrorKind::UnexpectedEof => {
                io::Error::new(cause.kind(), cause.to_string()).into()
            }
            None if !(error.is_incomplete_message() || error.is_canceled() || error.is_closed()) => {
                HttpError::Protocol(error)
            }
            _ => io::Error::new(io::ErrorKind::UnexpectedEof, "Peer disconnected").into(),
        }
    }
}

/// How long an exchange may take. `None` waits for ever.
#[derive(Clone, Copy, Default)]
pub(crate) struct Timeouts {
    /// From the last byte that was sent until the head of the response.
    pub response: Option<Duration>,
    /// From the head of the response until the end of its body.
    pub body: Option<Duration>,
}

/// The server and the path that an `http://` URL names.
pub(super) struct Target(Uri);

impl Target {
    pub fn parse(url: &str) -> Result<Target, HttpError> {
        Ok(Target(url.parse().map_err(hyper::http::Error::from)?))
    }

    /// Starts a request with the headers that every request has.
    pub fn request(&self, method: &str) -> request::Builder {
        let host = match self.0.port_u16() {
            None | Some(80) => self.host().to_owned(),
            Some(port) => format!("{}:{port}", self.host()),
        };
        Request::builder()
            .method(method)
            .uri(self.0.path_and_query().map_or("/", |path| path.as_str()))
            .header(HOST, host)
            .header(USER_AGENT, tls::outgoing::USER_AGENT)
            .header(ACCEPT, "*/*")
    }

    /// The `Authorization` header for a URL with `user:password@`.
    pub fn basic_authorization(&self) -> Option<String> {
        let (login, _) = self.0.authority()?.as_str().rsplit_once('@')?;
        let (user, password) = login.split_once(':').unwrap_or((login, ""));
        Some(format!("Basic {}", data_encoding::BASE64.encode(format!("{user}:{password}").as_bytes())))
    }

    fn host(&self) -> &str {
        self.0.host().unwrap_or_default()
    }

    fn resolve(&self) -> io::Result<Vec<SocketAddr>> {
        let port = self.0.port_u16().unwrap_or(80);
        Ok(format!("{}:{port}", self.host()).to_socket_addrs()?.collect())
    }
}

/// A connection between two exchanges. It makes progress only inside its methods, which must not be called from async code.
pub(super) struct Connection {
    sender: SendRequest<String>,
    runtime: Runtime,
    /// A duplicate of the socket, to see whether the server has closed it.
    socket: OwnedFd,
    /// Notified whenever a part of a request has been written.
    wrote: Arc<Notify>,
    last_used: Instant,
}

impl Connection {
    /// Connects to `target` the way `route` says.
    pub fn open(route: &Route, target: &Target) -> Result<Connection, HttpError> {
        match &route.channel {
            Channel::SocketFile(path) => Connection::over_unix(UnixStream::connect(path)?),
            Channel::Plain => {
                let addresses = target.resolve()?;
                if let Some(stream) = addresses.iter().copied().find_map(frontends::socket::connect) {
                    return Connection::over_unix(stream);
                }
                let stream = dial(&addresses)?;
                if route.authorization.is_some() && !stream.peer_addr()?.ip().is_loopback() {
                    return Err(
                        io::Error::other("a token is not sent to another host without TLS: use https://").into()
                    );
                }
                Connection::over_tcp(stream)
            }
            Channel::Tls(trust) => {
                let stream = dial(&target.resolve()?)?;
                let socket = stream.as_fd().try_clone_to_owned()?;
                let runtime = new_runtime()?;
                let stream = runtime.block_on(secure(stream, trust, &route.address))?;
                if route.stored {
                    store::follow_rotation(trust, &tls::offered_authorities(&stream));
                }
                Connection::start(runtime, socket, stream)
            }
        }
    }

    fn over_unix(stream: UnixStream) -> Result<Connection, HttpError> {
        stream.set_nonblocking(true)?;
        let socket = stream.as_fd().try_clone_to_owned()?;
        let runtime = new_runtime()?;
        let stream = runtime.block_on(async { tokio::net::UnixStream::from_std(stream) })?;
        Connection::start(runtime, socket, stream)
    }

    fn over_tcp(stream: TcpStream) -> Result<Connection, HttpError> {
        let socket = stream.as_fd().try_clone_to_owned()?;
        let runtime = new_runtime()?;
        let stream = runtime.block_on(async { tokio::net::TcpStream::from_std(stream) })?;
        Connection::start(runtime, socket, stream)
    }

    fn start<S>(runtime: Runtime, socket: OwnedFd, stream: S) -> Result<Connection, HttpError>
    where
        S: AsyncRead + AsyncWrite + Send + Unpin + 'static,
    {
        let wrote = Arc::new(Notify::new());
        let notifier = wrote.clone();
        let stream = InspectWriter::new(stream, move |_: &[u8]| notifier.notify_one());
        let (sender, driver) = runtime.block_on(http1::handshake(TokioIo::new(stream)))?;
        // The driver reports its errors through the response or the body that waits for it.
        runtime.spawn(driver);
        Ok(Connection { sender, runtime, socket, wrote, last_used: Instant::now() })
    }

    /// Whether the connection can carry another request.
    pub fn is_reusable(&mut self) -> bool {
        // Between requests, a server sends nothing unless it closes the connection.
        let peeked = rustix::net::recv(&self.socket, &mut [0_u8], RecvFlags::PEEK | RecvFlags::DONTWAIT);
        if peeked != Err(Errno::AGAIN) || self.last_used.elapsed() > IDLE_MAX {
            return false;
        }
        let ready = self.runtime.block_on(async { timeout(READY_TIMEOUT, self.sender.ready()).await });
        matches!(ready, Ok(Ok(())))
    }

    /// Sends a request, and waits for the head of the response.
    pub fn send(mut self, request: Request<String>, timeouts: Timeouts) -> Result<Response, HttpError> {
        let response = self.runtime.block_on(async {
            let mut response = std::pin::pin!(self.sender.send_request(request));
            loop {
                tokio::select! {
                    biased;
                    response = &mut response => return response.map_err(HttpError::from),
                    // A slow upload does not use up the time that the server has for its answer.
                    () = self.wrote.notified() => {}
                    () = sleep(timeouts.response.unwrap_or(Duration::MAX)) => return Err(HttpError::ResponseTimeout),
                }
            }
        })?;
        Ok(Response {
            status: response.status(),
            body: response.into_body(),
            unread: Bytes::new(),
            deadline: timeouts.body.and_then(|limit| Instant::now().checked_add(limit)),
            connection: self,
        })
    }
}

/// A response whose body is still to be read. Dropping it closes the connection.
pub(super) struct Response {
    pub status: StatusCode,
    body: Incoming,
    /// The part of the last chunk that [`Read::read`] has not returned yet.
    unread: Bytes,
    deadline: Option<Instant>,
    connection: Connection,
}

impl Response {
    /// Reads the whole body.
    pub fn read_all(&mut self, bytes_max: u64) -> Result<Vec<u8>, HttpError> {
        let mut body = Vec::new();
        while let Some(chunk) = self.next_chunk()? {
            body.extend_from_slice(&chunk);
            if body.len() as u64 > bytes_max {
                return Err(HttpError::TooLarge { bytes_max });
            }
        }
        Ok(body)
    }

    /// The connection, for another request after the whole body has been read.
    pub fn into_connection(self) -> Connection {
        Connection { last_used: Instant::now(), ..self.connection }
    }

    fn next_chunk(&mut self) -> Result<Option<Bytes>, HttpError> {
        let frame = self.connection.runtime.block_on(async {
            match self.deadline {
                None => Ok(self.body.frame().await),
                // `timeout_at` alone would never end a stream that always has data.
                Some(deadline) if deadline <= Instant::now() => Err(HttpError::BodyTimeout),
                Some(deadline) => timeout_at(deadline.into(), self.body.frame()).await.or(Err(HttpError::BodyTimeout)),
            }
        })?;
        // Trailers count as an empty chunk.
        Ok(frame.transpose()?.map(|frame| frame.into_data().unwrap_or_default()))
    }
}

impl Read for Response {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        while self.unread.is_empty() {
            match self.next_chunk() {
                Ok(Some(chunk)) => self.unread = chunk,
                Ok(None) => return Ok(0),
                Err(HttpError::Io(error)) => return Err(error),
                Err(error) => return Err(io::Error::other(error)),
            }
        }
        let count = buffer.len().min(self.unread.len());
        buffer[..count].copy_from_slice(&self.unread.split_to(count));
        Ok(count)
    }
}

/// The answer of a server that is not a node.
pub(crate) struct Fetched {
    pub status: StatusCode,
    pub text: String,
}

/// Asks a plain HTTP server, without a proxy: POST if there is a `body`, otherwise GET.
pub(crate) fn fetch(url: &str, body: Option<String>, timeouts: Timeouts) -> Result<Fetched, HttpError> {
    let target = Target::parse(url)?;
    let method = if body.is_some() { "POST" } else { "GET" };
    let request = target.request(method).body(body.unwrap_or_default())?;
    let mut response = Connection::over_tcp(dial(&target.resolve()?)?)?.send(request, timeouts)?;
    let text = String::from_utf8_lossy(&response.read_all(FETCH_BYTES_MAX)?).into_owned();
    Ok(Fetched { status: response.status, text })
}

/// Verifies the server at `address` without sending it a request, and returns the authorities that it offers.
///
/// If TLS itself fails, the error contains a [`ConnectError`].
pub(crate) fn handshake(trust: &Trust, address: &str, targets: &[SocketAddr]) -> io::Result<Vec<Fingerprint>> {
    let runtime = new_runtime()?;
    let stream = runtime.block_on(secure(dial(targets)?, trust, address))?;
    Ok(tls::offered_authorities(&stream))
}

/// A runtime without threads of its own, which costs a few system calls.
fn new_runtime() -> io::Result<Runtime> {
    tokio::runtime::Builder::new_current_thread().enable_all().build()
}

/// A non-blocking connection to the first of `targets` that accepts one.
fn dial(targets: &[SocketAddr]) -> io::Result<TcpStream> {
    let mut outcome = Err(io::Error::other("its name does not resolve"));
    for target in targets {
        outcome = outcome.or_else(|_| TcpStream::connect_timeout(target, CONNECT_TIMEOUT));
    }
    let stream = outcome?;
    stream.set_nonblocking(true)?;
    let _ = stream.set_nodelay(true);
    // A quiet stream has to notice a host that has lost its power.
    let _ = sockopt::set_socket_keepalive(&stream, true)
        .and_then(|()| sockopt::set_tcp_keepidle(&stream, KEEPALIVE))
        .and_then(|()| sockopt::set_tcp_keepintvl(&stream, KEEPALIVE));
    Ok(stream)
}

async fn secure(stream: TcpStream, trust: &Trust, address: &str) -> io::Result<ClientStream> {
    let host = address.rsplit_once(':').map_or(address, |(host, _)| host).trim_matches(['[', ']']);
    let handshake = trust.connect(host, tokio::net::TcpStream::from_std(stream)?);
    match timeout(Duration::from_millis(TLS_HANDSHAKE_TIMEOUT.0), handshake).await {
        Ok(outcome) => outcome.map_err(|error: ConnectError| io::Error::other(error)),
        Err(_) => Err(io::ErrorKind::TimedOut.into()),
    }
}

#[cfg(test)]
mod tests {
    use std::io::{BufRead, BufReader, Write};

    use super::*;

    const OK: &str = "HTTP/1.1 200 OK\r\ncontent-length: 2\r\n\r\nok";
    const UNFINISHED: &str = "HTTP/1.1 200 OK\r\ntransfer-encoding: chunked\r\n\r\n2\r\na\n\r\n";
    const SHORT: Option<Duration> = Some(Duration::from_millis(50));

    /// A connection, and the server's end of it.
    fn pair() -> (Connection, UnixStream) {
        let (near, far) = UnixStream::pair().unwrap();
        (Connection::over_unix(near).unwrap(), far)
    }

    fn get(path: &str) -> Request<String> {
        Target::parse(&format!("http://node:7400{path}")).unwrap().request("GET").body(String::new()).unwrap()
    }

    #[test]
    fn a_login_in_the_address_is_sent() {
        let header = |url| Target::parse(url).unwrap().basic_authorization();
        assert_eq!(header("http://ann:pw@node:7400/v1").as_deref(), Some("Basic YW5uOnB3"));
        assert_eq!(header("http://node:7400/v1/keys/a@b"), None);
    }

    /// Has `server` answer a request with `answer`. Returns the response, and the first line of the request.
    fn exchange(
        connection: Connection,
        mut server: &UnixStream,
        answer: &str,
        timeouts: Timeouts,
    ) -> (Response, String) {
        std::thread::scope(|scope| {
            let head = scope.spawn(move || {
                let lines = BufReader::new(server).lines().map(Result::unwrap);
                let head: Vec<String> = lines.take_while(|line| !line.is_empty()).collect();
                server.write_all(answer.as_bytes()).unwrap();
                head
            });
            (connection.send(get("/v1/kv/.."), timeouts).unwrap(), head.join().unwrap().remove(0))
        })
    }

    #[test]
    fn a_connection_is_reused_until_the_server_closes_it() {
        let (mut connection, server) = pair();
        for _ in 0..2 {
            let (mut response, line) = exchange(connection, &server, OK, Timeouts::default());
            assert_eq!(line, "GET /v1/kv/.. HTTP/1.1");
            assert_eq!(response.read_all(2).unwrap(), b"ok");
            connection = response.into_connection();
            assert!(connection.is_reusable());
        }
        server.shutdown(std::net::Shutdown::Both).unwrap();
        assert!(!connection.is_reusable());
    }

    #[test]
    fn a_silent_server_times_out() {
        let (connection, _server) = pair();
        let outcome = connection.send(get("/"), Timeouts { response: SHORT, body: None });
        assert!(matches!(outcome, Err(HttpError::ResponseTimeout)));

        let (connection, server) = pair();
        let (mut response, _) = exchange(connection, &server, UNFINISHED, Timeouts { response: None, body: SHORT });
        assert!(matches!(response.read_all(100), Err(HttpError::BodyTimeout)));
    }

    #[test]
    fn a_stream_that_breaks_off_yields_its_data_first() {
        let (connection, server) = pair();
        let (mut response, _) = exchange(connection, &server, UNFINISHED, Timeouts::default());
        server.shutdown(std::net::Shutdown::Both).unwrap();
        let mut read = Vec::new();
        assert_eq!(response.read_to_end(&mut read).unwrap_err().kind(), io::ErrorKind::UnexpectedEof);
        assert_eq!(read, b"a\n");
    }

    #[test]
    fn a_long_body_is_refused() {
        let (connection, server) = pair();
        let (mut response, _) = exchange(connection, &server, OK, Timeouts::default());
        assert!(matches!(response.read_all(1), Err(HttpError::TooLarge { bytes_max: 1 })));
    }
}
