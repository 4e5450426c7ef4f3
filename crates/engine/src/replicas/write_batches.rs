//! One sync makes the entries of many groups durable. This module numbers those write batches, and tells each group how far
//! its log is durable.

use std::collections::BTreeSet;

use base::{GroupId, Now};
use journal::{GroupAppend, WriteBatch};

use super::Replicas;
use super::group::InFlightWriteBatch;

#[derive(Default)]
pub(super) struct WriteBatches {
    last: u64,
    /// These groups have entries that are not durable yet.
    appending: BTreeSet<GroupId>,
    /// On a full disk, so many bytes were accepted from leaders for the next write batch.
    pub admitted_bytes: u64,
}

impl WriteBatches {
    pub fn next(&self) -> u64 {
        self.last + 1
    }
}

impl Replicas {
    /// Passes the entries and hard states of all groups to the journal, as one write batch.
    pub(super) fn append(&mut self, write_batch: u64, appends: Vec<GroupAppend>, now: Now) {
        self.write_batches.admitted_bytes = 0;
        if appends.is_empty() {
            return;
        }
        assert_eq!(write_batch, self.write_batches.next(), "write batches are numbered without gaps");
        self.write_batches.last = write_batch;
        self.stats.write_batch_began(write_batch, now.mono);
        for append in &appends {
            if let (Some(last), Some(group)) = (append.entries.last(), self.groups.get_mut(&append.group)) {
                group.write_batches.push_back(InFlightWriteBatch { number: write_batch, last_index: last.index });
                self.write_batches.appending.insert(append.group);
                group.machine.kind().on_appended(self, &append.entries);
            }
        }
        self.journal.append(WriteBatch { number: write_batch, groups: appends });
    }

    /// All write batches up to this one are durable.
    pub(super) fn persisted(&mut self, write_batch: u64, now: Now) {
        assert!(
            write_batch <= self.write_batches.last,
            "write batch {write_batch} is durable, so it must have been appended"
        );
        self.stats.write_batches_persisted(write_batch, now.mono);
        self.raft.persisted(write_batch);
        // Only a flush of Raft appends, so no group is added meanwhile.
        let mut appending = std::mem::take(&mut self.write_batches.appending);
        appending.retain(|id| {
            let Some(group) = self.groups.get_mut(id) else { return false };
            let durable = group.write_batches.partition_point(|batch| batch.number <= write_batch);
            let newest = group.write_batches.drain(..durable).next_back();
            let has_more = !group.write_batches.is_empty();
            if let Some(newest) = newest {
                group.machine.kind().on_entries_durable(self, *id, newest.last_index);
            }
            has_more
        });
        self.write_batches.appending = appending;
    }
}
