//! Reads each replica as a consumer of committed records would if it led, so that what is wrong with one shows before it does.

use base::{ErrorCode, GroupId};
use bytes::Bytes;
use engine::{ReadLog, Reply, Request, Target};
use stream::{FetchPlan, Isolation, Reader, Update};

use super::{KeyedClient, PATIENCE, tombstones_expire};
use crate::check::Scan;
use crate::queue::{Ev, NodeIx};
use crate::records;
use crate::requests::{Outcome, Owner, What};
use crate::time::ms;
use crate::workloads::Workload;
use crate::world::World;

const KEEPS: &str = "compaction keeps the last record of each key";

pub(super) struct Replica {
    reader: Reader,
    scan: Scan,
    /// A read is under way for this scan; `true`: the archive has changed since.
    asked: Option<bool>,
    /// Where the last scan ended that met nothing to be removed.
    pub compacted_to: i64,
    /// How many records the last scan got.
    pub records: usize,
}

impl World {
    /// Whether the compacted topic has an open transaction that a setback may have left to the workers.
    #[must_use]
    pub fn may_have_orphan(&self) -> bool {
        let Some(group) = self.compacted_group() else { return false };
        let mut there =
            self.keyed.replicas.iter().filter(|(node, _)| self.checks.partitions.view(**node, group).is_some());
        self.checks.commands.last().is_some_and(|state| state.setbacks > 0)
            && there.any(|(_, it)| it.reader.last_stable_offset() < it.reader.high_watermark())
    }

    /// A node has news for the readers of a partition.
    pub fn keyed_see(&mut self, node: NodeIx, group: GroupId, update: &Update) {
        if !self.cfg.has(Workload::Compaction) || self.compacted_group() != Some(group) {
            return;
        }
        let known = self.checks.compaction.end();
        for batch in update.committed.iter().filter(|batch| batch.base_offset >= known) {
            let verdict = records::decode_keyed(&batch.data).map(|batch| self.checks.compaction.committed(batch));
            self.check("partitions", verdict);
        }
        if update.reset.is_some() {
            let reader = Reader::with_tail(self.keyed.random.below(4_000) as usize);
            self.keyed
                .replicas
                .insert(node, Replica { reader, scan: Scan::default(), asked: None, compacted_to: 0, records: 0 });
        }
        let Some(it) = self.keyed.replicas.get_mut(&node) else { return };
        if update.archived.is_some() {
            it.scan.keys.clear();
            it.asked = it.asked.map(|_| true);
        }
        let taken = it.reader.apply(Update { leader_epoch: Some(0), ..update.clone() });
        self.check("partitions", taken.map_err(|why| why.to_string()));
    }

    pub(super) fn scan(&mut self, node: NodeIx, group: GroupId) {
        let client = KeyedClient::Scanner(node);
        let runs = self.nodes[node].core.as_ref().is_some_and(|core| core.raft_status(group).is_some());
        let Some(it) = self.keyed.replicas.get_mut(&node).filter(|_| runs) else {
            return self.queue.after(ms(100), Ev::Keyed(client));
        };
        it.scan.position = it.scan.position.max(it.reader.log_start_offset());
        let bytes_max = self.keyed.random.between(50, 5_000) as usize;
        match it.reader.plan_fetch(Isolation::ReadCommitted, it.scan.position, bytes_max, None, true) {
            FetchPlan::ReadLog { low, high, bytes_max, seek, .. } => {
                it.asked = Some(false);
                let request = Request::ReadLog(ReadLog { group, low, high, bytes_max, seek });
                self.ask(Owner::Keyed(client), node, Target::Here, request, What::Other, PATIENCE);
            }
            FetchPlan::Tail(batches) => {
                self.judge_scan(node, batches, false);
                self.queue.after(ms(1), Ev::Keyed(client));
            }
            _ => {
                let scan = std::mem::take(&mut it.scan);
                it.compacted_to = if scan.met_outdated { 0 } else { scan.position };
                it.records = scan.records;
                self.queue.after(ms(100), Ev::Keyed(client));
            }
        }
    }

    pub(super) fn scanned(&mut self, node: NodeIx, outcome: Outcome) {
        let Some(it) = self.keyed.replicas.get_mut(&node) else { return };
        let position = it.scan.position;
        let Some(changed) = it.asked.take().filter(|_| position >= it.reader.log_start_offset()) else { return };
        match outcome {
            Outcome::Ok(Reply::Batches { batches, .. }) => self.judge_scan(node, batches, changed),
            Outcome::Failed(error) if error.code == ErrorCode::Corrupt && !self.nodes[node].disk.is_rotten() => {
                self.fail(KEEPS, format!("n{node}, from offset {position}: {}", error.message));
            }
            _ => {}
        }
    }

    /// `changed`: the batches may be from before the last round.
    fn judge_scan(&mut self, node: NodeIx, batches: Vec<Bytes>, changed: bool) {
        let Some(Replica { reader, scan, .. }) = self.keyed.replicas.get_mut(&node) else { return };
        scan.expires = tombstones_expire(self.cfg.seed);
        let (batches, aborted) = reader.decided(scan.position, batches);
        let verdict = self.checks.compaction.fetched(scan, &batches, aborted);
        if changed {
            scan.keys.clear();
        }
        self.stats.reads += 1;
        self.count("compacted topics scanned");
        self.check(KEEPS, verdict.map_err(|why| format!("n{node}: {why}")));
    }
}
