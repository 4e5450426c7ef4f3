//! The doctor's checks of one host: by a running node for the cluster, or by the command line without a node.

mod disk;
pub(crate) mod dry_run;
mod host;
mod links;
mod listeners;
mod place;

use std::sync::Arc;

use base::Mesh;
use ports::{Examination, Examine, Finding, GetTime};
use runtime::Clock;
use rustix::process::{Resource, getrlimit};
use transport::{Identity, Transport};
use vmm::Vmm;
use workers::Services;

use crate::config::Config;
use crate::error::NodeError;
use crate::handle::NodeHandle;

pub(crate) fn serve(services: &Services, handle: &NodeHandle, transport: &Transport, vmm: &Arc<Vmm>, config: &Config) {
    services.answer(|GetTime| std::future::ready(Ok(Clock.system().wall)));
    let parts = (handle.clone(), transport.clone(), vmm.clone(), Arc::new(config.clone()));
    services.answer(move |Examine| {
        let (handle, transport, vmm, config) = parts.clone();
        async move {
            let mesh = Mesh::of(handle.metadata().nodes.len());
            let (links, disk, hypervisor, servers) = tokio::join!(
                links::check(&handle, &transport),
                disk::check(&config.data_dir, mesh),
                vmm.detect(),
                crate::outgoing::findings()
            );
            let mut findings = Vec::from_iter(links::own_addresses(&handle));
            findings.extend(disk.into_iter().chain(servers));
            let bound = transport.listen_addrs().first().copied().unwrap_or(config.peer_listen);
            let host = move || {
                let of_host = host::check(&config, getrlimit(Resource::Nofile).current, &hypervisor);
                [of_host, place::of_node(&config, &handle, bound)].concat()
            };
            findings.extend(tokio::task::spawn_blocking(host).await.unwrap_or_default());
            Ok(Examination { findings, links })
        }
    });
}

/// Checks whether a node with this configuration would work on this host, and could join with its token if it has one.
/// Leaves nothing behind, and does not use up the token. Blocks.
///
/// # Errors
/// If no thread can be started.
pub fn examine_host(config: &Config) -> Result<Vec<Finding>, NodeError> {
    let config = &crate::follow_interface(config.clone());
    let running = listeners::user_of(&config.data_dir.join("lock"));
    let mut findings = listeners::check(config, running);
    findings.extend(files(config).into_iter().chain(place::of_host(config)));
    // A node raises its limit as far as it may.
    findings.extend(host::check(config, getrlimit(Resource::Nofile).maximum, &vmm::find_hypervisor()));
    let runtime = crate::tasks::async_runtime()?;
    findings.extend(runtime.block_on(disk::check(&config.data_dir, Mesh::Full)));
    if let Some(token) = &config.join {
        findings.extend(runtime.block_on(dry_run::check(config, token)));
    }
    // A thread may hang on the disk.
    runtime.shutdown_background();
    Ok(findings)
}

/// What a start would refuse of the files that the configuration names.
fn files(config: &Config) -> Vec<Finding> {
    let key = config.data_dir.join("identity.key");
    let identity = key.exists().then(|| Identity::load_or_create(&key).map(drop).map_err(|error| error.to_string()));
    let kernel = crate::vms::check_kernel(config).map_err(|error| error.to_string());
    let problems = identity.into_iter().chain([kernel]).filter_map(Result::err);
    problems.map(|problem| Finding::error("files", problem, "correct this, or the node does not start")).collect()
}
