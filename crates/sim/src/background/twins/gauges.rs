//! The counters of a host. Reading them can stall or fail.

use async_trait::async_trait;
use base::{ErrorCode, Millis};
use ports::Reading;
use workers::{Failure, Result};

use crate::background::outside::Shared;

pub const INTERVAL: Millis = Millis(500);

pub struct Gauges(pub Shared);

#[async_trait]
impl workers::ports::Gauges for Gauges {
    fn history_interval(&self) -> Option<Millis> {
        self.0.lock().keeps_history.then_some(INTERVAL)
    }

    async fn read(&self) -> Result<Reading> {
        self.0.pause(0, if self.0.fault("readings delayed", 30) { 3_000 } else { 3 }).await;
        if self.0.fault("readings failed", 30) {
            return Err(Failure::new(ErrorCode::Internal, "no such file"));
        }
        // The world's time tells the checker when a reading was taken.
        Ok(Reading { uptime_ms: self.0.lock().now / crate::time::ms(1), ..Reading::default() })
    }
}
