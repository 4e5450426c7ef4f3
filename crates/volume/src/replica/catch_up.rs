//! Brings an image up to the leader's checkpoint when the log no longer reaches back far enough.
//!
//! A *pass* fetches the blocks that have changed. Raft sees the checkpoint only afterwards, so the replica confirms nothing
//! whose past it lacks. If the leader has released its log again meanwhile, a shorter pass follows.

use std::collections::BTreeMap;

use base::simulation::{Plant, planted};
use base::{Millis, Mono, NodeId};

use super::{Output, Purpose, Replica, damaged_blocks, data_bytes};
use crate::extents::ExtentTable;
use crate::image::Change;
use crate::limits::{BACKLOG_BYTES_MAX, CATCH_UP_BYTES_PER_MS, PULL_RETRY, PULLS_MAX};
use crate::{Message, Part, Pull, PullReason, State};

/// A pass syncs after so many bytes, because one large sync would hold up the logs.
const UNSYNCED_BYTES_MAX: u64 = 16 << 20;
const THROTTLED_BURST_BYTES: u64 = 4 << 20;

#[derive(Default)]
pub(super) struct CatchUp {
    pass: Option<Pass>,
    passes: u64,
    /// The index of a finished pass that Raft has not taken.
    reached: Option<u64>,
    /// The bytes that have arrived beyond what the rate allows so far.
    owed_bytes: u64,
    /// The time until which the rate has been granted, while there is one.
    throttled_at: Option<Mono>,
}

struct Pass {
    source: NodeId,
    since: u64,
    through: u64,
    table: ExtentTable,
    next: u64,
    /// When each outstanding extent is asked for next.
    asked: BTreeMap<u64, Mono>,
    arrived: usize,
    total: usize,
    unsynced_bytes: u64,
    is_syncing: bool,
}

impl Pass {
    fn pull(&self, extent: u64) -> Pull {
        Pull { extent, since: self.since, through: self.through, reason: PullReason::CatchUp }
    }

    fn is_complete(&self) -> bool {
        self.arrived + usize::from(planted(Plant::MixedCopyInstalled)) >= self.total
    }
}

impl CatchUp {
    pub fn is_active(&self) -> bool {
        self.pass.is_some() || self.reached.is_some()
    }

    pub fn abandon(&mut self) {
        self.pass = None;
        self.reached = None;
    }

    pub fn on_applied(&mut self, index: u64) {
        self.pass.take_if(|pass| pass.through <= index);
        self.reached.take_if(|reached| *reached <= index);
    }

    pub fn percent(&self) -> Option<u8> {
        self.pass.as_ref().map(|pass| (pass.arrived * 100 / pass.total.max(1)) as u8)
    }
}

impl<C> Replica<C> {
    /// The leader on `source` offers its checkpoint at `index`. Returns whether a pass begins for it. One that is under way
    /// keeps its own checkpoint, and continues from this source.
    pub fn catch_up(&mut self, source: NodeId, index: u64, state: State) -> bool {
        if let Some(pass) = &mut self.catch_up.pass {
            pass.source = source;
            return false;
        }
        if index <= self.applied || self.queue.failure.is_some() {
            return false;
        }
        let since = self.catch_up.reached.unwrap_or(self.applied);
        self.queue.push(Change::Grow(state.blocks()));
        let total = state.table.changed_since(since, 0).count();
        self.catch_up.passes += 1;
        self.catch_up.pass = Some(Pass {
            source,
            since,
            through: index,
            table: state.table,
            next: 0,
            asked: BTreeMap::new(),
            arrived: 0,
            total,
            unsynced_bytes: 0,
            is_syncing: false,
        });
        self.drive_catch_up();
        true
    }

    /// Limits passes to so many bytes per second. It has to be called at each tick.
    pub fn throttle(&mut self, rate: Option<u64>, now: Mono) {
        let before = std::mem::replace(&mut self.catch_up.throttled_at, rate.map(|_| now));
        let granted = rate.zip(before).map_or(u64::MAX, |(rate, before)| rate * now.since(before).0 / 1_000);
        self.catch_up.owed_bytes = self.catch_up.owed_bytes.saturating_sub(granted);
    }

    pub(super) fn drive_catch_up(&mut self) {
        let is_paused =
            self.catch_up.owed_bytes > THROTTLED_BURST_BYTES || self.is_backed_up() || self.queue.failure.is_some();
        let now = self.queue.now;
        let Some(pass) = self.catch_up.pass.as_mut().filter(|pass| !pass.is_syncing && !is_paused) else { return };
        if pass.unsynced_bytes < UNSYNCED_BYTES_MAX {
            for extent in pass.table.changed_since(pass.since, pass.next).take(PULLS_MAX - pass.asked.len()) {
                pass.asked.insert(extent, now);
                pass.next = extent + 1;
            }
        }
        if pass.asked.is_empty() || pass.is_complete() {
            pass.asked.clear();
            pass.is_syncing = true;
            let reached = if pass.is_complete() { pass.through } else { self.applied };
            return self.sync_through(reached, Purpose::CatchUp { pass: self.catch_up.passes });
        }
        while let Some((&extent, at)) = pass.asked.iter_mut().find(|(_, at)| **at <= now) {
            *at = now.plus(PULL_RETRY);
            self.outputs.push_back(Output::Send(pass.source, Message::Pull(pass.pull(extent))));
        }
    }

    pub(super) fn on_catch_up_part(&mut self, part: Part) {
        let extent = part.pull.extent;
        let Some(pass) = self.catch_up.pass.as_mut().filter(|pass| pass.pull(extent) == part.pull) else { return };
        if pass.asked.remove(&extent).is_none() {
            return;
        }
        pass.arrived += 1;
        pass.unsynced_bytes += data_bytes(&part.runs);
        self.counters.fetched_bytes += data_bytes(&part.runs);
        self.catch_up.owed_bytes += self.catch_up.throttled_at.map_or(0, |_| data_bytes(&part.runs));
        // Damage is copied as such, and repaired later. Otherwise one lost block would prevent every rebuild.
        self.scrubber.suspects.extend(damaged_blocks(&part.runs).next().map(|_| extent));
        let changed = part.changed.max(pass.through);
        self.put_copied(changed, part.runs);
        self.drive_catch_up();
    }

    pub(super) fn on_pass_synced(&mut self, number: u64) {
        let Some(pass) = self.catch_up.pass.as_mut().filter(|_| number == self.catch_up.passes) else { return };
        pass.is_syncing = false;
        pass.unsynced_bytes = 0;
        if pass.is_complete() {
            self.catch_up.reached = Some(pass.through.max(pass.since));
            self.catch_up.pass = None;
            self.outputs.push_back(Output::CaughtUp);
        }
    }
}

/// Keeps a leader's guest from writing faster than another replica catches up.
#[derive(Default)]
pub(super) struct Brake {
    until: Mono,
    allowed_bytes: u64,
}

impl Brake {
    fn allow(&mut self, bytes: u64) {
        self.allowed_bytes = (self.allowed_bytes + bytes).min(BACKLOG_BYTES_MAX);
    }

    pub fn on_time(&mut self, passed: Millis) {
        self.allow(passed.0 * CATCH_UP_BYTES_PER_MS);
    }

    pub fn on_served(&mut self, bytes: u64, now: Mono) {
        // The pause between two passes must not release it.
        self.until = now.plus(Millis(4 * PULL_RETRY.0));
        self.allow(bytes / 2);
    }

    pub fn admit(&mut self, bytes: u64, now: Mono) -> bool {
        self.until <= now || self.allowed_bytes.checked_sub(bytes).map(|left| self.allowed_bytes = left).is_some()
    }
}
