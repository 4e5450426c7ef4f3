//! What can be asked of a cluster: one operation, one file.
//!
//! [`operations`] is the one table of them all; REST routes, OpenAPI, the command line and its help are drawn from it.
//! What handlers need of a node they ask for through [`Ports`].
//!
//! Invariants: this crate knows no frontend, and decides nothing that the cluster's state machines decide. An operation
//! over every node lists each member, and one that did not answer with the reason: never left out, never invented.

mod access;
mod acl;
mod alert;
mod api_token;
mod app;
mod audit;
mod authority;
mod backup;
mod beam;
mod cluster;
mod common;
mod coordinators;
mod declaration;
mod doctor;
mod events;
mod group;
mod guest;
mod image;
mod job;
#[cfg(test)]
mod key_tests;
mod kv;
mod lease;
pub mod limits;
mod link;
#[cfg(test)]
mod list_tests;
mod listing;
mod lock;
mod manifest;
mod moves;
mod node;
pub mod outputs;
mod process;
mod project;
mod redact;
mod revocation;
mod rights;
#[cfg(test)]
mod role_tests;
mod schema;
mod secret;
mod silent_nodes;
pub mod sql;
mod sso;
mod stragglers;
mod survey;
mod task;
mod template;
#[cfg(test)]
mod testing;
#[cfg(test)]
mod tests;
mod tier;
mod tls;
mod token;
mod topic;
mod turn;
mod usage;
mod user;
mod vm;
mod vm_lookup;
mod volume;
mod warned;
mod webhook;

pub use access::report::open_listeners_warning;
pub use app::certificates::expiring_secrets;
pub use authority::open_authority;
pub use doctor::{Diagnosis, clock_lead_ms, is_loopback};
pub use group::replicas::group_name;
pub use image::is_like_a_path;
pub use kv::value_too_large;
pub use project::image_source;
pub use redact::redact;
pub use sso::admit_subject;
pub use stragglers::Stragglers;
pub use usage::disk::disk_contents;
pub use usage::timeline::{Period, read_rounds};

use ports::Ports;
use rpc::{Operation, Registry, RegistryError};

/// All operations.
#[must_use]
pub fn operations() -> Vec<Operation<Ports>> {
    let mut all = vec![
        audit::operation(),
        doctor::operation(),
        events::operation(),
        group::configure::operation(),
        group::delete::operation(),
        group::describe::operation(),
        group::lag::operation(),
        group::list::operation(),
        group::reset::operation(),
        group::replicas::operation(),
        schema::list::operation(),
        schema::show::operation(),
        sql::query::operation(),
        task::list::operation(),
    ];
    all.extend([access::operations(), api_token::operations(), user::operations()].into_iter().flatten());
    all.extend(sso::operations());
    all.extend(acl::operations());
    all.extend(app::operations());
    all.extend(project::operations());
    all.extend(guest::operations());
    all.extend(secret::operations());
    all.extend(link::operations());
    all.extend(tier::operations());
    all.extend(webhook::operations());
    all.extend(tls::operations());
    all.extend(backup::operations());
    all.extend(beam::operations());
    all.extend(volume::operations());
    all.extend(cluster::operations());
    all.extend(image::operations());
    all.extend(job::operations());
    all.extend(kv::operations());
    all.extend(lease::operations());
    all.extend(lock::operations());
    all.extend(manifest::operations());
    all.extend(node::operations());
    all.extend(process::operations());
    all.extend(template::operations());
    all.extend(turn::operations());
    all.extend(token::operations());
    all.extend(topic::operations());
    all.extend(vm::operations());
    all.extend(usage::history::operations());
    all
}

/// A registry of all operations.
///
/// # Errors
/// If they contradict each other, which a test excludes.
pub fn registry() -> Result<Registry<Ports>, RegistryError> {
    Registry::new(operations())
}
