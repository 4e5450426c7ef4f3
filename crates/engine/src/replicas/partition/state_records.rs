//! Retention and compaction cannot go on without an archive file's state record. So a damaged one is
//! [rebuilt](StateRebuild) before its reader gets it.

use base::GroupId;
use base::limits::LOG_READ_BYTES_MAX;
use bytes::Bytes;
use wire::Entry;

use super::archived::Archived;
use crate::replicas::Replicas;
use crate::replicas::reads::ReadFor;
use crate::replicas::upkeep::{Rebuilt, Scrubbed, StateRebuild};

/// A read that has found a state record damaged, and waits for its rebuild.
pub(crate) struct DamagedState {
    pub token: u64,
    pub group: GroupId,
    pub first: u64,
    pub reason: String,
}

impl Replicas {
    pub fn on_state_read(&mut self, token: u64, state: Result<Bytes, String>) {
        match self.reads.end(token) {
            Some(ReadFor::Cleaner { pass, .. }) => self.with_cleaner(|cleaner, cx| match state {
                Ok(state) => cleaner.on_state_read(cx, pass, state),
                Err(_) => cleaner.on_piece_read(cx, pass, None),
            }),
            Some(ReadFor::Scrubber(_)) => self.scrubbed(Scrubbed::Finished),
            Some(ReadFor::BaseOfState(damaged)) => self.begin_rebuild(*damaged, state.ok().and_then(Archived::at)),
            Some(ReadFor::Archiver { job, .. }) => {
                self.with_archiver(|archiver, cx| archiver.on_base_state_read(cx, job, state))
            }
            _ => unreachable!("nobody else reads state records"),
        }
    }

    pub fn on_state_damaged(&mut self, damaged: DamagedState) {
        let group = damaged.group;
        let previous = self.archive.files(group).iter().rfind(|it| it.first < damaged.first && !it.is_compacted());
        if let Some(previous) = previous {
            let token = self.reads.begin(ReadFor::BaseOfState(Box::new(damaged)));
            return self.archive.read_state(token, group, previous.first);
        }
        let origin = self.partition(group).and_then(|partition| {
            let origin = &partition.archived.as_ref()?.origin;
            match origin.state.is_empty() {
                true => Some(Archived::nothing(&origin.meta, self.metadata.partitions.get(&group)?.epoch_base)),
                false => Archived::at(origin.state.clone()),
            }
        });
        self.begin_rebuild(damaged, origin);
    }

    fn begin_rebuild(&mut self, damaged: DamagedState, base: Option<Archived>) {
        let rebuilt = base.and_then(|base| StateRebuild::begin(base, damaged.first));
        self.continue_rebuild(damaged, rebuilt);
    }

    pub fn on_entries_of_state(&mut self, damaged: DamagedState, rebuild: StateRebuild, entries: Option<Vec<Entry>>) {
        let is_whole = |entries: &Vec<Entry>| {
            let is_compacted =
                |first: &Entry| self.partition(damaged.group).is_none_or(|it| it.is_compacted(first.index));
            !entries.first().is_none_or(is_compacted)
        };
        let rebuilt = entries.filter(is_whole).and_then(|entries| rebuild.on_entries(&entries));
        self.continue_rebuild(damaged, rebuilt);
    }

    fn continue_rebuild(&mut self, damaged: DamagedState, rebuilt: Option<Rebuilt>) {
        let group = damaged.group;
        match rebuilt {
            Some(Rebuilt::Needs { rebuild, low, high }) => {
                let token = self.reads.begin(ReadFor::EntriesOfState(Box::new(damaged), rebuild));
                self.read_entries(token, group, (low, high), None, LOG_READ_BYTES_MAX);
            }
            Some(Rebuilt::State(state)) => {
                // If the record cannot be overwritten, the next read rebuilds it again.
                self.upkeep.mendings += 1;
                self.archive.mend_state(self.upkeep.mendings, group, damaged.first, &state);
                self.warn(format!(
                    "damage in {} was repaired from its records: {}",
                    self.name_of(group),
                    damaged.reason
                ));
                self.on_state_read(damaged.token, Ok(state));
            }
            None => {
                self.warn(format!("damage in {} cannot be repaired for now: {}", self.name_of(group), damaged.reason));
                self.on_state_read(damaged.token, Err(damaged.reason));
            }
        }
    }
}
