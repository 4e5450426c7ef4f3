//! Steady HTTP requests, each on a connection of its own and without retries.

use std::collections::BTreeMap;
use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::sync::mpsc::{RecvTimeoutError, sync_channel};
use std::time::{Duration, Instant};

use anyhow::{Context, ensure};

const PAUSE: Duration = Duration::from_millis(50);
const ANSWER_WITHIN: Duration = Duration::from_secs(20);

#[derive(Debug, Default)]
pub struct Tally {
    /// How often each body was received.
    pub answers: BTreeMap<String, u64>,
    pub failures: Vec<(Instant, String)>,
    pub slowest: Duration,
}

/// The body of a page.
///
/// # Errors
/// Unless the status is 200.
pub fn get(address: SocketAddr, host: &str, path: &str) -> anyhow::Result<String> {
    let mut stream = TcpStream::connect(address)?;
    stream.set_read_timeout(Some(ANSWER_WITHIN))?;
    stream.write_all(format!("GET {path} HTTP/1.0\r\nHost: {host}\r\n\r\n").as_bytes())?;
    let mut answer = String::new();
    stream.read_to_string(&mut answer)?;
    ensure!(answer.split(' ').nth(1) == Some("200"), "{answer:?}");
    // A CGI script may end its headers with plain line feeds.
    Ok(answer.replace('\r', "").split_once("\n\n").context("the answer has no body")?.1.trim().to_owned())
}

/// Repeats `request` while `work` runs.
///
/// # Errors
/// If `work` fails.
pub fn during(
    mut request: impl FnMut() -> anyhow::Result<String> + Send,
    work: impl FnOnce() -> anyhow::Result<()>,
) -> anyhow::Result<Tally> {
    let mut tally = Tally::default();
    std::thread::scope(|scope| {
        let (_working, ended) = sync_channel::<()>(0);
        let tally = &mut tally;
        scope.spawn(move || {
            while ended.recv_timeout(PAUSE) == Err(RecvTimeoutError::Timeout) {
                let began = Instant::now();
                match request() {
                    Ok(body) => *tally.answers.entry(body).or_default() += 1,
                    Err(error) => tally.failures.push((Instant::now(), format!("{error:#}"))),
                }
                tally.slowest = tally.slowest.max(began.elapsed());
            }
        });
        work()
    })?;
    Ok(tally)
}
