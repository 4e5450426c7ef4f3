//! Gives the crate `workers` its ports, and starts its tasks.

mod acme;
mod erlang;
mod files;
mod gauges;
mod process;
mod receivers;
mod source_registry;
mod sources;
mod stores;
mod volumes;

use std::sync::Arc;

use alerts::limits::ALERT_DELAY;
use base::limits::NODE_LOST_AFTER;
use runtime::TaskFailure;
use tokio::sync::mpsc;
use workers::ports::Ports;
use workers::{Attachments, ConsoleLines, Workers};

pub(crate) use self::process::connect;
use crate::error::NodeError;
use crate::image_store::ImageStore;
use crate::imports::Imports;
use crate::tasks;
use crate::vault::Vault;
use crate::vms::host::VmHost;

/// The parts of the workers that the rest of the node calls.
pub(crate) struct Background {
    pub attachments: Arc<Attachments>,
    pub consoles: mpsc::Sender<ConsoleLines>,
    pub imports: Imports,
    pub shutdown: Arc<workers::Shutdown>,
}

/// The core does not run yet: the cluster's state is empty at first, and old until the node is ready.
pub(crate) fn start(host: &VmHost<'_>, vault: &Vault, registry: &runtime::Registry) -> Result<Background, NodeError> {
    let config = host.config;
    let data_dir = config.data_dir.canonicalize().map_err(NodeError::file("find", &config.data_dir))?;
    let store = ImageStore::open(&config.data_dir)?;
    let ports = Ports {
        audit: host.handle.shared.audit.clone(),
        authority: Arc::new(acme::Directory {
            url: config.acme_directory.clone(),
            authorities: config.acme_ca.clone(),
            email: config.acme_email.clone(),
            eab_key_id: config.acme_eab_key_id.clone(),
            eab_key_file: config.acme_eab_key_file.clone(),
        }),
        erlang: Arc::new(erlang::Distribution),
        files: Arc::new(files::HostFiles { images: store.clone(), vmm: host.vmm.clone() }),
        clients: host.balancer.clients.clone(),
        gates: host.balancer.local.gates.clone(),
        gauges: Arc::new(gauges::serve(host, registry, &store)),
        guests: host.balancer.clone(),
        receivers: Arc::new(receivers::Http),
        secrets: Arc::new(vault.clone()),
        sources: Arc::new(sources::Sources {
            vault: vault.clone(),
            registry: Arc::new(schemas::Registry::new(host.handle.clone())),
        }),
        stores: Arc::new(stores::Stores { data_dir, is_service: config.state_dir.is_some() }),
        volumes: volumes::serve(host.vmm, host.services),
    };
    let alert_delay = ALERT_DELAY.min(config.node_lost_after.unwrap_or(NODE_LOST_AFTER));
    let Workers { attachments, consoles, images, shutdown, tiers, tasks } =
        Workers::new(&host.services.context, host.services, &ports, workers::Pace::of_node(alert_delay));
    host.handle.views.tiers.get_or_init(|| Arc::downgrade(&tiers));
    for (name, task) in tasks {
        tasks::start(host.tree, name, async {
            task.await;
            Err(TaskFailure::new("it returned"))
        })?;
    }
    let imports = Imports::new(host.handle.clone(), images, store);
    imports.serve_templates(host.services, host.vmm.clone());
    host.vmm.set_image_source(imports.image_source());
    Ok(Background { attachments, consoles, imports, shutdown })
}
