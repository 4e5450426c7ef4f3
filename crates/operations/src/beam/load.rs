//! `beam.load`: loads a compiled module on chosen nodes.

use beam::limits::MODULE_BYTES_MAX;
use beam::{LoadOptions, Loaded};
use data_encoding::{BASE64, HEXLOWER};
use ports::{BeamRequest, Ports};
use rpc::{Call, Column, Example, Guard, Local, Method, OpError, Operation, Permission, human};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

use super::holder::Attached;
use crate::common::not_valid;

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct Input {
    /// A compiled module, such as `cart.beam`. The API takes its content in base64.
    file: String,
    /// An Erlang node to load it on. May be repeated.
    #[serde(default)]
    #[schemars(length(max = beam::limits::NODES_MAX))]
    node: Vec<String>,
    /// Load it on all Erlang nodes.
    #[serde(default)]
    all: bool,
    /// Kill the processes that still run the module's version before the last, instead of refusing.
    #[serde(default)]
    purge: bool,
    /// The attached Erlang cluster. Needed if there are several.
    cluster: Option<String>,
}

#[derive(Serialize, JsonSchema)]
struct Output {
    loaded: Vec<Loaded>,
}

const COLUMNS: &[Column] =
    &[Column::plain("NODE", "/node"), Column::plain("MODULE", "/module"), Column::plain("OUTCOME", "/outcome")];

pub(super) fn operation() -> Operation<Ports> {
    let summary = "Load a compiled module on Erlang nodes";
    super::for_operators(Operation::new("beam.load", summary, (Method::Post, "/v1/beam/load"), run))
.docs("Nothing is loaded unless all chosen nodes accept the module. It lasts until a node restarts, and no `code_change` \
             is called. The audit trail records the module, the file's SHA-256 and the nodes.")
.examples(&[Example { command: "muster beam load cart.beam --node shop@10.0.0.5", says: "try a fix on one node" }])
.permission(Permission::Admin).guard(Guard::Everything).carries_records().audited(&["cluster", "node", "all", "purge"])
.positional(&["file"]).local(&[("file", Local::Binary)]).table("/loaded", COLUMNS, "no nodes")
}

async fn run(call: Call<Ports>, input: Input) -> Result<Output, OpError> {
    if input.all != input.node.is_empty() {
        return Err(OpError::field("node", "or `all` is required, but not both"));
    }
    let code = BASE64.decode(input.file.as_bytes()).map_err(|error| not_valid("file", error))?;
    if code.len() > MODULE_BYTES_MAX {
        return Err(OpError::field("file", format!("is larger than {}", human::bytes(MODULE_BYTES_MAX))));
    }
    call.resolved("sha256", &HEXLOWER.encode(&Sha256::digest(&code)));
    let request = BeamRequest::Load(LoadOptions { code: BASE64.encode(&code), nodes: input.node, purge: input.purge });
    let loaded: Vec<Loaded> = Attached::operate(&call, input.cluster.as_deref()).await?.ask(request).await?;
    call.resolved("module", loaded.first().map_or("", |it| &it.module));
    call.resolved("node", &loaded.iter().map(|it| it.node.as_str()).collect::<Vec<_>>().join(","));
    Ok(Output { loaded })
}
