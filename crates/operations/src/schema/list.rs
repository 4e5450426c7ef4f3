//! `schema.list`: the subjects of the schema registry.

use ports::Ports;
use rpc::{Call, Column, Example, Guard, Method, OpError, Operation};
use schemars::JsonSchema;
use serde::Serialize;

use crate::listing::ListInput;

#[derive(Serialize, JsonSchema)]
struct Output {
    subjects: Vec<SubjectView>,
    /// Pass this as `after` to get the next subjects; null at the end of the list.
    next: Option<String>,
}

#[derive(Serialize, JsonSchema)]
struct SubjectView {
    name: String,
    /// Its latest version.
    version: u32,
    /// The id of that version's schema.
    id: u32,
    /// `AVRO`, `JSON` or `PROTOBUF`.
    schema_type: &'static str,
    /// The compatibility level in effect, such as `BACKWARD`.
    compatibility: &'static str,
    /// The mode in effect, such as `READWRITE`.
    mode: &'static str,
}

const COLUMNS: &[Column] = &[
    Column::plain("SUBJECT", "/name"),
    Column::plain("VERSION", "/version"),
    Column::plain("ID", "/id"),
    Column::plain("TYPE", "/schema_type"),
    Column::plain("COMPATIBILITY", "/compatibility"),
    Column::plain("MODE", "/mode"),
];

pub(crate) fn operation() -> Operation<Ports> {
    Operation::new("schema.list", "List the subjects of the schema registry", (Method::Get, "/v1/schemas"), run)
        .docs("Each subject is shown with its latest version. Soft-deleted versions are left out.")
        .examples(&[Example { command: "muster schema list", says: "all subjects" }])
        .guard(Guard::Handler)
        .reads_state()
        .pages("subjects", "name")
        .aliases(&["ls"])
        .table("/subjects", COLUMNS, "no schemas")
}

async fn run(call: Call<Ports>, input: ListInput) -> Result<Output, OpError> {
    let store = &input.read(&call).await?.schemas;
    let (subjects, next) = input.page(
        store.subjects.range(input.range()),
        |name| call.principal.sees(name),
        |name, subject| {
            let (version, latest) = subject.listed(false).next_back()?;
            Some(SubjectView {
                name: name.clone(),
                version,
                id: latest.id,
                schema_type: store.schemas[&latest.id].format.name(),
                compatibility: store.level(Some(name)).name(),
                mode: store.mode(Some(name)).name(),
            })
        },
    );
    Ok(Output { subjects, next })
}
