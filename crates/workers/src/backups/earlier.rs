//! Reports the damaged ones among a schedule's earlier backups, for as long as they are damaged.

use std::collections::BTreeSet;

use backup::Summary;

use super::Backups;
use super::create::Creation;
use super::job::REASON_COLUMNS_MAX;

/// The cluster's state keeps the name of a damaged backup between these words.
const PREFIX: &str = "the earlier backup ";
const SUFFIX: &str = " is damaged";

fn damaged_backups(flaws: &str) -> impl Iterator<Item = &str> {
    flaws.split("; ").filter_map(|flaw| flaw.strip_prefix(PREFIX)?.strip_suffix(SUFFIX))
}

impl Backups {
    /// Runs after each backup, because its flaws replace those of the one before. Only a scheduled one looks for new damage.
    pub(super) async fn check_earlier(&self, store: &str, newest: &Summary, creation: Creation<'_>) {
        let Creation { repository, progress, .. } = creation;
        let metadata = self.context.metadata();
        let Some(schedule) = &metadata.backups.schedule else { return };
        let is_its_store = schedule.store == store && schedule.node.is_none_or(|node| node == self.context.me());
        let mut damaged = BTreeSet::new();
        let reported = metadata.backups.flaws.as_deref().unwrap_or_default();
        let mut suspects: Vec<_> = damaged_backups(reported).map(str::to_owned).collect();
        // The text is bounded, so it may name only some. All are read until it fits.
        if is_its_store
            && reported.len() >= REASON_COLUMNS_MAX / 2
            && let Ok(listed) = repository.list().await
        {
            let is_scheduled = |it: &Summary| it.scheduled && it.cluster == newest.cluster;
            suspects =
                listed.into_iter().filter(|it| it.summary.as_ref().is_ok_and(is_scheduled)).map(|it| it.name).collect();
        }
        for name in suspects {
            if !is_its_store || repository.is_damaged(&name).await.unwrap_or(true) {
                damaged.insert(name);
            }
        }
        if newest.scheduled {
            match repository.check_earlier(newest).await {
                Ok(found) => damaged.extend(found),
                Err(error) => progress.flaw(format!("earlier backups cannot be checked: {error}")),
            }
        }
        for name in damaged {
            progress.flaw(format!("{PREFIX}{name}{SUFFIX}"));
        }
    }
}
