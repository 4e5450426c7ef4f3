//! Restores the last backup of a run onto a new cluster, and compares the two clusters.

use std::mem::{swap, take};
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};

use futures::FutureExt;

use super::clients;
use super::tasks::Tasks;
use crate::config::{Fault, SimConfig};
use crate::node::segment_bytes;
use crate::workloads::Workload;
use crate::world::World;

/// The faults during the restore. They leave the new cluster with enough nodes for every topic.
const FAULTS: [Fault; 5] = [Fault::Delay, Fault::Kill, Fault::Partition, Fault::PowerLoss, Fault::Transfer];

impl World {
    /// Follows the end of every second run with background work. The new cluster continues the run's trace.
    pub fn restore_onto_new_cluster(&mut self) {
        let mut outside = self.background.outside.lock();
        let Some(backup) = outside.last_backup.take() else { return };
        if self.violation.is_some() || !self.cfg.seed.is_multiple_of(2) {
            return;
        }
        // A restore writes batches that fitted the segments of the original.
        let fits = |seed: &u64| segment_bytes(*seed) >= segment_bytes(self.cfg.seed).max(128 << 10);
        let seed = (0..=!self.cfg.seed).rev().find(fits).expect("one in five seeds has the largest segments");
        let mut cfg = SimConfig {
            nodes: self.cfg.nodes,
            seconds: 3,
            clients: Some(0),
            workloads: [Workload::Backups].into_iter().collect(),
            ..SimConfig::new(seed)
        };
        cfg.faults.0.retain(|fault| FAULTS.contains(fault) && self.cfg.faults.0.contains(fault));
        let mut new = World::new(cfg);
        new.finale.is_restored = true;
        outside.store.is_safe_from_rot = true;
        new.background.outside.lock().store = take(&mut outside.store);
        let original = take(&mut outside.backups);
        drop(outside);

        new.background.clients = Tasks::default();
        new.background
            .clients
            .spawn(clients::restore_cluster(new.background.outside.clone(), backup, original).boxed());
        self.trace.line(self.queue.now, "**", || "a new cluster restores the last backup".into());
        swap(&mut self.trace, &mut new.trace);
        let ended = catch_unwind(AssertUnwindSafe(|| new.run()));
        swap(&mut self.trace, &mut new.trace);
        ended.unwrap_or_else(|cause| resume_unwind(cause));
        self.violation = new.violation.take();
        for (what, count) in &new.stats.background {
            *self.stats.background.entry(what).or_default() += count;
        }
    }
}
