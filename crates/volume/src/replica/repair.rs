//! Replaces damaged blocks by those of other replicas. A block is lost only if all of them have answered without it.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use base::{Millis, Mono, NodeId};

use super::{Output, Replica, damaged_blocks};
use crate::limits::{BLOCK_BYTES, PULL_RETRY, PULLS_MAX, REPAIRS_MAX};
use crate::{Content, Message, Part, Pull, PullReason, Refusal, Run, extent_of};

/// Lost blocks are asked for again after this time.
const LOST_RETRY: Millis = Millis(60_000);
/// So many pulls of a replica that catches up wait for a repair.
const WITHHELD_PULLS_MAX: u32 = 3;

/// The repairs by their extents.
#[derive(Default)]
pub(super) struct Repairs(BTreeMap<u64, Repair>);

#[derive(Default)]
struct Repair {
    blocks: BTreeSet<u64>,
    /// None of them has changed after this index.
    through: u64,
    /// These nodes have no sound copy.
    failed: BTreeSet<NodeId>,
    is_lost: bool,
    ask_at: Mono,
    withheld: BTreeMap<NodeId, u32>,
}

impl Repairs {
    pub fn extents(self) -> impl Iterator<Item = u64> {
        self.0.into_keys()
    }

    pub fn lost_blocks(&self) -> u64 {
        self.0.values().filter(|repair| repair.is_lost).map(|repair| repair.blocks.len() as u64).sum()
    }

    pub fn has_open(&self) -> bool {
        self.0.values().any(|repair| !repair.is_lost)
    }

    /// Whether a damaged extent is kept from a replica for now. It might overwrite the last sound copy.
    pub fn withholds(&mut self, extent: u64, node: NodeId) -> bool {
        self.0.get_mut(&extent).is_some_and(|repair| {
            let pulls = repair.withheld.entry(node).or_default();
            *pulls += 1;
            *pulls <= WITHHELD_PULLS_MAX && !repair.is_lost
        })
    }

    /// A read may have failed only once, so blocks that are sound now no longer count as lost.
    pub fn on_scrubbed(&mut self, extent: u64, runs: &[Run]) {
        if self.0.get(&extent).is_some_and(|repair| repair.is_lost) {
            runs.iter().filter(|run| !run.is_damaged()).for_each(|run| self.on_overwritten(&run.blocks));
        }
    }

    pub fn on_overwritten(&mut self, blocks: &Range<u64>) {
        let is_done = |_: &u64, repair: &mut Repair| {
            repair.blocks.retain(|block| !blocks.contains(block));
            repair.blocks.is_empty()
        };
        self.0.extract_if(extent_of(blocks.start)..=extent_of(blocks.end), is_done).for_each(drop);
    }
}

impl<C> Replica<C> {
    /// Begins to repair any damage in the runs, and returns what their reader is to be told.
    pub(super) fn repair_damage(&mut self, runs: &[Run]) -> Option<Refusal> {
        let mut refusal = None;
        for block in damaged_blocks(runs) {
            refusal = Some(if self.suspect(block) { Refusal::Lost } else { Refusal::Busy });
        }
        refusal.inspect(|_| self.drive_repairs())
    }

    /// Has a block fetched. Returns whether that has failed already.
    pub(super) fn suspect(&mut self, block: u64) -> bool {
        let extent = extent_of(block);
        if self.repairs.0.len() >= REPAIRS_MAX && !self.repairs.0.contains_key(&extent) {
            self.repairs.0.pop_first();
        }
        let repair = self.repairs.0.entry(extent).or_default();
        if repair.blocks.insert(block) {
            let blocks = std::mem::take(&mut repair.blocks);
            *repair = Repair { blocks, through: self.state.table.changed(extent), ..Repair::default() };
        }
        repair.is_lost
    }

    pub(super) fn drive_repairs(&mut self) {
        let now = self.queue.now;
        let Some(peers) = &self.peers else { return };
        for (&extent, repair) in self.repairs.0.iter_mut().filter(|(_, it)| it.ask_at <= now).take(PULLS_MAX) {
            if !repair.is_lost && peers.iter().all(|peer| repair.failed.contains(peer)) {
                repair.is_lost = true;
                let count = repair.blocks.len();
                self.outputs.push_back(Output::Warn(format!(
                    "{count} block(s) in MiB {extent} are lost: no replica has a sound copy"
                )));
            }
            self.scrubber.suspects.extend(repair.is_lost.then_some(extent));
            repair.ask_at = now.plus(if repair.is_lost { LOST_RETRY } else { PULL_RETRY });
            let pull = Pull { extent, since: 0, through: repair.through, reason: PullReason::Repair };
            self.outputs.extend(peers.iter().map(|peer| Output::Send(*peer, Message::Pull(pull))));
        }
    }

    pub(super) fn on_repair_part(&mut self, from: NodeId, part: &Part) {
        let extent = part.pull.extent;
        // A pass may have brought newer blocks.
        let fits = |repair: &&mut Repair| repair.through == part.pull.through && !self.catch_up.is_active();
        let Some(repair) = self.repairs.0.get_mut(&extent).filter(fits) else { return };
        let mut sound = Vec::new();
        for run in part.runs.iter().filter(|run| !run.is_damaged()) {
            sound.extend(repair.blocks.extract_if(run.blocks.clone(), |_| true).map(|block| single(run, block)));
        }
        repair.failed.insert(from);
        if repair.blocks.is_empty() {
            self.repairs.0.remove(&extent);
        }
        if !sound.is_empty() {
            self.counters.repaired_blocks += sound.len() as u64;
            self.outputs.push_back(Output::Warn(format!(
                "{} block(s) in MiB {extent} are repaired from node {from}",
                sound.len()
            )));
            self.put_copied(part.changed, sound);
        }
    }
}

fn single(run: &Run, block: u64) -> Run {
    let mut content = run.content.clone();
    if let Content::Data { bytes, .. } = &mut content {
        let start = ((block - run.blocks.start) * BLOCK_BYTES) as usize;
        *bytes = bytes.slice(start..start + BLOCK_BYTES as usize);
    }
    Run { blocks: block..block + 1, content }
}
