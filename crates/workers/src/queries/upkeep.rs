//! Builds the missing parts, and removes those that are stale, merged, unwanted, or hold deleted records.
//!
//! The two run side by side, so that a long backlog of builds does not delay an erasure.

use std::collections::BTreeMap;
use std::sync::Arc;

use auth::Principal;
use base::{ErrorCode, GroupId, Millis, Mono};
use futures::StreamExt;
use metadata::Metadata;
use ports::{GetQueryFiles, QueryFiles, keeper, wanted_kinds};
use query_protocol::limits::{PART_BUILD_TIME_MAX, PARTS_BUILT_FREE_BYTES_MIN, PARTS_KEPT_FREE_BYTES_MIN};
use query_protocol::parts::{Extent, Kind, Part, Piece, cover, next_build};
use query_protocol::{Job, Output};

use super::{Parts, Queries, log};
use crate::{Failure, Result};

/// A part whose first records were deleted stays for so many intervals. Retention would otherwise keep it being rebuilt.
const TRIM_INTERVALS: u64 = 24;
/// Each part costs a process and a few syncs. A trickle into many partitions is therefore caught up with less often.
const SMALL_GAP_OFFSETS: u64 = 10_000;
const SMALL_GAP_PAUSE_FACTOR: u64 = 10;
/// The pause after a failed build.
const RETRY_INTERVALS: u64 = 6;

pub(super) struct Problem {
    message: String,
    at: Mono,
}

/// Since when each part has held deleted records.
type Overdue = BTreeMap<(GroupId, Part), Mono>;

fn pieces(stored: &Parts, group: GroupId, extent: &Extent, kind: Kind) -> Vec<Piece> {
    cover(extent, stored.get(&group).map_or(&[], Vec::as_slice), kind)
}

impl Queries {
    /// The files that this node is to keep.
    fn wanted(&self, metadata: &Metadata) -> BTreeMap<GroupId, Vec<Kind>> {
        let kept = metadata.topics.values().filter(|topic| keeper(metadata, topic) == Some(self.context.me()));
        kept.flat_map(|topic| topic.partitions.iter().map(|group| (*group, wanted_kinds(topic).collect()))).collect()
    }

    fn have_passed(&self, intervals: u64, since: Mono) -> bool {
        self.context.elapsed(since).0 >= intervals * self.engine.upkeep_interval().0
    }

    pub(super) async fn keep_pruning(&self) {
        let mut overdue = Overdue::new();
        loop {
            self.context.sleep(self.engine.upkeep_interval()).await;
            match self.prune(&mut overdue).await {
                Err(failure) if !failure.is_transient() => {
                    tracing::warn!(%failure, "cannot remove old columns or indexes")
                }
                _ => {}
            }
        }
    }

    async fn prune(&self, overdue: &mut Overdue) -> Result<()> {
        let stored = self.engine.parts().await?;
        overdue.retain(|(group, part), _| stored.get(group).is_some_and(|parts| parts.contains(part)));
        if stored.is_empty() {
            return Ok(());
        }
        let has_room = self.engine.free_bytes().await? >= PARTS_KEPT_FREE_BYTES_MIN;
        // After a start, this node's own copy of the state may lack the topics.
        let wanted =
            if has_room { self.wanted(&*self.context.latest(log::ASK_WITHIN).await?) } else { BTreeMap::new() };
        for (group, parts) in &stored {
            for part in parts.iter().filter(|part| !wanted.get(group).is_some_and(|kinds| kinds.contains(&part.kind))) {
                self.remove(*group, *part).await;
            }
        }
        let groups = stored.keys().copied().filter(|group| wanted.contains_key(group)).collect();
        for (group, extent) in log::extents(&self.context, log::ONCE, groups).collect::<Vec<_>>().await {
            let Ok(extent) = extent else { continue };
            // A new leader may not have reached the end of the parts yet.
            let endless = Extent { end: i64::MAX, ..extent };
            let used: Vec<_> = Kind::ALL
                .iter()
                .flat_map(|kind| pieces(&stored, group, &endless, *kind))
                .filter_map(|piece| piece.part)
                .collect();
            for part in &stored[&group] {
                let since = (part.start < extent.start)
                    .then(|| *overdue.entry((group, *part)).or_insert(self.context.now().mono));
                let is_mostly_deleted = extent.start >= part.start.midpoint(part.end + 1);
                if !used.contains(part)
                    || is_mostly_deleted
                    || since.is_some_and(|since| self.have_passed(TRIM_INTERVALS, since))
                {
                    self.remove(group, *part).await;
                }
            }
        }
        Ok(())
    }

    /// A failure must not keep the other parts from being erased.
    async fn remove(&self, group: GroupId, part: Part) {
        if let Err(failure) = self.engine.remove_part(group, part).await {
            tracing::warn!(%failure, part = part.path(group.0), "cannot remove old columns or indexes");
        }
    }

    pub(super) async fn keep_building(&self) {
        let mut small_gaps_due = Mono(0);
        self.remove_drafts().await;
        loop {
            if !self.build_round(&mut small_gaps_due).await.unwrap_or(false) {
                self.context.sleep(self.engine.upkeep_interval()).await;
            }
        }
    }

    /// Builds one part for each partition and kind that needs one. Returns whether there is a backlog.
    async fn build_round(&self, small_gaps_due: &mut Mono) -> Result<bool> {
        let metadata = self.context.metadata();
        let wanted = self.wanted(&metadata);
        self.problems.lock().retain(|(group, kind), _| wanted.get(group).is_some_and(|kinds| kinds.contains(kind)));
        if wanted.is_empty() {
            return Ok(false);
        }
        let stored = self.engine.parts().await?;
        let mut has_backlog = false;
        let takes_small_gaps = self.context.now().mono >= *small_gaps_due;
        let mut small_ms = 0;
        for (group, extent) in
            log::extents(&self.context, log::ONCE, wanted.keys().copied().collect()).collect::<Vec<_>>().await
        {
            let (Ok(extent), Some(partition)) = (extent, metadata.partitions.get(&group)) else { continue };
            for &kind in &wanted[&group] {
                if self
                    .problems
                    .lock()
                    .get(&(group, kind))
                    .is_some_and(|problem| !self.have_passed(RETRY_INTERVALS, problem.at))
                {
                    continue;
                }
                let pieces = pieces(&stored, group, &extent, kind);
                let is_small =
                    pieces.iter().filter(|it| it.part.is_none()).map(Piece::length).sum::<u64>() < SMALL_GAP_OFFSETS;
                if is_small && !takes_small_gaps {
                    continue;
                }
                let began = self.context.now().mono;
                let built = match next_build(&pieces) {
                    Some(offsets) => {
                        self.build(Job::Build {
                            topic: partition.topic.clone(),
                            partition: partition.partition,
                            kind,
                            offsets,
                        })
                        .await
                    }
                    None => Ok(false),
                };
                small_ms += if is_small { self.context.elapsed(began).0 } else { 0 };
                has_backlog |= matches!(built, Ok(true));
                self.note(&partition.topic, (group, kind), built.err());
            }
        }
        if takes_small_gaps {
            *small_gaps_due = self.context.deadline(Millis(
                (SMALL_GAP_PAUSE_FACTOR * small_ms).min(TRIM_INTERVALS * self.engine.upkeep_interval().0),
            ));
        }
        Ok(has_backlog)
    }

    /// Returns whether the part was full before the offsets ended.
    async fn build(&self, job: Job) -> Result<bool> {
        if self.engine.free_bytes().await? < PARTS_BUILT_FREE_BYTES_MIN {
            let needed = rpc::human::limit(PARTS_BUILT_FREE_BYTES_MIN);
            return Err(Failure::new(ErrorCode::DiskFull, format!("the node's disk has less than {needed} free")));
        }
        let last = self.run(job, Principal::local(), PART_BUILD_TIME_MAX, None).await;
        self.remove_drafts().await;
        match serde_json::from_str(&last?) {
            Ok(Output::Done(summary)) => Ok(summary.is_truncated),
            Ok(Output::Failed(error)) => Err(Failure::new(error.code(), error.message)),
            _ => Err(Failure::unexpected_reply()),
        }
    }

    async fn remove_drafts(&self) {
        if let Err(failure) = self.engine.remove_drafts().await {
            tracing::warn!(%failure, "cannot remove unfinished columns or indexes");
        }
    }

    fn note(&self, topic: &str, key: (GroupId, Kind), failure: Option<Failure>) {
        let mut problems = self.problems.lock();
        let before = problems.remove(&key);
        if let Some(Failure { message, .. }) = failure {
            if before.is_none() {
                tracing::warn!(topic, kind = key.1.name(), reason = message, "cannot build files for queries");
            }
            problems.insert(key, Problem { message, at: self.context.now().mono });
        }
    }

    pub(super) async fn report(self: Arc<Self>, GetQueryFiles(name): GetQueryFiles) -> Result<Vec<QueryFiles>> {
        let metadata = self.context.latest(log::ASK_WITHIN).await?;
        let Some(topic) = metadata.topics.get(&name) else { return Ok(Vec::new()) };
        let stored = self.engine.parts().await?;
        let extents: Vec<_> = log::extents(&self.context, log::ONCE, topic.partitions.clone()).collect().await;
        let mut all = Vec::new();
        for kind in wanted_kinds(topic).collect::<Vec<_>>() {
            let mut files = QueryFiles {
                kind: kind.name().into(),
                node: self.context.name_of(self.context.me()),
                ..QueryFiles::default()
            };
            for (group, extent) in extents.clone() {
                files.problem =
                    files.problem.or_else(|| Some(self.problems.lock().get(&(group, kind))?.message.clone()));
                for piece in pieces(&stored, group, &extent?, kind) {
                    let Some(part) = piece.part else {
                        files.behind += piece.length();
                        continue;
                    };
                    files.parts += 1;
                    files.covered += piece.length();
                    files.bytes += self.engine.part_bytes(group, part).await;
                }
            }
            all.push(files);
        }
        Ok(all)
    }
}
