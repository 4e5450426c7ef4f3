//! `min.insync.replicas` above a majority, such as 3 of 3: the acknowledgement of committed records waits for more replicas.
//!
//! Raft is not involved. It commits with a majority as always, so consumers can read records before their producer is answered.

use std::collections::{BTreeMap, VecDeque};

use base::limits::REQUEST_DEADLINE_DEFAULT;
use base::{ErrorCode, GroupId, Mono};
use stream::topic;

use crate::core::NodeCore;
use crate::errors::error;
use crate::origin::Origin;
use crate::replicas::Answer;
use crate::{Acks, Produce, RequestError};

/// The writes that need more than a majority.
#[derive(Default)]
pub(super) struct InSync {
    /// With their partitions, and how many replicas they need.
    uncommitted: BTreeMap<Origin, (GroupId, usize)>,
    /// In the order of their indexes.
    committed: BTreeMap<GroupId, VecDeque<Committed>>,
}

struct Committed {
    answer: Answer,
    index: u64,
    replicas_min: usize,
    deadline: Mono,
}

impl InSync {
    /// The write was refused after all.
    pub(super) fn forget(&mut self, origin: Origin) {
        self.uncommitted.remove(&origin);
    }
}

impl NodeCore {
    /// Notes a write that needs more than a majority, or refuses it if too few replicas are reachable.
    pub(super) fn expect_in_sync(&mut self, origin: Origin, produce: &Produce) -> Result<(), RequestError> {
        let metadata = &self.replicas.metadata;
        let group = produce.group;
        let replicas_min = metadata.partition_config(group).map_or(1, |config| topic::replicas_min(&config));
        if produce.acks != Acks::All || replicas_min <= 1 || replicas_min <= metadata.voters(group) / 2 + 1 {
            return Ok(());
        }
        let reachable = self.reachable_voters(group);
        if reachable < replicas_min {
            let message =
                format!("min.insync.replicas of the topic is {replicas_min}, and {reachable} replica(s) are up");
            return Err(error(ErrorCode::Busy, message));
        }
        self.requests.in_sync.uncommitted.insert(origin, (group, replicas_min));
        Ok(())
    }

    /// Returns the answer unless it has to wait for more replicas.
    pub(crate) fn pass_in_sync(&mut self, answer: Answer) -> Option<Answer> {
        let needed = self.requests.in_sync.uncommitted.remove(&answer.0).filter(|_| answer.1.is_ok());
        let Some((group, replicas_min)) = needed else { return Some(answer) };
        // It covers the records, also if they repeat earlier ones.
        let index = self.replicas.raft.indexes(group).map_or(u64::MAX, |indexes| indexes.commit);
        let committed =
            Committed { answer, index, replicas_min, deadline: self.now.mono.plus(REQUEST_DEADLINE_DEFAULT) };
        self.requests.in_sync.committed.entry(group).or_default().push_back(committed);
        None
    }

    /// The answers that need not wait any longer.
    pub(crate) fn release_in_sync(&mut self) -> Vec<Answer> {
        let mut answers = Vec::new();
        for (group, mut waiting) in std::mem::take(&mut self.requests.in_sync.committed) {
            while let Some(outcome) = waiting.front().and_then(|first| self.in_sync_outcome(group, first)) {
                answers.extend(waiting.pop_front().map(|it| (it.answer.0, outcome.and(it.answer.1))));
            }
            if !waiting.is_empty() {
                self.requests.in_sync.committed.insert(group, waiting);
            }
        }
        answers
    }

    /// No failure here may be one that means "nothing was written".
    fn in_sync_outcome(&self, group: GroupId, write: &Committed) -> Option<Result<(), RequestError>> {
        let progress = self.replicas.raft.status(group).map(|status| status.progress).unwrap_or_default();
        if progress.iter().filter(|replica| replica.matched >= write.index).count() >= write.replicas_min {
            return Some(Ok(()));
        }
        let code = if progress.is_empty() {
            ErrorCode::LeaderChanged
        } else if self.now.mono >= write.deadline || self.reachable_voters(group) < write.replicas_min {
            ErrorCode::DeadlineExceeded
        } else {
            return None;
        };
        Some(Err(error(
            code,
            "the records are written, but fewer replicas than min.insync.replicas have confirmed them",
        )))
    }

    fn reachable_voters(&self, group: GroupId) -> usize {
        let replicas = self.replicas.metadata.partitions.get(&group).into_iter().flat_map(|it| &it.replicas);
        replicas.filter(|it| it.voter && (it.node == self.me() || self.peers.reachable(it.node, self.now.mono))).count()
    }
}
