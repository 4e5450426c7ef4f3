//! Answers that never change while a node runs.
//!
//! They are made on demand, so that they do not delay the start, and shared, because anyone can ask and never read them.

use std::io::Write;
use std::sync::{Arc, LazyLock, OnceLock};

use axum::body::Bytes;
use axum::http::{HeaderMap, StatusCode, header};
use axum::response::{IntoResponse, Response};
use flate2::Compression;
use flate2::write::GzEncoder;

type Make = Box<dyn FnOnce() -> Bytes + Send>;

pub(super) struct Fixed {
    media_type: &'static str,
    plain: LazyLock<Bytes, Make>,
    compressed: OnceLock<Bytes>,
}

impl Fixed {
    pub fn new(media_type: &'static str, make: impl FnOnce() -> Bytes + Send + 'static) -> Arc<Fixed> {
        Arc::new(Fixed { media_type, plain: LazyLock::new(Box::new(make)), compressed: OnceLock::new() })
    }

    pub async fn answer(self: Arc<Fixed>, request: HeaderMap) -> Response {
        let gzip = request.get(header::ACCEPT_ENCODING).and_then(|value| value.to_str().ok()).is_some_and(accepts_gzip);
        let headers = [(header::CONTENT_TYPE, self.media_type), (header::VARY, "accept-encoding")];
        let body = move || {
            Bytes::clone(if gzip { self.compressed.get_or_init(|| compress(&self.plain)) } else { &self.plain })
        };
        match tokio::task::spawn_blocking(body).await {
            Ok(body) => (headers, gzip.then_some([(header::CONTENT_ENCODING, "gzip")]), body).into_response(),
            Err(_) => StatusCode::SERVICE_UNAVAILABLE.into_response(),
        }
    }
}

/// Browsers give no weights. A client that does gets the plain form.
fn accepts_gzip(encodings: &str) -> bool {
    encodings.split(',').any(|encoding| encoding.trim() == "gzip")
}

fn compress(plain: &[u8]) -> Bytes {
    let mut encoder = GzEncoder::new(Vec::new(), Compression::default());
    encoder.write_all(plain).and_then(|()| encoder.finish()).expect("writing to memory succeeds").into()
}
