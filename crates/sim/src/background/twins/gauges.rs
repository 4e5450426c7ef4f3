//! The counters of a host. Reading them can stall or fail.

use std::collections::BTreeMap;

use async_trait::async_trait;
use base::{ErrorCode, GroupId, Millis, NodeId};
use ports::Reading;
use workers::ports::ReplicaCounters;
use workers::{Failure, Result};

use crate::background::outside::Shared;

pub const INTERVAL: Millis = Millis(500);

pub struct Gauges(pub Shared, pub NodeId);

#[async_trait]
impl workers::ports::Gauges for Gauges {
    fn history_interval(&self) -> Option<Millis> {
        self.0.lock().keeps_history.then_some(INTERVAL)
    }

    /// Sizes vary a little, as under retention, and the list of replicas is old.
    async fn read_replicas(&self) -> Result<BTreeMap<GroupId, ReplicaCounters>> {
        let state = self.0.lock().surveyed.clone();
        let own = state.partitions.values().filter(|it| it.replica_on(self.1).is_some());
        let bytes = || 97_000_000 + self.0.below(6_000_000);
        Ok(own.map(|it| (it.group, ReplicaCounters { bytes: bytes(), ..Default::default() })).collect())
    }

    async fn read_volume_space(&self) -> Result<u64> {
        Ok(self.read().await?.disk_free_bytes)
    }

    async fn read(&self) -> Result<Reading> {
        self.0.pause(0, if self.0.fault("readings delayed", 30) { 3_000 } else { 3 }).await;
        if self.0.fault("readings failed", 30) {
            return Err(Failure::new(ErrorCode::Internal, "no such file"));
        }
        let disk_free_bytes = self.0.lock().host(self.1).room.free_bytes();
        // The world's time tells the checker when a reading was taken.
        Ok(Reading { disk_free_bytes, uptime_ms: self.0.lock().now / crate::time::ms(1), ..Reading::default() })
    }
}
