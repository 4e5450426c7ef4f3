//! Has a host save one of its guests, for a template or a suspension.

use base::{ClusterVersion, ErrorCode, Millis};
use compute::VmRecord;
use futures::StreamExt;
use futures::stream::{iter, once};
use metadata::Metadata;
use ports::{Ports, SaveVm, node_name};
use rpc::{Call, OpError, Typed, human};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::common::{latest, notes_text};

const SAVED_WITHIN: Millis = Millis(3_600_000);

/// A step in saving a VM.
#[derive(Serialize, Deserialize, JsonSchema)]
pub(crate) struct Progress {
    step: String,
    done: bool,
    warning: Option<String>,
}

pub(crate) fn save(
    call: Call<Ports>,
    metadata: &Metadata,
    vm: &VmRecord,
    template: Option<String>,
) -> Result<Typed<Progress>, OpError> {
    if let Some(reason) = metadata.too_early(ClusterVersion::V4) {
        return Err(OpError::new(ErrorCode::UnsupportedVersion, reason));
    }
    let name = vm.name.clone();
    let step = template.as_ref().map_or(format!("vm {name} is suspended"), |template| {
        format!("template {template} is created; try `muster run --template {template}`")
    });
    if template.is_none() && vm.suspended().is_some() && vm.desired == compute::VmDesired::Stopped {
        return Ok(iter([Ok(Progress { step, done: true, warning: None })]).boxed());
    }
    let Some(node) = vm.reporting_node().filter(|_| vm.unsavable().is_none()) else {
        return Err(OpError::failed_precondition(format!(
            "VM {name} cannot be saved: {}",
            vm.unsavable().unwrap_or_default()
        )));
    };
    let saving = format!(
        "saving {} of memory and the disks on {}",
        human::mebibytes(vm.spec.memory_mib),
        node_name(metadata, node)
    );
    let request = SaveVm { guest: vm.start_id(), template };
    let saved = async move {
        let mut call = call;
        call.deadline = call.clock.now().mono.plus(SAVED_WITHIN);
        let answer = call.context.hosts.call(node, call.deadline, request).await;
        let warning =
            answer.map_err(|error| OpError::new(error.code, format!("cannot save VM {name}: {}", error.message)))?;
        latest(&call).await?;
        Ok(Progress {
            step,
            done: true,
            warning: warning.map(|reason| format!("it has no second copy yet ({reason}); muster keeps trying")),
        })
    };
    Ok(iter([Ok(Progress { step: saving, done: false, warning: None })]).chain(once(saved)).boxed())
}

pub(crate) fn text(progress: Progress) -> String {
    human::one_line(&progress.step) + &notes_text(progress.warning.as_slice())
}
