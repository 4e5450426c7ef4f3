//! Reads every written extent from time to time, and compares it with the other replicas.
//!
//! The comparison finds a write that a disk has dropped together with its stamp. If all other replicas, and at least two,
//! agree against one, it is replaced: its disk may have dropped further writes, which it would serve until their turn.

use std::collections::{BTreeMap, BTreeSet};

use base::{Millis, Mono, NodeId, Now};

use super::{Output, Purpose, Replica, digest};
use crate::image::Op;
use crate::limits::SCRUB_PERIOD;
use crate::{Message, Part, Pull, PullReason, Run};

#[derive(Default)]
pub(super) struct Scrubber {
    /// These extents do not wait for their turn.
    pub suspects: BTreeSet<u64>,
    next: Option<u64>,
    due: Mono,
    comparison: Option<Comparison>,
}

struct Comparison {
    pull: Pull,
    own: u64,
    others: BTreeMap<NodeId, u64>,
}

impl<C> Replica<C> {
    pub(super) fn drive_scrubber(&mut self, now: Now, pause_max: Millis) {
        let is_due = self.scrubber.due <= now.mono || !self.scrubber.suspects.is_empty();
        let is_reading = || self.queue.purposes().any(|it| matches!(it, Purpose::Scrub { .. }));
        if !is_due || !self.is_settled() || !self.queue.takes_reads() || is_reading() {
            return;
        }
        let scrubber = &mut self.scrubber;
        let table = &self.state.table;
        let extents = table.extents.max(1);
        let pause = (SCRUB_PERIOD.0 / extents).clamp(1, pause_max.0);
        scrubber.due = now.mono.plus(Millis(pause));
        let extent = scrubber.suspects.pop_first().or_else(|| {
            // The clock says where to begin, so that frequent restarts do not keep it at the first extents.
            let from = scrubber.next.unwrap_or(now.wall.0.unsigned_abs() / pause % extents);
            let extent = table.changed_since(0, from).chain(table.changed_since(0, 0)).next()?;
            scrubber.next = Some(extent + 1);
            Some(extent)
        });
        if let Some(extent) = extent {
            let purpose = Purpose::Scrub { extent, changed: table.changed(extent) };
            self.queue.add(Op::Scan { extent, since: 0, is_uncached: true }, purpose);
        }
    }

    pub(super) fn on_scrubbed(&mut self, extent: u64, changed: u64, runs: &[Run]) {
        self.repairs.on_scrubbed(extent, runs);
        if self.repair_damage(runs).is_none() {
            let pull = Pull { extent, since: 0, through: changed, reason: PullReason::Compare };
            self.scrubber.comparison = Some(Comparison { pull, own: digest(runs), others: BTreeMap::new() });
            self.outputs.extend(self.peers.iter().flatten().map(|peer| Output::Send(*peer, Message::Pull(pull))));
        }
    }

    pub(super) fn on_digest(&mut self, from: NodeId, part: &Part) {
        let is_same_version = |it: &&mut Comparison| it.pull == part.pull && part.changed == part.pull.through;
        let Some(Comparison { own, others, .. }) = self.scrubber.comparison.as_mut().filter(is_same_version) else {
            return;
        };
        others.insert(from, part.digest);
        if *own == part.digest || !self.peers.iter().flatten().all(|peer| others.get(peer) == Some(&part.digest)) {
            return;
        }
        let extent = part.pull.extent;
        let is_outvoted = others.len() > 1;
        self.scrubber.comparison = None;
        self.outputs.push_back(Output::Warn(format!(
            "MiB {extent} differs from that on node {from}: a disk has dropped a write"
        )));
        if is_outvoted && self.queue.failure.is_none() {
            self.fail(format!("all other replicas agree that its MiB {extent} is wrong"));
        }
    }
}
