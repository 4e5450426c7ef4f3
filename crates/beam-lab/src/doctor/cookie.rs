//! The cookie file, by the rules of OTP's module `auth`.

use std::os::unix::fs::MetadataExt;
use std::path::Path;

use beam::Cookie;
use rustix::fs::{Access, access};

use super::{Cause, Problem, read_file};
use crate::environment::{COOKIE_FILE, home, users_cookie_file};

/// The cookie, and where it comes from. Unless it is `needed` now, it is enough that Erlang can create one.
pub(super) fn find(given: Option<&Path>, needed: bool) -> Result<(Option<Cookie>, String), Problem> {
    let Some(path) = given.map(Path::to_owned).or_else(users_cookie_file) else {
        let missing = |why: &str| Err((Cause::NoCookieFile, format!("there is no cookie file ~/{COOKIE_FILE}{why}")));
        return match home().filter(|home| home.is_dir() && access(home, Access::WRITE_OK).is_ok()) {
            _ if needed => missing(": name the node's with --cookie-file"),
            None => missing(", and Erlang cannot create it: set HOME to a writable directory"),
            Some(_) => Ok((None, format!("Erlang will create ~/{COOKIE_FILE}"))),
        };
    };
    let bytes = read_file(&path)
        .map_err(|error| (Cause::NoCookieFile, format!("cannot read the cookie file {path:?}: {error}")))?;
    let bad = |why: &str| (Cause::BadCookieFile, format!("Erlang refuses the cookie file {path:?}: {why}"));
    let cookie = Cookie::new(&rpc::decode_text(&bytes)).map_err(|error| bad(&error.to_string()))?;
    // Erlang is stricter about its own file than muster is about one that it is given.
    if given.is_none() && path.metadata().is_ok_and(|file| file.mode() & 0o077 != 0) {
        return Err(bad("other users have access to it; run `chmod 400` on it"));
    }
    if given.is_none() && !bytes.trim_ascii_end().iter().all(|byte| matches!(byte, b' '..=b'~')) {
        return Err(bad("save it as one line of ASCII, without a byte-order mark"));
    }
    Ok((Some(cookie), format!("read from {path:?}")))
}
