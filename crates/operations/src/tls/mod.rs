//! The cluster's certificate authority, and the certificates of nodes and users.

mod export;
mod issue;
mod reports;
mod revoke;
mod rotate;
mod status;

use ports::Ports;
use rpc::Operation;

pub(crate) use issue::issue_for;
pub(crate) use reports::warnings;

pub(crate) fn operations() -> [Operation<Ports>; 5] {
    [status::operation(), export::operation(), issue::operation(), revoke::operation(), rotate::operation()]
}
