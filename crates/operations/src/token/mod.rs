//! Join tokens: how a new host becomes a member.

pub(crate) mod create;
pub(crate) mod list;
pub(crate) mod revoke;

pub(crate) fn operations() -> Vec<rpc::Operation<ports::Ports>> {
    vec![create::operation(), list::operation(), revoke::operation()]
}
