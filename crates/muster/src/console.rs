//! The console that nodes serve to browsers. `make console` builds its files.

use std::net::SocketAddr;

use frontends::rest::ConsoleFiles;

pub(crate) static FILES: ConsoleFiles = ConsoleFiles(include!(concat!(env!("OUT_DIR"), "/console.rs")));

/// Where a browser finds the console of a node whose API listens at `api`.
pub(crate) fn url(api: SocketAddr) -> String {
    match api.ip() {
        ip if ip.is_unspecified() => format!("http://localhost:{}", api.port()),
        ip if ip.is_loopback() => format!("http://{api}"),
        _ => format!("https://{api}"),
    }
}
