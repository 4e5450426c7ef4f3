//! `vm.inspect`: everything the cluster knows about one virtual machine.

use ports::{Confinement, Ports};
use rpc::{Call, Cell, Column, Example, Human, Method, OpError, Operation};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::settings_view::SettingsView;
use super::{VmView, confinement};
use crate::listing::ReadInput;

#[derive(Deserialize, JsonSchema)]
struct Input {
    /// The VM.
    #[schemars(length(min = 1, max = 63))]
    name: String,
    #[serde(flatten)]
    state: ReadInput,
}

#[derive(Serialize, Deserialize, JsonSchema)]
pub struct Output {
    #[serde(flatten)]
    pub vm: VmView,
    /// Null for a VM that was created before cluster version 3.
    pub settings: Option<SettingsView>,
    /// What is in force on its host. Null if it does not run, or the host did not answer.
    host: Option<Confinement>,
    /// Why the host did not answer.
    host_error: Option<String>,
}

const LINES: &[Column] = &[
    Column::plain("name", "/name"),
    Column::plain("id", "/id"),
    Column::plain("phase", "/state"),
    Column::duration("in phase for", "/phase_ms"),
    Column::plain("reason", "/reason"),
    Column::plain("paused", "/host/paused"),
    Column::plain("health", "/health"),
    Column::plain("exit code", "/exit_code"),
    Column::plain("exit reason", "/exit_reason"),
    Column::plain("desired", "/desired"),
    Column::plain("node", "/node"),
    Column::plain("pinned to", "/pinned_to"),
    Column::plain("placement", "/placement"),
    Column::plain("last move", "/last_move/summary"),
    Column::plain("failover", "/failover"),
    Column::plain("epoch", "/epoch"),
    Column::plain("incarnation", "/incarnation"),
    Column::plain("restarts", "/restarts"),
    Column::plain("cpus", "/cpus"),
    Column { title: "memory", pointer: "/memory_mib", cell: Cell::Mebibytes },
    Column::plain("image", "/image"),
    Column::plain("digest", "/settings/image_digest"),
    Column::plain("entrypoint", "/settings/entrypoint"),
    Column::plain("command", "/settings/command_line"),
    Column::plain("environment", "/settings/env"),
    Column::plain("files", "/settings/files"),
    Column::plain("secrets", "/settings/secret"),
    Column::plain("user", "/settings/user"),
    Column::plain("workdir", "/settings/workdir"),
    Column::plain("stop signal", "/settings/stop_signal"),
    Column::plain("stop grace", "/settings/stop_grace"),
    Column::plain("host name", "/settings/hostname"),
    Column::plain("PID 1", "/settings/pid_1"),
    Column::plain("health check", "/settings/health_check"),
    Column::plain("restart", "/settings/restart"),
    Column::plain("node label", "/settings/node_label"),
    Column::plain("spread", "/settings/spread"),
    Column::plain("publish", "/settings/publish"),
    Column::plain("egress", "/settings/egress"),
    Column::plain("role", "/settings/role"),
    Column::plain("volume", "/settings/volume"),
    Column::plain("folder", "/settings/folder"),
    Column::plain("extra hosts", "/settings/add_host"),
    Column::plain("keep root", "/settings/keep_root"),
    Column::plain("root size", "/settings/root_size"),
    Column::plain("cpu percent", "/settings/cpu_percent"),
    Column::plain("io rate", "/settings/io_rate"),
    Column::plain("iops", "/settings/iops"),
    Column::plain("cloud init", "/settings/cloud_init"),
    Column::plain("owner", "/settings/owner"),
    Column::plain("cgroup", "/host/limits/cgroup/detail"),
    Column::plain("cpu limit", "/host/limits/cpu/detail"),
    Column::plain("memory limit", "/host/limits/memory/detail"),
    Column::plain("io limit", "/host/limits/io/detail"),
    Column::plain("host user", "/host/limits/user/detail"),
    Column::plain("sandbox", "/host/limits/sandbox/detail"),
    Column::plain("host error", "/host_error"),
    Column::plain("console topic", "/console_topic"),
    Column::duration("age", "/age_ms"),
];

pub(crate) fn operation() -> Operation<Ports> {
    Operation::new("vm.inspect", "Show one virtual machine", (Method::Get, "/v1/vms/{name}"), run)
        .docs("Shows the VM's settings, its node and why it was chosen, its phase with the reason, and its limits.")
        .examples(&[Example { command: "muster vm inspect web", says: "show everything about web" }])
        .positional_names(&["name"])
        .reads_state()
        .aliases(&["show", "describe"])
        .human(Human::Record(LINES))
}

async fn run(call: Call<Ports>, input: Input) -> Result<Output, OpError> {
    let metadata = input.state.read(&call).await?;
    let vm = crate::vm_lookup::find(&metadata, &input.name)?;
    let settings = vm.spec.options.as_deref().cloned().map(SettingsView::new);
    let (host, host_error) =
        confinement::ask(&call, vm).await.map_or_else(|error| (None, Some(error.message)), |host| (host, None));
    Ok(Output { vm: super::current_view(&call, &metadata, vm).await, settings, host, host_error })
}
