//! `node.addresses`: where else the cluster's API can be reached.

use ports::Ports;
use rpc::{Call, Example, Guard, Method, NoInput, OpError, Operation};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct Addresses {
    /// The cluster's id, in hexadecimal.
    pub cluster: String,
    /// The API of each member, as `HOST:PORT`.
    pub apis: Vec<String>,
    /// The names of the members, in the same order; empty for a login without a role.
    #[serde(default)]
    pub names: Vec<String>,
}

pub(crate) fn operation() -> Operation<Ports> {
    Operation::new("node.addresses", "List the API addresses of all nodes", (Method::Get, "/v1/addresses"), run)
        .docs("Asks no other node. The command line remembers these addresses, and uses them when its node is down.")
        .examples(&[Example { command: "muster node addresses", says: "one address on each line" }])
        .guard(Guard::Login)
        .escaped_text(|it: Addresses| it.apis.join("\n"))
}

async fn run(call: Call<Ports>, _: NoInput) -> Result<Addresses, OpError> {
    let metadata = call.context.core.metadata();
    let (names, apis) =
        metadata.nodes.values().map(|node| (node.member.name.clone(), node.member.address.api.clone())).unzip();
    let names = if call.principal.may_somewhere(auth::Role::Viewer) { names } else { Vec::new() };
    Ok(Addresses { cluster: metadata.cluster.to_string(), apis, names })
}
