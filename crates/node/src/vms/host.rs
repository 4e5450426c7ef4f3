//! The parts of a node that the services for VMs work with.

use std::sync::Arc;

use vmm::Vmm;
use workers::Services;

use crate::config::Config;
use crate::handle::NodeHandle;

pub(crate) struct VmHost<'a> {
    pub handle: &'a NodeHandle,
    pub vmm: &'a Arc<Vmm>,
    pub balancer: &'a Arc<crate::apps::Balancer>,
    pub services: &'a Services,
    pub tree: &'a runtime::Supervisor,
    pub config: &'a Config,
    pub io_threads: runtime::IoThreads,
    /// The ports on which this node listens for clients.
    pub ports: std::collections::BTreeSet<u16>,
}
