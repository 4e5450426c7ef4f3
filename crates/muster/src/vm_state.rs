//! The state of VMs on the command line, also against nodes of an older release.

use base::ErrorCode;
use frontends::render::Format;
use rpc::{OpError, Spec};
use serde_json::Value;

use crate::client::Client;
use crate::remote::show;
use crate::requests::{Request, VmWaitUntil};

/// How long `--wait` gives an update to stop the old guest, and the new one to become healthy.
const UPDATE_WITHIN_S: u64 = 600;

/// Carries out the `--wait` of an update or a rollback.
pub(crate) fn wait_after_update(client: &Client, spec: &Spec, input: &Value, format: Format) -> Result<(), OpError> {
    let name = input["name"].as_str().unwrap_or_default();
    let wait = |until| show(client, spec, &VmWaitUntil { name, until, timeout_s: UPDATE_WITHIN_S }.input(), format);
    match wait("stable") {
        // An older node does not know that state.
        Err(error) if error.code == ErrorCode::InvalidArgument => wait("running"),
        outcome => outcome,
    }
}

/// Gives the VMs in an older node's answer the `state` that tables show. Returns `None` for answers without VMs.
pub(crate) fn completed(operation: &str, answer: &Value) -> Option<Value> {
    let mut answer = matches!(operation, "vm.list" | "vm.inspect" | "cluster.status").then(|| answer.clone())?;
    let vms = match operation {
        "vm.inspect" => std::slice::from_mut(&mut answer),
        _ => answer.get_mut("vms")?.as_array_mut()?,
    };
    for vm in vms.iter_mut().filter_map(Value::as_object_mut) {
        let phase = vm.get("phase")?.clone();
        vm.entry("state").or_insert(phase);
    }
    Some(answer)
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn only_a_missing_state_is_taken_from_the_phase() {
        let listed = json!({ "vms": [{ "phase": "Running" }, { "phase": "Running", "state": "Unknown" }] });
        let vms = &completed("vm.list", &listed).unwrap()["vms"];
        assert_eq!([&vms[0]["state"], &vms[1]["state"]], ["Running", "Unknown"]);
    }
}
