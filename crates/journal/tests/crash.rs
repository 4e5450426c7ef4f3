//! Random work on a bad disk, crashes at random moments, and a model that knows what may be found afterwards:
//! everything that was reported durable, nothing that was never appended, write batches as a whole and in order.
//!
//! A failure prints its seed; `check(seed)` in a test of one line replays it.

use std::collections::{BTreeMap, VecDeque};

use base::{GroupId, ReplicaId, SplitMix64};
use bytes::Bytes;
use journal::{Checkpoint, GroupAppend, Output, ReadError, RecoveredGroup};
use wire::{Entry, EntryKind, HardState, Membership, SnapshotMeta};

use crate::support::Host;

const GROUPS: u64 = 4;

/// A replica's hard state and log.
#[derive(Clone, PartialEq, Eq, Debug)]
struct Life {
    replica: ReplicaId,
    hard_state: HardState,
    /// Last index that the log stands on.
    base: u64,
    log: BTreeMap<u64, Entry>,
}

impl Life {
    fn last(&self) -> u64 {
        self.log.keys().next_back().copied().unwrap_or(self.base)
    }

    fn append(&mut self, entries: &[Entry]) {
        for entry in entries {
            self.log.split_off(&entry.index);
            self.log.insert(entry.index, entry.clone());
        }
    }
}

/// One step of a group's history.
#[derive(Clone, Debug)]
struct Step {
    life: Option<Life>,
    /// Counts births, installs and removals: a checkpoint belongs to one epoch.
    epoch: u64,
    /// The last write batch that touched the group.
    round: u64,
    /// What that write batch brought, if this step is its doing.
    append: Option<GroupAppend>,
}

#[derive(Clone, Debug)]
struct Mark {
    epoch: u64,
    meta: SnapshotMeta,
    state: Bytes,
    first: u64,
    /// The step that comes with it: a birth, an install, a hard state.
    step: Option<usize>,
}

#[derive(Clone, Debug, Default)]
struct Group {
    steps: Vec<Step>,
    durable: usize,
    marks: Vec<Mark>,
    durable_mark: usize,
    checkpoints: VecDeque<usize>,
    removals: VecDeque<(usize, usize)>,
    next_replica: u64,
}

impl Group {
    fn now(&self) -> Option<&Life> {
        self.steps.last().and_then(|step| step.life.as_ref())
    }

    fn epoch(&self) -> u64 {
        self.steps.last().map_or(0, |step| step.epoch)
    }

    fn push(&mut self, life: Option<Life>, epoch: u64, round: Option<(u64, GroupAppend)>) -> usize {
        let before = self.steps.last().map_or(0, |step| step.round);
        let (round, append) = round.map_or((before, None), |(number, append)| (number, Some(append)));
        self.steps.push(Step { life, epoch, round, append });
        self.steps.len() - 1
    }

    /// The first index that a checkpoint asked for so far leaves readable.
    fn first(&self) -> u64 {
        let epoch = self.epoch();
        self.marks.iter().filter(|mark| mark.epoch == epoch).map(|mark| mark.first).max().unwrap_or(0)
    }
}

/// What a read from an index on may give, and whether it must.
type Expected = (u64, Result<Vec<Entry>, ReadError>, bool);

struct World {
    host: Host,
    random: SplitMix64,
    groups: BTreeMap<u64, Group>,
    /// Write batches may be larger than segments, and then come back in part.
    splits: bool,
    reads: BTreeMap<u64, Expected>,
    next_read: u64,
}

impl World {
    fn new(seed: u64) -> Self {
        let mut random = SplitMix64::new(seed);
        let splits = random.chance(300_000);
        let segment = [64 << 10, 128 << 10, 256 << 10][random.below(3) as usize];
        let mut host = Host::new(segment, random.next_u64());
        host.disk.full_per_million = if random.chance(300_000) { 20_000 } else { 0 };
        let groups = (1..=GROUPS).map(|group| (group, Group { steps: vec![nothing()], ..Group::default() })).collect();
        World { host, random, groups, splits, reads: BTreeMap::new(), next_read: 0 }
    }

    fn data(&mut self) -> Bytes {
        let large = if self.splits { 9_000 } else { 3_000 };
        let len = if self.random.chance(200_000) { self.random.below(large) } else { self.random.below(200) };
        let mut noise = SplitMix64::new(self.random.next_u64());
        (0..len).map(|_| noise.next_u64() as u8).collect()
    }

    fn act(&mut self) {
        match self.random.below(100) {
            0..25 => self.append(),
            25..29 => self.birth(),
            29..33 => self.checkpoint(),
            33..35 => self.install(),
            35..36 => self.remove(),
            36..42 => self.read(),
            42..52 => {
                let ms = self.random.between(10, 60);
                self.host.move_largest_log();
                self.host.tick(ms);
            }
            _ => drop(self.host.step()),
        }
        self.observe();
    }

    fn some_group(&mut self) -> u64 {
        self.random.between(1, GROUPS)
    }

    fn append(&mut self) {
        let round = self.host.rounds + 1;
        let mut appends = Vec::new();
        for id in 1..=GROUPS {
            if self.random.chance(500_000)
                && let Some(life) = self.groups[&id].now().cloned()
            {
                let append = self.group_append(id, &life);
                if append.entries.is_empty() && append.hard_state.is_none() {
                    // Nothing that could become durable.
                    appends.push(append);
                    continue;
                }
                let mut life = life;
                life.append(&append.entries);
                life.hard_state = append.hard_state.unwrap_or(life.hard_state);
                let group = self.groups.get_mut(&id).expect("it lives");
                let epoch = group.epoch();
                group.push(Some(life), epoch, Some((round, append.clone())));
                appends.push(append);
            }
        }
        self.host.append(appends);
    }

    fn group_append(&mut self, id: u64, life: &Life) -> GroupAppend {
        let HardState { mut term, mut vote, mut commit } = life.hard_state;
        let mut first = life.last() + 1;
        if self.random.chance(200_000) {
            term += 1;
            vote = ReplicaId(self.random.below(5));
            first = self.random.between(commit + 1, first);
        }
        let count = if self.splits && self.random.chance(100_000) { 30 } else { self.random.below(5) };
        let kinds = [EntryKind::Noop, EntryKind::Membership, EntryKind::Command, EntryKind::Batch];
        let make = |world: &mut World, index| {
            let kind = kinds[world.random.below(4) as usize];
            Entry { index, term, kind, data: world.data() }
        };
        let entries: Vec<_> = (first..first + count).map(|index| make(self, index)).collect();
        let last = entries.last().map_or(life.last(), |entry| entry.index);
        if self.random.chance(500_000) {
            commit = self.random.between(commit, last);
        }
        let hard_state = HardState { term, vote, commit };
        let hard_state = (hard_state != life.hard_state).then_some(hard_state);
        GroupAppend { group: GroupId(id), hard_state, entries }
    }

    fn birth(&mut self) {
        let id = self.some_group();
        let group = self.groups.get_mut(&id).expect("known");
        if group.now().is_none() {
            group.next_replica += 1;
            let replica = ReplicaId(id * 1000 + group.next_replica);
            let hard_state = HardState { term: 1, vote: ReplicaId(0), commit: 1 };
            self.anew(id, replica, (1, 1), Bytes::new(), hard_state);
        }
    }

    fn install(&mut self) {
        let id = self.some_group();
        let Some(life) = self.groups[&id].now().cloned() else { return };
        let latest = self.groups[&id].marks.last().map_or(0, |mark| mark.meta.index);
        let term = life.hard_state.term + self.random.below(2);
        let index = life.hard_state.commit.max(latest) + self.random.below(6);
        let hard_state = HardState { term, vote: life.hard_state.vote, commit: index };
        let state = self.state();
        self.anew(id, life.replica, (index, term), state, hard_state);
    }

    fn state(&mut self) -> Bytes {
        let len = if self.random.chance(200_000) { 0 } else { self.random.below(20_000) };
        Bytes::from(vec![self.random.next_u64() as u8; len as usize])
    }

    /// A birth or an install.
    fn anew(&mut self, id: u64, replica: ReplicaId, at: (u64, u64), state: Bytes, hard_state: HardState) {
        let (index, term) = at;
        let membership = Membership { voters: vec![replica], ..Membership::default() };
        let meta = SnapshotMeta { index, term, membership };
        let group = self.groups.get_mut(&id).expect("known");
        let install = group.now().is_some();
        let state = file_of(group, index, state);
        let epoch = group.epoch() + 1;
        let step = group.push(Some(Life { replica, hard_state, base: index, log: BTreeMap::new() }), epoch, None);
        let first = index + 1;
        group.marks.push(Mark { epoch, meta: meta.clone(), state: state.clone(), first, step: Some(step) });
        group.checkpoints.push_back(group.marks.len() - 1);
        let hard_state = Some(hard_state);
        let group = GroupId(id);
        self.host.journal.checkpoint(Checkpoint { group, replica, meta, state, install, keep_from: 0, hard_state });
        self.host.collect();
    }

    fn checkpoint(&mut self) {
        let id = self.some_group();
        let state = self.state();
        let group = self.groups.get_mut(&id).expect("known");
        let Some(mut life) = group.now().cloned() else { return };
        let latest = group.marks.last().expect("a life begins with one").meta.clone();
        let index = self.random.between(latest.index, life.hard_state.commit.max(latest.index));
        let term = life.log.get(&index).map_or(latest.term, |entry| entry.term);
        let meta = SnapshotMeta { index, term, membership: latest.membership };
        let state = file_of(group, index, state);
        let keep_from = (index + 1).saturating_sub(self.random.below(5));
        let first = group.first().max(keep_from);
        let hard_state = self.random.chance(300_000).then(|| {
            life.hard_state.term += 1;
            life.hard_state
        });
        let (epoch, replica) = (group.epoch(), life.replica);
        let step = hard_state.map(|_| group.push(Some(life), epoch, None));
        group.marks.push(Mark { epoch, meta: meta.clone(), state: state.clone(), first, step });
        group.checkpoints.push_back(group.marks.len() - 1);
        let (group, install) = (GroupId(id), false);
        self.host.journal.checkpoint(Checkpoint { group, replica, meta, state, install, keep_from, hard_state });
        self.host.collect();
    }

    fn remove(&mut self) {
        let id = self.some_group();
        let group = self.groups.get_mut(&id).expect("known");
        if group.now().is_some() {
            let epoch = group.epoch() + 1;
            let step = group.push(None, epoch, None);
            group.removals.push_back((step, group.marks.len()));
            self.host.journal.remove(GroupId(id));
            self.host.collect();
        }
    }

    fn read(&mut self) {
        let id = self.some_group();
        let group = &self.groups[&id];
        let (low, expected, exact) = match group.now() {
            None => (self.random.below(9), Err(ReadError::Unknown), true),
            Some(life) => {
                let low = self.random.between(life.base, life.last() + 1);
                let known: Vec<_> = life.log.range(low..).map(|(_, entry)| entry.clone()).collect();
                match low {
                    low if low > life.last() => (low, Err(ReadError::Beyond(low)), true),
                    // Its checkpoint may be durable already, or not.
                    low if low < group.first() => (low, Ok(known), false),
                    low => (low, Ok(known), true),
                }
            }
        };
        self.next_read += 1;
        self.reads.insert(self.next_read, (low, expected, exact));
        let (high, bytes_max) = (low + self.random.below(20), self.random.below(20_000) as usize);
        self.host.journal.read(self.next_read, GroupId(id), low, high, bytes_max);
        self.host.collect();
    }

    /// Takes what the journal reports.
    fn observe(&mut self) {
        while let Some(output) = self.host.outputs.pop_front() {
            match output {
                Output::Persisted { write_batch: round } => {
                    for group in self.groups.values_mut() {
                        let done = |step: &Step| step.append.is_some() && step.round <= round;
                        let latest = group.steps.iter().rposition(done).unwrap_or(0);
                        group.durable = group.durable.max(latest);
                    }
                }
                Output::CheckpointDone { group, index } => {
                    let group = self.groups.get_mut(&group.0).expect("known");
                    let mut mark = group.checkpoints.pop_front().expect("it was asked for");
                    while group.marks[mark].meta.index != index {
                        assert!(!group.removals.is_empty(), "checkpoints end in order, but for those given up");
                        mark = group.checkpoints.pop_front().expect("it was asked for");
                    }
                    group.durable_mark = mark;
                    group.durable = group.durable.max(group.marks[mark].step.unwrap_or(0));
                }
                Output::Removed { group } => {
                    let group = self.groups.get_mut(&group.0).expect("known");
                    let (step, marks) = group.removals.pop_front().expect("it was asked for");
                    // Checkpoints from before may have been given up.
                    group.checkpoints.retain(|mark| *mark >= marks);
                    group.durable = group.durable.max(step);
                }
                Output::Read { token, result, .. } => self.check_read(token, result),
                Output::DiskFull(_) => {}
                other => panic!("{other:?}"),
            }
        }
    }

    fn check_read(&mut self, token: u64, result: Result<Vec<Entry>, ReadError>) {
        let (low, expected, exact) = self.reads.remove(&token).expect("it was asked for");
        match (&expected, &result) {
            (Ok(expected), Ok(read)) => {
                assert!(!read.is_empty() && expected.starts_with(read), "read {read:?}, expected {expected:?}");
            }
            (_, Err(ReadError::Compacted(index))) if *index == low && !exact => {}
            _ => assert_eq!(result, expected),
        }
    }

    /// Crashes, perhaps again during recovery, and compares what is found with what may be.
    fn crash(mut self) -> World {
        let full = std::mem::take(&mut self.host.disk.full_per_million);
        self.reads.clear();
        loop {
            let power = self.random.chance(500_000);
            self.host = self.host.crash(power);
            if self.random.chance(700_000) {
                break;
            }
            for _ in 0..self.random.below(20) {
                self.host.step();
            }
        }
        let recovered = self.host.recover().expect("a crash damages nothing that was durable");
        let recovered: BTreeMap<_, _> = recovered.into_iter().map(|group| (group.group.0, group)).collect();
        let mut rounds = Vec::new();
        for id in 1..=GROUPS {
            let found = recovered.get(&id).map(|group| (group.clone(), self.read_log(group)));
            let group = self.groups.get_mut(&id).expect("known");
            let (step, mark, spans) = explain(id, group, found, self.splits);
            rounds.push(spans);
            if let Some(mark) = &mark {
                assert_eq!(self.host.read_checkpoint(id), mark.state, "group {id}: the checkpoint's state");
            }
            let group = self.groups.get_mut(&id).expect("known");
            let next_replica = group.next_replica;
            *group = Group { steps: vec![Step { round: 0, append: None, ..step }], next_replica, ..Group::default() };
            group.marks.extend(mark.map(|mark| Mark { step: None, ..mark }));
        }
        let whole = |round: u64| {
            rounds.iter().all(|spans: &Vec<(u64, u64)>| spans.iter().any(|span| (span.0..=span.1).contains(&round)))
        };
        // Where spans meet, one of them begins.
        let together = rounds.iter().flatten().any(|span| whole(span.0));
        assert!(self.splits || together, "groups are at different rounds: {rounds:?}");
        self.host.disk.full_per_million = full;
        self.host.rounds = 0;
        self
    }

    fn read_log(&mut self, group: &RecoveredGroup) -> Vec<Entry> {
        if group.first_index > group.last_index {
            return Vec::new();
        }
        let read = self.host.read(group.group.0, group.first_index, group.last_index).expect("it is there");
        assert_eq!(read.len() as u64, group.last_index - group.first_index + 1);
        let term = |index| group.term_runs.iter().rev().find(|run| run.0 <= index).map(|run| run.1);
        assert!(read.iter().all(|entry| term(entry.index) == Some(entry.term)), "{:?}", group.term_runs);
        read
    }
}

fn nothing() -> Step {
    Step { life: None, epoch: 0, round: 0, append: None }
}

/// At one index there is one state: its file is kept.
fn file_of(group: &Group, index: u64, state: Bytes) -> Bytes {
    let latest = group.now().and(group.marks.last()).filter(|mark| mark.meta.index == index && !mark.state.is_empty());
    latest.map_or(state, |mark| mark.state.clone())
}

/// Finds the step of the group's history that was found, its checkpoint, and the write batches at which the group is as
/// found.
fn explain(
    id: u64,
    group: &Group,
    found: Option<(RecoveredGroup, Vec<Entry>)>,
    splits: bool,
) -> (Step, Option<Mark>, Vec<(u64, u64)>) {
    let mut explained: Option<(Step, Option<Mark>)> = None;
    let mut spans = Vec::new();
    for (at, step) in group.steps.iter().enumerate().skip(group.durable) {
        let until = group.steps[at..].iter().map(|later| later.round).find(|round| *round > step.round);
        let mut candidates = vec![step.clone()];
        if splits && let Some(next) = group.steps.get(at + 1) {
            candidates.extend(partly(step, next));
        }
        for candidate in candidates {
            let mark = match (&candidate.life, &found) {
                (None, None) => None,
                (Some(life), Some((recovered, log))) if is(life, recovered, log) => {
                    let fits = |mark: &&Mark| {
                        mark.epoch == candidate.epoch
                            && mark.meta == recovered.checkpoint
                            && mark.first == recovered.first_index
                            && mark.state.len() as u64 == recovered.checkpoint_bytes
                    };
                    let Some(mark) = group.marks[group.durable_mark..].iter().find(fits) else { continue };
                    Some(mark.clone())
                }
                _ => continue,
            };
            spans.push((step.round, until.map_or(u64::MAX, |round| round - 1)));
            explained = Some((candidate, mark));
        }
    }
    let (step, mark) = explained.unwrap_or_else(|| {
        let log = |log: &mut dyn Iterator<Item = &Entry>| {
            log.map(|entry| format!(" {}:{}:{}", entry.index, entry.term, entry.data.len())).collect::<String>()
        };
        let steps = group.steps[group.durable..].iter().map(|step| match &step.life {
            None => format!("epoch {} round {}: nothing\n", step.epoch, step.round),
            Some(life) => {
                let (r, h, b) = (life.replica, life.hard_state, life.base);
                let log = log(&mut life.log.values());
                format!("epoch {} round {}: {r} {h:?} base {b}{log}\n", step.epoch, step.round)
            }
        });
        let marks = group.marks[group.durable_mark.min(group.marks.len())..].iter().map(|mark| {
            format!("epoch {} at {} first {} bytes {}\n", mark.epoch, mark.meta.index, mark.first, mark.state.len())
        });
        panic!(
            "group {id}: found {:?}{}\nwhich is none of\n{}nor has it one of\n{}",
            found.as_ref().map(|found| &found.0),
            found.as_ref().map_or(String::new(), |found| log(&mut found.1.iter())),
            steps.collect::<String>(),
            marks.collect::<String>()
        )
    });
    (step, mark, spans)
}

/// What a write batch that was split between two segments may leave.
fn partly(step: &Step, next: &Step) -> Vec<Step> {
    let (Some(life), Some(append)) = (&step.life, &next.append) else { return Vec::new() };
    let part = |count: usize| {
        let mut life = life.clone();
        life.append(&append.entries[..count]);
        if let Some(hard_state) = append.hard_state {
            let last = append.entries.first().map_or(life.last(), |first| first.index - 1 + count as u64);
            life.hard_state = HardState { commit: hard_state.commit.min(last), ..hard_state };
        }
        Step { life: Some(life), ..step.clone() }
    };
    (0..=append.entries.len()).map(part).collect()
}

fn is(life: &Life, recovered: &RecoveredGroup, log: &[Entry]) -> bool {
    recovered.replica == life.replica
        && recovered.hard_state == life.hard_state
        && recovered.last_index == life.last()
        && log.iter().eq(life.log.range(recovered.first_index..).map(|(_, entry)| entry))
}

fn check(seed: u64) {
    let result = std::panic::catch_unwind(|| {
        let mut world = World::new(seed);
        assert_eq!(world.host.recover(), Ok(Vec::new()));
        for _ in 0..6 {
            for _ in 0..world.random.below(400) {
                world.act();
            }
            world = world.crash();
        }
    });
    if let Err(panic) = result {
        eprintln!("seed {seed} failed");
        std::panic::resume_unwind(panic);
    }
}

#[test]
fn after_any_crash_everything_durable_is_there_and_nothing_else() {
    for seed in 0..200 {
        check(seed);
    }
    // Found to matter: a leftover removed while what made it one was not durable yet.
    check(886);
}
