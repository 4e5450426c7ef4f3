//! Gives the worker for queries its engine, its files and the system tables.

mod files;
mod process;

use std::path::{Path, PathBuf};
use std::sync::Arc;

use async_trait::async_trait;
use auth::Principal;
use base::{GroupId, Millis};
use operations::sql::SystemTables;
use query_protocol::Objects;
use query_protocol::parts::Part;
use rpc::OpError;
use workers::queries::Parts;
use workers::{Result, Stream};

pub use self::process::EmbeddedEngine;
pub(crate) use self::process::Launcher;

const UPKEEP_INTERVAL: Millis = Millis(5_000);

pub(crate) struct Engine {
    pub launcher: Arc<Launcher>,
    pub tables: SystemTables,
}

impl Engine {
    async fn in_directory<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Path) -> std::io::Result<T> + Send + 'static,
    ) -> Result<T> {
        let directory: PathBuf = self.launcher.directory.clone();
        Ok(tokio::task::spawn_blocking(move || work(&directory)).await.map_err(std::io::Error::from)??)
    }
}

#[async_trait]
impl workers::queries::Engine for Engine {
    async fn start(&self) -> Result<Stream> {
        let launcher = self.launcher.clone();
        self.in_directory(move |_| launcher.start()).await
    }

    fn schema(&self, store: &metadata::schemas::Store, id: u32) -> Option<Vec<u8>> {
        Some(wire::encode(&schemas::Source::of(store, id)?).into())
    }

    async fn objects(
        &self,
        caller: Option<&Principal>,
        table: &str,
        after: Option<String>,
    ) -> std::result::Result<Objects, OpError> {
        match caller {
            Some(caller) => self.tables.page(caller, table, after).await,
            None => self.tables.describe(table),
        }
    }

    fn upkeep_interval(&self) -> Millis {
        UPKEEP_INTERVAL
    }

    async fn parts(&self) -> Result<Parts> {
        self.in_directory(files::parts).await
    }

    async fn part_bytes(&self, group: GroupId, part: Part) -> u64 {
        self.in_directory(move |directory| files::bytes(&directory.join(part.path(group.0)))).await.unwrap_or(0)
    }

    async fn remove_part(&self, group: GroupId, part: Part) -> Result<()> {
        self.in_directory(move |directory| files::remove_part(&directory.join(part.path(group.0)))).await
    }

    async fn remove_drafts(&self) -> Result<()> {
        self.in_directory(files::remove_drafts).await
    }

    async fn free_bytes(&self) -> Result<u64> {
        let space = self
            .in_directory(|directory| {
                Ok(rustix::fs::statvfs(directory).or_else(|_| rustix::fs::statvfs(directory.with_file_name("")))?)
            })
            .await?;
        Ok(space.f_bavail * space.f_frsize)
    }
}
