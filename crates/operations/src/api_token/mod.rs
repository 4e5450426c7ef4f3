//! Tokens for programs, with roles and an expiry date.

mod create;
mod list;
mod revoke;

use auth::Role;
use metadata::{Metadata, TokenHolder};
use rpc::{Call, Operation};

use crate::Ports;
use crate::access;

pub(crate) fn operations() -> Vec<Operation<Ports>> {
    vec![create::operation(), list::operation(), revoke::operation()]
}

/// A warning for each of the caller's tokens that expires soon, unless it was meant to be short-lived.
pub(crate) fn expiring(call: &Call<Ports>, metadata: &Metadata) -> Vec<String> {
    let (now, ahead) = (call.clock.now().wall, auth::limits::API_TOKEN_WARNING);
    let soon = metadata
        .access
        .tokens
        .values()
        .filter(|it| (now..now.plus(ahead)).contains(&it.expires) && it.created.plus(ahead) < now);
    let warnings = soon.filter_map(|token| match &token.holder {
        TokenHolder::Service { name, .. } if call.principal.may(Role::Admin, name) => {
            let time = access::expiry::text(token.expires);
            Some(format!("the API token {name} expires at {time}: replace it with `muster api-token create`"))
        }
        _ => None,
    });
    warnings.collect()
}
