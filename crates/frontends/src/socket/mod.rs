//! The API's Unix socket, on which the kernel says who is calling.
//!
//! It is an abstract socket, named after the TCP address of the API: `@muster/api/127.0.0.1:7400`. Like that address it
//! belongs to one network namespace and disappears with its process, and no directory has to be readable or short. But any
//! user can connect to such a socket or take its name, so each end checks who the other is.

mod find;
mod peer;

use std::hash::{BuildHasher, RandomState};
use std::io;
use std::net::SocketAddr;
use std::os::unix::fs::{FileTypeExt, PermissionsExt};
use std::path::Path;

use tokio::net::UnixListener;

pub use find::{api_of, connect, local_apis, source_towards};
pub(crate) use peer::peer_of;

const PREFIX: &str = "muster/api/";

/// Listens on the socket that belongs to the TCP address `api`.
///
/// # Errors
/// If the system refuses Unix sockets.
pub fn bind(api: SocketAddr) -> io::Result<UnixListener> {
    UnixListener::bind(format!("\0{PREFIX}{api}")).or_else(|_| {
        // Taking the name must not lock the administrators out.
        UnixListener::bind(format!("\0{PREFIX}{api}/{:x}", RandomState::new().hash_one(api)))
    })
}

/// Listens on a socket file, which can be mounted into containers. Replaces one that an earlier process left behind.
///
/// # Errors
/// If the path is in use, too long or not writable.
pub fn bind_file(path: &Path) -> io::Result<UnixListener> {
    let refused = |error: io::Error| error.kind() == io::ErrorKind::ConnectionRefused;
    if path.symlink_metadata().is_ok_and(|file| file.file_type().is_socket())
        && std::os::unix::net::UnixStream::connect(path).is_err_and(refused)
    {
        std::fs::remove_file(path)?;
    }
    let listener = UnixListener::bind(path)?;
    // Rights come from the caller's credentials, not from being able to connect.
    std::fs::set_permissions(path, PermissionsExt::from_mode(0o666))?;
    Ok(listener)
}
