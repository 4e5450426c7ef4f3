//! Connects each replica's [`Repair`] to its disk and to the other nodes, and answers their requests for entries.

use archive::Flaw;
use base::simulation::{Mark, mark};
use base::{GroupId, NodeId, Now};
use journal::ReadError;
use metadata::NodeLifecycle;
use wire::{Entry, EntryCopy, EntryPull, PeerMessage};

use super::machine::EntryForm;
use super::partition::Health;
use super::reads::ReadFor;
use super::upkeep::{Repair, RepairEffect, RepairInput};
use super::{DamagedBatch, News, Replicas};

impl Replicas {
    pub(super) fn drive_repairs(&mut self, now: Now) {
        let busy = self.upkeep.repairs.iter().filter(|(_, repair)| !repair.is_idle());
        for group in busy.map(|(group, _)| *group).collect::<Vec<_>>() {
            self.with_repair(group, now, Repair::drive);
            self.store_substitutes(group);
        }
    }

    /// Has the archiver move the repaired entries out of the WAL. It may only index the damaged bytes, so they are then mended.
    fn store_substitutes(&mut self, id: GroupId) {
        let is_movable = self.split().1.archivable(id).is_some() && !self.upkeep.archiver.archiving().contains(&id);
        let upkeep = &mut self.upkeep;
        let Some(group) = self.groups.get(&id) else { return };
        let (Some(repair), Some(partition)) = (upkeep.repairs.get_mut(&id), group.as_partition()) else { return };
        while let Some(entry) = repair.take_substitute_before(partition.archived_through() + 1) {
            if partition.archived_term(entry.index) == Some(entry.term) {
                upkeep.mendings += 1;
                repair.keep_until_mended(upkeep.mendings, entry.clone());
                self.archive.mend_entry(upkeep.mendings, id, entry);
            }
        }
        if is_movable
            && repair
                .first_substitute()
                .is_some_and(|index| index > partition.archived_through() && index <= group.applied)
        {
            upkeep.archiver.request(id);
        }
    }

    pub fn on_entry_copy(&mut self, from: NodeId, copy: EntryCopy, now: Now) {
        let entry = copy.entry.filter(|entry| DamagedBatch::of(entry).is_none());
        // A substitute must not keep the whole frame in memory.
        let entry = entry.map(|entry| Entry { data: entry.data.to_vec().into(), ..entry });
        let copy = EntryCopy { entry, ..copy };
        self.with_repair(copy.pull.group, now, |repair, input, tokens| repair.on_copy(from, copy, input, tokens));
    }

    pub(super) fn on_mended(&mut self, group: GroupId, token: u64, result: &Result<(), String>, now: Now) {
        if let Err(reason) = result {
            self.warn(format!("a repair of {} could not be stored: {reason}", self.name_of(group)));
        }
        self.with_repair(group, now, |repair, _, _| repair.on_mended(token, result, now.mono));
    }

    fn with_repair<Effects: IntoIterator<Item = RepairEffect>>(
        &mut self,
        group: GroupId,
        now: Now,
        call: impl FnOnce(&mut Repair, &RepairInput, &mut u64) -> Effects,
    ) {
        let wal_first = self.journal.first_index(group).unwrap_or(0);
        let must_wait = self.groups.get(&group).is_some_and(|it| !it.running()) && self.other_voters(group) > 0;
        let input = RepairInput { now: now.mono, peers: self.other_holders(group), wal_first, must_wait };
        let Some(repair) = self.upkeep.repairs.get_mut(&group) else { return };
        let effects = call(repair, &input, &mut self.upkeep.mendings);
        let health = repair.health(wal_first);
        for effect in effects {
            match effect {
                RepairEffect::Ask(node, pull) => self.tell(News::Tell(node, PeerMessage::EntryPull(pull))),
                RepairEffect::MendEntry { token, entry } => self.archive.mend_entry(token, group, entry),
                RepairEffect::MendIndex { token, first } => {
                    let terms = self.partition(group).and_then(|it| Some(it.archived.as_ref()?.terms.clone()));
                    self.archive.mend_index(token, group, first, terms.unwrap_or_default());
                }
                RepairEffect::Repaired(damage) => {
                    mark(Mark::DamageRepaired);
                    if let Some(entry) = self.upkeep.repairs.get(&group).and_then(|it| it.substitute_for(damage.flaw?))
                    {
                        self.journal.substitute(group, entry.clone());
                        if let Some(partition) = self.groups.get_mut(&group).and_then(|it| it.as_partition_mut()) {
                            partition.lost_in_wal.remove(&entry.index);
                        }
                        // Recovery gets past a damaged batch, whose offsets are known, but past no other damage.
                        if damage.lost.is_none() {
                            self.upkeep.sweep.request_at_once();
                        }
                    }
                    if let (Some(partition), Some(lost)) = (self.partition_mut(group), damage.lost) {
                        partition.lost.remove(&lost.first);
                    }
                    let source = if let Some(Flaw::Index(_)) = damage.flaw { "its records" } else { "another replica" };
                    self.warn(format!(
                        "damage in {} was repaired from {source}: {}",
                        self.name_of(group),
                        damage.reason
                    ));
                }
                RepairEffect::Overdue(damage) => {
                    if let (Some(partition), Some(lost)) = (self.partition_mut(group), damage.lost) {
                        partition.lost.insert(lost.first, lost);
                    }
                    self.warn(format!("{} waits for a sound copy: {}", self.name_of(group), damage.reason));
                }
                RepairEffect::Lost(damage) => {
                    // An overdue repair has listed the records already, but has not reported them as lost.
                    if let (Some(partition), Some(lost)) = (self.partition_mut(group), damage.lost) {
                        partition.lost.remove(&lost.first);
                    }
                    self.lose(&damage);
                }
                RepairEffect::Rebuild(damage) => _ = self.give_up_replica(&damage),
            }
        }
        self.set_health(group, health, now);
    }

    /// Continues the work that has waited for the repairs in the WAL, once those have ended.
    fn set_health(&mut self, id: GroupId, health: Health, now: Now) {
        let Some(partition) = self.groups.get_mut(&id).and_then(|group| group.as_partition_mut()) else { return };
        let before = partition.health;
        if before != Health::Retired {
            partition.health = health;
        }
        if !before.is_wal_sound() && partition.health.is_wal_sound() {
            self.upkeep.archiver.on_records_deleted(id);
            if partition.has_deleted_entries_in_wal() {
                self.upkeep.sweep.request();
            }
        }
        if health.is_wal_sound() && std::mem::take(&mut partition.is_replay_stalled) {
            self.replay_next(id, now);
        }
    }

    /// The other nodes with a replica of a partition, except those that an operator has given up.
    pub(super) fn other_holders(&self, group: GroupId) -> Vec<NodeId> {
        let replicas = self.metadata.partitions.get(&group).into_iter().flat_map(|record| &record.replicas);
        let may_return =
            |node: &NodeId| self.metadata.nodes.get(node).is_some_and(|it| it.lifecycle != NodeLifecycle::Removing);
        replicas.map(|replica| replica.node).filter(|node| *node != self.config.me.node && may_return(node)).collect()
    }

    /// A node that cannot tell yet does not answer, and is asked again.
    pub fn on_entry_pull(&mut self, to: NodeId, pull: EntryPull) {
        let EntryPull { group, index, .. } = pull;
        let form = self.entry_form(group, index);
        if form != EntryForm::Unknown
            && let Some(token) = self.reads.begin_for_others(ReadFor::ServeEntry { to, pull })
        {
            if pull.term.is_some() && form == EntryForm::Compacted {
                return self.log_was_read(token, Err(ReadError::Compacted(index)), false);
            }
            self.read_entries(token, group, (index, index), None, 0);
        }
    }

    pub(super) fn serve_entry(&mut self, to: NodeId, pull: EntryPull, read: Result<Vec<Entry>, ReadError>) {
        let (entry, is_superseded) = match read {
            Ok(entries) => {
                let entry = entries.into_iter().find(|entry| entry.index == pull.index);
                let is_compacted_away = entry.is_none();
                (entry, is_compacted_away)
            }
            // The entry has moved since, so the other node has to ask again.
            Err(ReadError::Record(_)) => return,
            Err(error) => (None, matches!(error, ReadError::Compacted(_))),
        };
        self.tell(News::Tell(to, PeerMessage::EntryCopy(EntryCopy { pull, entry, is_superseded })));
    }
}
