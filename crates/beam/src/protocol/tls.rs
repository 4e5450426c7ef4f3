//! Distribution over TLS (`-proto_dist inet_tls`).

use std::sync::Arc;
use std::{fmt, io};

use rustls::client::WebPkiServerVerifier;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime};
use rustls::{CertificateError, ClientConfig, DigitallySignedStruct, RootCertStore, SignatureScheme};
use tokio::net::TcpStream;
use tokio::time::{Instant, timeout_at};
use tokio_rustls::TlsConnector;

use super::Stream;
use crate::error::printable;
use crate::{ConnectError, Error};

/// Whom muster trusts, and how it identifies itself.
#[derive(Clone, derive_more::Debug)]
pub struct Tls {
    #[debug(skip)]
    connector: TlsConnector,
    server_name: Option<ServerName<'static>>,
}

impl Tls {
    /// `identity` is a client certificate and its key. A node's certificate must be valid for `server_name`, or by default
    /// for the host in the node's name, unless `ca_pem` contains that very certificate.
    ///
    /// # Errors
    /// If a certificate, the key or the name cannot be used.
    pub fn new(ca_pem: &str, identity: Option<(&str, &str)>, server_name: Option<&str>) -> Result<Self, Error> {
        #[expect(deprecated, reason = "`ring` lacks post-quantum key exchange; see docs/contribute/dependencies.md")]
        let provider = Arc::new(rustls::crypto::ring::default_provider());
        let unusable =
            |error: &dyn fmt::Display| Error::Invalid(format!("the certificate authority cannot be used: {error}"));
        let (pinned, mut roots) = (certificates(ca_pem, "the certificate authority")?, RootCertStore::empty());
        pinned.iter().try_for_each(|certificate| roots.add(certificate.clone())).map_err(|error| unusable(&error))?;
        let by_authority = WebPkiServerVerifier::builder_with_provider(roots.into(), provider.clone()).build();
        let verifier = Verifier { pinned, by_authority: by_authority.map_err(|error| unusable(&error))? };
        let builder = ClientConfig::builder_with_provider(provider)
            .with_safe_default_protocol_versions()
            .expect("ring supports the default versions")
            .dangerous()
            .with_custom_certificate_verifier(Arc::new(verifier));
        let config = match identity {
            None => builder.with_no_client_auth(),
            Some((chain, key)) => {
                let key = PrivateKeyDer::from_pem_slice(key.as_bytes())
                    .map_err(|_| Error::Invalid("the client key must be an unencrypted private key in PEM".into()))?;
                builder.with_client_auth_cert(certificates(chain, "the client certificate")?, key).map_err(|error| {
                    Error::Invalid(format!("the client certificate cannot be used with this key: {error}"))
                })?
            }
        };
        Ok(Self { connector: Arc::new(config).into(), server_name: server_name.map(parse_name).transpose()? })
    }

    pub(super) async fn connect(
        &self,
        tcp: TcpStream,
        host: &str,
        deadline: Instant,
    ) -> Result<Box<dyn Stream>, ConnectError> {
        let failed = |reason: &str| ConnectError::Tls { reason: reason.to_owned() };
        let name = self.server_name.clone().map_or_else(|| parse_name(host), Ok);
        let name = name.map_err(|error| failed(&error.to_string()))?;
        match timeout_at(deadline, self.connector.connect(name, tcp)).await {
            Ok(Ok(stream)) => Ok(Box::new(stream)),
            Ok(Err(error)) => Err(explain(&error).unwrap_or_else(|| failed("the node hung up: it may not use TLS"))),
            Err(_) => Err(failed("no answer before the deadline: the node is stopped, or does not use TLS")),
        }
    }
}

/// Many clusters share one self-signed certificate that names no host. The usual checks would refuse it.
#[derive(Debug)]
struct Verifier {
    pinned: Vec<CertificateDer<'static>>,
    by_authority: Arc<WebPkiServerVerifier>,
}

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        if self.pinned.contains(certificate) {
            return Ok(ServerCertVerified::assertion());
        }
        self.by_authority.verify_server_cert(certificate, intermediates, name, ocsp, now)
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        self.by_authority.verify_tls12_signature(message, certificate, signature)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        self.by_authority.verify_tls13_signature(message, certificate, signature)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.by_authority.supported_verify_schemes()
    }
}

fn parse_name(name: &str) -> Result<ServerName<'static>, Error> {
    let advice = "use a DNS name or IP address from the nodes' certificates";
    name.to_owned().try_into().map_err(|_| Error::invalid(name, "a TLS server name", advice))
}

fn certificates(pem: &str, what: &str) -> Result<Vec<CertificateDer<'static>>, Error> {
    match CertificateDer::pem_slice_iter(pem.as_bytes()).collect::<Result<Vec<_>, _>>() {
        Ok(certificates) if !certificates.is_empty() => Ok(certificates),
        _ => Err(Error::Invalid(format!("{what} must be in PEM, with a line -----BEGIN CERTIFICATE-----"))),
    }
}

/// The failure of TLS behind `error`, if there is one.
pub(super) fn explain(error: &io::Error) -> Option<ConnectError> {
    let error = error.get_ref()?.downcast_ref::<rustls::Error>()?;
    let advice = match error {
        rustls::Error::InvalidCertificate(CertificateError::NotValidForNameContext { .. }) => {
            "set the TLS server name to one that the certificate has, or give the certificate itself as the authority"
        }
        rustls::Error::InvalidCertificate(_) => "check the node's certificate, and that the given authority issued it",
        rustls::Error::AlertReceived(_) => "give a client certificate that the node trusts",
        _ => "check that the node uses TLS 1.2 or 1.3",
    };
    Some(ConnectError::Tls { reason: format!("{:.500}: {advice}", printable(&error.to_string(), false)) })
}
