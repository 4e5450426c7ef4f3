//! Remembers the servers that this process could not reach, so that the doctor can try them again.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use futures::future::join_all;
use parking_lot::Mutex;
use reqwest::Method;

use super::{Client, Encryption, Unreachable, connect};
use crate::Authorities;
use crate::limits::{FAILED_SERVERS_KEPT_FOR, FAILED_SERVERS_MAX};

const TRY_FOR: Duration = Duration::from_secs(3);

/// By `HOST:PORT`, with the time of the last failure.
static FAILED: Mutex<BTreeMap<String, (Instant, Server)>> = Mutex::new(BTreeMap::new());

#[derive(Clone)]
pub(super) enum Server {
    Http { origin: String, authorities: Authorities },
    Other(Option<Encryption>),
}

pub(super) fn note_failure(address: &str, server: Server) {
    let mut failed = FAILED.lock();
    failed.insert(address.to_owned(), (Instant::now(), server));
    if failed.len() > FAILED_SERVERS_MAX
        && let Some(oldest) = failed.values().map(|(at, _)| *at).min()
    {
        failed.retain(|_, (at, _)| *at != oldest);
    }
}

/// For a caller that has found another way to the server at `HOST:PORT`.
pub fn forget_failure(address: &str) {
    FAILED.lock().remove(address);
}

/// Tries the servers again whose last connection has failed lately. It sends no login and no path.
pub async fn still_failing() -> Vec<Unreachable> {
    let is_recent = |at: &Instant| at.elapsed() < Duration::from_millis(FAILED_SERVERS_KEPT_FOR.0);
    let failed = FAILED.lock().clone();
    let attempts = failed.into_iter().filter(|(_, (at, _))| is_recent(at)).map(|(address, (at, server))| async move {
        let failure = match server {
            Server::Http { origin, authorities } => {
                let client = Client::new(authorities, |builder| builder.timeout(TRY_FOR));
                client.send(client.request(Method::HEAD, origin)).await.err()
            }
            Server::Other(encryption) => connect(&address, encryption.as_ref(), TRY_FOR).await.err(),
        };
        // The doctor's own attempt must not keep a server on the list that nobody needs any more.
        FAILED.lock().entry(address).and_modify(|(last, _)| *last = at);
        failure
    });
    join_all(attempts).await.into_iter().flatten().collect()
}
