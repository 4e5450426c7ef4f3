//! A client of EPMD, which knows the ports of the nodes on its host.

use std::time::Duration;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::time::timeout_at;

use super::{deadline_in, dial};
use crate::ConnectError;
use crate::error::printable;
use crate::limits::EPMD_BYTES_MAX;

/// Where EPMD listens unless `ERL_EPMD_PORT` is set.
pub const EPMD_PORT: u16 = 4369;

const NAMES_REQ: u8 = 110;
const PORT2_RESP: u8 = 119;
const PORT_PLEASE2_REQ: u8 = 122;

/// The distribution port of the node `name`, which is the part before the `@`.
///
/// # Errors
/// `NoHost`, `NoEpmd` or `NotRegistered`.
pub async fn epmd_lookup(host: &str, port: u16, name: &str, timeout: Duration) -> Result<u16, ConnectError> {
    let request = [&[PORT_PLEASE2_REQ], name.as_bytes()].concat();
    let found = ask(host, port, &request, timeout, |answer| match *answer {
        [PORT2_RESP, 0, high, low, ..] => Some(Some(u16::from_be_bytes([high, low]))),
        [PORT2_RESP, 1..=255, ..] => Some(None),
        _ => None,
    });
    found.await?.ok_or_else(|| ConnectError::NotRegistered { name: name.to_owned() })
}

/// The names and ports of all registered nodes.
///
/// # Errors
/// `NoHost` or `NoEpmd`.
pub async fn epmd_names(host: &str, port: u16, timeout: Duration) -> Result<Vec<(String, u16)>, ConnectError> {
    ask(host, port, &[NAMES_REQ], timeout, parse_names).await
}

pub(crate) fn parse_names(answer: &[u8]) -> Option<Vec<(String, u16)>> {
    let [0, 0, _, _, lines @ ..] = answer else { return None };
    let entry = |line: &str| {
        let (name, port) = line.strip_prefix("name ")?.rsplit_once(" at port ")?;
        Some((printable(name, false), port.parse().ok()?))
    };
    String::from_utf8_lossy(lines).lines().map(entry).collect()
}

async fn ask<T>(
    host: &str,
    port: u16,
    request: &[u8],
    timeout: Duration,
    parse: fn(&[u8]) -> Option<T>,
) -> Result<T, ConnectError> {
    let deadline = deadline_in(timeout);
    let failed = |reason| ConnectError::NoEpmd { host: host.to_owned(), port, reason };
    let mut tcp = dial(host, port, deadline, failed).await?;
    let mut answer = Vec::new();
    let exchange = async {
        let length = u16::try_from(request.len()).map_err(|_| std::io::ErrorKind::InvalidInput)?;
        tcp.write_all(&[&length.to_be_bytes(), request].concat()).await?;
        tcp.take(EPMD_BYTES_MAX).read_to_end(&mut answer).await
    };
    let read = timeout_at(deadline, exchange).await.unwrap_or_else(|late| Err(late.into()));
    read.map_err(|error| failed(error.kind().to_string()))?;
    parse(&answer).ok_or_else(|| failed("another program has this port".to_owned()))
}
