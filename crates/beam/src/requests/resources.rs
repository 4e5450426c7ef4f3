//! ETS tables and ports, with their owners. No content of either is read.

use std::cmp::Reverse;
use std::time::Duration;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::observe::reports;
use crate::limits::TOP_MAX;
use crate::protocol::deadline_in;
use crate::scripts::{Script, source};
use crate::term::{atom, integer};
use crate::{Cluster, Error, Silent};

/// The largest ETS tables of all nodes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Tables {
    /// Largest first.
    pub tables: Vec<Table>,
    /// Tables on the nodes that answered.
    pub total: u64,
    pub silent: Vec<Silent>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Table {
    pub node: String,
    pub name: String,
    /// The pid of the process with which it ends.
    pub owner: String,
    /// The name, label or initial call of that process.
    pub owner_name: String,
    /// `set`, `ordered_set`, `bag` or `duplicate_bag`.
    pub kind: String,
    pub protection: String,
    pub objects: u64,
    /// Without the shared binaries that it refers to.
    pub memory_bytes: u64,
}

/// The highest-ranking ports of all nodes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Ports {
    /// Highest first.
    pub ports: Vec<Port>,
    /// Ports on the nodes that answered.
    pub total: u64,
    pub silent: Vec<Silent>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Port {
    pub node: String,
    pub port: String,
    /// Such as `tcp_inet`, or a program without its arguments.
    pub driver: String,
    /// The pid of the process that it is connected to.
    pub owner: String,
    /// The name, label or initial call of that process.
    pub owner_name: String,
    /// The address of a socket.
    pub local: Option<String>,
    /// The address of its peer.
    pub remote: Option<String>,
    pub input_bytes: u64,
    pub output_bytes: u64,
    /// Output that waits for a slow peer.
    pub queue_bytes: u64,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum PortRank {
    #[default]
    Output,
    Input,
    Queue,
}

impl Cluster {
    /// # Errors
    /// If there is no such node. Nodes that do not answer are listed in the result.
    pub async fn tables(&self, node: Option<&str>, limit: u32, timeout: Duration) -> Result<Tables, Error> {
        let script =
            Script::scan(source!("name", "owner", "rank", "tables")).with("Limit", integer(limit.min(TOP_MAX)));
        let (parts, silent) = reports::<Tables>(self.ask_some(node, &script, deadline_in(timeout)).await?);
        let total = parts.iter().map(|part| part.total).fold(0, u64::saturating_add);
        let mut tables: Vec<_> = parts.into_iter().flat_map(|part| part.tables).collect();
        tables.sort_by_key(|table| Reverse(table.memory_bytes));
        tables.truncate(limit as usize);
        Ok(Tables { tables, total, silent })
    }

    /// # Errors
    /// Like [`Cluster::tables()`].
    pub async fn ports(&self, node: Option<&str>, by: PortRank, limit: u32, timeout: Duration) -> Result<Ports, Error> {
        let (item, value): (_, fn(&Port) -> u64) = match by {
            PortRank::Output => ("output", |port| port.output_bytes),
            PortRank::Input => ("input", |port| port.input_bytes),
            PortRank::Queue => ("queue_size", |port| port.queue_bytes),
        };
        let script = Script::scan(source!("name", "owner", "rank", "ports"))
            .with("Item", atom(item))
            .with("Limit", integer(limit.min(TOP_MAX)));
        let (parts, silent) = reports::<Ports>(self.ask_some(node, &script, deadline_in(timeout)).await?);
        let total = parts.iter().map(|part| part.total).fold(0, u64::saturating_add);
        let mut ports: Vec<_> = parts.into_iter().flat_map(|part| part.ports).collect();
        ports.sort_by_key(|port| Reverse(value(port)));
        ports.truncate(limit as usize);
        Ok(Ports { ports, total, silent })
    }
}
