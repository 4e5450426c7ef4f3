//! The pieces that a node has read or is reading. Each has its room before it is requested, so the memory is bounded.

use std::collections::BTreeMap;
use std::sync::Arc;

use base::{GroupId, Millis, Mono};
use futures::future::{BoxFuture, Shared};
use stream::tier::{Block, ObjectName, Piece};

use crate::Result;

/// A piece that has arrived is kept so long for its first reader, who may have given up one fetch and sends the next.
const AWAITED_FOR: Millis = Millis(2_000);
const IDLE_MAX: Millis = Millis(60_000);

/// One of the two is empty.
#[derive(Default)]
pub(super) struct Content {
    pub block: Block,
    pub list: Vec<Piece>,
}

pub(super) type Loading = Shared<BoxFuture<'static, Result<Arc<Content>>>>;
pub(super) type Key = (GroupId, ObjectName, u64);

struct Slot {
    content: Loading,
    bytes: u64,
    /// The time of its arrival or last use. It is `None` while it is under way.
    touched: Option<Mono>,
    was_used: bool,
}

pub(super) struct Cache {
    bytes_max: u64,
    slots: BTreeMap<Key, Slot>,
}

impl Cache {
    pub fn new(bytes_max: u64) -> Cache {
        Cache { bytes_max, slots: BTreeMap::new() }
    }

    /// It is `None` if there is no room now. Reading ahead leaves half of it to those who wait.
    pub fn get_or_load(
        &mut self,
        key: Key,
        bytes: u64,
        is_ahead: bool,
        now: Mono,
        load: impl FnOnce() -> Loading,
    ) -> Option<Loading> {
        if let Some(slot) = self.slots.get(&key) {
            return Some(slot.content.clone());
        }
        // This also bounds the number of requests.
        let bytes = bytes.clamp(self.bytes_max / 256, self.bytes_max);
        let is_spare = |slot: &Slot| slot.touched.is_some_and(|at| slot.was_used || now.since(at) >= AWAITED_FOR);
        let needed: u64 = self.slots.values().filter(|slot| !is_spare(slot)).map(|slot| slot.bytes).sum();
        if needed + bytes > self.bytes_max / if is_ahead { 2 } else { 1 } {
            return None;
        }
        while self.slots.values().map(|slot| slot.bytes).sum::<u64>() + bytes > self.bytes_max {
            let oldest = *self.slots.iter().filter(|(_, slot)| is_spare(slot)).min_by_key(|(_, slot)| slot.touched)?.0;
            self.slots.remove(&oldest);
        }
        let content = load();
        self.slots.insert(key, Slot { content: content.clone(), bytes, touched: None, was_used: false });
        Some(content)
    }

    pub fn on_loaded(&mut self, key: Key, is_sound: bool, now: Mono) {
        if is_sound {
            self.slots.entry(key).and_modify(|slot| slot.touched = Some(now));
        } else {
            self.slots.remove(&key);
        }
    }

    pub fn on_used(&mut self, key: Key, now: Mono) {
        self.slots.entry(key).and_modify(|slot| (slot.touched, slot.was_used) = (Some(now), true));
    }

    pub fn expire(&mut self, now: Mono) {
        self.slots.retain(|_, slot| slot.touched.is_none_or(|at| now.since(at) < IDLE_MAX));
    }
}
