//! Joins a cluster without running the node, so that a service can start as a member and never sees the token.

use runtime::{Registry, Supervisor};
use transport::{Identity, Transport};
use wire::NodeAddress;

use super::{member, peers_refused};
use crate::config::Config;
use crate::data_dir::DataDir;
use crate::error::NodeError;
use crate::formation;

/// Makes the data directory that of a new member; durable on return. Returns the addresses of the other members. The
/// node reports its final addresses and its hypervisor when it starts. Blocks.
///
/// # Errors
/// If the cluster refuses the token or cannot be reached. Repeating the call never admits a second node.
pub fn enroll(config: &Config) -> Result<Vec<NodeAddress>, NodeError> {
    crate::vms::check_kernel(config)?;
    crate::tasks::async_runtime()?.block_on(async {
        let data = DataDir::open(&config.data_dir)?;
        let identity = Identity::load_or_create(&data.identity())?;
        let supervisor = Supervisor::new(tokio::runtime::Handle::current());
        let bound = Transport::bind(config.transport(&identity), &supervisor, &Registry::new()).await;
        let (transport, _inboxes) = bound.map_err(|error| peers_refused(error, config))?;
        let listeners = (config.kafka_listen, config.api_listen);
        let me = member(config, &data, &transport, listeners, None)?;
        let record = formation::find_place(&data, config.join.as_ref(), &transport, &me).await;
        supervisor.shutdown(super::stop::TASKS_END).await;
        let members = record?.joined.into_iter().flat_map(|accepted| accepted.members);
        Ok(members.map(|member| member.address).filter(|address| address.endpoint != me.address.endpoint).collect())
    })
}
