//! This node's part in alerts: it reports on itself, and raises and clears them while it leads `__meta`.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use base::limits::{NODE_LOST_AFTER, REQUEST_DEADLINE_DEFAULT};
use base::{ClusterVersion, ErrorCode, GroupId, Millis};
use engine::{Reply, Request, RequestError, Target};
use metadata::Command;
use operations::limits::ALERT_DELAY;
use operations::{AlertWatch, GetCertificate, GetHealth, HealthReport, Hosts};
use runtime::{Clock, Supervisor};

use crate::config::Config;
use crate::error::NodeError;
use crate::handle::NodeHandle;
use crate::services::Services;

/// How often the nodes are asked while an alert waits to be raised or cleared.
const CHECKS_PER_DELAY: u64 = 6;
const CHECK_PAUSE_MIN: Millis = Millis(500);
/// How long the core may take to answer.
const CORE_WITHIN: Millis = Millis(3_000);

pub(crate) fn serve(
    handle: &NodeHandle,
    services: &Services,
    tree: &Supervisor,
    config: &Config,
) -> Result<(), NodeError> {
    let (node, hosts, data_dir) = (handle.clone(), services.clone(), Arc::<Path>::from(config.data_dir.as_path()));
    services.answer(move |GetHealth| report(node.clone(), hosts.clone(), data_dir.clone()));
    let delay = ALERT_DELAY.min(config.node_lost_after.unwrap_or(NODE_LOST_AFTER));
    crate::tasks::start(tree, "alerts", run(handle.clone(), services.clone(), delay))
}

/// Fails if the core does not answer: such a node is of no more use than one that is down.
async fn report(handle: NodeHandle, services: Services, data_dir: Arc<Path>) -> Result<HealthReport, RequestError> {
    let internal = |message: String| RequestError { code: ErrorCode::Internal, message, leader: None };
    let system_time = Some(Clock.system().wall);
    let deadline = Clock.now().mono.plus(CORE_WITHIN);
    let Reply::Status(status) = handle.request(Target::Here, deadline, Request::Status).await? else {
        return Err(internal("the node's core sent an unexpected answer".into()));
    };
    let certificate = <dyn Hosts>::call(&services, handle.me(), deadline, GetCertificate).await?.certificate;
    let space = tokio::task::spawn_blocking(move || rustix::fs::statvfs(&*data_dir)).await;
    let space = space.map_err(|error| internal(error.to_string()))?;
    let (disk_used_bytes, disk_free_bytes) = space.map_or((0, 0), |space| {
        (space.f_blocks.saturating_sub(space.f_bfree) * space.f_frsize, space.f_bavail * space.f_frsize)
    });
    Ok(HealthReport {
        disk_used_bytes,
        disk_free_bytes,
        disk_full: status.disk_full,
        certificate,
        system_time,
        damaged: status.groups.iter().filter(|view| view.lost.is_some()).map(|view| view.group).collect(),
        beam_problems: handle.views.beam.problems(),
    })
}

/// The term in which this node leads `__meta`, if it does and the cluster has alerts.
fn leading_term(handle: &NodeHandle) -> Option<u64> {
    let info = handle.leader(GroupId::META).filter(|info| info.leader == Some(handle.me()))?;
    (handle.metadata().cluster_version >= ClusterVersion::V3).then_some(info.term)
}

async fn run(handle: NodeHandle, services: Services, delay: Millis) -> Result<(), String> {
    let pause = Duration::from_millis((delay.0 / CHECKS_PER_DELAY).max(CHECK_PAUSE_MIN.0));
    loop {
        tokio::time::sleep(pause).await;
        let Some(term) = leading_term(&handle) else { continue };
        let mut watch = AlertWatch::new(delay);
        while leading_term(&handle) == Some(term) {
            for change in watch.check(&services, &handle.metadata(), Clock.now()).await {
                // A leader that was cut off meanwhile has found everybody silent.
                if leading_term(&handle) != Some(term) {
                    break;
                }
                let deadline = Clock.now().mono.plus(REQUEST_DEADLINE_DEFAULT);
                let request = Request::Command(Command::ChangeAlert { change });
                if let Err(error) = handle.request(Target::Here, deadline, request).await {
                    tracing::warn!(reason = error.message, "cannot record an alert; trying again");
                }
            }
            tokio::time::sleep(pause).await;
        }
    }
}
