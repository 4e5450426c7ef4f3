//! Secrets for VMs and webhooks. No operation returns a value.

pub(crate) mod declared;
mod delete;
mod list;
mod put;
mod rotate_key;

use ports::Ports;
use rpc::Operation;

pub(crate) fn operations() -> [Operation<Ports>; 4] {
    [delete::operation(), list::operation(), put::operation(), rotate_key::operation()]
}
