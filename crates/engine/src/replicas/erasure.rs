//! Deleted data leaves the files of the log within a bounded time, however little is written.
//!
//! A sweep first takes the deleted entries out of the logs of their groups, with checkpoints. Then the journal moves what is
//! left into new files, and removes the old ones. Kept segments are trimmed instead.

use std::collections::BTreeSet;

use base::{ClusterVersion, GroupId, Millis, Mono, NodeId};

use super::Replicas;
use super::group::{Group, Machine};
use crate::limits::{ERASURE_DELAY_CHECKS, ERASURE_PAUSE_CHECKS, ERASURE_TURNS};

#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
enum Step {
    #[default]
    Idle,
    /// Further deletions are gathered until then.
    Waiting(Mono),
    /// Deleted entries leave their logs. Those of `__meta` do up to this index.
    Dropping(Option<u64>),
    Renewing,
}

/// The sweeps of one journal.
#[derive(Default)]
pub(crate) struct Erasure {
    step: Step,
    /// Something was deleted since the last sweep began.
    pub wanted: bool,
    /// No sweep begins before then.
    not_before: Mono,
    /// Partitions that the archiver has yet to shorten.
    pub partitions: BTreeSet<GroupId>,
}

impl Erasure {
    /// The last entry of `__meta` that a checkpoint has to replace.
    pub fn meta_through(&self) -> Option<u64> {
        if let Step::Dropping(through) = self.step { through } else { None }
    }
}

/// A power cut or a deleted key makes all nodes sweep, so those of a large cluster take turns.
fn spread_delay(node: NodeId, check: Millis) -> Millis {
    Millis(check.0 * (ERASURE_DELAY_CHECKS + node.0 % ERASURE_TURNS))
}

impl Group {
    /// The offsets below this one are deleted.
    pub(super) fn start_offset(&self) -> i64 {
        if let Machine::Partition(partition) = &self.machine { partition.log_start_offset() } else { 0 }
    }

    pub(super) fn has_deleted_entries(&self) -> bool {
        self.start_offset() > self.archived_offset()
    }

    /// The offsets below this one have left the log.
    fn archived_offset(&self) -> i64 {
        self.archived.as_ref().map_or(0, |archived| archived.partition.next_offset())
    }
}

impl Replicas {
    /// Takes the next step, if one is due. Its times are multiples of `check`, the interval of retention.
    pub fn drive_erasure(&mut self, check: Millis, now: Mono) {
        let delay = Millis(check.0 * ERASURE_DELAY_CHECKS);
        self.archive.tend_kept(now, delay, self.journal.is_short_of_space());
        match self.erasure.step {
            Step::Idle if self.erasure.wanted && self.metadata.cluster_version >= ClusterVersion::V3 => {
                let delay = if self.metadata.is_large() { spread_delay(self.config.me.node, check) } else { delay };
                self.erasure.step = Step::Waiting(now.plus(delay).max(self.erasure.not_before));
            }
            Step::Waiting(due) if due <= now && !self.disk_full => {
                self.erasure.not_before = now.plus(Millis(check.0 * ERASURE_PAUSE_CHECKS));
                self.begin_sweep();
            }
            Step::Dropping(through) => {
                let meta_waits =
                    through.zip(self.journal.first_index(GroupId::META)).is_some_and(|(last, first)| first <= last);
                if !meta_waits && self.erasure.partitions.is_empty() && !self.archiver.only_deletes() {
                    self.journal.renew_files();
                    self.erasure.step = Step::Renewing;
                }
            }
            Step::Renewing if !self.journal.is_renewing() => self.erasure.step = Step::Idle,
            Step::Idle | Step::Waiting(_) | Step::Renewing => {}
        }
    }

    fn begin_sweep(&mut self) {
        self.erasure.wanted = false;
        for (id, group) in &mut self.groups {
            // Records that are in the archive by now need no further sweep when they expire.
            group.swept_below = group.archived_offset().max(group.start_offset());
            if group.has_deleted_entries() {
                self.erasure.partitions.insert(*id);
            }
        }
        self.erasure.step = Step::Dropping(self.groups.get(&GroupId::META).map(|meta| meta.applied));
    }
}

#[cfg(test)]
mod tests {
    use base::limits::RETENTION_CHECK;

    use super::*;

    #[test]
    fn many_nodes_sweep_in_turns() {
        let seconds: BTreeSet<u64> = (1..=100).map(|id| spread_delay(NodeId(id), RETENTION_CHECK).0 / 1_000).collect();
        assert_eq!(seconds, (60..=150).step_by(10).collect());
    }
}
