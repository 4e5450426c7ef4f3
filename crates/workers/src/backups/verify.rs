//! Reads all of a backup.

use backup::{Damage, Repository};
use base::ErrorCode;
use ports::BackupStep;

use super::contents::Contents;
use super::progress::Progress;
use super::requests::view;
use super::{Backups, gaps};
use crate::{Failure, Result};

/// Damaged files that are named.
const NAMED_MAX: usize = 3;

/// The first few damaged files, each with its problem.
pub(super) fn named(damage: &Damage) -> String {
    damage.values().take(NAMED_MAX).map(String::as_str).collect::<Vec<_>>().join(", ")
}

impl Backups {
    pub(super) async fn verify(
        &self,
        repository: &Repository,
        name: Option<&str>,
        progress: &Progress,
    ) -> Result<BackupStep> {
        let backup = self.find(repository, name).await?;
        self.note_origin(&backup.summary, progress);
        let contents = Contents::of(&backup)?;
        let name = &backup.summary.name;
        progress.begin(format!("reading backup {name}"));
        progress.expect(backup.summary.bytes);
        let damage = repository.check(backup.chunks.iter().copied().collect(), |bytes| progress.advance(bytes)).await?;
        if !damage.is_empty() {
            let message = format!(
                "backup {name} is damaged in {} of its {} files: {}; later backups may share them, so make a new one \
                 with `muster backup create --full`",
                damage.len(),
                backup.chunks.len(),
                named(&damage)
            );
            return Err(Failure::new(ErrorCode::Corrupt, message));
        }
        self.read_state(repository, &contents.state).await?;
        let mut notes = Vec::new();
        for topic in contents.topics.values() {
            notes.extend(gaps::lost(topic));
            notes.extend(gaps::doubtful(repository, topic).await?);
        }
        let view = view(backup.summary.clone(), repository.is_encrypted());
        let verdict = match view.complete {
            Some(true) => "is intact",
            Some(false) => "is unaltered, but incomplete",
            None if notes.is_empty() => "is intact",
            None => "is unaltered, but may lack records",
        };
        notes.extend(gaps::cut_short(&backup.summary));
        for note in notes {
            progress.note(note);
        }
        Ok(BackupStep { backup: Some(view), ..progress.done(format!("backup {name} {verdict}")) })
    }
}
