//! `console.write`: type on a serial console.

use ports::{Ports, failure};
use records::Encoding;
use rpc::{Call, Example, Idempotency, Method, OpError, Operation};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct Input {
    /// The VM.
    #[schemars(length(min = 1, max = 63))]
    name: String,
    /// What to type.
    #[schemars(length(max = 8_192))]
    data: String,
    /// How the data is written. Text loses what is not UTF-8.
    #[serde(default)]
    encoding: Encoding,
}

#[derive(Serialize, JsonSchema)]
struct Output {
    /// How many bytes were typed.
    bytes: usize,
}

pub(super) fn operation() -> Operation<Ports> {
    let route = (Method::Post, "/v1/vms/{name}/console");
    Operation::new("console.write", "Type on a serial console", route, run)
        .docs("The first line starts a root shell, unless the guest is a whole system with a login of its own.")
        .examples(&[Example { command: "muster console write web Cg== --encoding base64", says: "press Enter" }])
        .idempotency(Idempotency::Keyed)
        .positional(&["name", "data"])
}

async fn run(call: Call<Ports>, input: Input) -> Result<Output, OpError> {
    let keys = input.encoding.decode("data", input.data)?;
    let bytes = keys.len();
    let (node, vm) = super::enter(&call, &input.name).await?;
    call.context.hosts.call(node, call.deadline, ports::WriteConsole { vm, keys }).await.map_err(failure)?;
    Ok(Output { bytes })
}
