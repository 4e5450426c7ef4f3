//! Deletes the objects of deleted topics, and of those that are no longer tiered.

use std::collections::{BTreeMap, BTreeSet};

use base::{GroupId, Mono};
use engine::{Reply, Request, Target};
use futures::TryStreamExt;
use futures::future::try_join_all;
use metadata::Command;
use metadata::tiers::TierChange;
use stream::tier::ObjectName;

use super::store::failure;
use super::{ANSWER_WITHIN, LATE_INTERVALS, REQUESTS_MAX, Tiers};
use crate::Result;

const STRAYS_INTERVALS: u64 = 12;

impl Tiers {
    pub(super) async fn purge(&self) {
        let (mut late_until, mut off_since) = Default::default();
        loop {
            self.context.sleep(self.pace.tier_interval).await;
            let reviewed = self.keep_id_file().await.and(self.review_newer().await);
            let purged = self.purge_deleted(&mut late_until).await.and(self.release_disabled(&mut off_since).await);
            self.note_outcome(GroupId::META, purged.and(reviewed));
        }
    }

    pub(super) async fn change(&self, change: TierChange) -> Result<()> {
        self.context.commit(ANSWER_WITHIN, Command::ChangeTiers { change }).await.map(drop)
    }

    async fn purge_deleted(&self, late_until: &mut BTreeMap<GroupId, Mono>) -> Result<()> {
        let deleted = self.context.metadata().tiers.deleted.clone();
        late_until.retain(|group, _| deleted.contains_key(group));
        let (mut first, mut last) = (Vec::new(), Vec::new());
        for (group, is_purged) in deleted {
            if *late_until.entry(group).or_insert(self.after(LATE_INTERVALS)) <= self.after(0) {
                last.push(group);
            } else if !is_purged {
                first.push(group);
            }
        }
        for (groups, is_last) in [(first, false), (last, true)] {
            for some in groups.chunks(REQUESTS_MAX) {
                try_join_all(some.iter().copied().map(|group| self.empty_folder(group))).await?;
                self.change(if is_last {
                    TierChange::Forget(some.to_vec())
                } else {
                    TierChange::Purged(some.to_vec())
                })
                .await?;
            }
        }
        Ok(())
    }

    async fn delete_where(&self, group: GroupId, is_unused: impl Fn(ObjectName) -> bool) -> Result<()> {
        let (files, folder) = (self.files().await?, self.folder(group));
        files.check().await.map_err(failure)?;
        let mut unused = Vec::new();
        let mut entries = files.backend().scan(&folder);
        while let Some(entry) = entries.try_next().await.map_err(failure)? {
            if ObjectName::parse(&entry.name).is_some_and(&is_unused) {
                self.delete_soon(&mut unused, entry.path).await?;
            }
        }
        self.delete(unused).await
    }

    async fn empty_folder(&self, group: GroupId) -> Result<()> {
        self.delete_where(group, |_| true).await?;
        self.files().await?.backend().tidy(&self.folder(group), true).await;
        Ok(())
    }

    /// `off_since` has the time at which each topic's partitions were first seen without their lists.
    async fn release_disabled(&self, off_since: &mut BTreeMap<u64, Mono>) -> Result<()> {
        let state = self.context.metadata();
        off_since.retain(|index, _| state.tiers.disabled.values().any(|it| it == index));
        'topics: for (name, index) in &state.tiers.disabled {
            let is_late =
                off_since.get(index).map(|since| self.context.elapsed(*since) >= self.intervals(LATE_INTERVALS));
            if is_late == Some(false) {
                continue;
            }
            for &group in &state.topics[name].partitions {
                let tier = self.status(Target::Leader(group), group).await?.tier;
                if tier.is_on() {
                    // A recovery has lost the change that turned tiering on again.
                    if tier.since >= Some(*index)
                        && self.context.latest(ANSWER_WITHIN).await?.tiers.disabled.get(name) == Some(index)
                    {
                        self.enable(name).await?;
                    }
                    continue 'topics;
                }
                if state.tiers.store.is_some() {
                    // Tiering may be turned on again meanwhile, with later revisions.
                    self.delete_where(group, |it| it.revision <= tier.revision || it.recovery != self.recovery(group))
                        .await?;
                }
            }
            match is_late {
                None => _ = off_since.insert(*index, self.after(0)),
                Some(_) => self.change(TierChange::Emptied(name.clone(), *index)).await?,
            }
        }
        Ok(())
    }

    async fn enable(&self, topic: &str) -> Result<()> {
        let changes = vec![(stream::topic::REMOTE_STORAGE.to_owned(), Some(true.to_string()))];
        self.context
            .commit(ANSWER_WITHIN, Command::ConfigureTopic { name: topic.to_owned(), changes, replace: false })
            .await
            .map(drop)
    }

    /// After a recovery, a partition can have objects of which the cluster's state knows nothing. Its topic is tiered again.
    pub(super) async fn adopt_strays(&self) {
        loop {
            self.context.sleep(self.intervals(STRAYS_INTERVALS)).await;
            let Ok(state) = self.context.latest(ANSWER_WITHIN).await else { continue };
            let Ok(Reply::Status(status)) = self.context.request(ANSWER_WITHIN, Target::Here, Request::Status).await
            else {
                continue;
            };
            let known = BTreeSet::from_iter(state.topics_in_store().flat_map(|topic| &topic.partitions));
            let stray = status.groups.iter().find(|it| {
                it.role == "leader" && it.tier.as_ref().is_some_and(|tier| tier.bytes > 0) && !known.contains(&it.group)
            });
            if let Some(stray) = stray.and_then(|it| state.partitions.get(&it.group))
                && let Err(failure) = self.enable(&stray.topic).await
            {
                tracing::warn!(group = %stray.group, reason = failure.message, "a partition has objects, but its topic is not tiered");
            }
        }
    }
}
