//! Decides whether a server's certificate is accepted. Every client that checks a host name uses this.
//!
//! The rules of the web's PKI refuse certificates that the usual recipes make, and that OpenSSL and Java accept. So a
//! certificate is accepted in three ways, each with its name and dates checked:
//!
//! 1. It is itself among the trusted certificates. `openssl req -x509` marks it as an authority, which the web forbids.
//! 2. It has a chain to a trusted authority. If that is its issuer, it may have the same mark, as from `openssl req -x509 -CA`.
//! 3. Only on request: it is *classic*, and a trusted authority has signed it directly. `openssl x509 -req` makes such a
//!    certificate, with the host only in its common name. The same authority often signs clients, who could then pose as
//!    a host of their name.

use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{verify_server_cert_signed_by_trust_anchor, verify_server_name};
use rustls::crypto::{WebPkiSupportedAlgorithms, verify_tls13_signature_with_raw_key};
use rustls::pki_types::{
    CertificateDer, ServerName, SignatureVerificationAlgorithm, SubjectPublicKeyInfoDer, UnixTime,
};
use rustls::server::ParsedCertificate;
use rustls::{CertificateError, ClientConfig, DigitallySignedStruct, OtherError, RootCertStore, SignatureScheme};
use x509_parser::certificate::X509Certificate;

use crate::certificate::read_certificates;
use crate::{Description, Error, Identity, certificate_pem};

/// The host's authorities are read again after this long, ...
const HOST_ROOTS_AGE_MAX: Duration = Duration::from_secs(60);
/// ... or after this long if they have refused a server: somebody may have just added its authority.
const HOST_ROOTS_AGE_AFTER_REFUSAL: Duration = Duration::from_millis(200);

/// Whom a client trusts.
#[derive(Clone, Debug)]
pub struct Authorities {
    own: Option<Arc<Roots>>,
    pub(crate) includes_host: bool,
    accepts_classic: bool,
}

impl Authorities {
    /// Those of the operating system, or of `SSL_CERT_FILE` and `SSL_CERT_DIR`.
    #[must_use]
    pub fn of_host() -> Authorities {
        Authorities { own: None, includes_host: true, accepts_classic: false }
    }

    /// Only the certificates in `pem`, or the host's if there is none.
    ///
    /// # Errors
    /// If the text has no certificate, or a damaged one.
    pub fn only(pem: Option<&str>) -> Result<Authorities, Error> {
        let Some(pem) = pem else { return Ok(Authorities::of_host()) };
        let roots = Roots::new(read_certificates(pem)?);
        if roots.certificates.iter().all(|der| parse(der).is_err()) {
            return Err(Error::Damaged);
        }
        Ok(Authorities { own: Some(Arc::new(roots)), includes_host: false, accepts_classic: false })
    }

    #[must_use]
    pub fn and_those_of_host(self) -> Authorities {
        Authorities { includes_host: true, ..self }
    }

    /// Says whether classic certificates are accepted from the authorities that were named. Those of the host never count for that.
    #[must_use]
    pub fn accepting_classic(self, accepts_classic: bool) -> Authorities {
        Authorities { accepts_classic, ..self }
    }

    pub(crate) fn verifier(&self) -> Arc<dyn ServerCertVerifier> {
        let algorithms = crate::provider().signature_verification_algorithms;
        Arc::new(Verifier { authorities: self.clone(), algorithms })
    }

    pub(crate) fn client_config(&self, identity: Option<&Identity>) -> ClientConfig {
        let builder = ClientConfig::builder_with_provider(crate::provider())
            .with_safe_default_protocol_versions()
            .expect("ring supports the default versions")
            .dangerous()
            .with_custom_certificate_verifier(self.verifier());
        match identity.map(|identity| rustls::sign::SingleCertAndKey::from(identity.certified_key())) {
            Some(certificate) => builder.with_client_cert_resolver(Arc::new(certificate)),
            None => builder.with_no_client_auth(),
        }
    }
}

pub(crate) fn host_has_authorities() -> bool {
    !host_roots(HOST_ROOTS_AGE_MAX).certificates.is_empty()
}

/// The certificates that this host trusts. Blocks.
#[must_use]
pub fn host_authorities_pem() -> String {
    host_roots(HOST_ROOTS_AGE_AFTER_REFUSAL).certificates.iter().map(|der| certificate_pem(der)).collect()
}

#[derive(Debug)]
struct Roots {
    certificates: Vec<CertificateDer<'static>>,
    anchors: RootCertStore,
}

impl Roots {
    fn new(certificates: Vec<CertificateDer<'static>>) -> Roots {
        let mut anchors = RootCertStore::empty();
        let issuers = certificates.iter().filter(|der| parse(der).is_ok_and(|certificate| may_issue(&certificate)));
        anchors.add_parsable_certificates(issuers.cloned());
        Roots { certificates, anchors }
    }
}

/// The library lets every anchor issue, so a trusted server could pose as any other. A certificate that does not say what it is
/// counts as an authority if it is self-issued and names no host, as the authorities of older recipes are.
fn may_issue(certificate: &X509Certificate<'_>) -> bool {
    match certificate.basic_constraints() {
        Ok(Some(constraints)) => constraints.value.ca,
        Ok(None) => {
            certificate.issuer() == certificate.subject() && matches!(certificate.subject_alternative_name(), Ok(None))
        }
        Err(_) => false,
    }
}

fn host_roots(age_max: Duration) -> Arc<Roots> {
    static CACHED: Mutex<Option<(Instant, Arc<Roots>)>> = Mutex::new(None);
    let mut cached = CACHED.lock();
    cached.take_if(|(read, _)| read.elapsed() > age_max);
    let read = || (Instant::now(), Arc::new(Roots::new(rustls_native_certs::load_native_certs().certs)));
    cached.get_or_insert_with(read).1.clone()
}

/// A sound classic certificate was refused, because nobody asked for those.
#[derive(Debug, thiserror::Error)]
#[error("it names its host only in the common name")]
pub(crate) struct ClassicCertificate;

#[derive(Debug)]
struct Verifier {
    authorities: Authorities,
    algorithms: WebPkiSupportedAlgorithms,
}

/// What a server has shown.
struct Shown<'a> {
    der: &'a CertificateDer<'a>,
    parsed: X509Certificate<'a>,
    intermediates: &'a [CertificateDer<'a>],
    name: &'a ServerName<'a>,
    now: UnixTime,
}

impl Shown<'_> {
    fn is_classic(&self) -> bool {
        matches!(self.parsed.subject_alternative_name(), Ok(None))
    }

    fn check_name_and_dates(&self) -> Result<(), rustls::Error> {
        let (validity, now) = (self.parsed.validity(), self.now.as_secs().cast_signed());
        if now < validity.not_before.timestamp() {
            return Err(CertificateError::NotValidYet.into());
        }
        if now > validity.not_after.timestamp() {
            return Err(CertificateError::Expired.into());
        }
        if !self.is_classic() {
            return verify_server_name(&ParsedCertificate::try_from(self.der)?, self.name);
        }
        let common_name = Description::of(self.der).map_err(|_| CertificateError::BadEncoding)?.subject;
        if matches_host(&common_name, &self.name.to_str()) {
            return Ok(());
        }
        Err(CertificateError::NotValidForNameContext { expected: self.name.to_owned(), presented: vec![common_name] }
            .into())
    }
}

fn matches_host(common_name: &str, host: &str) -> bool {
    let host = host.trim_end_matches('.');
    match common_name.strip_prefix("*.").filter(|domain| domain.contains('.')) {
        Some(_) if host.parse::<std::net::IpAddr>().is_ok() => false,
        Some(domain) => host.split_once('.').is_some_and(|(_, rest)| rest.eq_ignore_ascii_case(domain)),
        None => common_name.eq_ignore_ascii_case(host),
    }
}

impl Verifier {
    fn check(&self, shown: &Shown<'_>, roots: &Roots, accepts_classic: bool) -> Result<(), rustls::Error> {
        if roots.certificates.contains(shown.der) {
            return shown.check_name_and_dates();
        }
        let is_unusual = shown.is_classic() || shown.parsed.is_ca();
        if is_unusual && roots.certificates.iter().any(|root| self.has_issued(root, &shown.parsed)) {
            shown.check_name_and_dates()?;
            if !shown.parsed.extended_key_usage().is_ok_and(|usage| usage.is_none_or(|usage| usage.value.server_auth)) {
                return Err(CertificateError::InvalidPurpose.into());
            }
            let refusal = || CertificateError::Other(OtherError(Arc::new(ClassicCertificate))).into();
            return (accepts_classic || !shown.is_classic()).then_some(()).ok_or_else(refusal);
        }
        // The library would complain of its form first, which is not what the user has to change.
        let has_no_chain = shown.parsed.is_ca() && shown.parsed.issuer() == shown.parsed.subject();
        if has_no_chain || shown.parsed.extensions().is_empty() {
            return Err(CertificateError::UnknownIssuer.into());
        }
        let certificate = ParsedCertificate::try_from(shown.der)?;
        let (anchors, algorithms) = (&roots.anchors, self.algorithms.all);
        verify_server_cert_signed_by_trust_anchor(&certificate, anchors, shown.intermediates, shown.now, algorithms)?;
        verify_server_name(&certificate, shown.name)
    }

    /// An authority that is limited to some names issues no classic certificate, because the limit does not cover common names.
    fn has_issued(&self, root: &CertificateDer<'_>, certificate: &X509Certificate<'_>) -> bool {
        let Ok(root) = parse(root) else { return false };
        root.subject() == certificate.issuer()
            && may_issue(&root)
            && (root.is_ca() || root.extensions().is_empty())
            && matches!(root.name_constraints(), Ok(None))
            && is_signed_by(
                &root,
                self.algorithms.all,
                certificate.tbs_certificate.as_ref(),
                &certificate.signature_value.data,
            )
    }
}

fn parse(der: &[u8]) -> Result<X509Certificate<'_>, CertificateError> {
    x509_parser::parse_x509_certificate(der).map(|(_, parsed)| parsed).map_err(|_| CertificateError::BadEncoding)
}

/// Uses only the certificate's key, because the library parses no certificate of version 1.
fn is_signed_by(
    signer: &X509Certificate<'_>,
    algorithms: &[&dyn SignatureVerificationAlgorithm],
    message: &[u8],
    signature: &[u8],
) -> bool {
    let key = SubjectPublicKeyInfoDer::from(signer.public_key().raw);
    webpki::RawPublicKeyEntity::try_from(&key).is_ok_and(|key| {
        algorithms.iter().any(|algorithm| key.verify_signature(*algorithm, message, signature).is_ok())
    })
}

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        der: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        _: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        let shown = Shown { der, parsed: parse(der)?, intermediates, name, now };
        let Authorities { own, includes_host, accepts_classic } = &self.authorities;
        let unknown = rustls::Error::from(CertificateError::UnknownIssuer);
        let mut outcome = own.as_ref().map_or(Err(unknown.clone()), |own| self.check(&shown, own, *accepts_classic));
        for age_max in [HOST_ROOTS_AGE_MAX, HOST_ROOTS_AGE_AFTER_REFUSAL] {
            if *includes_host && outcome.is_err() {
                let by_host = self.check(&shown, &host_roots(age_max), false);
                if by_host.as_ref() != Err(&unknown) {
                    outcome = by_host;
                }
            }
        }
        outcome.map(|()| ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        let of_scheme = self.algorithms.mapping.iter().find(|(scheme, _)| *scheme == signed.scheme);
        let algorithms = of_scheme.map_or(&[][..], |(_, algorithms)| algorithms);
        match is_signed_by(&parse(certificate)?, algorithms, message, signed.signature()) {
            true => Ok(HandshakeSignatureValid::assertion()),
            false => Err(CertificateError::BadSignature.into()),
        }
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        let key = SubjectPublicKeyInfoDer::from(parse(certificate)?.tbs_certificate.subject_pki.raw);
        verify_tls13_signature_with_raw_key(message, &key, signed, &self.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}

#[cfg(test)]
mod tests {
    use rcgen::{BasicConstraints, CertificateParams, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair};

    use super::*;

    const NOW: UnixTime = UnixTime::since_unix_epoch(Duration::from_secs(1_800_000_000));

    fn params(common_name: &str, names: &[&str], is_authority: bool) -> CertificateParams {
        let mut params = CertificateParams::new(Vec::from_iter(names.iter().map(ToString::to_string))).unwrap();
        params.distinguished_name.push(DnType::CommonName, common_name);
        params.is_ca = if is_authority { IsCa::Ca(BasicConstraints::Unconstrained) } else { IsCa::NoCa };
        params
    }

    fn judge(trusted: &rcgen::Certificate, classic: bool, shown: &rcgen::Certificate, host: &str) -> String {
        let authorities = Authorities::only(Some(&certificate_pem(trusted.der()))).unwrap().accepting_classic(classic);
        let outcome = authorities.verifier().verify_server_cert(shown.der(), &[], &host.try_into().unwrap(), &[], NOW);
        outcome.map_or_else(|error| format!("{error:?}"), |_| "accepted".to_owned())
    }

    #[test]
    fn a_trusted_certificate_still_needs_its_name_and_dates() {
        let sign = |params: CertificateParams| params.self_signed(&KeyPair::generate().unwrap()).unwrap();
        let named = sign(params("other.test", &["a.test"], true));
        let classic = sign(params("a.test", &[], true));
        let mut old = params("a.test", &["a.test"], true);
        old.not_after = rcgen::date_time_ymd(2020, 1, 1);
        let old = sign(old);
        for (trusted, shown, host, expected) in [
            (&named, &named, "a.test", "accepted"),
            (&named, &named, "other.test", "NotValidForName"),
            (&classic, &classic, "A.test", "accepted"),
            (&classic, &classic, "b.test", "NotValidForName"),
            (&old, &old, "a.test", "Expired"),
            (&classic, &named, "a.test", "UnknownIssuer"),
            (&old, &classic, "a.test", "UnknownIssuer"),
        ] {
            let found = judge(trusted, false, shown, host);
            assert!(found.contains(expected), "{host}: {found} instead of {expected}");
        }
    }

    #[test]
    fn a_trusted_server_vouches_for_no_other() {
        for (names, is_ca, expected) in [
            (&["a.test"][..], IsCa::ExplicitNoCa, "UnknownIssuer"),
            (&[], IsCa::ExplicitNoCa, "UnknownIssuer"),
            (&["a.test"], IsCa::NoCa, "UnknownIssuer"),
            (&[], IsCa::NoCa, "accepted"),
        ] {
            let (mut trusted, key) = (params("a.test", names, false), KeyPair::generate().unwrap());
            trusted.is_ca = is_ca;
            let certificate = trusted.self_signed(&key).unwrap();
            assert_eq!(judge(&certificate, false, &certificate, "a.test"), "accepted");
            let other =
                params("b", &["b.test"], false).signed_by(&KeyPair::generate().unwrap(), &Issuer::new(trusted, key));
            let found = judge(&certificate, false, &other.unwrap(), "b.test");
            assert!(found.contains(expected), "{names:?}: {found} instead of {expected}");
        }
    }

    #[test]
    fn a_classic_certificate_is_accepted_only_on_request() {
        let authority = |is_authority| {
            let (mut params, key) = (params("authority", &[], true), KeyPair::generate().unwrap());
            params.is_ca = if is_authority { params.is_ca } else { IsCa::ExplicitNoCa };
            (params.self_signed(&key).unwrap(), Issuer::new(params, key))
        };
        let [(root, issuer), (namesake, _), (leaf, by_leaf)] = [true, true, false].map(authority);
        let issue = |params: CertificateParams, by| params.signed_by(&KeyPair::generate().unwrap(), by).unwrap();
        let broker = issue(params("*.kafka.test", &[], false), &issuer);
        let of_leaf = issue(params("*.kafka.test", &[], false), &by_leaf);
        let mut client = params("a.kafka.test", &[], false);
        client.extended_key_usages.push(ExtendedKeyUsagePurpose::ClientAuth);
        let client = issue(client, &issuer);
        let marked = issue(params("server", &["a.test"], true), &issuer);
        for (trusted, classic, shown, host, expected) in [
            (&root, true, &broker, "a.kafka.test", "accepted"),
            (&root, false, &broker, "a.kafka.test", "ClassicCertificate"),
            (&root, true, &broker, "a.b.kafka.test", "NotValidForName"),
            (&root, true, &client, "a.kafka.test", "InvalidPurpose"),
            (&namesake, true, &broker, "a.kafka.test", "InvalidCertificate"),
            (&leaf, true, &of_leaf, "a.kafka.test", "InvalidCertificate"),
            (&root, false, &marked, "a.test", "accepted"),
            (&root, false, &marked, "b.test", "NotValidForName"),
            (&namesake, false, &marked, "a.test", "InvalidCertificate"),
            (&broker, false, &broker, "a.kafka.test", "accepted"),
        ] {
            let found = judge(trusted, classic, shown, host);
            assert!(found.contains(expected), "{host}: {found} instead of {expected}");
        }
    }
}
