//! `beam.ets` and `beam.ports`: tables and ports, with their owners.

use beam::{PortRank, Tables};
use ports::{BeamRequest, Ports};
use rpc::{Call, Column, Example, Method, OpError, Operation, human};
use schemars::JsonSchema;
use serde::Deserialize;

use super::holder::Attached;
use super::text;

const LIMIT_DEFAULT: u32 = 20;

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct TablesInput {
    /// The attached Erlang cluster. Needed if there are several.
    cluster: Option<String>,
    /// Only this Erlang node.
    node: Option<String>,
    /// How many to show; 20 by default.
    #[schemars(range(min = 1, max = beam::limits::TOP_MAX))]
    limit: Option<u32>,
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct PortsInput {
    /// The attached Erlang cluster. Needed if there are several.
    cluster: Option<String>,
    /// Only this Erlang node.
    node: Option<String>,
    /// How many to show; 20 by default.
    #[schemars(range(min = 1, max = beam::limits::TOP_MAX))]
    limit: Option<u32>,
    /// Which bytes to rank by.
    #[serde(default)]
    by: PortRank,
}

const TABLES: &[Column] = &[
    Column::plain("NODE", "/node"),
    Column::plain("TABLE", "/name"),
    Column::bytes("MEMORY", "/memory_bytes"),
    Column::plain("OBJECTS", "/objects"),
    Column::plain("TYPE", "/kind"),
    Column::plain("PID", "/owner"),
    Column::plain("OWNER", "/owner_name"),
];
const PORTS: &[Column] = &[
    Column::plain("NODE", "/node"),
    Column::plain("PORT", "/port"),
    Column::plain("DRIVER", "/driver"),
    Column::plain("LOCAL", "/local"),
    Column::plain("REMOTE", "/remote"),
    Column::bytes("INPUT", "/input_bytes"),
    Column::bytes("OUTPUT", "/output_bytes"),
    Column::bytes("QUEUE", "/queue_bytes"),
    Column::plain("PID", "/owner"),
    Column::plain("OWNER", "/owner_name"),
];

pub(super) fn tables() -> Operation<Ports> {
    let summary = "Show the largest ETS tables of all Erlang nodes";
    super::for_viewers(Operation::new("beam.ets", summary, (Method::Get, "/v1/beam/ets"), run_tables))
        .docs("The memory of a table does not include the shared binaries that it refers to. No object is read.")
        .examples(&[Example { command: "muster beam ets -n 5", says: "the five largest, with their owners" }])
        .aliases(&["tables"])
        .positional(&["cluster"])
        .short(&[("cluster", 'c'), ("limit", 'n')])
        .escaped_text(|it: Tables| {
            rpc::human::paragraphs([
                human::table_of(TABLES, &it.tables),
                format!(
                    "{} of {} tables; their memory is without binaries of more than 64 bytes",
                    it.tables.len(),
                    it.total
                ),
                text::silent(&it.silent),
            ])
        })
}

pub(super) fn ports() -> Operation<Ports> {
    let summary = "Rank the sockets and other ports of all Erlang nodes";
    super::for_viewers(Operation::new("beam.ports", summary, (Method::Get, "/v1/beam/ports"), run_ports))
        .docs("Sockets of the module `socket` are no ports, and are not listed.")
        .examples(&[Example { command: "muster beam ports --by queue", says: "the peers that read too slowly" }])
        .positional(&["cluster"])
        .short(&[("cluster", 'c'), ("limit", 'n')])
        .escaped_text(|it: beam::Ports| {
            rpc::human::paragraphs([
                human::table_of(PORTS, &it.ports),
                format!("{} of {} ports", it.ports.len(), it.total),
                text::silent(&it.silent),
            ])
        })
}

async fn run_tables(call: Call<Ports>, TablesInput { cluster, node, limit }: TablesInput) -> Result<Tables, OpError> {
    let request = BeamRequest::Tables { node, limit: limit.unwrap_or(LIMIT_DEFAULT) };
    Attached::view(&call, cluster.as_deref()).await?.ask(request).await
}

async fn run_ports(
    call: Call<Ports>,
    PortsInput { cluster, node, limit, by }: PortsInput,
) -> Result<beam::Ports, OpError> {
    let request = BeamRequest::Ports { node, by, limit: limit.unwrap_or(LIMIT_DEFAULT) };
    Attached::view(&call, cluster.as_deref()).await?.ask(request).await
}
