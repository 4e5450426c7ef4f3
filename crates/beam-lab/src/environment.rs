//! The environment variables that bring any Erlang node into the lab, however it is started.

use std::collections::BTreeMap;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::{env, fs, io};

use rpc::OpError;

use crate::directory::Private;
use crate::{Settings, cannot, random_token};

/// Tells tests the URL of the control API.
pub const URL_VARIABLE: &str = "MUSTER_BEAM_URL";
pub(crate) const COOKIE_FILE: &str = ".erlang.cookie";

const FLAGS: &str = "-start_epmd false -kernel inet_dist_use_interface {127,0,0,1}";
/// Otherwise `global` answers a partition by closing further connections, such as those of the test to its peers.
const ALLOW_OVERLAP: &str = "-kernel prevent_overlapping_partitions false";

#[derive(Clone)]
pub(crate) struct Environment {
    pub variables: BTreeMap<String, String>,
    pub cookie_file: PathBuf,
}

impl Environment {
    pub fn prepare(settings: &Settings, private: &Private, epmd_port: u16, url: &str) -> Result<Environment, OpError> {
        let mut environment = Environment { variables: BTreeMap::new(), cookie_file: private.path.join("cookie") };
        let overlap = if settings.prevent_overlapping_partitions { "" } else { ALLOW_OVERLAP };
        environment.set("ERL_AFLAGS", format!("{FLAGS} {overlap} {}", env::var("ERL_AFLAGS").unwrap_or_default()));
        environment.set("ERL_EPMD_PORT", epmd_port);
        environment.set(URL_VARIABLE, url);
        // Tests can call `muster` even if it was started by its path.
        if let (Ok(path), Some(own)) = (env::var("PATH"), env::current_exe().unwrap_or_default().parent()) {
            environment.set("PATH", format!("{path}:{}", own.display()));
        }
        let cookie_file = match users_cookie_file() {
            Some(file) => file,
            None => environment.lend_cookie(private)?,
        };
        symlink(cookie_file, &environment.cookie_file).map_err(cannot("link the cookie file"))?;
        Ok(environment)
    }

    /// Provides a cookie, so that Erlang need not write to the home directory. `-setcookie` would not do: LocalCluster
    /// passes it too, and Erlang ignores it if it is given twice.
    fn lend_cookie(&mut self, private: &Private) -> Result<PathBuf, OpError> {
        if home().is_none_or(|home| home.join(COOKIE_FILE).try_exists().is_err()) {
            self.set("HOME", private.path.display());
        }
        let config = private.path.join("config");
        mirror_config(&config).map_err(cannot(format!("create {config:?}")))?;
        self.set("XDG_CONFIG_HOME", config.display());
        private.write(&format!("config/erlang/{COOKIE_FILE}"), &random_token()?)
    }

    fn set(&mut self, name: &str, value: impl ToString) {
        self.variables.insert(name.to_owned(), value.to_string());
    }
}

/// Links the user's configuration into `mirror`, so that other programs still find theirs.
fn mirror_config(mirror: &Path) -> io::Result<()> {
    fs::create_dir_all(mirror.join("erlang"))?;
    let Some(config) = config_home() else { return Ok(()) };
    for folder in ["", "erlang"] {
        let entries = fs::read_dir(config.join(folder)).into_iter().flatten().flatten();
        for entry in entries.filter(|entry| entry.file_name() != "erlang" && entry.file_name() != COOKIE_FILE) {
            symlink(entry.path(), mirror.join(folder).join(entry.file_name()))?;
        }
    }
    Ok(())
}

/// The file that Erlang takes its cookie from, if there is one.
pub(crate) fn users_cookie_file() -> Option<PathBuf> {
    let folders = home().into_iter().chain(config_home().map(|config| config.join("erlang")));
    folders.map(|folder| folder.join(COOKIE_FILE)).find(|file| file.exists())
}

pub(crate) fn home() -> Option<PathBuf> {
    std::path::absolute(env::var_os("HOME")?).ok()
}

fn config_home() -> Option<PathBuf> {
    let named = env::var_os("XDG_CONFIG_HOME").map(PathBuf::from).filter(|path| path.is_absolute());
    named.or_else(|| Some(home()?.join(".config")))
}
