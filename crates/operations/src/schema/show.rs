//! `schema.show`: one version of a subject.

use ports::Ports;
use rpc::{Call, Example, Method, OpError, Operation};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::listing::ReadInput;

#[derive(Deserialize, JsonSchema)]
struct Input {
    /// The subject, such as `orders-value`.
    #[schemars(length(min = 1, max = 500))]
    subject: String,
    /// The version to show instead of the latest.
    #[schemars(range(min = 1))]
    at: Option<u32>,
    #[serde(flatten)]
    state: ReadInput,
}

#[derive(Serialize, Deserialize, JsonSchema)]
struct Output {
    version: u32,
    /// The id that records carry.
    id: u32,
    /// `AVRO`, `JSON` or `PROTOBUF`.
    schema_type: String,
    schema: String,
    /// All versions of the subject.
    versions: Vec<u32>,
}

pub(crate) fn operation() -> Operation<Ports> {
    Operation::new("schema.show", "Show the schema of a subject", (Method::Get, "/v1/schemas/{subject}"), run)
        .docs("Prints the text of the schema. The JSON output also has its id and the subject's other versions.")
        .examples(&[
            Example { command: "muster schema show orders-value", says: "the latest version" },
            Example { command: "muster schema show orders-value --at 1", says: "the first one" },
        ])
        .positional_names(&["subject"])
        .reads_state()
        .text(text)
}

/// Comments in a schema can hold control characters, which must not reach a terminal.
fn text(output: Output) -> String {
    output.schema.trim_end().replace(|c: char| c.is_control() && !"\n\t".contains(c), "")
}

async fn run(call: Call<Ports>, input: Input) -> Result<Output, OpError> {
    let store = &input.state.read(&call).await?.schemas;
    let versions: Vec<_> =
        store.subjects.get(&input.subject).into_iter().flat_map(|found| found.listed(false)).collect();
    let Some(&(version, found)) = versions.iter().rfind(|(number, _)| input.at.is_none_or(|at| at == *number)) else {
        let version = input.at.map(|at| format!(" with a version {at}")).unwrap_or_default();
        let error = OpError::not_found(format!("there is no subject {:?}{version}", input.subject));
        return Err(error.hint("`muster schema list` shows all subjects"));
    };
    let (schema, versions) = (&store.schemas[&found.id], versions.iter().map(|(number, _)| *number).collect());
    Ok(Output {
        version,
        id: found.id,
        schema_type: schema.format.name().into(),
        schema: schema.text.clone(),
        versions,
    })
}
