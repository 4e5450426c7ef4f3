//! Knows what each block of a replicated volume may hold.
//!
//! Guests are numbered as they attach. Each has at most one request for a block under way, but replaced ones keep trying.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use volume::limits::BLOCK_BYTES;

pub const READS: &str = "a volume returns the last answered write";
pub const FENCED: &str = "a replaced guest neither writes nor reads its successor's blocks";
pub const EQUAL: &str = "the replicas of a volume are equal";
pub const CURRENT: &str = "a replica opens only files that its log continues";
pub const SOUND: &str = "damaged blocks are never served";
pub const SNAPSHOTS: &str = "a snapshot is its volume at one moment";
pub const SERVED: &str = "volumes answer, and their tasks end";
pub const ROOM: &str = "replicas of volumes lie where there is room";
pub const SOUND_ONES_STAY: &str = "a sound replica goes only after those that are not";
pub const FAILED_ONES_STAY: &str = "a failed replica goes only while another one has the volume";
pub const CLEANABLE: &str = "a new guest can write a little to a volume that has filled its hosts";
pub const TOGETHER: &str = "a snapshot lies on the nodes of its volume";
pub const STAYS_PUT: &str = "a guest does not move while its writes wait";
pub const WRITTEN_OUT: &str = "replicas outlast the guests that shut down with them";

pub type Verdict<T = ()> = Result<T, (&'static str, String)>;

/// Names a write. The default stands for zeros.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Value {
    pub guest: u64,
    pub number: u64,
}

impl Value {
    #[must_use]
    pub fn content(self, block: u64) -> Vec<u8> {
        let words = if self == Value::default() { [0; 4] } else { [self.guest, self.number, block, u64::MAX] };
        words.map(u64::to_le_bytes).concat().repeat(BLOCK_BYTES as usize / 32)
    }

    /// # Errors
    /// Nobody has written that to this block.
    pub fn of(block: u64, content: &[u8]) -> Verdict<Value> {
        let [guest, number] = [0, 1].map(|word| u64::from_le_bytes(content.as_chunks().0[word]));
        Some(Value { guest, number })
            .filter(|it| it.content(block) == content)
            .ok_or_else(|| (SOUND, format!("block {block} is garbled")))
    }
}

#[derive(Clone, Debug, Default)]
struct Block {
    settled: Value,
    /// Writes without an answer, by their guests.
    open: BTreeMap<u64, Value>,
}

type Blocks = BTreeMap<u64, Block>;

fn may_hold(blocks: &Blocks, block: u64, value: Value) -> bool {
    blocks
        .get(&block)
        .map_or(value == Value::default(), |it| it.settled == value || it.open.values().any(|open| *open == value))
}

/// A place in the history of the volume.
#[derive(Clone, Copy)]
pub struct Moment(usize);

#[derive(Default)]
pub struct Volume {
    blocks: Blocks,
    /// The newest guest whose attachment was answered.
    attached: u64,
    /// The state after each write that was begun, and after each restore.
    moments: Vec<Blocks>,
    /// The tasks that have succeeded. A record has only its last one, which may be a backup's.
    pub succeeded: BTreeSet<u64>,
}

impl Volume {
    pub fn attach(&mut self, guest: u64) {
        self.attached = self.attached.max(guest);
    }

    /// Returns whether the write may succeed.
    pub fn begin_write(&mut self, guest: u64, blocks: Range<u64>, value: Value) -> bool {
        for block in blocks.filter(|_| guest == self.attached) {
            self.blocks.entry(block).or_default().open.insert(guest, value);
        }
        self.moments.push(self.blocks.clone());
        guest == self.attached
    }

    pub fn end_write(&mut self, guest: u64, blocks: Range<u64>) {
        for (_, block) in self.blocks.range_mut(blocks) {
            block.settled = block.open.get(&guest).copied().unwrap_or(block.settled);
            block.open.retain(|other, _| *other > guest);
        }
    }

    /// # Errors
    /// The guest must not get that value.
    pub fn read(&mut self, guest: u64, block: u64, value: Value) -> Verdict {
        let found =
            || format!("guest {guest} reads {value:?} from block {block}, which is {:?}", self.blocks.get(&block));
        if value.guest > guest {
            return Err((FENCED, found()));
        }
        if guest == self.attached {
            if !may_hold(&self.blocks, block, value) {
                return Err((READS, found()));
            }
            self.blocks.insert(block, Block { settled: value, open: BTreeMap::new() });
        }
        Ok(())
    }

    pub fn moment(&mut self) -> Moment {
        self.moments.push(self.blocks.clone());
        Moment(self.moments.len() - 1)
    }

    /// # Errors
    /// The volume has not had this content since that moment.
    pub fn check_copy(&self, since: Moment, content: &BTreeMap<u64, Value>) -> Result<(), String> {
        let fits = |moment: &Blocks| content.iter().all(|(block, value)| may_hold(moment, *block, *value));
        if self.moments[since.0..].iter().any(fits) { Ok(()) } else { Err(format!("a copy holds {content:?}")) }
    }

    pub fn restore(&mut self, content: &BTreeMap<u64, Value>) {
        self.blocks =
            content.iter().map(|(block, value)| (*block, Block { settled: *value, open: BTreeMap::new() })).collect();
        self.moments.push(self.blocks.clone());
    }
}
