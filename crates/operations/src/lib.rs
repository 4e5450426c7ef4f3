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
mod backup;
mod beam;
mod cluster;
mod common;
mod doctor;
mod events;
mod group;
mod guest;
mod hosts;
mod image;
mod job;
#[cfg(test)]
mod key_tests;
mod kv;
mod lease;
pub mod limits;
#[cfg(test)]
mod list_tests;
mod lock;
mod manifest;
mod moves;
mod node;
pub mod outputs;
mod ports;
mod process;
mod redact;
mod revocation;
mod rights;
#[cfg(test)]
mod role_tests;
mod schema;
mod secret;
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
mod tls;
mod token;
mod topic;
mod turn;
mod usage;
mod user;
mod vault;
mod vm;
mod volume;
mod warned;
mod webhook;

pub use access::report::{AccessReport, GetAccessReport, open_listeners_warning};
pub use alert::{AlertWatch, GetHealth, HealthReport};
pub use app::GetPortProblems;
pub use app::certificates::expiring_secrets;
pub use backup::calls::{
    BackupAction, BackupOptions, BackupRequest, BackupStep, BackupView, RestoreOptions, Restored, RunBackup,
    StoreAccess,
};
pub use backup::sealed_purpose;
pub use beam::calls::{AskHolder, BEAM_SECRET, BeamOutcome, BeamRequest, ProbeCluster, TraceOnHolder, known_nodes};
pub use beam::history::{sample_at, sample_record};
pub use cluster::status::hosts::{GetHostReports, HostReports};
pub use doctor::{Diagnosis, Examination, Examine, Finding, GetTime, Link, Severity, clock_lead_ms, is_loopback};
pub use group::replicas::group_name;
pub use guest::{GuestCommand, ReadConsole, WriteConsole};
pub use hosts::{GetMetrics, HostCall, Hosts, NoHosts, decode_message};
pub use image::is_like_a_path;
pub use image::port::{ImageImport, ImageOrigin, Images, ImportStep};
pub use kv::{plain_text, value_too_large};
pub use manifest::yaml;
pub use node::peers::GetPeerPaths;
pub use node::report::{GetNodeReport, NodeReport};
pub use ports::{ConsoleFrom, ConsoleLine, ConsoleLog, Core, LineStream, Ports, Random, TaskView, Tasks};
pub use process::{Activity, GetActivity, NodeLoad, Process, ProcessKind, Rank};
pub use redact::redact;
pub use sso::admit_subject;
pub use sso::port::{Issuers, NoIssuers, SsoClient};
pub use stragglers::Stragglers;
pub use template::SaveVm;
pub use tls::{CertificateReport, GetCertificate, ServedCertificate, open_authority};
pub use topic::decoding::{Decoder, NoDecoder};
pub use topic::records::{partition_of, visible_records};
pub use usage::disk::{DiskItem, DiskItemKind, FileUsage, GetFiles, disk_contents};
pub use usage::timeline::{Period, read_rounds};
pub use usage::{GetLoad, Load, NodeUsage, Reading, VmReading};
pub use vault::{NoVault, Vault};
pub use vm::confinement::{Confinement, GetConfinement, HostLimit};
pub use vm::egress::AwaitEgress;
pub use vm::metrics::{GetVmSamples, VmSample};
pub use volume::calls::{VolumeFile, VolumeFiles, VolumeProgress, VolumeSpace};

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
    all.extend(guest::operations());
    all.extend(secret::operations());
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
