//! Logins at this node: who a caller is, by the cluster's current state.

mod authenticator;
mod passwords;

use auth::{AnonymousClients, Identity, Principal, Throttle};
use base::Millis;
use engine::{Request, Target};
use runtime::Clock;

use crate::handle::NodeHandle;

/// How long a login that is about to fail waits for this node to catch up.
const CATCH_UP_WITHIN: Millis = Millis(1_000);

/// What all listeners of a node share.
#[derive(Default)]
pub(crate) struct Logins {
    pub throttle: std::sync::Arc<Throttle>,
    pub anonymous: AnonymousClients,
    passwords: passwords::Checks,
}

impl NodeHandle {
    fn principal(&self, identity: &Identity) -> Option<Principal> {
        self.metadata().principal(identity, Clock.now().wall)
    }

    /// A user or token may have been created through another node a moment ago. Without a leader, the local state decides.
    pub(crate) async fn catch_up(&self) {
        let _ = self.request_within(CATCH_UP_WITHIN, Target::Here, Request::Barrier).await;
    }
}
