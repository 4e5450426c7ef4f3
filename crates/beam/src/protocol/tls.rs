//! Distribution over TLS (`-proto_dist inet_tls`).

use std::sync::Arc;
use std::{fmt, io};

use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName};
use rustls::{CertificateError, ClientConfig, RootCertStore};
use tokio::net::TcpStream;
use tokio::time::{Instant, timeout_at};
use tokio_rustls::TlsConnector;

use super::Stream;
use crate::error::printable;
use crate::{ConnectError, Error};

/// Whom muster trusts, and how it identifies itself.
#[derive(Clone)]
pub struct Tls {
    connector: TlsConnector,
    server_name: Option<ServerName<'static>>,
}

impl Tls {
    /// `identity` is a client certificate and its key. A node's certificate must be valid for `server_name`, or by default
    /// for the host in the node's name.
    ///
    /// # Errors
    /// If a certificate, the key or the name cannot be used.
    pub fn new(ca_pem: &str, identity: Option<(&str, &str)>, server_name: Option<&str>) -> Result<Self, Error> {
        let mut roots = RootCertStore::empty();
        for certificate in certificates(ca_pem, "the certificate authority")? {
            let added = roots.add(certificate);
            added.map_err(|error| Error::Invalid(format!("the certificate authority cannot be used: {error}")))?;
        }
        let builder = ClientConfig::builder_with_provider(Arc::new(rustls::crypto::ring::default_provider()))
            .with_safe_default_protocol_versions()
            .expect("ring supports the default versions")
            .with_root_certificates(roots);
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

impl fmt::Debug for Tls {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Tls").field("server_name", &self.server_name).finish_non_exhaustive()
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
            "set the TLS server name to one that the certificate has"
        }
        rustls::Error::InvalidCertificate(_) => "check the node's certificate, and that the given authority issued it",
        rustls::Error::AlertReceived(_) => "give a client certificate that the node trusts",
        _ => "check that the node uses TLS 1.2 or 1.3",
    };
    Some(ConnectError::Tls { reason: format!("{:.500}: {advice}", printable(&error.to_string(), false)) })
}
