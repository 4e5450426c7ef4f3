//! Manifests: files that declare settings, topics, volumes, VMs, apps, jobs, users and ACLs (docs/contribute/design/interfaces.md).
//!
//! What an entry means is up to its noun, in a file `declared.rs` beside the noun's operations.

mod export;
pub(crate) mod plan;
mod planner;
#[cfg(test)]
mod tests;
mod typing;

use ports::Ports;
use rpc::Operation;

use crate::declaration::Kind;
use crate::{acl, app, cluster, group, job, secret, topic, user, vm, volume};

/// In the order of an exported file.
const KINDS: [&Kind; 12] = [
    &cluster::declared::KIND,
    &topic::declared::KIND,
    &group::declared::KIND,
    &volume::declared::KIND,
    &secret::declared::KIND,
    &crate::link::declared::KIND,
    &crate::tier::declared::KIND,
    &vm::declared::KIND,
    &app::declared::KIND,
    &job::declared::KIND,
    &user::declared::KIND,
    &acl::declared::KIND,
];

pub(crate) fn operations() -> [Operation<Ports>; 2] {
    [export::operation(), plan::operation()]
}
