//! The server's end: TLS and plain text on one port.
//!
//! A TLS connection begins with the byte 22. No HTTP request does, and a Kafka request would have to be larger than 352 MiB.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use base::Wall;
use parking_lot::RwLock;
use rustls::ServerConfig;
use rustls::pki_types::UnixTime;
use rustls::server::danger::ClientCertVerifier;
use rustls::server::{ClientHello, NoServerSessionStorage, ResolvesServerCert, WebPkiClientVerifier};
use rustls::sign::CertifiedKey;
use rustls::time_provider::TimeProvider;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::sync::watch;
use tokio_rustls::TlsAcceptor;

use crate::limits::TLS_HANDSHAKE_TIMEOUT;
use crate::stream::Issuer;
use crate::{ClientAuthorities, Error, Identity, PINNED_PROTOCOL, Stream};

const HANDSHAKE_RECORD: u8 = 22;
/// A record with the fatal alert `handshake_failure` (RFC 8446, section 6).
const HANDSHAKE_FAILURE: [u8; 7] = [21, 3, 3, 0, 2, 2, 40];
/// How long a handshake waits for the node's first certificate: it may have just started, or just learnt of the authority.
const FIRST_CERTIFICATE_WITHIN: Duration = Duration::from_secs(2);

/// What a node presents and accepts.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Certificates {
    /// From the cluster's authority.
    pub issued: Option<Identity>,
    /// From the operator's files. Preferred, unless the client pins the cluster's authority.
    pub own: Option<Identity>,
    /// The cluster's authorities in DER.
    pub authorities: Vec<Vec<u8>>,
    /// Client certificates must come from one of these, or from the cluster's authorities.
    pub client_authorities: ClientAuthorities,
}

/// What handshakes use.
#[derive(Clone, Debug)]
struct Installed {
    server: Arc<ServerConfig>,
    /// Accepts only the certificates of the operator's authorities.
    external: Option<Arc<dyn ClientCertVerifier>>,
}

/// Why a connection was not accepted.
#[derive(Debug, thiserror::Error)]
pub enum AcceptError {
    #[error("the client uses TLS, but this node has no certificate: `muster access enable` creates one")]
    NoCertificate,
    #[error("the TLS handshake did not finish within {TLS_HANDSHAKE_TIMEOUT}")]
    TimedOut,
    #[error("the TLS handshake failed: {0}")]
    Handshake(io::Error),
}

/// Accepts connections for all listeners of a node. Clones share their certificates; at first there are none.
#[derive(Clone, Debug, Default)]
pub struct Acceptor {
    config: watch::Sender<Option<Installed>>,
    certificates: Arc<RwLock<Certificates>>,
    clock: CertificateClock,
}

/// The clock by which clients' certificates are checked. The default is the system's.
#[derive(Clone, Copy, Debug, Default)]
struct CertificateClock(Option<fn() -> Wall>);

impl CertificateClock {
    fn now(self) -> UnixTime {
        let Some(now) = self.0 else { return UnixTime::now() };
        UnixTime::since_unix_epoch(Duration::from_millis(now().0.try_into().unwrap_or(0)))
    }
}

impl TimeProvider for CertificateClock {
    fn current_time(&self) -> Option<UnixTime> {
        Some(self.now())
    }
}

impl Acceptor {
    /// An acceptor that checks clients' certificates by the time that `now` returns.
    #[must_use]
    pub fn with_clock(now: fn() -> Wall) -> Acceptor {
        Acceptor { clock: CertificateClock(Some(now)), ..Acceptor::default() }
    }

    /// Uses these for new connections. Open ones are not affected.
    ///
    /// # Errors
    /// If an authority is damaged. The previous certificates then stay in use.
    pub fn install(&self, certificates: Certificates) -> Result<(), Error> {
        let config = server_config(&certificates, self.clock)?;
        let external = certificates.client_authorities.without(&certificates.authorities).verifier(&[])?;
        *self.certificates.write() = certificates;
        self.config.send_replace(config.map(|server| Installed { server: Arc::new(server), external }));
        Ok(())
    }

    /// Whether one of the node's certificates is valid for this name.
    #[must_use]
    pub fn covers(&self, host: &str) -> bool {
        let certificates = self.certificates.read();
        certificates.issued.iter().chain(&certificates.own).any(|identity| identity.covers(host))
    }

    #[must_use]
    pub fn has_certificate(&self) -> bool {
        self.config.borrow().is_some()
    }

    /// Waits for the first byte, for as long as the caller lets it, and then for the handshake if that byte begins one.
    ///
    /// # Errors
    /// Only for TLS. A connection that ends before its first byte is returned as a plain one.
    pub async fn accept(&self, stream: TcpStream) -> Result<Stream, AcceptError> {
        let mut first = [0];
        if stream.peek(&mut first).await.is_err() || first != [HANDSHAKE_RECORD] {
            return Ok(Stream::Plain(stream));
        }
        // Boxed, so that plain and idle connections do not carry its state.
        let handshake = Box::pin(self.handshake(stream));
        let within = Duration::from_millis(TLS_HANDSHAKE_TIMEOUT.0);
        tokio::time::timeout(within, handshake).await.map_err(|_| AcceptError::TimedOut)?
    }

    async fn handshake(&self, mut stream: TcpStream) -> Result<Stream, AcceptError> {
        let _ = tokio::time::timeout(FIRST_CERTIFICATE_WITHIN, self.config.subscribe().wait_for(Option::is_some)).await;
        let config = self.config.borrow().clone();
        let Some(config) = config else {
            // Closing with unread bytes would reset the connection, and the client might miss the alert.
            let _ = stream.read_buf(&mut Vec::with_capacity(4_096)).await;
            let _ = stream.write_all(&HANDSHAKE_FAILURE).await;
            return Err(AcceptError::NoCertificate);
        };
        let stream = TlsAcceptor::from(config.server).accept(stream).await.map_err(AcceptError::Handshake)?;
        let chain = stream.get_ref().1.peer_certificates().and_then(<[_]>::split_first);
        let is_external = config.external.zip(chain).is_some_and(|(verifier, (client, intermediates))| {
            verifier.verify_client_cert(client, intermediates, self.clock.now()).is_ok()
        });
        Ok(Stream::Encrypted(Box::new(stream), if is_external { Issuer::External } else { Issuer::Cluster }))
    }
}

fn server_config(certificates: &Certificates, clock: CertificateClock) -> Result<Option<ServerConfig>, Error> {
    let Certificates { issued, own, authorities, client_authorities } = certificates;
    let Some(usual) = own.as_ref().or(issued.as_ref()) else { return Ok(None) };
    let pinned = issued.as_ref().map(|issued| {
        let mut certified = CertifiedKey::clone(&issued.certified);
        certified.cert.extend(authorities.iter().map(|der| der.clone().into()));
        Arc::new(certified)
    });
    let clients = client_authorities.verifier(authorities)?.unwrap_or_else(WebPkiClientVerifier::no_client_auth);
    let mut config = ServerConfig::builder_with_details(crate::provider(), Arc::new(clock))
        .with_safe_default_protocol_versions()?
        .with_client_cert_verifier(clients)
        .with_cert_resolver(Arc::new(Resolver { usual: usual.certified.clone(), pinned }));
    // A resumed session would skip the check of the client's certificate.
    config.session_storage = Arc::new(NoServerSessionStorage {});
    config.send_tls13_tickets = 0;
    Ok(Some(config))
}

#[derive(Debug)]
struct Resolver {
    usual: Arc<CertifiedKey>,
    /// Followed by all authorities, of which such a client only knows fingerprints.
    pinned: Option<Arc<CertifiedKey>>,
}

impl ResolvesServerCert for Resolver {
    fn resolve(&self, hello: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        let pins = hello.alpn().is_some_and(|mut offered| offered.any(|protocol| protocol == PINNED_PROTOCOL));
        Some(self.pinned.as_ref().filter(|_| pins).unwrap_or(&self.usual).clone())
    }
}
