//! What this node tells about clients and listeners without a login: to other nodes, and in its log at each start.

use auth::AccessMode;
use ports::{AccessReport, GetAccessReport};
use runtime::Clock;
use workers::Services;

use crate::config::Config;
use crate::handle::NodeHandle;

/// Answers [`GetAccessReport`] from now on, and warns of open listeners as soon as the node knows its cluster's state.
pub(crate) fn serve(handle: &NodeHandle, services: &Services, config: &Config) {
    let listeners = [("Kafka", Some(config.kafka_listen)), ("the schema registry", config.schema_registry_listen)];
    let exposed = listeners.into_iter().filter_map(|(what, address)| {
        address
            .filter(|address| !address.ip().to_canonical().is_loopback())
            .map(|address| format!("{what} on {address}"))
    });
    let (handle, exposed) = (handle.clone(), exposed.collect::<Vec<_>>());
    if let Some(warning) = operations::open_listeners_warning(&exposed) {
        tokio::spawn(warn_while_open(handle.clone(), warning));
    }
    services.answer(move |GetAccessReport { applied }| {
        let (handle, exposed) = (handle.clone(), exposed.clone());
        async move {
            handle.metadata_after(applied.saturating_sub(1)).await;
            Ok(AccessReport { exposed, clients: handle.shared.logins.anonymous.list(Clock.now().mono) })
        }
    });
}

async fn warn_while_open(handle: NodeHandle, warning: String) {
    if handle.knows_access_mode().await && handle.metadata().access.mode != AccessMode::Enforced {
        tracing::warn!("{warning}");
    }
}
