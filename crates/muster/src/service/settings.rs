//! The service's configuration file.

use std::fs::{File, OpenOptions};
use std::io::Write;
use std::os::unix::fs::{DirBuilderExt, MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};

use anyhow::Context;
use clap::ArgMatches;
use node::{Config, SETTINGS};

use crate::terminal::misuse;

const DIRECTORY: &str = "/etc/muster";
const STATE_DIR: &str = "/etc/muster/node.state";
pub(super) const FILE: &str = "/etc/muster/node.toml";

/// Its text.
#[derive(Clone, PartialEq)]
pub(super) struct Settings(String);

impl Settings {
    /// Keeps other commands from changing the service until the result is dropped.
    pub fn lock() -> anyhow::Result<File> {
        let directory = File::open(DIRECTORY).with_context(|| format!("cannot open {DIRECTORY}"))?;
        directory.try_lock().context("another `muster join` or `muster service configure` is running")?;
        Ok(directory)
    }

    pub fn read() -> anyhow::Result<Settings> {
        let bytes = textfiles::files::read_small(FILE).with_context(|| format!("cannot read {FILE}"))?;
        Ok(Settings(rpc::decode_text(&bytes).to_string()))
    }

    pub fn config(&self) -> anyhow::Result<Config> {
        Config::parse(&self.0, FILE.as_ref()).map_err(misuse)
    }

    pub fn set(&mut self, key: &str, values: &[String]) -> anyhow::Result<()> {
        self.0 = node::setting(key).expect("the key of a setting").edit(&self.0, values).map_err(misuse)?;
        Ok(())
    }

    pub fn remove(&mut self, key: &str) -> anyhow::Result<()> {
        if self.0.contains(key) {
            self.0 = node::setting(key).expect("the key of a setting").remove(&self.0).map_err(misuse)?;
        }
        Ok(())
    }

    /// With the settings on a command line. An empty value removes its setting.
    pub fn with_flags(&self, args: &ArgMatches) -> anyhow::Result<Settings> {
        let mut changed = self.clone();
        for setting in SETTINGS {
            let Some(flag) = setting.flag.filter(|flag| args.ids().any(|id| id == flag)) else { continue };
            let values = match args.try_get_one::<PathBuf>(flag) {
                Ok(Some(path)) if path.as_os_str().is_empty() => vec![String::new()],
                Ok(Some(path)) => vec![std::path::absolute(path)?.display().to_string()],
                _ => args.get_many::<String>(flag).into_iter().flatten().cloned().collect(),
            };
            if values == [""] { changed.remove(setting.key) } else { changed.set(setting.key, &values) }?;
        }
        Ok(changed)
    }

    /// Replaces the file atomically, with the same owner and mode; durable on return.
    pub fn write(&self) -> anyhow::Result<()> {
        let replace = || {
            let path = Path::new(FILE).canonicalize()?;
            let (old, temporary) = (path.metadata()?, path.with_extension("new"));
            let _ = std::fs::remove_file(&temporary);
            let mut file = OpenOptions::new().write(true).create_new(true).mode(0o600).open(&temporary)?;
            std::os::unix::fs::fchown(&file, Some(old.uid()), Some(old.gid()))?;
            file.set_permissions(old.permissions())?;
            file.write_all(self.0.as_bytes())?;
            file.sync_all()?;
            std::fs::rename(&temporary, &path)?;
            File::open(path.parent().unwrap_or(&path))?.sync_all()
        };
        replace().with_context(|| format!("cannot write {FILE}"))?;
        make_state_dir(&self.config()?.data_dir).with_context(|| format!("cannot create {STATE_DIR}"))
    }
}

/// The package makes it too, but an operator's own unit and configuration may be older.
fn make_state_dir(data_dir: &Path) -> std::io::Result<()> {
    let Some(owner) = data_dir.metadata().ok().filter(|_| !Path::new(STATE_DIR).exists()) else { return Ok(()) };
    std::fs::DirBuilder::new().mode(0o700).create(STATE_DIR)?;
    std::os::unix::fs::chown(STATE_DIR, Some(owner.uid()), Some(owner.gid()))
}
