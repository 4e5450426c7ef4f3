//! Logins at this node: who a caller is, by the cluster's current state.

mod authenticator;
pub(crate) mod guests;
mod kafka_clients;
mod passwords;
pub(crate) mod postgres_clients;
pub(crate) mod report;

use auth::{Identity, Principal};
use base::Millis;
use engine::{Request, Target};
use runtime::Clock;

use crate::handle::NodeHandle;

/// How long a login that is about to fail waits for this node to catch up.
const CATCH_UP_WITHIN: Millis = Millis(1_000);

impl NodeHandle {
    fn principal(&self, identity: &Identity) -> Option<Principal> {
        self.metadata().principal(identity, Clock.now().wall)
    }

    /// Waits until the state contains this node. Before that, a joining node is still replaying the cluster's history, in
    /// which logins were off. False if the node is stopping.
    pub(crate) async fn knows_access_mode(&self) -> bool {
        let mut view = self.metadata.clone();
        view.wait_for(|state| state.nodes.contains_key(&self.me()) || state.departed.contains_key(&self.me()))
            .await
            .is_ok()
    }

    /// A user or token may have been created through another node a moment ago. Without a leader, the local state decides.
    pub(crate) async fn catch_up(&self) -> bool {
        self.request_within(CATCH_UP_WITHIN, Target::Here, Request::Barrier).await.is_ok()
    }
}
