//! The SASL exchange, and connections that do not complete it.

use base::Millis;
use kafka_protocol::ResponseError::{IllegalSaslState, UnsupportedSaslMechanism};
use runtime::Clock;
use tokio::io::AsyncWriteExt;

use super::*;

#[tokio::test]
async fn nothing_but_a_login_is_served_without_one() {
    let (node, address) = start(|_| {}).await;
    let open = [ApiKey::ApiVersions, ApiKey::SaslHandshake, ApiKey::SaslAuthenticate].map(|api| api as u8);
    for frame in kafka::fuzzing::requests(&mut base::SplitMix64::new(1)).iter().filter(|it| !open.contains(&it[1])) {
        let mut client = Client::connect(address).await;
        client.send_bytes(frame).await;
        assert_eq!(client.receive_bytes().await, None);
        assert!(node.logins().audited()[0].reason.as_ref().unwrap().contains("a login is required"));
    }
}

#[tokio::test]
async fn a_trial_lists_clients_until_it_ends() {
    let (node, address) = Node::start().await;
    assert_eq!(Client::connect(address).await.handshake(1, "SCRAM-SHA-256").await, IllegalSaslState.code());
    let mut old = Client::connect(address).await;
    assert!(old.is_served().await);
    node.set_mode(AccessMode::Trial);
    node.add_user("ann", &[]);
    let (mut ann, mut halfway) = (Client::of(address, "ann").await, Client::connect(address).await);
    halfway.handshake(1, "SCRAM-SHA-256").await;
    assert!(old.is_served().await && ann.is_served().await && !halfway.is_served().await);
    let listed = node.logins().anonymous.list(Clock.now().mono);
    assert_eq!(listed.iter().map(|(client, count)| (&*client.name, *count)).collect::<Vec<_>>(), [("test", 1)]);

    node.set_mode(AccessMode::Enforced);
    assert!(!old.is_served().await && ann.is_served().await);
    node.change(AccessChange::DeleteUser { name: "ann".into() });
    node.add_user("ann", &["admin"]);
    assert!(!ann.is_served().await, "another user has the name now");
}

#[tokio::test]
async fn handshake_0_is_followed_by_bare_messages() {
    let (_node, address) = start(|_| {}).await;
    for password in [PASSWORD, "wrong"] {
        let mut client = Client::connect(address).await;
        assert_eq!(client.handshake(0, "SCRAM-SHA-256").await, 0);
        client.send_bytes(first_message("ann").as_bytes()).await;
        let challenge = client.receive_bytes().await.unwrap();
        client.send_bytes(proof("ann", password, &challenge).as_bytes()).await;
        assert_eq!(client.receive_bytes().await.is_some() && client.is_served().await, password == PASSWORD);
    }
}

#[tokio::test]
async fn secrets_are_not_taken_without_tls() {
    let (_node, address) = start(|_| {}).await;
    for mechanism in ["PLAIN", "OAUTHBEARER", "GSSAPI"] {
        let mut client = Client::connect(address).await;
        assert_eq!(client.handshake(1, mechanism).await, UnsupportedSaslMechanism.code());
        assert_eq!(client.receive_bytes().await, None);
    }
}

#[tokio::test]
async fn a_session_is_renewed_by_the_same_user() {
    let (node, address) = start(|config| config.session_lifetime = Some(Millis(3_600_000))).await;
    node.add_user("ben", &[]);
    let mut client = Client::of(address, "ann").await;
    assert!(client.log_in("ann", PASSWORD).await.unwrap() > 3_000_000 && client.is_served().await);
    assert!(client.log_in("ben", PASSWORD).await.unwrap_err().contains("cannot change the user"));
    assert_eq!(client.receive_bytes().await, None);
    assert_eq!(Client::of(address, "ann").await.handshake(1, "SCRAM-SHA-512").await, IllegalSaslState.code());
}

#[tokio::test]
async fn an_expired_session_can_only_be_renewed() {
    let (_node, address) = start(|config| config.session_lifetime = Some(Millis(0))).await;
    let mut client = Client::of(address, "ann").await;
    assert!(client.log_in("ann", PASSWORD).await.is_ok() && !client.is_served().await);
}

#[tokio::test]
async fn guesses_are_slowed_down_for_the_guesser_only() {
    let (node, address) = start(|_| {}).await;
    node.add_user("ben", &[]);
    let guess = |user| async move { Client::connect(address).await.log_in(user, "guess").await.unwrap_err() };
    assert_eq!(guess("ann").await, guess("nobody").await);
    let answers = futures::future::join_all(["ann"; 60].map(guess)).await;
    assert!(answers.iter().filter(|answer| answer.contains("too many")).count() > 30, "{answers:?}");
    assert!(Client::of(address, "ben").await.is_served().await);

    let (mut owner, elsewhere) = (Client::connect(address).await, tokio::net::TcpSocket::new_v4().unwrap());
    elsewhere.bind("127.0.0.2:0".parse().unwrap()).unwrap();
    owner.stream = elsewhere.connect(address).await.unwrap();
    assert_eq!(owner.log_in("ann", PASSWORD).await, Ok(0));
}

#[tokio::test]
async fn slow_and_large_requests_before_a_login_are_cut_off() {
    // Nothing, half a request, half a TLS record; then the length of a large request.
    let slow: [&[u8]; 3] = [b"", b"\0\0\0\x20\0\x12", b"\x16\x03\x01"];
    for (timeout, bytes) in slow.map(|bytes| (10, bytes)).into_iter().chain([(3_600_000, &b"\0\x10\0\0"[..])]) {
        let (_node, address) = start(|config| config.login_timeout = Millis(timeout)).await;
        let mut client = Client::connect(address).await;
        client.stream.write_all(bytes).await.unwrap();
        let mut sink = tokio::io::sink();
        let closed = tokio::time::timeout(crate::common::PATIENCE, tokio::io::copy(&mut client.stream, &mut sink));
        assert!(closed.await.is_ok(), "{bytes:?}");
    }
}
