//! Live migration: a move is decided once, a halted guest runs only where the decision says, and a guest goes on only with
//! the newest of its data.
//!
//! Each piece of data has a version, which rises whenever a guest begins or continues to use it. A copy has the version that
//! its original had when the guest was halted.

use std::collections::BTreeMap;

use base::{NodeId, StartId, VmEpoch, VmId};
use compute::migration::{Migration, Stage};

pub const ONE_GUEST: &str = "at most one guest of a start executes";
pub const DECIDED: &str = "one command decides where a guest runs";
pub const NEWEST: &str = "a guest goes on with its newest data";
pub const KEPT: &str = "a move deletes nothing that may be needed";
pub const HARMLESS: &str = "losing the target before the commit costs nothing";
pub const ENDS: &str = "every move ends in time";
pub const PATIENT: &str = "a drain waits for a target that restarts";
pub const THROTTLED: &str = "a drain moves few guests at a time";

/// The version of a copy that is not complete.
const PARTIAL: u64 = 0;

/// What a guest changes while it runs.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Data {
    Memory(StartId),
    /// A kept root disk. A new assignment begins with a new one.
    Root(VmId, VmEpoch),
    /// A local volume.
    Volume(u64),
}

impl Data {
    /// The VM in whose directory it lies.
    #[must_use]
    pub fn vm(self) -> Option<VmId> {
        match self {
            Data::Memory(StartId { vm, .. }) | Data::Root(vm, _) => Some(vm),
            Data::Volume(_) => None,
        }
    }
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Decision {
    Commit,
    Abort,
}

/// See the module.
#[derive(Default)]
pub struct Moves {
    decisions: BTreeMap<u64, Decision>,
    newest: BTreeMap<Data, u64>,
    copies: BTreeMap<(NodeId, Data), u64>,
}

impl Moves {
    /// The committed state shows this move.
    ///
    /// # Errors
    /// It was decided otherwise before.
    pub fn observed(&mut self, migration: &Migration) -> Result<(), String> {
        let decision = match migration.stage {
            Stage::Copying => None,
            Stage::Committed | Stage::Arrived { .. } => Some(Decision::Commit),
            Stage::Aborted { .. } => Some(Decision::Abort),
        };
        if let Some(earlier) = self.decision(migration.id).filter(|earlier| Some(*earlier) != decision) {
            return Err(format!("the decision was {earlier:?}, and now there is {migration:?}"));
        }
        self.decisions.extend(decision.map(|decision| (migration.id, decision)));
        Ok(())
    }

    #[must_use]
    pub fn decision(&self, id: u64) -> Option<Decision> {
        self.decisions.get(&id).copied()
    }

    /// A host lets a guest run that the move `id` has halted, which only the decision `needed` allows.
    ///
    /// # Errors
    /// The move is undecided, or was decided otherwise.
    pub fn released(&self, node: NodeId, id: u64, needed: Decision) -> Result<(), String> {
        match self.decision(id) {
            Some(decision) if decision == needed => Ok(()),
            other => Err(format!("node {node} lets the guest of move {id} run, and the decision is {other:?}")),
        }
    }

    /// A guest begins or continues to change `data` on `node`. Its first use creates it.
    ///
    /// # Errors
    /// The node does not have the newest version.
    pub fn used(&mut self, node: NodeId, data: Data) -> Result<(), String> {
        self.has_newest(node, data)?;
        let version = self.newest.entry(data).or_insert(PARTIAL);
        *version += 1;
        self.copies.insert((node, data), *version);
        Ok(())
    }

    /// # Errors
    /// `data` exists, and the node does not have its newest version.
    pub fn has_newest(&self, node: NodeId, data: Data) -> Result<(), String> {
        match (self.newest.get(&data), self.copies.get(&(node, data))) {
            (Some(newest), own) if own != Some(newest) => {
                Err(format!("node {node} has version {own:?} of {data:?}, and the newest is {newest}"))
            }
            _ => Ok(()),
        }
    }

    /// A copy begins, and overwrites what the node had.
    pub fn copy_begun(&mut self, to: NodeId, data: Data) {
        self.copies.insert((to, data), PARTIAL);
    }

    /// The copy is complete. It stays partial if either file was deleted meanwhile.
    pub fn copied(&mut self, from: NodeId, to: NodeId, data: Data) {
        let version = self.copies.get(&(from, data)).copied().unwrap_or(PARTIAL);
        self.copies.entry((to, data)).and_modify(|copy| *copy = version);
    }

    pub fn deleted(&mut self, node: NodeId, is_gone: impl Fn(Data) -> bool) {
        self.copies.retain(|(holder, data), _| *holder != node || !is_gone(*data));
    }

    /// What each node has a copy of.
    pub fn copies(&self) -> impl Iterator<Item = (NodeId, Data)> {
        self.copies.keys().copied()
    }
}

#[cfg(test)]
mod tests {
    use base::Wall;

    use super::*;

    const SOURCE: NodeId = NodeId(1);
    const TARGET: NodeId = NodeId(2);
    const VOLUME: Data = Data::Volume(7);

    fn migration(stage: Stage) -> Migration {
        let guest = StartId { vm: VmId(1), epoch: VmEpoch(1), incarnation: base::VmIncarnation(1) };
        let (began, changed, failed_on) = (Wall(0), Wall(0), Vec::new());
        Migration { id: 5, guest, from: SOURCE, to: TARGET, stage, began, changed, failed_on }
    }

    #[test]
    fn a_guest_runs_only_for_the_one_decision() {
        let mut moves = Moves::default();
        assert_eq!(moves.observed(&migration(Stage::Copying)), Ok(()));
        assert!(moves.released(SOURCE, 5, Decision::Abort).is_err(), "undecided");
        assert_eq!(moves.observed(&migration(Stage::Aborted { reason: String::new() })), Ok(()));
        assert_eq!(moves.released(SOURCE, 5, Decision::Abort), Ok(()));
        assert!(moves.released(TARGET, 5, Decision::Commit).is_err());
        assert!(moves.observed(&migration(Stage::Committed)).is_err());
        assert!(moves.observed(&migration(Stage::Copying)).is_err());
    }

    #[test]
    fn a_partial_outdated_or_deleted_copy_is_noticed() {
        let mut moves = Moves::default();
        assert_eq!(moves.used(SOURCE, VOLUME), Ok(()));
        moves.copy_begun(TARGET, VOLUME);
        assert!(moves.has_newest(TARGET, VOLUME).is_err(), "partial");
        moves.copied(SOURCE, TARGET, VOLUME);
        assert_eq!(moves.used(TARGET, VOLUME), Ok(()));
        assert!(moves.used(SOURCE, VOLUME).is_err(), "outdated");
        moves.deleted(TARGET, |data| data == VOLUME);
        assert!(moves.used(TARGET, VOLUME).is_err(), "deleted");
    }
}
