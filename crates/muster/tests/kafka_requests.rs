//! A running node gets nonsense under every request key and version. It answers or closes the connection, and carries on.

use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use base::SplitMix64;

/// Seeds, unless `FUZZ_SEEDS` says otherwise. Each makes a request of every kind and version, and a damaged copy.
const SEEDS: u64 = 12;
const CLIENTS: u64 = 4;
/// Some requests rightly wait, for records or other members; their clients leave.
const WAIT: Duration = Duration::from_millis(100);

struct Node(Child);

impl Drop for Node {
    fn drop(&mut self) {
        let _ = (self.0.kill(), self.0.wait());
    }
}

/// Whether it is answered in time.
fn send(address: SocketAddr, request: &[u8], wait: Duration) -> bool {
    let Ok(mut stream) = TcpStream::connect(address) else { return false };
    rustix::net::sockopt::set_socket_linger(&stream, Some(Duration::ZERO)).unwrap();
    stream.set_read_timeout(Some(wait)).unwrap();
    let sent = stream.write_all(&[&(request.len() as u32).to_be_bytes()[..], request].concat());
    sent.and_then(|()| stream.read_exact(&mut [0; 8])).is_ok()
}

/// How many were answered.
fn send_all(address: SocketAddr, seed: u64) -> usize {
    let (mut random, mut answered) = (SplitMix64::new(seed), 0);
    for mut request in kafka::fuzzing::requests(&mut random) {
        answered += usize::from(send(address, &request, WAIT));
        let at = 4 + random.below(request.len() as u64 - 4) as usize;
        request[at] ^= 1 << random.below(8);
        send(address, &request, WAIT);
    }
    answered
}

#[test]
fn no_request_harms_a_node() {
    let folder = tempfile::tempdir().unwrap();
    let log = folder.path().join("log");
    let mut command = Command::new(env!("CARGO_BIN_EXE_muster"));
    command.args(["up", "--output", "json", "--data-dir"]).arg(folder.path().join("data"));
    command.args(["--kafka-listen", "127.0.0.1:0", "--api-listen", "127.0.0.1:0", "--peer-listen", "127.0.0.1:0"]);
    let mut node = Node(command.stdout(Stdio::piped()).stderr(std::fs::File::create(&log).unwrap()).spawn().unwrap());
    let said = serde_json::Deserializer::from_reader(node.0.stdout.as_mut().unwrap());
    let ready: serde_json::Value = said.into_iter().next().unwrap().unwrap();
    let address: SocketAddr = ready["kafka"].as_str().unwrap_or_else(|| panic!("{ready}")).parse().unwrap();

    let seeds = std::env::var("FUZZ_SEEDS").map_or(SEEDS, |seeds| seeds.parse().unwrap());
    let client =
        move |first| (first..seeds).step_by(CLIENTS as usize).map(|seed| send_all(address, seed)).sum::<usize>();
    let clients: Vec<_> = (0..CLIENTS).map(|first| std::thread::spawn(move || client(first))).collect();
    let answered: usize = clients.into_iter().map(|client| client.join().unwrap()).sum();

    let log = std::fs::read_to_string(log).unwrap();
    let harm = ["panicked", " ERROR ", "cannot encode a response"];
    let harmed: Vec<&str> = log.lines().filter(|line| harm.iter().any(|word| line.contains(word))).take(20).collect();
    assert!(harmed.is_empty() && node.0.try_wait().unwrap().is_none(), "{harmed:#?}");
    assert!(answered as u64 > 30 * seeds, "only {answered} requests reached their handlers");
    let metadata = [0, 3, 0, 0, 0, 0, 0, 1, 0xff, 0xff, 0, 0, 0, 0];
    assert!(send(address, &metadata, Duration::from_secs(60)), "it serves nobody any more");
    let status = std::fs::read_to_string(format!("/proc/{}/status", node.0.id())).unwrap();
    let peak = status.lines().find_map(|line| line.strip_prefix("VmHWM:")?.trim_end_matches("kB").trim().parse().ok());
    assert!(peak.is_some_and(|kib: u64| kib < 512 << 10), "it has grown to {peak:?} KiB");
}
