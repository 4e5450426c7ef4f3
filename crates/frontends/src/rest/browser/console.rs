//! The console's files. They are public: all that the console shows comes from the API.

use std::fmt;

use axum::Router;
use axum::http::{HeaderMap, header};
use axum::routing::get;

use crate::rest::fixed::Fixed;

/// The console's preview server reads this file too.
const POLICY: &str = include_str!("console.csp").trim_ascii();

/// The paths and contents of `console/dist`. The program supplies them, so that a new console recompiles no library.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub struct ConsoleFiles(pub &'static [(&'static str, &'static [u8])]);

impl fmt::Debug for ConsoleFiles {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self.0.iter().map(|(path, _)| path)).finish()
    }
}

impl ConsoleFiles {
    pub(in crate::rest) fn routes(self) -> Router {
        self.0.iter().fold(Router::new(), |router, &(path, content)| {
            // The names of assets contain a hash of their content.
            let caching = if path.starts_with("assets/") { "max-age=31536000, immutable" } else { "no-cache" };
            let headers = [
                (header::CACHE_CONTROL, caching),
                (header::CONTENT_SECURITY_POLICY, POLICY),
                (header::REFERRER_POLICY, "same-origin"),
                (header::X_CONTENT_TYPE_OPTIONS, "nosniff"),
            ];
            let file = Fixed::new(media_type(path), move || content.into());
            let answer = move |request: HeaderMap| async move { (headers, file.answer(request).await) };
            router.route(&format!("/{}", path.trim_end_matches("index.html")), get(answer))
        })
    }
}

fn media_type(path: &str) -> &'static str {
    match path.rsplit('.').next() {
        Some("html") => "text/html; charset=utf-8",
        Some("js") => "text/javascript; charset=utf-8",
        Some("css") => "text/css; charset=utf-8",
        Some("svg") => "image/svg+xml",
        _ => "text/plain; charset=utf-8",
    }
}
