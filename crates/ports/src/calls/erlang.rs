//! What the holder of an attachment is asked. Requests and results travel as JSON, the form that crate `beam` gives them.

use std::collections::BTreeMap;

use base::ErrorCode;
use beam::{Sample, Target, TopOptions, TreeOptions};
use metadata::BeamSettings;
use minicbor::{Decode, Encode};
use serde::{Deserialize, Serialize};

use crate::HostCall;

/// A result as JSON, or why the Erlang cluster gave none.
pub type BeamOutcome = Result<String, (ErrorCode, String)>;

/// What an Erlang cluster is asked.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum BeamRequest {
    Sample,
    Top(TopOptions),
    Tree(TreeOptions),
    Tables { node: Option<String>, limit: u32 },
    Ports { node: Option<String>, by: beam::PortRank, limit: u32 },
    Load(beam::LoadOptions),
    Inspect(Target),
    State(Target),
    Kill { target: Target, reason: Option<String> },
    Restart { target: Target, child: Option<String> },
    Suspend(Target),
    Resume(Target),
    Send { target: Target, message: String },
    Call { node: Option<String>, function: String, arguments: Vec<String> },
}

impl BeamRequest {
    pub fn only_reads(&self) -> bool {
        matches!(
            self,
            Self::Sample
                | Self::Top(_)
                | Self::Tree(_)
                | Self::Tables { .. }
                | Self::Ports { .. }
                | Self::Inspect(_)
                | Self::State(_)
        )
    }
}

/// A node that does not hold `cluster` in `epoch` does nothing, and answers `stale_epoch`.
#[derive(Encode, Decode)]
pub struct AskHolder {
    #[n(0)]
    pub cluster: String,
    #[n(1)]
    pub epoch: u64,
    /// A [`BeamRequest`].
    #[n(2)]
    pub request: String,
    #[n(3)]
    pub timeout_ms: u64,
    /// A repeat under the same key gets the first outcome.
    #[n(4)]
    pub once: Option<[u8; 16]>,
    /// The holder confirms its epoch with the leader first: it may have been paused, and replaced meanwhile.
    #[n(5)]
    pub fenced: bool,
}

impl HostCall for AskHolder {
    const SERVICE: &'static str = "beam.ask";
    type Answer = BeamOutcome;
}

/// The same with [`beam::TraceOptions`] as the request. The answers are a stream of events, of which the last is null.
#[derive(Encode, Decode)]
pub struct TraceOnHolder(#[n(0)] pub AskHolder);

impl HostCall for TraceOnHolder {
    const SERVICE: &'static str = "beam.trace";
    type Answer = BeamOutcome;
}

/// Takes one [`Sample`] of a cluster that is not attached yet.
#[derive(Encode, Decode)]
pub struct ProbeCluster {
    #[n(0)]
    pub cluster: String,
    #[n(1)]
    pub settings: BeamSettings,
    #[n(2)]
    pub timeout_ms: u64,
}

impl HostCall for ProbeCluster {
    const SERVICE: &'static str = "beam.probe";
    type Answer = BeamOutcome;
}

/// The nodes of a sample, and whether each answered.
#[must_use]
pub fn known_nodes(sample: &Sample) -> BTreeMap<String, bool> {
    let silent = sample.silent.iter().map(|silent| (silent.node.clone(), false));
    silent.chain(sample.nodes.iter().map(|node| (node.node.clone(), true))).collect()
}
