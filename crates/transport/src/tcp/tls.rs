//! TLS 1.3 with the nodes' Ed25519 keys as raw public keys (RFC 7250), as iroh does it for QUIC.

use std::sync::Arc;

use base::EndpointId;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{AlwaysResolvesClientRawPublicKeys, Resumption};
use rustls::crypto::{CryptoProvider, ring, verify_tls13_signature_with_raw_key};
use rustls::pki_types::{CertificateDer, PrivatePkcs8KeyDer, ServerName, SubjectPublicKeyInfoDer, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::server::{AlwaysResolvesServerRawPublicKeys, NoServerSessionStorage};
use rustls::sign::CertifiedKey;
use rustls::{
    CertificateError, CipherSuite, ClientConfig, DigitallySignedStruct, DistinguishedName, Error, PeerIncompatible,
    ServerConfig, SignatureScheme,
};
use tokio_rustls::{TlsAcceptor, TlsConnector};

use crate::Identity;
use crate::transport::Gate;

const ALPN: &[u8] = b"muster/bulk";
/// What precedes the 32 bytes of an Ed25519 key in DER (RFC 8410): of a public one, and of a secret one.
const PUBLIC_KEY_PREFIX: &[u8] = b"\x30\x2a\x30\x05\x06\x03\x2b\x65\x70\x03\x21\x00";
const SECRET_KEY_PREFIX: &[u8] = b"\x30\x2e\x02\x01\x00\x30\x05\x06\x03\x2b\x65\x70\x04\x22\x04\x20";

/// Both ends of a handshake, for one identity.
pub struct Tls {
    provider: Arc<CryptoProvider>,
    key: Arc<CertifiedKey>,
}

impl Tls {
    pub fn new(identity: &Identity) -> Tls {
        #[expect(deprecated, reason = "`ring` lacks post-quantum key exchange; see docs/contribute/dependencies.md")]
        let mut provider = ring::default_provider();
        // The fastest one first.
        provider.cipher_suites.sort_by_key(|suite| suite.suite() != CipherSuite::TLS13_AES_128_GCM_SHA256);
        let secret = PrivatePkcs8KeyDer::from([SECRET_KEY_PREFIX, &identity.secret_key().to_bytes()].concat());
        let signer = ring::sign::any_eddsa_type(&secret).expect("any 32 bytes are an Ed25519 key");
        let public = CertificateDer::from([PUBLIC_KEY_PREFIX, &identity.endpoint().0].concat());
        Tls { provider: Arc::new(provider), key: Arc::new(CertifiedKey::new(vec![public], signer)) }
    }

    /// Completes handshakes with members only: nodes join over QUIC.
    pub fn acceptor(&self, gate: Arc<Gate>) -> TlsAcceptor {
        let verifier = Verifier { trusted: Trusted::Members(gate), provider: self.provider.clone() };
        let mut config = ServerConfig::builder_with_provider(self.provider.clone())
            .with_protocol_versions(&[&rustls::version::TLS13])
            .expect("ring supports TLS 1.3")
            .with_client_cert_verifier(Arc::new(verifier))
            .with_cert_resolver(Arc::new(AlwaysResolvesServerRawPublicKeys::new(self.key.clone())));
        config.alpn_protocols = vec![ALPN.to_vec()];
        // A resumed session would skip the check of the key.
        config.session_storage = Arc::new(NoServerSessionStorage {});
        config.send_tls13_tickets = 0;
        TlsAcceptor::from(Arc::new(config))
    }

    /// Completes handshakes with the owner of that key only.
    pub fn connector(&self, peer: EndpointId) -> TlsConnector {
        let verifier = Verifier { trusted: Trusted::Only(peer), provider: self.provider.clone() };
        let mut config = ClientConfig::builder_with_provider(self.provider.clone())
            .with_protocol_versions(&[&rustls::version::TLS13])
            .expect("ring supports TLS 1.3")
            .dangerous()
            .with_custom_certificate_verifier(Arc::new(verifier))
            .with_client_cert_resolver(Arc::new(AlwaysResolvesClientRawPublicKeys::new(self.key.clone())));
        config.alpn_protocols = vec![ALPN.to_vec()];
        config.resumption = Resumption::disabled();
        TlsConnector::from(Arc::new(config))
    }
}

/// The node that a raw public key stands for.
pub fn endpoint_of(key: &CertificateDer<'_>) -> Option<EndpointId> {
    key.strip_prefix(PUBLIC_KEY_PREFIX)?.try_into().ok().map(EndpointId)
}

#[derive(Debug)]
enum Trusted {
    Only(EndpointId),
    Members(Arc<Gate>),
}

#[derive(Debug)]
struct Verifier {
    trusted: Trusted,
    provider: Arc<CryptoProvider>,
}

type Signed = Result<HandshakeSignatureValid, Error>;

impl Verifier {
    fn check_key(&self, key: &CertificateDer<'_>, chain: &[CertificateDer<'_>]) -> Result<(), Error> {
        let trusted = endpoint_of(key).is_some_and(|endpoint| match &self.trusted {
            Trusted::Only(peer) => endpoint == *peer,
            Trusted::Members(gate) => gate.roster().is_member(&endpoint),
        });
        if trusted && chain.is_empty() { Ok(()) } else { Err(CertificateError::UnknownIssuer.into()) }
    }

    fn check_signature(&self, message: &[u8], key: &CertificateDer<'_>, signature: &DigitallySignedStruct) -> Signed {
        let key = SubjectPublicKeyInfoDer::from(key.as_ref());
        verify_tls13_signature_with_raw_key(message, &key, signature, &self.provider.signature_verification_algorithms)
    }
}

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        key: &CertificateDer<'_>,
        chain: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        _: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        self.check_key(key, chain).map(|()| ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(&self, _: &[u8], _: &CertificateDer<'_>, _: &DigitallySignedStruct) -> Signed {
        Err(PeerIncompatible::Tls12NotOffered.into())
    }

    fn verify_tls13_signature(&self, message: &[u8], key: &CertificateDer<'_>, by: &DigitallySignedStruct) -> Signed {
        self.check_signature(message, key, by)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        vec![SignatureScheme::ED25519]
    }

    fn requires_raw_public_keys(&self) -> bool {
        true
    }
}

impl ClientCertVerifier for Verifier {
    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &[]
    }

    fn verify_client_cert(
        &self,
        key: &CertificateDer<'_>,
        chain: &[CertificateDer<'_>],
        _: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        self.check_key(key, chain).map(|()| ClientCertVerified::assertion())
    }

    fn verify_tls12_signature(&self, _: &[u8], _: &CertificateDer<'_>, _: &DigitallySignedStruct) -> Signed {
        Err(PeerIncompatible::Tls12NotOffered.into())
    }

    fn verify_tls13_signature(&self, message: &[u8], key: &CertificateDer<'_>, by: &DigitallySignedStruct) -> Signed {
        self.check_signature(message, key, by)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        vec![SignatureScheme::ED25519]
    }

    fn requires_raw_public_keys(&self) -> bool {
        true
    }
}

#[cfg(test)]
mod tests {
    use base::NodeId;
    use wire::NodeAddress;

    use super::*;

    fn identity(n: u8) -> Identity {
        Identity::from_secret([n; 32])
    }

    /// Shows the public key of `shown`, and signs with that of `signer`.
    fn tls(shown: u8, signer: u8) -> Tls {
        let (shown, signer) = (Tls::new(&identity(shown)), Tls::new(&identity(signer)));
        let key = CertifiedKey::new(shown.key.cert.clone(), signer.key.key.clone());
        Tls { key: Arc::new(key), ..shown }
    }

    /// Whom the server, which knows member 2, has let in; the client calls node 1.
    async fn admitted(client: Tls, server: Tls) -> Option<EndpointId> {
        let gate = Arc::new(Gate::new());
        let members = [(identity(2).endpoint(), (NodeId(2), NodeAddress::default()))];
        gate.roster.write().set_members(Arc::new(members.into()), Arc::default());
        let (near, far) = tokio::io::duplex(1 << 16);
        let name = ServerName::from(std::net::Ipv4Addr::LOCALHOST);
        let calling = client.connector(identity(1).endpoint()).connect(name, near);
        let (_called, accepted) = tokio::join!(calling, server.acceptor(gate).accept(far));
        endpoint_of(accepted.ok()?.get_ref().1.peer_certificates()?.first()?)
    }

    #[tokio::test]
    async fn both_ends_must_own_the_expected_keys() {
        assert_eq!(admitted(tls(2, 2), tls(1, 1)).await, Some(identity(2).endpoint()));
        assert_eq!(admitted(tls(9, 9), tls(1, 1)).await, None, "the caller is no member");
        assert_eq!(admitted(tls(2, 9), tls(1, 1)).await, None, "the caller only shows a member's key");
        assert_eq!(admitted(tls(2, 2), tls(9, 9)).await, None, "another node answers");
        assert_eq!(admitted(tls(2, 2), tls(1, 9)).await, None, "it only shows the key that was called");
    }
}
