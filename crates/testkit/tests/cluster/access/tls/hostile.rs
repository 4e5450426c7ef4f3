//! Floods, bombs and slow clients at the API, while a user keeps working.

use std::io::{ErrorKind, Read, Write};
use std::net::TcpStream;
use std::time::Instant;

use anyhow::{Context, ensure};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use testkit::{Cluster, Node, Shell, resident_mib};

use super::{is_long, isolated};
use crate::access::{create_token, enable};
use crate::support::PATIENCE;

const GROWTH_MIB_MAX: u64 = 400;
const PUT: &str = "PUT /v1/kv/a HTTP/1.1\r\nconnection: close\r\ncontent-type: application/json\r\n";

#[test]
#[ignore = "part of the long suite"]
fn users_get_in_during_floods() -> anyhow::Result<()> {
    isolated("hostile", |folder| {
        let maximum = getrlimit(Resource::Nofile).maximum;
        setrlimit(Resource::Nofile, Rlimit { current: maximum, maximum })?;
        let cluster = Cluster::start(folder, 1)?;
        let (node, shell) = (&cluster.nodes[0], Shell::new(folder, &cluster.nodes[0]));
        pages_and_proxies(node, ["403", "403", "anonymous", "anonymous"])?;
        enable(node)?;
        pages_and_proxies(node, ["403", "403", "401", "401"])?;
        let token = create_token(node, "ci", "operator")?;
        shell.run("muster tls export > ca.pem; head -c 500000 /dev/urandom > large")?;
        let user = shell.with(&format!("export MUSTER_CA=ca.pem MUSTER_TOKEN={token}"));
        let pid = node.pid().context("it runs")?;
        let before = resident_mib(pid);

        bombs(node, &format!("{PUT}authorization: Bearer {token}\r\n"))?;
        let slow_body = format!("{PUT}content-length: 9\r\n\r\n{{");
        let (handshake, head) = ("\x16\x03\x01\x30\x00\x01", format!("{PUT}x: {}", "x".repeat(60_000)));
        for (what, count, sent) in [
            ("large bodies", 200, &*format!("{PUT}content-length: 3000001\r\n\r\n{}", " ".repeat(3_000_000))),
            ("idle connections", 10_000, ""),
            ("slow handshakes", 1_200, handshake),
            ("slow heads", 1_200, &head),
            ("slow bodies", 1_200, &slow_body),
            ("unread answers", 100, "GET /openapi.json HTTP/1.1\r\n\r\n"),
            ("kept connections", 1_200, "GET /healthz HTTP/1.1\r\n\r\n"),
        ] {
            let _flood = (0..count).map(|_| send(node, sent)).collect::<Result<Vec<_>, _>>()?;
            let began = Instant::now();
            // On a busy machine, the queue of new connections can outlast the command line's timeouts.
            answers(node, "GET /healthz HTTP/1.1\r\nconnection: close\r\n\r\n", "200 OK").context(what)?;
            user.run("muster kv put large - < large").context(what)?;
            let (took, growth) = (began.elapsed(), resident_mib(pid).saturating_sub(before));
            eprintln!("{count} {what}: a write took {took:?}, the node grew by {growth} MiB");
            ensure!(growth < GROWTH_MIB_MAX, "{what} cost {growth} MiB");
            shell.says("muster whoami", "local")?;
        }
        ensure!(node.log().lines().count() < 1_000, "strangers fill the log");
        if is_long() {
            // On a quiet node, timeouts close them.
            for stream in ["", handshake, &head, &slow_body].map(|sent| send(node, sent)) {
                answer(stream?)?;
            }
        }
        Ok(())
    })
}

fn pages_and_proxies(node: &Node, expected: [&str; 4]) -> anyhow::Result<()> {
    let requests = [
        "GET /v1/whoami HTTP/1.1\r\norigin: http://other.test\r\nupgrade: websocket",
        "POST /v1/tokens HTTP/1.1\r\norigin: http://other.test",
        "GET /v1/whoami HTTP/1.1\r\norigin: http://other.test",
        "GET /v1/whoami HTTP/1.1\r\nx-forwarded-for: 192.0.2.1",
    ];
    let whole = requests.map(|head| format!("{head}\r\nhost: localhost\r\nconnection: close\r\n\r\n"));
    whole.iter().zip(expected).try_for_each(|(request, expect)| answers(node, request, expect))
}

fn bombs(node: &Node, put: &str) -> anyhow::Result<()> {
    let with_body = |body: String| format!("{put}content-length: {}\r\n\r\n{body}", body.len());
    let chunks = format!("10000\r\n{}\r\n", " ".repeat(0x10000)).repeat(60);
    answers(node, &format!("{put}{}\r\n", "x: y\r\n".repeat(1_000)), "HTTP/1.1 431")?;
    answers(node, &format!("{put}x: {}\r\n\r\n", "y".repeat(1 << 20)), "HTTP/1.1 431")?;
    answers(node, &format!("{put}content-length: 99999999999\r\n\r\n"), "too_large")?;
    answers(node, &format!("{put}transfer-encoding: chunked\r\n\r\n{chunks}0\r\n\r\n"), "too_large")?;
    answers(node, &with_body("[".repeat(50_000)), "recursion limit")?;
    answers(node, &with_body(format!("[{}0]", r#"{"\"":0},"#.repeat(300_000))), "more than 100000 values")?;
    answers(node, &with_body(format!(r#"{{"value":"\"{}"}}"#, ",".repeat(200_000))), "200 OK")
}

fn send(node: &Node, text: &str) -> anyhow::Result<TcpStream> {
    let mut stream = TcpStream::connect(node.api)?;
    stream.set_write_timeout(Some(PATIENCE))?;
    // The node may close the connection before it has read everything.
    let _ = stream.write_all(text.as_bytes());
    Ok(stream)
}

/// Everything until the node closes the connection.
fn answer(mut stream: TcpStream) -> anyhow::Result<String> {
    let mut bytes = Vec::new();
    stream.set_read_timeout(Some(PATIENCE))?;
    let read = stream.read_to_end(&mut bytes);
    ensure!(!read.is_err_and(|error| error.kind() == ErrorKind::WouldBlock), "the connection stays open");
    Ok(String::from_utf8_lossy(&bytes).into_owned())
}

fn answers(node: &Node, request: &str, expect: &str) -> anyhow::Result<()> {
    let said = answer(send(node, request)?)?;
    ensure!(said.contains(expect), "{request:.300} is answered without {expect:?}: {said:.500}");
    Ok(())
}
