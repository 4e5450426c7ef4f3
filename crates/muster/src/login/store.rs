//! The user's logins, in a file that only they can read. The first one is used when no node is named.

use std::fs::{self, DirBuilder, File};
use std::io::{self, Write};
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt};
use std::path::{Path, PathBuf};

use rpc::OpError;
use serde::{Deserialize, Serialize};
use tls::{Fingerprint, Trust};

const FILE: &str = "logins.json";

#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Login {
    pub address: String,
    pub user: String,
    pub token: String,
    trust: StoredTrust,
}

#[derive(Clone, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
enum StoredTrust {
    Fingerprints(Vec<String>),
    Authorities(String),
    System,
}

impl Login {
    pub fn new(address: &str, trust: &Trust, user: &str, token: &str) -> Login {
        let trust = match trust {
            Trust::Pinned(pins) => StoredTrust::Fingerprints(pins.iter().map(Fingerprint::to_string).collect()),
            Trust::Authorities(pem) => StoredTrust::Authorities(pem.clone()),
            Trust::System | Trust::Unverified => StoredTrust::System,
        };
        Login { address: address.into(), user: user.into(), token: token.into(), trust }
    }

    pub fn trust(&self) -> Trust {
        match &self.trust {
            StoredTrust::Fingerprints(pins) => Trust::Pinned(pins.iter().filter_map(|pin| pin.parse().ok()).collect()),
            StoredTrust::Authorities(pem) => Trust::Authorities(pem.clone()),
            StoredTrust::System => Trust::System,
        }
    }

    pub fn is_pinned(&self) -> bool {
        matches!(self.trust, StoredTrust::Fingerprints(_))
    }
}

pub(crate) fn directory() -> Option<PathBuf> {
    let set = |name| std::env::var_os(name).filter(|value| !value.is_empty()).map(PathBuf::from);
    Some(set("XDG_CONFIG_HOME").or_else(|| Some(set("HOME")?.join(".config")))?.join("muster"))
}

pub(crate) fn load() -> Result<Vec<Login>, OpError> {
    // After `su`, HOME may be a directory that this user cannot enter.
    let Some(path) = directory().map(|directory| directory.join(FILE)).filter(|path| path.is_file()) else {
        return Ok(Vec::new());
    };
    let failed = |reason: String| {
        OpError::failed_precondition(format!("cannot read {}: {reason}", path.display()))
            .hint("delete the file, and run `muster login` again")
    };
    let text = rpc::decode_text(&textfiles::files::read_small(&path).map_err(|error| failed(error.to_string()))?);
    // serde's own message may quote a token.
    serde_json::from_str(&text).map_err(|error| failed(format!("it is damaged in line {}", error.line())))
}

/// Changes the file atomically, and one process at a time.
pub(super) fn update(change: impl FnOnce(&mut Vec<Login>)) -> Result<(), OpError> {
    let refused = |message| OpError::failed_precondition(message).hint("set XDG_CONFIG_HOME to a writable directory");
    let directory = directory().ok_or_else(|| refused("cannot store logins: HOME is not set".to_owned()))?;
    let failed = |error: io::Error| refused(format!("cannot store logins in {}: {error}", directory.display()));
    let _lock = lock(&directory).map_err(failed)?;
    let mut logins = load()?;
    change(&mut logins);
    write(&directory.join(FILE), &logins).map_err(failed)
}

pub(crate) fn lock(directory: &Path) -> io::Result<File> {
    DirBuilder::new().recursive(true).mode(0o700).create(directory)?;
    let file = File::create(directory.join("logins.lock"))?;
    file.lock().map(|()| file)
}

pub(crate) fn write(path: &Path, content: &impl Serialize) -> io::Result<()> {
    let draft = path.with_extension("new");
    let _ = fs::remove_file(&draft);
    let mut file = File::options().write(true).create_new(true).mode(0o600).open(&draft)?;
    file.write_all(&serde_json::to_vec_pretty(content)?)?;
    file.sync_all()?;
    fs::rename(draft, path)
}

/// Replaces pins by the authorities that a node has named after it was verified with those pins.
pub(crate) fn follow_rotation(used: &Trust, offered: &[Fingerprint]) {
    let offered = Trust::Pinned(offered.to_vec());
    if matches!(used, Trust::Pinned(_)) && *used != offered {
        // With a read-only home, the login works until the rotation is finished.
        let _ = update(|logins| {
            for login in logins.iter_mut().filter(|login| login.trust() == *used) {
                *login = Login::new(&login.address, &offered, &login.user, &login.token);
            }
        });
    }
}
