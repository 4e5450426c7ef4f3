//! Says which host failed and why. The text stays the same for as long as the cause does, and never quotes a path or a query.

use std::error::Error;
use std::{fmt, io};

use rustls::{AlertDescription, CertificateError};
use url::Url;

use crate::Authorities;
use crate::verifier::{ClassicCertificate, host_has_authorities};

const TRUST_ON_HOST: &str = "copy it, or that of its authority, to /usr/local/share/ca-certificates/NAME.crt on every \
                             node, and run `sudo update-ca-certificates`";

/// A server gave no answer.
#[derive(Clone, Debug)]
pub struct Unreachable {
    /// `HOST:PORT`.
    pub address: String,
    /// `HOST:PORT` of the proxy that was asked for it.
    pub proxy: Option<String>,
    pub cause: Cause,
}

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Cause {
    #[error("its certificate is from an unknown authority")]
    UnknownAuthority { asked_host: bool },
    #[error("its certificate names the host only in the common name")]
    ClassicCertificate,
    #[error("its certificate {0}")]
    BadCertificate(String),
    #[error("it does not offer TLS")]
    NoTls,
    #[error("the proxy wants a login, or another one")]
    ProxyLogin,
    #[error("the proxy refuses it, or cannot reach it")]
    ProxyRefusal,
    #[error("it does not answer")]
    Timeout,
    #[error("{0}")]
    Other(String),
}

impl Cause {
    pub(super) fn of(error: &(dyn Error + 'static), authorities: Option<&Authorities>) -> Cause {
        let innermost = innermost(error);
        let text = innermost.to_string();
        match innermost.downcast_ref() {
            Some(rustls::Error::InvalidCertificate(CertificateError::UnknownIssuer)) => {
                Cause::UnknownAuthority { asked_host: authorities.is_some_and(|trusted| trusted.includes_host) }
            }
            Some(rustls::Error::InvalidCertificate(problem)) => Cause::of_certificate(problem),
            Some(rustls::Error::InvalidMessage(_)) => Cause::NoTls,
            Some(rustls::Error::AlertReceived(AlertDescription::HandshakeFailure)) => Cause::Other(
                "it refuses the TLS handshake: it wants a client certificate, or needs what muster lacks, such as P-521".to_owned(),
            ),
            // The type of these errors is private to the HTTP library.
            _ if text == "tunnel error: proxy authorization required" => Cause::ProxyLogin,
            _ if text == "tunnel error: unsuccessful" => Cause::ProxyRefusal,
            _ if error.downcast_ref().is_some_and(reqwest::Error::is_timeout) => Cause::Timeout,
            _ => Cause::Other(text),
        }
    }

    fn of_certificate(problem: &CertificateError) -> Cause {
        use CertificateError::{
            Expired, ExpiredContext, NotValidForName, NotValidForNameContext, NotValidYet, NotValidYetContext, Other,
        };
        Cause::BadCertificate(match problem {
            Other(other) if other.0.is::<ClassicCertificate>() => return Cause::ClassicCertificate,
            Expired | ExpiredContext { .. } => "has expired".to_owned(),
            NotValidYet | NotValidYetContext { .. } => "is not valid yet".to_owned(),
            NotValidForNameContext { presented, .. } if !presented.is_empty() => {
                let bare =
                    |name: &String| name.replace("DnsName", "").replace("IpAddress", "").replace(['(', ')', '"'], "");
                let names = Vec::from_iter(presented.iter().take(3).map(bare)).join(", ");
                format!("is for another name: {}", rpc::human::shorten(&names, 120))
            }
            NotValidForName | NotValidForNameContext { .. } => "is for another name".to_owned(),
            CertificateError::UnsupportedSignatureAlgorithmContext { .. }
            | CertificateError::UnsupportedSignatureAlgorithmForPublicKeyContext { .. } => {
                "is signed in a way that muster lacks, such as with P-521 or SHA-1; trust the certificate itself"
                    .to_owned()
            }
            other => format!("cannot be used: {other}"),
        })
    }

    #[must_use]
    pub fn is_about_certificate(&self) -> bool {
        matches!(self, Cause::UnknownAuthority { .. } | Cause::ClassicCertificate | Cause::BadCertificate(_))
    }

    /// Whether trying again soon cannot help.
    #[must_use]
    pub fn is_lasting(&self) -> bool {
        self.is_about_certificate() || matches!(self, Cause::NoTls | Cause::ProxyLogin)
    }

    /// What to do, unless it is plain from the cause.
    #[must_use]
    pub fn remedy(&self) -> Option<&'static str> {
        match self {
            Cause::UnknownAuthority { asked_host: true } if !host_has_authorities() => {
                Some("this host trusts none: install ca-certificates on every node")
            }
            Cause::UnknownAuthority { asked_host: true } => Some(TRUST_ON_HOST),
            Cause::ClassicCertificate => {
                Some("give it an alternative name, or trust that certificate itself as you trust its authority")
            }
            Cause::UnknownAuthority { asked_host: false } => {
                Some("add it, or its authority, to the ones that you named")
            }
            Cause::ProxyLogin => Some("set `proxy` to http://USER:PASSWORD@HOST:PORT"),
            Cause::ProxyRefusal => Some("allow that host and port in the proxy, or list the host in `no_proxy`"),
            Cause::BadCertificate(_) | Cause::NoTls | Cause::Timeout | Cause::Other(_) => None,
        }
    }
}

impl Unreachable {
    /// The host and the cause, without the remedy.
    #[must_use]
    pub fn problem(&self) -> String {
        let through = self.proxy.as_ref().map(|proxy| format!(" through the proxy {proxy}")).unwrap_or_default();
        format!("{}{through}: {}", self.address, self.cause)
    }
}

impl fmt::Display for Unreachable {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.problem())?;
        self.cause.remedy().map_or(Ok(()), |remedy| write!(f, "; {remedy}"))
    }
}

impl Error for Unreachable {}

pub(super) fn address_of(url: &Url) -> String {
    format!("{}:{}", url.host_str().unwrap_or_default(), url.port_or_known_default().unwrap_or_default())
}

/// An `io::Error` skips the error that it wraps when it is asked for its source.
fn innermost<'a>(error: &'a (dyn Error + 'static)) -> &'a (dyn Error + 'static) {
    match error.downcast_ref::<io::Error>().and_then(io::Error::get_ref) {
        Some(wrapped) => innermost(wrapped),
        None => error.source().map_or(error, innermost),
    }
}

/// The text of the innermost error. The errors around it only say that a request failed.
#[must_use]
pub fn root_cause(error: &(dyn Error + 'static)) -> String {
    innermost(error).to_string()
}
