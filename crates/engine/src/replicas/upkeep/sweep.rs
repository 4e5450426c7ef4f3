//! Removes deleted data from the files of the WAL within a bounded time, however little is written.
//!
//! Deleting only appends an entry, so the old bytes stay in an idle or recycled WAL segment. A sweep first has checkpoints
//! take the deleted entries out of their groups' logs. Then the journal moves the rest into new segments, and removes the old
//! ones. That is costly, so a sweep gathers deletions for a while. Pinned segments are trimmed by the archive instead.

use std::collections::BTreeMap;

use base::{GroupId, Millis, Mono, NodeId};

use crate::limits::{ERASURE_DELAY_CHECKS, ERASURE_PAUSE_CHECKS, ERASURE_TURNS};
use crate::replicas::partition::PartitionReplica;

#[derive(Clone, Copy, Default)]
pub(crate) struct SweepInput {
    pub now: Mono,
    /// All delays are multiples of this.
    pub check: Millis,
    /// A power cut or a deleted key makes all nodes sweep, so those of a large cluster take turns by their ids.
    pub turn: Option<NodeId>,
    pub is_disk_full: bool,
    /// The first entry of `__meta` in this WAL.
    pub meta_first: Option<u64>,
    pub meta_applied: Option<u64>,
    pub is_archiver_dropping: bool,
    pub is_wal_renewing: bool,
}

#[derive(PartialEq, Eq, Debug)]
pub(crate) enum SweepEffect {
    DropDeletedEntries(Vec<GroupId>),
    RenewWal,
    /// The damage for which a sweep was requested has left the WAL.
    ReportRepair,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
enum Step {
    #[default]
    Idle,
    Gathering {
        until: Mono,
    },
    Dropping {
        meta_through: Option<u64>,
        is_repair: bool,
    },
    Renewing {
        is_repair: bool,
    },
}

#[derive(Default)]
pub(crate) struct Sweep {
    step: Step,
    /// Something was deleted since the last sweep began.
    is_requested: bool,
    /// The WAL is damaged, so the next sweep does not wait for further deletions.
    is_urgent: bool,
    not_before: Mono,
    /// The records below these offsets are in no WAL segment once the last sweep has ended.
    swept_below: BTreeMap<GroupId, i64>,
}

impl Sweep {
    pub fn request(&mut self) {
        self.is_requested = true;
    }

    pub fn request_at_once(&mut self) {
        self.request();
        self.is_urgent = true;
    }

    pub fn on_records_deleted(&mut self, group: GroupId, start_offset: i64) {
        self.is_requested |= start_offset > self.swept_below.get(&group).copied().unwrap_or(0);
    }

    pub fn on_replica_removed(&mut self, group: GroupId) {
        self.swept_below.remove(&group);
        self.request();
    }

    /// The last entry of `__meta` that a checkpoint has to replace.
    pub fn meta_through(&self) -> Option<u64> {
        if let Step::Dropping { meta_through, .. } = self.step { meta_through } else { None }
    }

    #[must_use]
    pub fn drive<'a>(
        &mut self,
        input: &SweepInput,
        partitions: impl IntoIterator<Item = (GroupId, &'a PartitionReplica)>,
    ) -> Option<SweepEffect> {
        let after = |checks: u64| input.now.plus(Millis(input.check.0 * checks));
        match self.step {
            Step::Idle if self.is_requested => {
                let turn = input.turn.map_or(0, |node| node.0 % ERASURE_TURNS);
                self.step = Step::Gathering { until: after(ERASURE_DELAY_CHECKS + turn).max(self.not_before) };
            }
            Step::Gathering { until } if (until <= input.now || self.is_urgent) && !input.is_disk_full => {
                let partitions: Vec<_> = partitions.into_iter().collect();
                // Such an entry cannot be moved, so the sweep could not end.
                if partitions.iter().any(|(_, partition)| !partition.lost_in_wal.is_empty()) {
                    return None;
                }
                assert!(self.is_requested, "a request lasts until its sweep begins");
                self.is_requested = false;
                self.not_before = after(ERASURE_PAUSE_CHECKS);
                self.step =
                    Step::Dropping { meta_through: input.meta_applied, is_repair: std::mem::take(&mut self.is_urgent) };
                let mut groups = Vec::new();
                for (id, partition) in partitions {
                    // Records that are in the archive by now need no further sweep when they expire.
                    self.swept_below.insert(id, partition.archived_offset().max(partition.start_offset()));
                    groups.extend(partition.has_deleted_entries_in_wal().then_some(id));
                }
                return Some(SweepEffect::DropDeletedEntries(groups));
            }
            Step::Dropping { meta_through, is_repair } => {
                let has_meta_entries = meta_through.zip(input.meta_first).is_some_and(|(last, first)| first <= last);
                if !has_meta_entries && !input.is_archiver_dropping {
                    self.step = Step::Renewing { is_repair };
                    return Some(SweepEffect::RenewWal);
                }
            }
            Step::Renewing { is_repair } if !input.is_wal_renewing => {
                self.step = Step::Idle;
                return (is_repair && !self.is_urgent).then_some(SweepEffect::ReportRepair);
            }
            Step::Idle | Step::Gathering { .. } | Step::Renewing { .. } => {}
        }
        None
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use base::limits::RETENTION_CHECK;

    use super::*;

    fn at(second: u64) -> SweepInput {
        SweepInput { now: Mono(0).plus(Millis(second * 1_000)), check: RETENTION_CHECK, ..SweepInput::default() }
    }

    /// The second in which the next sweep begins.
    fn begins(sweep: &mut Sweep, from: u64, input: impl Fn(u64) -> SweepInput) -> Option<u64> {
        (from..1_000)
            .find(|second| matches!(sweep.drive(&input(*second), []), Some(SweepEffect::DropDeletedEntries(_))))
    }

    fn requested() -> Sweep {
        Sweep { is_requested: true, ..Sweep::default() }
    }

    #[test]
    fn a_deletion_during_a_sweep_gets_the_next_one() {
        let mut sweep = requested();
        assert_eq!(begins(&mut sweep, 0, at), Some(60));
        sweep.on_records_deleted(GroupId(1), 5);
        assert_eq!(begins(&mut sweep, 61, at), Some(360));
        assert_eq!(begins(&mut sweep, 361, at), None);
    }

    #[test]
    fn the_wal_is_renewed_only_without_deleted_entries() {
        let mut sweep = requested();
        let input = |second| SweepInput { meta_applied: Some(9), is_disk_full: second < 100, ..at(second) };
        assert_eq!(begins(&mut sweep, 0, input), Some(100));
        let done = SweepInput { meta_first: Some(10), ..at(101) };
        assert_eq!(sweep.drive(&SweepInput { meta_first: Some(9), ..done }, []), None);
        assert_eq!(sweep.drive(&SweepInput { is_archiver_dropping: true, ..done }, []), None);
        assert_eq!(sweep.drive(&done, []), Some(SweepEffect::RenewWal));
    }

    #[test]
    fn many_nodes_sweep_in_turns() {
        let of_node = |id| begins(&mut requested(), 0, |second| SweepInput { turn: Some(NodeId(id)), ..at(second) });
        assert_eq!((1..=100).filter_map(of_node).collect::<BTreeSet<_>>(), (60..=150).step_by(10).collect());
    }
}
