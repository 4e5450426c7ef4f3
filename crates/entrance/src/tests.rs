//! The entrance on a real socket. The tests play client and replicas byte by byte.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use base::{NodeId, StartId, VmEpoch, VmId, VmIncarnation};
use compute::app::TrafficLimits;
use metadata::Endpoint;
use metadata::balancing::NotConnected;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWriteExt, DuplexStream};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::mpsc;

use crate::{Cluster, Connection, Entrance, RouteConfig};

const OK: &[u8] = b"HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nok";
const GET: &str = "GET / HTTP/1.1\r\nHost: shop\r\n\r\n";
const HEAD_END: &str = "\r\n\r\n";

struct Replicas(mpsc::Sender<(u64, DuplexStream)>);

#[async_trait]
impl Cluster for Replicas {
    async fn dial(&self, endpoint: Endpoint) -> Result<Connection, NotConnected> {
        let (near, far) = tokio::io::duplex(1 << 16);
        self.0.send((endpoint.guest.vm.0, far)).await.unwrap();
        Ok(Connection::new(Box::new(near), Vec::new()))
    }

    fn count_client(&self, _: &str) -> Option<tokio::sync::OwnedSemaphorePermit> {
        None
    }

    fn is_up(&self, _: NodeId) -> bool {
        true
    }

    async fn challenge(&self, _: &str, _: &str) -> Option<String> {
        None
    }
}

struct Bench {
    entrance: Arc<Entrance>,
    address: SocketAddr,
    dialled: mpsc::Receiver<(u64, DuplexStream)>,
}

fn route(text: &str, vms: &[u64]) -> RouteConfig {
    let guest = |vm| StartId { vm: VmId(vm), epoch: VmEpoch(1), incarnation: VmIncarnation(1) };
    let endpoints =
        vms.iter().map(|vm| Endpoint { node: NodeId(1), guest: guest(*vm), port: 80, is_retired: false }).collect();
    RouteConfig {
        route: text.parse().unwrap(),
        app: text.into(),
        endpoints,
        https_only: false,
        certificate: None,
        limits: TrafficLimits::default(),
        is_elastic: false,
        maintenance: None,
    }
}

fn run(test: impl AsyncFnOnce(Bench)) {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    runtime.block_on(async {
        let (dials, dialled) = mpsc::channel(8);
        let entrance = Arc::new(Entrance::new(Arc::new(Replicas(dials)), runtime::Registry::new(), 443, Vec::new()));
        entrance.set_routes(vec![route("shop", &[1]), route("shop/api", &[2, 3, 4])]);
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        tokio::spawn(crate::server::serve_at_most(entrance.clone(), listener, false, 200));
        tokio::time::timeout(Duration::from_secs(90), test(Bench { entrance, address, dialled }))
            .await
            .expect("the test hangs");
    });
}

impl Bench {
    async fn send(&self, request: &str) -> TcpStream {
        let mut client = TcpStream::connect(self.address).await.unwrap();
        client.write_all(request.as_bytes()).await.unwrap();
        client
    }

    /// The next new connection to a replica, and the head of its request.
    async fn accept(&mut self) -> (DuplexStream, String) {
        let (_, mut replica) = self.dialled.recv().await.unwrap();
        let head = read_until(&mut replica, HEAD_END).await;
        (replica, head)
    }
}

/// Also stops at the end of the stream.
async fn read_until(stream: &mut (impl AsyncRead + Unpin), end: &str) -> String {
    let mut text = String::new();
    while !text.ends_with(end)
        && let Ok(byte) = stream.read_u8().await
    {
        text.push(byte.into());
    }
    text
}

async fn status(client: &mut TcpStream) -> String {
    read_until(client, HEAD_END).await.split(' ').nth(1).unwrap_or_default().to_owned()
}

#[test]
fn a_replica_sees_one_length_and_no_forged_header() {
    run(async |mut bench| {
        let forged = "X-Forwarded-For: evil\r\nX_Real_IP: evil\r\nForwarded: evil\r\nConnection: x-forwarded-for, own\r\nOwn: evil";
        let lengths = "Content-Length: 3\r\nTransfer-Encoding: chunked";
        let mut client = bench
            .send(&format!(
                "POST /a?b HTTP/1.1\r\nHost: SHOP:80\r\n{forged}\r\n{lengths}\r\n\r\n1\r\nx\r\n0\r\n\r\n{GET}"
            ))
            .await;
        let (mut replica, head) = bench.accept().await;
        assert!(head.starts_with("POST /a?b HTTP/1.1") && head.contains("X-Forwarded-For: 127.0.0.1\r"), "{head}");
        assert!(!head.contains("evil") && !head.contains("Content-Length"), "{head}");
        assert_eq!(read_until(&mut replica, HEAD_END).await, "1\r\nx\r\n0\r\n\r\n");
        replica.write_all(OK).await.unwrap();
        // The request behind it is never read.
        assert_eq!(read_until(&mut client, "the end").await.matches("HTTP/1.1").count(), 1);
    });
}

#[test]
fn bad_requests_reach_no_replica() {
    run(async |bench| {
        let huge = format!("Host: shop\r\nA: {}", "a".repeat(33_000));
        for (line, headers, expected) in [
            ("GET /", "Host: bank", "404"),
            ("GET /", "A: b", "400"),
            ("GET /", "Host: shop\r\nHost: bank", "400"),
            ("GET /", "Host: evil@shop", "400"),
            ("GET /api/%2E%2e/admin", "Host: shop", "400"),
            ("CONNECT shop:22", "Host: shop", "400"),
            ("GET /", &huge, "431"),
            ("POST /", "Host: shop\r\nContent-Length: 1\r\nContent-Length: 2", "400"),
            ("POST /", "Host: shop\r\nContent-Length: +1", "400"),
            ("POST /", "Host: shop\r\nTransfer-Encoding: gzip, chunked", "501"),
            ("POST /", "Host: shop\r\nContent-Length: 200000000000", "413"),
        ] {
            let mut client = bench.send(&format!("{line} HTTP/1.1\r\n{headers}\r\n\r\n")).await;
            assert_eq!(status(&mut client).await, expected, "{line} {headers:.80}");
        }
        assert!(bench.dialled.is_empty());
    });
}

#[test]
fn only_an_idempotent_request_is_repeated_and_only_once() {
    run(async |mut bench| {
        for (method, attempts) in [("GET", 2), ("POST", 1)] {
            let mut client = bench.send(&format!("{method} /api/a HTTP/1.1\r\nHost: shop\r\n\r\n")).await;
            for _ in 0..attempts {
                let (vm, mut replica) = bench.dialled.recv().await.unwrap();
                assert!(vm > 1 && read_until(&mut replica, HEAD_END).await.starts_with(method));
            }
            assert_eq!(status(&mut client).await, "502");
        }
    });
}

#[test]
fn a_retired_replica_finishes_its_request_and_is_let_go() {
    run(async |mut bench| {
        let mut client = bench.send(GET).await;
        let (mut replica, _) = bench.accept().await;
        replica.write_all(OK).await.unwrap();
        read_until(&mut client, "ok").await;
        client.write_all(GET.as_bytes()).await.unwrap();
        assert!(read_until(&mut replica, HEAD_END).await.starts_with("GET"), "the connection is kept");
        bench.entrance.set_routes(vec![route("shop", &[5])]);
        replica.write_all(OK).await.unwrap();
        assert_eq!(status(&mut client).await, "200");
        assert_eq!(
            tokio::time::timeout(Duration::from_secs(30), read_until(&mut replica, "the end")).await.unwrap(),
            ""
        );
    });
}

#[test]
fn a_websocket_outlasts_a_flood_of_idle_connections() {
    run(async |mut bench| {
        let upgrade = "Connection: Upgrade\r\nUpgrade: websocket\r\n\r\n";
        let mut client = bench.send(&format!("GET / HTTP/1.1\r\nHost: shop\r\n{upgrade}")).await;
        let (mut replica, head) = bench.accept().await;
        assert!(head.contains("Upgrade: websocket"), "{head}");
        replica.write_all(format!("HTTP/1.1 101 Switching Protocols\r\n{upgrade}hello").as_bytes()).await.unwrap();
        assert_eq!(status(&mut client).await, "101");
        let mut idle = Vec::new();
        for _ in 0..300 {
            idle.push(bench.send("GET / HT").await);
        }
        assert_eq!(status(&mut bench.send("GET / HTTP/1.1\r\nHost: bank\r\n\r\n").await).await, "404");
        client.write_all(b"bye").await.unwrap();
        assert_eq!(read_until(&mut client, "hello").await, "hello");
        assert_eq!(read_until(&mut replica, "bye").await, "bye");
    });
}

#[test]
#[ignore = "part of the long suite"]
fn slow_clients_time_out_while_a_slow_replica_is_waited_for() {
    run(async |mut bench| {
        let mut waiting = bench.send(GET).await;
        let (mut slow_replica, _) = bench.accept().await;
        let mut slow_head = bench.send("GET / HT").await;
        let mut short_body = bench.send("POST / HTTP/1.1\r\nHost: shop\r\nContent-Length: 9\r\n\r\nx").await;
        let mut long_body = bench.send("POST / HTTP/1.1\r\nHost: shop\r\nContent-Length: 999999\r\n\r\nx").await;
        assert_eq!(status(&mut slow_head).await, "");
        assert_eq!(status(&mut short_body).await, "408");
        assert_eq!(status(&mut long_body).await, "408");
        assert_eq!(bench.dialled.len(), 1);
        slow_replica.write_all(OK).await.unwrap();
        assert_eq!(status(&mut waiting).await, "200");
    });
}

#[test]
fn stalled_uploads_of_one_client_leave_room_for_other_requests() {
    run(async |mut bench| {
        let upload = "POST / HTTP/1.1\r\nHost: shop\r\nTransfer-Encoding: chunked\r\n\r\n";
        let mut stalled = Vec::new();
        for _ in 0..crate::limits::ENTRANCE_UPLOADS_MAX {
            stalled.push((bench.send(upload).await, bench.accept().await));
        }
        assert_eq!(status(&mut bench.send(upload).await).await, "429");
        let _client = bench.send(GET).await;
        assert!(bench.accept().await.1.starts_with("GET"));
    });
}

#[test]
fn equivalent_paths_take_one_route_unchanged() {
    run(async |mut bench| {
        for (path, is_api) in [
            ("/%61pi/a", true),
            ("//api", true),
            ("/api%2Fa", true),
            ("/api;v=1/a", true),
            ("/%2561pi", false),
            ("/a//api", false),
        ] {
            let _client = bench.send(&format!("GET {path} HTTP/1.1\r\nHost: shop\r\n\r\n")).await;
            let (vm, mut replica) = bench.dialled.recv().await.unwrap();
            assert_eq!(vm > 1, is_api, "{path}");
            assert!(read_until(&mut replica, HEAD_END).await.starts_with(&format!("GET {path} ")));
            replica.write_all(b"HTTP/1.1 204 No Content\r\nConnection: close\r\n\r\n").await.unwrap();
        }
    });
}

#[test]
fn an_apps_limits_hold_but_spare_its_event_streams() {
    run(async |mut bench| {
        let limits = TrafficLimits {
            body_bytes_max: Some(4),
            response_timeout_ms: Some(300),
            upload_timeout_ms: Some(100),
            replica_wait_ms: Some(0),
        };
        let routes = [route("shop", &[1]), route("shop/down", &[])];
        bench.entrance.set_routes(routes.map(|route| RouteConfig { limits, ..route }).into());
        let mut listener = bench.send(GET).await;
        let (mut stream, _) = bench.accept().await;
        stream.write_all(b"HTTP/1.1 200 OK\r\nContent-Type: text/event-stream; charset=utf-8\r\n\r\n").await.unwrap();
        assert_eq!(status(&mut listener).await, "200");

        // The event stream is silent for longer than this request.
        let mut waiting = bench.send(GET).await;
        let _silent = bench.accept().await;
        assert_eq!(status(&mut waiting).await, "504");
        for (line, length, expected) in [("PUT /", 5, "413"), ("PUT /", 4, "408"), ("GET /down", 0, "503")] {
            let head = format!("{line} HTTP/1.1\r\nHost: shop\r\nContent-Length: {length}\r\n\r\n");
            assert_eq!(status(&mut bench.send(&head).await).await, expected);
        }
        stream.write_all(b"data: late\n\n").await.unwrap();
        assert!(read_until(&mut listener, "late").await.ends_with("data: late"));
    });
}

#[test]
fn a_wildcard_stands_for_one_label_and_gives_way_to_exact_hosts() {
    let configs = ["*.a.test", "*.a.test/api", "www.a.test", "docs.a.test/v1"].map(|text| route(text, &[1]));
    let routes = crate::routes::Routes::default().successor(configs.into(), &runtime::Registry::new());
    for (host, path, app) in [
        ("x.a.test", "/", Some("*.a.test")),
        ("x.a.test", "/api/1", Some("*.a.test/api")),
        ("www.a.test", "/api", Some("www.a.test")),
        ("docs.a.test", "/v2", Some("*.a.test")),
        ("a.test", "/", None),
        (".a.test", "/", None),
        ("x.y.a.test", "/", None),
    ] {
        assert_eq!(routes.find(host, path).map(|target| target.config.app.as_str()), app, "{host}{path}");
    }
}

#[test]
fn redirects_and_maintenance_pages_need_no_replica() {
    run(async |bench| {
        let moved = |host, https_only| {
            let mut config = RouteConfig { https_only, ..route(host, &[]) };
            config.route.redirect = Some("shop".into());
            config
        };
        let closed = RouteConfig { maintenance: Some("<p>Soon</p>".into()), ..route("shop", &[]) };
        bench.entrance.set_routes(vec![moved("old", false), moved("secure", true), closed]);
        for (host, status, end) in [
            ("old:8080", "308", "http://shop:8080/a?b=%20\r"),
            ("secure", "308", "https://shop/a?b=%20\r"),
            ("shop", "503", "<p>Soon</p>"),
        ] {
            let mut client =
                bench.send(&format!("POST /a?b=%20 HTTP/1.1\r\nHost: {host}\r\nConnection: close\r\n\r\n")).await;
            let answer = read_until(&mut client, end).await;
            assert!(answer.starts_with(&format!("HTTP/1.1 {status}")) && answer.ends_with(end), "{answer}");
        }
    });
}

#[test]
fn the_connections_of_a_burst_are_reused_and_the_surplus_is_closed_soon() {
    run(async |mut bench| {
        let mut pairs = Vec::new();
        for _ in 0..70 {
            pairs.push((bench.send(GET).await, bench.accept().await.0));
        }
        for (client, replica) in &mut pairs {
            replica.write_all(OK).await.unwrap();
            read_until(client, "ok").await;
        }
        assert_eq!(read_until(&mut pairs[69].1, HEAD_END).await, "");
        for (client, _) in &mut pairs {
            client.write_all(GET.as_bytes()).await.unwrap();
        }
        assert!(read_until(&mut pairs[0].1, HEAD_END).await.starts_with("GET"));
    });
}
