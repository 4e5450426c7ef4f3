//! Accepts clients, with or without TLS.

use std::convert::Infallible;
use std::io;
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures::future::BoxFuture;
use hyper::server::conn::{http1, http2};
use hyper::service::service_fn;
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use runtime::idle::{IdleConnections, Source};
use rustix::net::sockopt;
use rustix::process::{Resource, getrlimit};
use rustls::ServerConfig;
use rustls::server::{ClientHello, ResolvesServerCert};
use rustls::sign::CertifiedKey;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Semaphore;
use tokio::time::{sleep, timeout};
use tokio_rustls::TlsAcceptor;

use crate::limits::{
    ENTRANCE_CLIENT_TIMEOUT, ENTRANCE_CONNECTIONS_MAX, ENTRANCE_HEAD_BYTES_MAX, ENTRANCE_IDLE_MAX,
    ENTRANCE_STREAMS_MAX, duration,
};
use crate::proxy::{Client, Entrance};
use crate::watched::run_until;

/// After an error such as too many open files.
const RETRY_AFTER: Duration = Duration::from_millis(100);
const H2: &[u8] = b"h2";
const CLIENT_TIMEOUT: Duration = duration(ENTRANCE_CLIENT_TIMEOUT);

struct Certificates(Arc<Entrance>);

impl std::fmt::Debug for Certificates {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Certificates")
    }
}

impl ResolvesServerCert for Certificates {
    fn resolve(&self, hello: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        self.0.routes.read().certificate(hello.server_name()?).map(tls::Identity::certified_key)
    }
}

fn acceptor(entrance: Arc<Entrance>) -> TlsAcceptor {
    let mut config = ServerConfig::builder_with_provider(tls::provider())
        .with_safe_default_protocol_versions()
        .expect("ring has the default versions")
        .with_no_client_auth()
        .with_cert_resolver(Arc::new(Certificates(entrance)));
    config.alpn_protocols = vec![H2.to_vec(), b"http/1.1".to_vec(), b"http/1.0".to_vec()];
    Arc::new(config).into()
}

/// Accepts connections until it is dropped. Those that are open then go on.
///
/// The future is boxed so that this crate compiles it, and not the caller.
pub fn serve(entrance: Arc<Entrance>, listener: TcpListener, is_encrypted: bool) -> BoxFuture<'static, ()> {
    let files = getrlimit(Resource::Nofile).current.map_or(usize::MAX, |files| files as usize);
    Box::pin(serve_at_most(entrance, listener, is_encrypted, ENTRANCE_CONNECTIONS_MAX.min(files / 4)))
}

pub(crate) async fn serve_at_most(
    entrance: Arc<Entrance>,
    listener: TcpListener,
    is_encrypted: bool,
    connections_max: usize,
) {
    let tls = is_encrypted.then(|| acceptor(entrance.clone()));
    let places = Arc::new(Semaphore::new(connections_max));
    let idle = IdleConnections::default();
    for number in 0..=u64::MAX {
        let Ok((stream, peer)) = listener.accept().await else {
            sleep(RETRY_AFTER).await;
            continue;
        };
        if places.available_permits() == 0 && idle.evict(Instant::now()).is_none() {
            continue;
        }
        let Ok(Ok(place)) = timeout(RETRY_AFTER, places.clone().acquire_owned()).await else { continue };
        let address = peer.ip().to_canonical();
        let activity = idle.track(Source::Network(auth::network_of(address)), number);
        let client = Arc::new(Client { address, is_encrypted, activity });
        let serving = tokio::spawn(serve_client(entrance.clone(), stream, tls.clone(), client.clone()));
        tokio::spawn(async move {
            // Anybody can cause these errors, so they are not logged.
            run_until(serving, client.activity.evicted()).await;
            drop(place);
        });
    }
}

async fn serve_client(
    entrance: Arc<Entrance>,
    stream: TcpStream,
    tls: Option<TlsAcceptor>,
    client: Arc<Client>,
) -> io::Result<()> {
    // A silent connection gets no buffers.
    timeout(CLIENT_TIMEOUT, stream.readable()).await??;
    stream.set_nodelay(true)?;
    // These end the connection of a client that has vanished, or does not read.
    sockopt::set_socket_keepalive(&stream, true)?;
    sockopt::set_tcp_keepidle(&stream, CLIENT_TIMEOUT)?;
    sockopt::set_tcp_keepintvl(&stream, CLIENT_TIMEOUT / 3)?;
    sockopt::set_tcp_user_timeout(&stream, ENTRANCE_IDLE_MAX.0 as u32)?;
    let service = service_fn(move |request| {
        let entrance = entrance.clone();
        let client = client.clone();
        async move { Ok::<_, Infallible>(entrance.answer(request, &client).await) }
    });
    let mut is_http2 = false;
    let stream: Box<dyn tls::Duplex> = match tls {
        None => Box::new(stream),
        Some(tls) => {
            let stream = timeout(CLIENT_TIMEOUT, tls.accept(stream)).await??;
            is_http2 = stream.get_ref().1.alpn_protocol() == Some(H2);
            Box::new(stream)
        }
    };
    let served = if is_http2 {
        let mut http = http2::Builder::new(TokioExecutor::new());
        http.timer(TokioTimer::new())
            .keep_alive_interval(CLIENT_TIMEOUT)
            .max_concurrent_streams(ENTRANCE_STREAMS_MAX)
            .max_header_list_size(ENTRANCE_HEAD_BYTES_MAX as u32)
            .max_send_buf_size(2 * ENTRANCE_HEAD_BYTES_MAX);
        http.serve_connection(TokioIo::new(stream), service).await
    } else {
        let mut http = http1::Builder::new();
        http.timer(TokioTimer::new())
            .header_read_timeout(CLIENT_TIMEOUT)
            .max_header_size(ENTRANCE_HEAD_BYTES_MAX)
            .max_buf_size(2 * ENTRANCE_HEAD_BYTES_MAX);
        http.serve_connection(TokioIo::new(stream), service).with_upgrades().await
    };
    served.map_err(io::Error::other)
}
