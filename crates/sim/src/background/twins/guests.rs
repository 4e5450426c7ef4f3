//! The programs in replicas. They answer slowly, fail now and then, or never become ready.

use async_trait::async_trait;
use base::{ErrorCode, VmId};
use workers::{Failure, Result};

use crate::background::outside::Shared;
use crate::check::background::apps::BROKEN_PATH;

pub struct Guests(pub Shared);

#[async_trait]
impl workers::ports::Guests for Guests {
    async fn probe(&self, _: VmId, _: u16, path: Option<&str>) -> Result<()> {
        self.0.pause(0, if self.0.fault("readiness checks delayed", 30) { 3_000 } else { 10 }).await;
        if path == Some(BROKEN_PATH) || self.0.fault("readiness checks failed", 100) {
            return Err(Failure::new(ErrorCode::Unreachable, "status 503"));
        }
        Ok(())
    }

    async fn accepts(&self, endpoint: metadata::Endpoint) -> bool {
        self.probe(endpoint.guest.vm, endpoint.port, None).await.is_ok()
    }
}
