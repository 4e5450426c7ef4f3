//! Sends the HTTP request of a readiness check.
//!
//! Some apps answer it with a shell loop around `nc`. Such a server responds before it has read the request, and often gets its
//! headers wrong. Released nodes accept that, so the status line of a response counts even if hyper refuses the rest.

use std::io;
use std::time::Duration;

use bytes::Bytes;
use http_body_util::{BodyExt, Empty, Limited};
use hyper::Request;
use hyper::client::conn::http1::Builder;
use hyper::header::{CONNECTION, HOST, USER_AGENT};
use hyper_util::rt::TokioIo;
use percent_encoding::{AsciiSet, CONTROLS, utf8_percent_encode};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite};
use tokio_util::io::{InspectReader, InspectWriter, StreamReader};
use tokio_util::sync::CancellationToken;

/// The body is read up to these bounds, so that the server does not log a broken connection.
const BODY_BYTES_MAX: usize = 64 << 10;
const BODY_TIMEOUT: Duration = Duration::from_millis(250);
const STATUS_LINE_BYTES_MAX: usize = 64;
/// `--ready-path` accepts these characters, but a URI cannot contain them.
const ESCAPED: &AsciiSet = &CONTROLS.add(b'"').add(b'<').add(b'>').add(b'`');

/// Returns the status of the response, or `None` if the server does not speak HTTP. The caller sets the deadline.
pub(super) async fn status_of_get(stream: impl AsyncRead + AsyncWrite, path: &str) -> Option<u16> {
    let mut start: Vec<u8> = Vec::new();
    let stream = InspectReader::new(stream, |read| start.extend(read.iter().take(STATUS_LINE_BYTES_MAX - start.len())));
    let status = get(request_first(stream), path).await;
    status.or_else(|| String::from_utf8_lossy(start.strip_prefix(b"HTTP/")?).split_whitespace().nth(1)?.parse().ok())
}

async fn get(stream: impl AsyncRead + AsyncWrite + Unpin, path: &str) -> Option<u16> {
    let request = Request::get(utf8_percent_encode(path, ESCAPED).to_string())
        .header(HOST, "localhost")
        .header(USER_AGENT, "muster-ready")
        .header(CONNECTION, "close")
        .body(Empty::<Bytes>::new())
        .ok()?;
    let (mut sender, connection) =
        Builder::new().title_case_headers(true).handshake(TokioIo::new(stream)).await.ok()?;
    let exchange = async move {
        let (head, body) = sender.send_request(request).await.ok()?.into_parts();
        // Only the status counts.
        let _ = tokio::time::timeout(BODY_TIMEOUT, Limited::new(body, BODY_BYTES_MAX).collect()).await;
        Some(head.status.as_u16())
    };
    // The connection ends when the exchange has dropped its sender and the body.
    futures::future::join(exchange, connection).await.0
}

/// Delays reading until the request has been written.
fn request_first(stream: impl AsyncRead + AsyncWrite) -> impl AsyncRead + AsyncWrite + Unpin {
    let (reader, writer) = tokio::io::split(stream);
    let written = CancellationToken::new();
    let until_written = written.clone().cancelled_owned();
    let delay = StreamReader::new(futures::stream::once(Box::pin(async {
        until_written.await;
        io::Result::Ok(Bytes::new())
    })));
    tokio::io::join(delay.chain(reader), InspectWriter::new(writer, move |_| written.cancel()))
}

#[cfg(test)]
mod tests {
    use tokio::io::AsyncWriteExt;

    use super::*;

    #[tokio::test]
    async fn sloppy_and_lingering_servers_are_understood() {
        for (response, closes, status) in [
            ("HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nok", false, Some(200)),
            ("HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n1\r\na\r\n", false, Some(200)),
            ("HTTP/1.1 103 Early Hints\r\n\r\nHTTP/1.1 503 Busy\r\n\r\n", true, Some(503)),
            ("HTTP/1.0 200 OK\n\nok\n", true, Some(200)),
            ("HTTP/1.1 200 OK\nall is well\n", true, Some(200)),
            ("HTTP/1.1 204", true, Some(204)),
            ("HTTP/2  200 OK\nContent-Length: many\n\n", true, Some(200)),
            ("SSH-2.0-OpenSSH_9.2\r\n", false, None),
            ("", true, None),
        ] {
            let (client, mut server) = tokio::io::duplex(4_096);
            server.write_all(response.as_bytes()).await.unwrap();
            if closes {
                server.shutdown().await.unwrap();
            }
            let probe = tokio::time::timeout(Duration::from_secs(20), status_of_get(client, "/up?<a>"));
            assert_eq!(probe.await, Ok(status), "{response:?}");
            let mut request = String::new();
            server.read_to_string(&mut request).await.unwrap();
            assert!(request.starts_with("GET /up?%3Ca%3E HTTP/1.1\r\nHost: localhost\r\n"), "{request}");
        }
    }
}
