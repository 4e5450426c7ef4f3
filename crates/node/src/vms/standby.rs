//! Gets this node ready to take over the VMs of others. A failover has no time to download the guests' kernel.

use std::sync::Arc;
use std::time::Duration;

use compute::{ImageKind, VmPhase, VmRecord};
use runtime::TaskResult;
use vmm::Vmm;

use crate::error::NodeError;
use crate::handle::NodeHandle;
use crate::tasks;
use crate::vms::host::VmHost;

const RETRY_AFTER: Duration = Duration::from_secs(600);

pub(super) fn serve(host: &VmHost<'_>) -> Result<(), NodeError> {
    tasks::start(host.tree, "vms/standby", stand_by(host.handle.clone(), host.vmm.clone()))
}

async fn stand_by(handle: NodeHandle, vmm: Arc<Vmm>) -> TaskResult {
    let mut metadata = handle.metadata.clone();
    loop {
        let vms = metadata.borrow().vms.clone();
        if vms.values().any(may_need_kernel) && vmm.detect().await.is_ok() {
            let Err(error) = vmm.warm_up().await else { break };
            tracing::warn!(reason = runtime::error_chain(&error), "VMs that fail over to this node may not start");
            tokio::time::sleep(RETRY_AFTER).await;
        } else if metadata.wait_for(|metadata| !metadata.vms.ptr_eq(&vms)).await.is_err() {
            break;
        }
    }
    // A node ends when one of its tasks does.
    std::future::pending().await
}

fn may_need_kernel(vm: &VmRecord) -> bool {
    let image = vm.spec.options.as_ref().and_then(|options| options.image.as_ref());
    vm.is_fenced() && vm.phase == VmPhase::Running && image.is_none_or(|image| image.kind != ImageKind::System)
}
