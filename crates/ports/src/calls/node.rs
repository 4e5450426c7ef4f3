//! Questions about a node itself.

use std::collections::BTreeMap;

use base::NodeId;
use minicbor::{Decode, Encode};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::HostCall;

/// Asks a node for its metrics, in Prometheus' text format.
#[derive(Encode, Decode)]
pub struct GetMetrics {
    /// How many Raft groups get series of their own.
    #[n(0)]
    pub groups_max: u32,
    /// Send only the main families. Released nodes ignore this.
    #[n(1)]
    pub is_summary: Option<bool>,
}

impl HostCall for GetMetrics {
    const SERVICE: &'static str = "metrics";
    const IS_QUESTION: bool = true;
    type Answer = String;
}

/// Asks a node for its [`NodeReport`].
#[derive(Encode, Decode)]
pub struct GetNodeReport;

impl HostCall for GetNodeReport {
    const SERVICE: &'static str = "node.report";
    const IS_QUESTION: bool = true;
    type Answer = NodeReport;
}

#[derive(Encode, Decode, Serialize, Deserialize, JsonSchema)]
pub struct NodeReport {
    /// Texts by name: `settings.toml`, `host.txt`, `metrics.txt` and `node.log`.
    #[n(0)]
    pub files: BTreeMap<String, String>,
}

/// Asks a node for its [`Outgoing`] settings.
#[derive(Encode, Decode)]
pub struct GetOutgoing;

impl HostCall for GetOutgoing {
    const SERVICE: &'static str = "node.outgoing";
    const IS_QUESTION: bool = true;
    type Answer = Outgoing;
}

/// How a node calls other servers.
#[derive(Default, Encode, Decode, Serialize, Deserialize, JsonSchema)]
pub struct Outgoing {
    /// The proxy's URL for plain HTTP. Only an admin sees its login.
    #[n(0)]
    pub http_proxy: Option<String>,
    /// The same for HTTPS.
    #[n(1)]
    pub https_proxy: Option<String>,
    /// The hosts, domains and networks that are called directly, with commas between them.
    #[n(2)]
    pub no_proxy: String,
    /// The certificates that its host trusts, in PEM.
    #[n(3)]
    pub authorities: String,
}

/// Asks a node how it sends bulk data to the nodes that it is connected to.
#[derive(Encode, Decode)]
pub struct GetPeerPaths;

/// For each of them, why over QUIC; `None` if over TCP.
pub type PeerPaths = BTreeMap<NodeId, Option<String>>;

impl HostCall for GetPeerPaths {
    const SERVICE: &'static str = "peers/paths";
    const IS_QUESTION: bool = true;
    type Answer = PeerPaths;
}

/// Asks a node which ports of an app it cannot open, and why.
#[derive(Encode, Decode)]
pub struct GetPortProblems(#[n(0)] pub String);

impl HostCall for GetPortProblems {
    const SERVICE: &'static str = "apps/ports";
    const IS_QUESTION: bool = true;
    type Answer = BTreeMap<u16, String>;
}
