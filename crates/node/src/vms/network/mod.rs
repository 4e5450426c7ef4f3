//! The daemon's part of guests' networks: it tells them which ports are muster's, answers for the names of VMs, and
//! carries packets between VMs. The rest runs in the shims (crate `guestnet`).

mod guard;
mod switch;

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::Arc;

use base::VmId;
use compute::{VmPhase, VmRecord};
use runtime::TaskResult;
use tokio::sync::watch;
use tokio_util::task::AbortOnDropHandle;

use self::guard::Survey;
use self::switch::Switch;
use crate::error::NodeError;
use crate::handle::NodeHandle;
use crate::tasks;
use crate::vms::host::VmHost;

pub(super) fn serve(host: &VmHost<'_>) -> Result<(), NodeError> {
    let (survey, switch) = (Survey::serve(host), Switch::serve(host));
    let attaching = attach_guests(host.handle.clone(), host.config.data_dir.join("vms"), survey, switch);
    tasks::start(host.tree, "vms/network", attaching)
}

/// Keeps a task for each guest with a network on this node, and the survey while there is any.
async fn attach_guests(handle: NodeHandle, vms: PathBuf, survey: Survey, switch: Arc<Switch>) -> TaskResult {
    let mut metadata = handle.metadata.clone();
    let (mut attached, mut surveying) = (BTreeMap::new(), None);
    let runs_here = |vm: &&VmRecord| {
        vm.spec.options.is_some()
            && vm.assignment.is_some_and(|assignment| assignment.node == handle.me())
            && !matches!(vm.phase, VmPhase::Stopped | VmPhase::Failed)
    };
    loop {
        let records = metadata.borrow().vms.clone();
        let here: BTreeSet<VmId> = records.values().filter(runs_here).map(|vm| vm.id).collect();
        attached.retain(|vm, _| here.contains(vm));
        surveying.take_if(|_| here.is_empty());
        for vm in here {
            let (guard, _) = surveying.get_or_insert_with(|| {
                let (results, guard) = watch::channel(None);
                (guard, spawn(survey.clone().run(results)))
            });
            attached
                .entry(vm)
                .or_insert_with(|| spawn(switch.clone().attach(vm, vms.join(vm.to_string()), guard.clone())));
        }
        if metadata.wait_for(|metadata| !metadata.vms.ptr_eq(&records)).await.is_err() {
            // The core has ended, and the node ends for that reason.
            return std::future::pending().await;
        }
    }
}

fn spawn(task: impl Future<Output = ()> + Send + 'static) -> AbortOnDropHandle<()> {
    AbortOnDropHandle::new(tokio::spawn(task))
}
