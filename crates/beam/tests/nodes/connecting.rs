//! EPMD, the handshake, TLS and ticks.

use base::ErrorCode::InvalidArgument;
use beam::{Cluster, Config, ConnectError, Cookie, Tls, epmd_lookup, epmd_names, probe};
use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpSocket};

use crate::harness::{BRIEF, Host, PATIENT, call, fails};

async fn refusal(config: Config, node: &str) -> ConnectError {
    probe(&config, &node.parse().unwrap(), PATIENT).await.unwrap_err()
}

#[tokio::test(flavor = "multi_thread")]
async fn each_obstacle_to_a_connection_is_named() {
    use ConnectError::*;
    let host = Host::start().await;
    let mut a = host.erlang("a@localhost", "");
    let base = host.config(&a);
    let named = |name: &str| Config { own_name: name.into(), ..base.clone() };
    let port = epmd_lookup("localhost", host.epmd_port, "a", PATIENT).await.unwrap();
    assert_eq!(epmd_names("localhost", host.epmd_port, PATIENT).await.unwrap(), [("a".to_owned(), port)]);
    let reserved = TcpSocket::new_v4().unwrap();
    reserved.bind("127.0.0.1:0".parse().unwrap()).unwrap();
    let closed = reserved.local_addr().unwrap().port();

    assert!(matches!(refusal(Config { epmd_port: closed, ..named("m") }, "a@127.0.0.1").await, NoEpmd { .. }));
    assert!(matches!(refusal(Config { port: Some(closed), ..named("m") }, "a@127.0.0.1").await, NotListening { .. }));
    assert!(matches!(refusal(named("m"), "b@localhost").await, NotRegistered { .. }));
    assert_eq!(refusal(named("m"), "a@127.0.0.1").await, WrongNode { actual: a.name.clone() });
    assert_eq!(refusal(Config { cookie: Cookie::new("stale").unwrap(), ..named("n") }, &a.name).await, WrongCookie);

    // A fixed port needs no EPMD. A probe leaves the holder of a name connected; a cluster replaces it.
    let seeds = vec![format!("a@localhost:{port}").parse().unwrap()];
    let first = Cluster::new(Config { epmd_port: closed, seeds, ..named("muster") });
    assert_eq!(call(&first, "erlang:nodes()").await.unwrap(), "[]");
    assert!(matches!(refusal(named("muster"), &a.name).await, NameInUse { .. }));
    assert_eq!(a.eval("nodes(hidden)"), "[muster@localhost]");
    let second = Cluster::new(Config { epmd_port: closed, port: Some(port), ..named("muster") });
    assert_eq!(call(&second, "erlang:node()").await.unwrap(), a.name);

    // Code that talks to every connected node does not hang on muster.
    assert_eq!(a.eval("net_adm:ping(muster@localhost)"), "pong");
    assert_eq!(a.eval("rpc:call(muster@localhost, erlang, node, [])"), "{badrpc,notsup}");
    assert!(a.eval("catch gen_server:call({cart, muster@localhost}, get, infinity)").contains("noproc"));
    drop((first, second));
    a.wait_for("nodes(hidden)", "[]").await;

    a.eval("net_kernel:allow([b@localhost])");
    assert!(matches!(refusal(named("o"), &a.name).await, NotAllowed { .. }));
    a.stop();
    let late = probe(&Config { port: Some(port), ..named("p") }, &"a@127.0.0.1".parse().unwrap(), BRIEF).await;
    assert!(matches!(late, Err(Timeout | NotListening { .. })), "{late:?}");
}

#[tokio::test]
async fn a_peer_without_the_cookie_is_not_believed() {
    let impostor = b"\0\x03sok\0\x1eN\0\0\0\x01\0\0\0\0chalCREA\0\x0ba@127.0.0.1\0\x11a0123456789abcdef";
    for (answer, expected) in [(&impostor[..], "wrong cookie"), (b"HTTP/1.1 400 Bad Request\r\n", "not Erlang's")] {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let port = Some(listener.local_addr().unwrap().port());
        let config = Config { port, ..Config::new("m", Vec::new(), Cookie::new("crumbs").unwrap()) };
        let (error, _) = tokio::join!(refusal(config, "a@127.0.0.1"), async {
            let (mut stream, _) = listener.accept().await.unwrap();
            stream.write_all(answer).await.unwrap();
            stream.read_to_end(&mut Vec::new()).await
        });
        assert!(error.to_string().contains(expected), "{error}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn ticks_are_answered() {
    let host = Host::start().await;
    let (mut a, cluster) = host.attached("-kernel net_ticktime 60 -kernel net_tickintensity 600");
    call(&cluster, "erlang:node()").await.unwrap();
    let received = "element(2, net_kernel:node_info('muster@127.0.0.1', in))";
    let before = a.eval(received);
    a.wait_for(&format!("{received} >= {before} + 3"), "true").await;
}

/// The PEM of a new authority, and of a certificate for 127.0.0.1 and shop.test with its key.
fn credentials() -> [String; 3] {
    let mut authority = CertificateParams::default();
    authority.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    authority.distinguished_name.push(DnType::CommonName, "authority");
    let authority = CertifiedIssuer::self_signed(authority, KeyPair::generate().unwrap()).unwrap();
    let key = KeyPair::generate().unwrap();
    let leaf = CertificateParams::new(["127.0.0.1".into(), "shop.test".into()]).unwrap();
    [authority.pem(), leaf.signed_by(&key, &authority).unwrap().pem(), key.serialize_pem()]
}

#[tokio::test(flavor = "multi_thread")]
async fn tls_checks_both_sides() {
    let host = Host::start().await;
    let ([ca, cert, key], [other_ca, other_cert, other_key]) = (credentials(), credentials());
    let options = r#"[{server, [{cacertfile, "ca"}, {certfile, "cert"}, {keyfile, "key"},
                                {verify, verify_peer}, {fail_if_no_peer_cert, true}]}]."#;
    for (name, text) in [("ca", &*ca), ("cert", &cert), ("key", &key), ("options", options)] {
        std::fs::write(host.folder.path().join(name), text).unwrap();
    }
    let a = host.erlang("a@127.0.0.1", "-proto_dist inet_tls -ssl_dist_optfile options");
    let with = |ca, identity, name| Config { tls: Some(Tls::new(ca, identity, name).unwrap()), ..host.config(&a) };
    let identity = Some((&*cert, &*key));

    for (own_name, trusted, server_name) in
        [("m", &ca, None), ("n", &ca, Some("shop.test")), ("o", &cert, Some("any.test"))]
    {
        let cluster = Cluster::new(Config { own_name: own_name.into(), ..with(trusted, identity, server_name) });
        assert!(call(&cluster, "lists:seq(1, 8000)").await.unwrap().ends_with("8000]"));
    }
    assert_eq!(refusal(host.config(&a), &a.name).await, ConnectError::TlsExpected);
    for (config, expected) in [
        (with(&ca, None, None), "client certificate"),
        (with(&other_cert, identity, None), "the given authority"),
        (with(&other_ca, identity, None), "the given authority"),
        (with(&ca, identity, Some("other.test")), "server name"),
        (Config { cookie: Cookie::new("stale").unwrap(), ..with(&ca, identity, None) }, "wrong cookie"),
    ] {
        let error = refusal(config, &a.name).await;
        assert!(error.to_string().contains(expected), "{error}");
    }
    fails(Tls::new(&key, None, None), InvalidArgument, "must be in PEM");
    fails(Tls::new(&ca, Some((&cert, &other_key)), None), InvalidArgument, "with this key");
}
