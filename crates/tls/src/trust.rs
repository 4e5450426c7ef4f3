//! The client's end: which servers it accepts.

use std::io;
use std::sync::Arc;

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::verify_server_cert_signed_by_trust_anchor;
use rustls::crypto::{WebPkiSupportedAlgorithms, verify_tls13_signature};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::{
    AlertDescription, CertificateError, ClientConfig, DigitallySignedStruct, PeerIncompatible, RootCertStore,
    SignatureScheme,
};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;

use crate::{Authorities, Error, Fingerprint, PINNED_PROTOCOL};

/// A connection whose handshake has finished.
pub type ClientStream = tokio_rustls::client::TlsStream<TcpStream>;

/// Which servers a client accepts.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Trust {
    /// Any node of the cluster that has one of these authorities. The address is not compared, so that tunnels and NAT
    /// work: the authority issues server certificates to its own nodes only.
    Pinned(Vec<Fingerprint>),
    /// A certificate for the host's name, from one of the authorities in this PEM text.
    Authorities(String),
    /// A certificate for the host's name that the operating system trusts.
    System,
    /// Any cluster. Only for finding out its fingerprint: send nothing over such a connection.
    Unverified,
}

/// Why a handshake failed. Nothing was sent after it.
#[derive(Debug, thiserror::Error)]
pub enum ConnectError {
    #[error("its certificate comes from an unknown authority")]
    UnknownAuthority,
    #[error("it does not offer TLS")]
    NoTls,
    #[error("{0}")]
    Rejected(String),
    #[error(transparent)]
    Io(io::Error),
}

impl Trust {
    /// Performs the handshake with `host`, a name or address, over `socket`.
    ///
    /// # Errors
    /// If the server is not trusted, or the socket fails.
    pub async fn connect(&self, host: &str, socket: TcpStream) -> Result<ClientStream, ConnectError> {
        let rejected = |error: &dyn std::error::Error| ConnectError::Rejected(error.to_string());
        let name = ServerName::try_from(host.to_owned()).map_err(|error| rejected(&error))?;
        let config = self.config().map_err(|error| rejected(&error))?;
        TlsConnector::from(Arc::new(config)).connect(name, socket).await.map_err(classify)
    }

    fn config(&self) -> Result<ClientConfig, Error> {
        let provider = crate::provider();
        let mut protocols = vec![b"http/1.1".to_vec()];
        let verifier: Arc<dyn ServerCertVerifier> = match self {
            Trust::Pinned(_) | Trust::Unverified => {
                let pins = if let Trust::Pinned(pins) = self { Some(pins.clone()) } else { None };
                protocols.push(PINNED_PROTOCOL.to_vec());
                Arc::new(Pins { pins, algorithms: provider.signature_verification_algorithms })
            }
            Trust::Authorities(pem) => Authorities::only(Some(pem))?.verifier(),
            Trust::System => Authorities::of_host().verifier(),
        };
        let builder = ClientConfig::builder_with_provider(provider).with_safe_default_protocol_versions()?;
        let mut config = builder.dangerous().with_custom_certificate_verifier(verifier).with_no_client_auth();
        config.alpn_protocols = protocols;
        Ok(config)
    }
}

/// The authorities that a pinned cluster has now. The node's signature covers them, so they can replace the pins.
#[must_use]
pub fn offered_authorities(stream: &ClientStream) -> Vec<Fingerprint> {
    let (_, connection) = stream.get_ref();
    connection.peer_certificates().unwrap_or_default().iter().skip(1).map(|der| Fingerprint::of(der)).collect()
}

fn classify(error: io::Error) -> ConnectError {
    use rustls::Error::{AlertReceived, InvalidCertificate, InvalidMessage};
    match error.get_ref().and_then(|inner| inner.downcast_ref()) {
        Some(InvalidCertificate(CertificateError::UnknownIssuer)) => ConnectError::UnknownAuthority,
        Some(AlertReceived(AlertDescription::HandshakeFailure) | InvalidMessage(_)) => ConnectError::NoTls,
        Some(other) => ConnectError::Rejected(other.to_string()),
        None if error.kind() == io::ErrorKind::UnexpectedEof => ConnectError::Io(error.kind().into()),
        None => ConnectError::Io(error),
    }
}

#[derive(Debug)]
struct Pins {
    pins: Option<Vec<Fingerprint>>,
    algorithms: WebPkiSupportedAlgorithms,
}

impl ServerCertVerifier for Pins {
    fn verify_server_cert(
        &self,
        certificate: &CertificateDer<'_>,
        issuers: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        let mut roots = RootCertStore::empty();
        let pinned = |der: &[u8]| self.pins.as_ref().is_none_or(|pins| pins.contains(&Fingerprint::of(der)));
        roots.add_parsable_certificates(issuers.iter().filter(|der| pinned(der)).cloned());
        let certificate = ParsedCertificate::try_from(certificate)?;
        verify_server_cert_signed_by_trust_anchor(&certificate, &roots, &[], now, self.algorithms.all)?;
        Ok(ServerCertVerified::assertion())
    }

    /// Nodes speak TLS 1.3, in which the signature covers the whole chain.
    fn verify_tls12_signature(
        &self,
        _: &[u8],
        _: &CertificateDer<'_>,
        _: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        Err(PeerIncompatible::ServerTlsVersionIsDisabledByOurConfig.into())
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        verify_tls13_signature(message, certificate, signature, &self.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}
