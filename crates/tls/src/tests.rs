//! Both ends against each other, over loopback.

use std::time::{SystemTime, UNIX_EPOCH};

use base::{Millis, SplitMix64, Wall};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};

use super::*;

const HOUR: Millis = Millis(3_600_000);

fn now() -> Wall {
    Wall(SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_millis() as i64)
}

fn authority() -> Authority {
    Authority::generate(now()).unwrap()
}

fn node(authority: &Authority, at: Wall) -> Option<Identity> {
    Some(authority.issue_to_node("node1", &["a.test".into(), "::1".into()], at, HOUR).unwrap())
}

fn pinned(authority: &Authority) -> Trust {
    Trust::Pinned(vec![Fingerprint::of(&authority.certificate)])
}

fn by_name(authority: &Authority) -> Trust {
    Trust::Authorities(certificate_pem(&authority.certificate))
}

/// The authorities that the server offers, or why the client rejects it.
async fn connect(certificates: &Certificates, trust: Trust, host: &'static str) -> Result<Vec<Fingerprint>, String> {
    let acceptor = Acceptor::default();
    acceptor.install(certificates.clone()).unwrap();
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let socket = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
    let client = tokio::spawn(async move {
        let mut stream = trust.connect(host, socket).await.map_err(|error| error.to_string())?;
        stream.read_u8().await.unwrap();
        Ok(offered_authorities(&stream))
    });
    if let Ok(mut stream) = acceptor.accept(listener.accept().await.unwrap().0).await {
        stream.split().1.write_all(b"!").await.unwrap();
        stream.flush().await.unwrap();
    }
    client.await.unwrap()
}

#[tokio::test]
async fn a_pin_accepts_only_nodes_of_its_authority() {
    let (ours, other) = (authority(), authority());
    let serving = |issued| Certificates { issued, authorities: vec![ours.certificate.clone()], ..Default::default() };
    let offered = connect(&serving(node(&ours, now())), pinned(&ours), "tunnel.test").await;
    assert_eq!(offered, Ok(vec![Fingerprint::of(&ours.certificate)]));
    let user = ours.issue_to_user("a.test", now(), HOUR).unwrap();
    for (issued, reason) in [
        // The authority's certificate is public: anyone can send it along.
        (node(&other, now()), "unknown authority"),
        (node(&ours, Wall(now().0 - 7_200_000)), "expired"),
        (Some(Identity::from_pem(&user.certificate, &user.key).unwrap()), "server authentication"),
        (None, "does not offer TLS"),
    ] {
        let refused = connect(&serving(issued), pinned(&ours), "a.test").await.unwrap_err();
        assert!(refused.contains(reason), "{refused}");
    }
}

#[tokio::test]
async fn own_certificates_go_to_clients_without_a_pin() {
    let (ours, company) = (authority(), authority());
    let authorities = vec![ours.certificate.clone()];
    let both =
        Certificates { issued: node(&ours, now()), own: node(&company, now()), authorities, ..Default::default() };
    connect(&both, pinned(&ours), "a.test").await.unwrap();
    connect(&both, by_name(&company), "a.test").await.unwrap();
    connect(&both, by_name(&company), "::1").await.unwrap();
    assert!(connect(&both, by_name(&company), "b.test").await.unwrap_err().contains("not valid for name"));
    assert!(connect(&both, by_name(&ours), "a.test").await.unwrap_err().contains("unknown authority"));
}

#[test]
fn wrong_files_say_what_is_wrong() {
    let [one, other] = ["a", "b"].map(|name| authority().issue_to_user(name, now(), HOUR).unwrap());
    let combined = format!("Bag Attributes\n{}{}", one.key, one.certificate).replace('\n', "\r\n");
    assert_eq!(Identity::from_pem(&combined, &combined).unwrap().description, one.description);
    let read = |chain: &str, key: &str| Identity::from_pem(chain, key).unwrap_err();
    assert!(matches!(read(&one.certificate, &other.key), Error::KeyMismatch));
    assert!(matches!(read(&one.key, &one.certificate), Error::NoCertificate));
    assert!(matches!(read(&one.certificate, ""), Error::NoKey));
    assert!(matches!(read(&one.certificate[..200], &one.key), Error::Damaged));
    assert!(matches!(read(&one.certificate, &one.key.replace("PRIVATE", "ENCRYPTED PRIVATE")), Error::EncryptedKey));
}

#[test]
fn damaged_certificates_yield_no_control_characters() {
    let (der, mut random) = (authority().certificate, SplitMix64::new(1));
    for _ in 0..2_000 {
        let mut damaged = der.clone();
        damaged[random.below(der.len() as u64) as usize] = random.next_u64() as u8;
        if let Ok(read) = Description::of(&damaged) {
            assert!(!read.subject.contains(char::is_control), "{damaged:?}");
            assert_eq!(read.fingerprint.to_string().to_uppercase().parse().ok(), Some(read.fingerprint));
        }
    }
}
