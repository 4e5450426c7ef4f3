//! `vm.logs`: shows the console of a virtual machine. It is read from a topic, so the VM or its node may be gone.

use futures::StreamExt;
use ports::{ConsoleFrom, ConsoleLine, Ports, failure};
use rpc::{Call, Example, Limits, Method, OpError, Operation, READ_ERRORS, Scope, Typed};
use schemars::JsonSchema;
use serde::Deserialize;

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct Input {
    /// The VM's name; the VM may be deleted already.
    #[schemars(length(min = 1, max = 63))]
    name: String,
    /// Continue with new lines until the VM is deleted.
    #[serde(default)]
    follow: bool,
    /// Begin with this many of the last lines; by default with the oldest line.
    tail: Option<u32>,
}

pub(crate) fn operation() -> Operation<Ports> {
    Operation::streaming("vm.logs", "Show the console of a virtual machine", (Method::Get, "/v1/vms/{name}/logs"), run)
        .docs(
            "Reads the topic vm.NAME.console, which any Kafka client can read too. This works even if the node that ran the \
             VM is down, and after the VM was deleted, until a new VM of the same name is created.",
        )
        .examples(&[
            Example { command: "muster vm logs web", says: "the whole console" },
            Example { command: "muster vm logs -f --tail 20 web", says: "the last 20 lines, then new ones as they come" },
        ])
        .positional_names(&["name"])
        .scope(Scope::Owner)
        .errors(READ_ERRORS)
        .limits(Limits { concurrent: 256, ..Limits::default() })
        .short(&[("follow", 'f'), ("tail", 'n')])
        .aliases(&["log"])
        .text(text)
}

async fn run(call: Call<Ports>, input: Input) -> Result<Typed<ConsoleLine>, OpError> {
    metadata::valid_vm_name(&input.name).map_err(|reason| OpError::field("name", format!("is refused: {reason}")))?;
    let topic = metadata::console_topic(&input.name);
    let mut metadata = call.context.core.metadata();
    let follows_nothing = input.follow && metadata.vm(&input.name).is_none();
    if follows_nothing || !metadata.topics.contains_key(&topic) {
        // It may have been created through another node a moment ago.
        metadata = crate::common::latest(&call).await?;
        if let Some(of) = metadata.vm(&input.name).and_then(|vm| vm.spec.attempt()) {
            let error = OpError::not_found(format!("VM {} writes to the log of its job", input.name));
            return Err(error.hint(format!("see `muster job logs {} {}`", of.job, of.run)));
        }
        if !metadata.topics.contains_key(&topic) {
            return Err(crate::vm_lookup::missing(&metadata, &input.name));
        }
    }
    let from = input.tail.map_or(ConsoleFrom::Start, ConsoleFrom::Tail);
    // Nothing more comes from a VM that was deleted.
    let follow = metadata.vm(&input.name).map(|vm| vm.id).filter(|_| input.follow);
    let lines = call.context.console.read(&topic, from, follow, call.deadline).await.map_err(failure)?;
    Ok(lines.map(|line| line.map_err(failure)).boxed())
}

/// Replaces control characters: the guest is not trusted with the terminal.
pub(crate) fn text(item: ConsoleLine) -> String {
    let shown: String = item.line.chars().map(|c| if c.is_control() && c != '\t' { '\u{fffd}' } else { c }).collect();
    // An empty text would not be printed, but an empty line should be.
    if shown.is_empty() { " ".into() } else { shown }
}
