//! Tokens for programs, with roles and an expiry date.

mod create;
mod list;
mod revoke;

use ports::Ports;
use rpc::Operation;

pub(crate) fn operations() -> Vec<Operation<Ports>> {
    vec![create::operation(), list::operation(), revoke::operation()]
}
