//! A node that was down or cut off admits calls by an old state, and they wait there until it reaches the leader.
//! Such a call must not go on with rights that were taken away meanwhile.

use auth::{AccessMode, Identity, Principal};
use metadata::{Command, Metadata};
use ports::Ports;
use rpc::{Call, OpError};

fn is_revocable(caller: &Principal) -> bool {
    caller.identity != Identity::Local && *caller != Principal::nobody()
}

/// Whether the caller's login and roles still hold in `metadata`.
pub(crate) fn check(call: &Call<Ports>, metadata: &Metadata) -> Result<(), OpError> {
    let caller = &call.principal;
    let has_all_rights = metadata.access.mode == AccessMode::Off && caller.identity.guest().is_none();
    if has_all_rights || !is_revocable(caller) {
        return Ok(());
    }
    rpc::require_still(caller, metadata.principal(&caller.identity, call.clock.now().wall).as_ref())
}

/// Whether the command could give the caller lasting access. Only that is worth an extra round trip to the leader.
pub(crate) fn needs_latest(call: &Call<Ports>, command: &Command) -> bool {
    command.grants_access() && is_revocable(&call.principal)
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use base::{ErrorCode, Wall};
    use futures::executor::block_on;
    use futures::future::BoxFuture;
    use metadata::AccessChange;
    use rpc::{Authenticator, Credentials};
    use serde_json::json;

    use super::*;
    use crate::testing::{World, call};
    use ports::Core;

    struct Outdated(Principal);

    impl Authenticator for Outdated {
        fn authenticate<'a>(&'a self, _: &'a Credentials) -> BoxFuture<'a, Result<Principal, OpError>> {
            Box::pin(async { Ok(self.0.clone()) })
        }
    }

    #[test]
    fn call_admitted_by_an_old_state_is_refused() {
        let (world, registry) = (World::new(1), Arc::new(crate::registry().unwrap()));
        let admit = |identity| {
            let caller = world.metadata().principal(&identity, Wall(0)).unwrap();
            world.pipeline_of(registry.clone(), Arc::new(Outdated(caller)))
        };
        let role = json!({ "name": "ann", "role": "admin" });
        let refusals = |node: &rpc::Pipeline<Ports>| {
            [call("user.grant", role.clone()), call("token.create", json!({})), call("secret.list", json!({}))]
                .map(|call| block_on(node.invoke(call)).err().map(|error| error.code))
        };
        let anonymous = admit(Identity::Anonymous);
        let (decoy_seed, admin) = (auth::TokenHash([0; 32]), Some(("ann".into(), Default::default())));
        let change = AccessChange::SetMode { mode: AccessMode::Enforced, decoy_seed, admin };
        world.apply(Command::ChangeAccess { change });
        assert_eq!(refusals(&anonymous), [Some(ErrorCode::Unauthenticated); 3]);

        let ann = admit(world.metadata().access.users["ann"].identity());
        assert_eq!(refusals(&ann), [None; 3]);
        world.value("user.revoke", role.clone()).unwrap();
        assert_eq!(refusals(&ann), [Some(ErrorCode::PermissionDenied); 3]);
    }
}
