//! Repairs a damaged entry from any replica that has a sound copy, and a damaged index from its records.
//!
//! Throwing a damaged replica away is simpler, but costs all its sound copies: one flipped bit on each replica would stop the
//! partition. Two entries with the same index and term are equal (Raft, section 5.3), so any replica can supply one. That needs
//! no leader, and works even while all replicas are stuck in their replay.
//!
//! An archive file is mended in place. The WAL is not, because its segments are written and recycled meanwhile. The sound entry
//! stays in memory as a *substitute* until the archiver has moved it. After a crash, replay finds the damage again.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use archive::{Flaw, LostRecords};
use base::{GroupId, Millis, Mono, NodeId};
use wire::{Entry, EntryCopy, EntryPull};

use crate::replicas::partition::Health;

/// A node has so long to answer before the next one is asked.
const ANSWER_WITHIN: Millis = Millis(1_000);
/// So many requests may stay unanswered. Then the records count as lost.
const SILENCES_MAX: u32 = 60;
/// After so many, operators are told.
const SILENCES_UNREPORTED_MAX: u32 = 5;
/// So many may stay unanswered if a replica has a snapshot from which this one can be rebuilt.
const SILENCES_BEFORE_REBUILD_MAX: u32 = 3;
/// A repair that has failed is tried again after this time, when a reader meets the damage.
const RETRY_AFTER: Millis = Millis(30_000);
/// A place that is damaged again so often does not keep what is written to it.
const RELAPSES_MAX: usize = 8;
/// Relapses are counted among so many repairs.
const REMEMBERED_MAX: usize = 256;

/// Something that could not be read.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Damage {
    pub group: GroupId,
    pub reason: String,
    pub lost: Option<LostRecords>,
    /// `None` if a whole file is missing or unreadable.
    pub flaw: Option<Flaw>,
    /// The term of a damaged entry. That of a compacted one is not known.
    pub term: Option<u64>,
}

/// What a repair needs to know of a replica.
#[derive(Clone, Default)]
pub(crate) struct RepairInput {
    pub now: Mono,
    /// The other nodes with a replica.
    pub peers: Vec<NodeId>,
    /// The entries from this one on are in the WAL.
    pub wal_first: u64,
    /// The replica is being replayed. A damaged header would make its state differ from that of the other voters.
    pub must_wait: bool,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum RepairEffect {
    Ask(NodeId, EntryPull),
    MendEntry {
        token: u64,
        entry: Entry,
    },
    MendIndex {
        token: u64,
        first: u64,
    },
    Repaired(Damage),
    /// The repair waits for a node that does not answer.
    Overdue(Damage),
    /// No replica that answers has a sound copy.
    Lost(Damage),
    /// The others have the data, but only a new replica can take it.
    Rebuild(Damage),
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Step {
    Due,
    Asking {
        until: Mono,
    },
    /// A rebuilt index has no `source`.
    Mending {
        token: u64,
        source: Option<NodeId>,
    },
}

struct Case {
    damage: Damage,
    step: Step,
    asked_last: Option<NodeId>,
    silences: u32,
    /// The nodes that have no fitting copy.
    refused: BTreeSet<NodeId>,
    /// One of them has deleted or compacted the entry.
    is_superseded: bool,
}

/// The repairs of one replica.
#[derive(Default)]
pub(crate) struct Repair {
    cases: BTreeMap<Flaw, Case>,
    /// When repairs have failed.
    failed: BTreeMap<Flaw, Mono>,
    /// The latest repairs, oldest first.
    repaired: VecDeque<Flaw>,
    substitutes: BTreeMap<u64, Entry>,
    /// The substitutes that are being written to the archive, by the token of their mending.
    storing: BTreeMap<u64, Entry>,
}

impl Repair {
    pub fn health(&self, wal_first: u64) -> Health {
        let in_wal = self.cases.keys().any(|flaw| matches!(flaw, Flaw::Entry(index) if *index >= wal_first));
        if self.cases.is_empty() { Health::Sound } else { Health::Repairing { in_wal } }
    }

    /// Whether nothing has to be remembered.
    pub fn is_idle(&self) -> bool {
        self.cases.is_empty() && self.substitutes.is_empty() && self.failed.is_empty()
    }

    /// Returns whether the damage is being repaired. It is not if that has failed a moment ago.
    #[must_use]
    pub fn on_damage(&mut self, flaw: Flaw, damage: &Damage) -> bool {
        if self.failed.contains_key(&flaw) {
            return false;
        }
        self.cases.entry(flaw).or_insert_with(|| Case {
            damage: damage.clone(),
            step: Step::Due,
            asked_last: None,
            silences: 0,
            refused: BTreeSet::new(),
            is_superseded: false,
        });
        true
    }

    /// `tokens` counts the mendings of all replicas.
    #[must_use]
    pub fn drive(&mut self, input: &RepairInput, tokens: &mut u64) -> Vec<RepairEffect> {
        self.failed.retain(|_, at| input.now.since(*at) < RETRY_AFTER);
        let mut effects = Vec::new();
        self.cases.retain(|flaw, case| {
            let relapses = self.repaired.iter().filter(|earlier| *earlier == flaw).count();
            let effect = match case.step {
                Step::Due if relapses >= RELAPSES_MAX => RepairEffect::Rebuild(case.damage.clone()),
                Step::Due => case.next(*flaw, input, tokens),
                Step::Asking { until } if until <= input.now => {
                    case.silences += 1;
                    effects.extend(
                        (case.silences == SILENCES_UNREPORTED_MAX).then(|| RepairEffect::Overdue(case.damage.clone())),
                    );
                    case.next(*flaw, input, tokens)
                }
                Step::Asking { .. } | Step::Mending { .. } => return true,
            };
            let has_failed = matches!(effect, RepairEffect::Lost(_) | RepairEffect::Rebuild(_));
            if has_failed {
                self.failed.insert(*flaw, input.now);
            }
            effects.push(effect);
            !has_failed
        });
        effects
    }

    /// Takes another node's answer. The caller has verified the checksum of a batch.
    #[must_use]
    pub fn on_copy(
        &mut self,
        from: NodeId,
        copy: EntryCopy,
        input: &RepairInput,
        tokens: &mut u64,
    ) -> Option<RepairEffect> {
        let EntryPull { index, term, .. } = copy.pull;
        let flaw = Flaw::Entry(index);
        let case = self
            .cases
            .get_mut(&flaw)
            .filter(|it| it.damage.term == term && !matches!(it.step, Step::Mending { .. }))?;
        match copy.entry.filter(|entry| entry.index == index && term.is_none_or(|term| term == entry.term)) {
            Some(entry) if index >= input.wal_first => {
                self.substitutes.insert(index, entry);
                Some(self.close(flaw))
            }
            Some(entry) => {
                *tokens += 1;
                case.step = Step::Mending { token: *tokens, source: Some(from) };
                Some(RepairEffect::MendEntry { token: *tokens, entry })
            }
            None => {
                case.refused.insert(from);
                case.is_superseded |= copy.is_superseded;
                case.step = Step::Due;
                None
            }
        }
    }

    #[must_use]
    pub fn on_mended(&mut self, mending: u64, result: &Result<(), String>, now: Mono) -> Option<RepairEffect> {
        self.storing.remove(&mending);
        let (flaw, source, case) = self.cases.iter_mut().find_map(|(flaw, case)| match case.step {
            Step::Mending { token, source } if token == mending => Some((*flaw, source, case)),
            _ => None,
        })?;
        match (result, source) {
            (Ok(()), _) => Some(self.close(flaw)),
            // Another replica may have compacted the batch as this one did.
            (Err(_), Some(source)) if case.damage.term.is_none() => {
                case.refused.insert(source);
                case.is_superseded = true;
                case.step = Step::Due;
                None
            }
            (Err(cause), _) => {
                let damage = self.cases.remove(&flaw)?.damage;
                self.failed.insert(flaw, now);
                Some(RepairEffect::Rebuild(Damage { reason: format!("{}, and {cause}", damage.reason), ..damage }))
            }
        }
    }

    fn close(&mut self, flaw: Flaw) -> RepairEffect {
        if self.repaired.len() == REMEMBERED_MAX {
            self.repaired.pop_front();
        }
        self.repaired.push_back(flaw);
        RepairEffect::Repaired(self.cases.remove(&flaw).expect("only an open case is closed").damage)
    }

    /// Replaces the damaged ones among entries that were read.
    pub fn substitute(&self, entries: &mut [Entry]) {
        for entry in entries {
            let stored = || self.storing.values().find(|sound| sound.index == entry.index);
            if let Some(sound) =
                self.substitutes.get(&entry.index).or_else(stored).filter(|sound| sound.term == entry.term)
            {
                entry.clone_from(sound);
            }
        }
    }

    pub fn substitute_for(&self, flaw: Flaw) -> Option<&Entry> {
        if let Flaw::Entry(index) = flaw { self.substitutes.get(&index) } else { None }
    }

    pub fn keep_until_mended(&mut self, token: u64, substitute: Entry) {
        self.storing.insert(token, substitute);
    }

    /// The first entry that is sound only in memory.
    pub fn first_substitute(&self) -> Option<u64> {
        self.substitutes.keys().next().copied()
    }

    /// Gives up the first substitute whose entry has left the WAL. They are stored one by one, because a record is found by
    /// walking over those before it.
    pub fn take_substitute_before(&mut self, wal_first: u64) -> Option<Entry> {
        let first =
            self.substitutes.first_entry().filter(|first| *first.key() < wal_first && self.storing.is_empty())?;
        Some(first.remove())
    }
}

impl Case {
    fn next(&mut self, flaw: Flaw, input: &RepairInput, tokens: &mut u64) -> RepairEffect {
        let index = match flaw {
            Flaw::Entry(index) => index,
            Flaw::Index(first) => {
                *tokens += 1;
                self.step = Step::Mending { token: *tokens, source: None };
                return RepairEffect::MendIndex { token: *tokens, first };
            }
        };
        let is_patient = match self.is_superseded {
            true => self.silences < SILENCES_BEFORE_REBUILD_MAX,
            false => self.silences < SILENCES_MAX || input.must_wait,
        };
        let candidates = input.peers.iter().filter(|node| is_patient && !self.refused.contains(node));
        match candidates.min_by_key(|node| (Some(**node) <= self.asked_last, **node)) {
            Some(node) => {
                self.asked_last = Some(*node);
                self.step = Step::Asking { until: input.now.plus(ANSWER_WITHIN) };
                RepairEffect::Ask(*node, EntryPull { group: self.damage.group, index, term: self.damage.term })
            }
            None if self.is_superseded => RepairEffect::Rebuild(self.damage.clone()),
            None => RepairEffect::Lost(self.damage.clone()),
        }
    }
}

#[cfg(test)]
mod tests {
    use wire::EntryKind;

    use super::*;

    const FLAW: Flaw = Flaw::Entry(7);
    const IN_WAL: u64 = 1;
    const IN_ARCHIVE: u64 = 100;

    #[derive(Clone, Copy)]
    enum Peer {
        HasTerm(u64),
        Lacks,
        Deleted,
        Silent,
    }
    use Peer::*;

    fn entry(term: u64, data: &'static str) -> Entry {
        Entry { index: 7, term, kind: EntryKind::Command, data: data.into() }
    }

    fn damage() -> Damage {
        Damage { group: GroupId(1), reason: String::new(), lost: None, flaw: Some(FLAW), term: Some(3) }
    }

    /// How the repair of an entry of term 3 has ended after 100 seconds.
    fn run(repair: &mut Repair, wal_first: u64, peers: [Peer; 2]) -> Option<RepairEffect> {
        assert!(repair.on_damage(FLAW, &damage()));
        (0..100).find_map(|second| {
            let input = RepairInput {
                now: Mono(0).plus(Millis(second * 1_000)),
                peers: vec![NodeId(0), NodeId(1)],
                must_wait: wal_first == IN_WAL,
                wal_first,
            };
            let effect = repair.drive(&input, &mut 0).pop()?;
            let RepairEffect::Ask(node, pull) = effect else { return Some(effect) };
            let copy = match peers[node.0 as usize] {
                HasTerm(term) => EntryCopy { pull, entry: Some(entry(term, "sound")), is_superseded: false },
                Lacks => EntryCopy { pull, entry: None, is_superseded: false },
                Deleted => EntryCopy { pull, entry: None, is_superseded: true },
                Silent => return None,
            };
            match repair.on_copy(node, copy, &input, &mut 0)? {
                RepairEffect::MendEntry { token, .. } => repair.on_mended(token, &Ok(()), input.now),
                other => Some(other),
            }
        })
    }

    #[test]
    fn one_sound_copy_is_enough() {
        for (wal_first, peers, expected) in [
            (IN_ARCHIVE, [Silent, HasTerm(3)], Some(RepairEffect::Repaired(damage()))),
            (IN_ARCHIVE, [Deleted, HasTerm(3)], Some(RepairEffect::Repaired(damage()))),
            (IN_WAL, [Lacks, HasTerm(3)], Some(RepairEffect::Repaired(damage()))),
            (IN_WAL, [Lacks, HasTerm(2)], Some(RepairEffect::Lost(damage()))),
            (IN_WAL, [Deleted, Silent], Some(RepairEffect::Rebuild(damage()))),
            (IN_ARCHIVE, [Lacks, Silent], Some(RepairEffect::Lost(damage()))),
            (IN_WAL, [Lacks, Silent], None),
        ] {
            assert_eq!(run(&mut Repair::default(), wal_first, peers), expected);
        }
    }

    #[test]
    fn a_substitute_stands_only_for_its_term() {
        let mut repair = Repair::default();
        run(&mut repair, IN_WAL, [HasTerm(3), Silent]);
        let mut read = [entry(3, "damaged"), entry(4, "newer")];
        repair.substitute(&mut read);
        assert_eq!(read, [entry(3, "sound"), entry(4, "newer")]);
        assert_eq!(repair.take_substitute_before(7), None);
        assert_eq!(repair.take_substitute_before(8), Some(entry(3, "sound")));
    }

    #[test]
    fn a_place_that_keeps_no_repair_costs_the_replica() {
        let mut repair = Repair::default();
        let repairs = (0..100)
            .position(|_| run(&mut repair, IN_ARCHIVE, [HasTerm(3); 2]) == Some(RepairEffect::Rebuild(damage())));
        assert_eq!(repairs, Some(RELAPSES_MAX));
        assert!(!repair.on_damage(FLAW, &damage()));
    }
}
