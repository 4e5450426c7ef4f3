//! `muster user client-config --for librdkafka`: a value in its settings files is one line, so PEM has to go into files of its own.

use std::fs::OpenOptions;
use std::io::{self, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

use frontends::render::{self, Format};
use operations::outputs::ClientConfig;
use rpc::{OpError, Spec};
use serde_json::{Value, json};

use crate::client::Client;
use crate::requests::decode;
use crate::{remote, terminal};

/// Saves the PEM files, and prints settings that refer to them.
pub(crate) fn run(client: &Client, spec: &Spec, input: &Value) -> Result<(), OpError> {
    let cannot_save = |error: io::Error| {
        OpError::failed_precondition(format!("cannot save files in the current directory: {error}"))
            .hint("change to another directory, or use `--output json`")
    };
    // Before the call, which may replace a password.
    let directory = std::env::current_dir().map_err(cannot_save)?;
    rustix::fs::access(&directory, rustix::fs::Access::WRITE_OK).map_err(|error| cannot_save(error.into()))?;
    let mut config: ClientConfig = decode(spec, &client.value(spec, input)?)?;
    let user = config.name.as_str();
    for (part, owner, mode) in [("ca", "muster", 0o644), ("certificate", user, 0o644), ("key", user, 0o600)] {
        if let Some(pem) = config.settings.remove(&format!("ssl.{part}.pem")) {
            let path = save(&directory, &format!("{owner}-{part}"), &pem, mode).map_err(cannot_save)?;
            terminal::complain(&format!("saved {}", path.display()));
            config.settings.insert(format!("ssl.{part}.location"), path.display().to_string());
        }
    }
    terminal::print(render::output(spec, &json!(config), Format::Human)).map_err(remote::cannot_print)
}

/// Never overwrites a file: earlier settings may refer to it.
fn save(directory: &Path, stem: &str, pem: &str, mode: u32) -> io::Result<PathBuf> {
    for suffix in std::iter::once(String::new()).chain((2..1_000).map(|number| format!("-{number}"))) {
        let path = directory.join(format!("{stem}{suffix}.pem"));
        match OpenOptions::new().write(true).create_new(true).mode(mode).open(&path) {
            Ok(mut file) => {
                crate::sudo::hand_to_caller(&file);
                return file.write_all(pem.as_bytes()).map(|()| path);
            }
            Err(error) if error.kind() != io::ErrorKind::AlreadyExists => return Err(error),
            Err(_)
                if path.is_file() && textfiles::files::read_small(&path).is_ok_and(|there| there == pem.as_bytes()) =>
            {
                return Ok(path);
            }
            Err(_) => {}
        }
    }
    Err(io::ErrorKind::AlreadyExists.into())
}
