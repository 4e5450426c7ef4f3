//! The active cluster version: who can follow, when it rises, and what may not be done before.

use base::simulation::{Mark, Plant, mark, planted};
use base::{ClusterVersion, ErrorCode, VersionRange};
use itertools::Itertools;
use minicbor::{Decode, Encode};
use serde_json::json;

use crate::apply::{Applied, Context, Refusal, refuse};
use crate::{CommandEnvelope, CommandResult, Metadata, NodeRecord};

/// A command in the log that this node must not pass over and cannot carry out.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum CommandError {
    /// It is of a later version.
    #[error(
        "a command needs cluster version {needs}, and this node supports {can}: upgrade muster on this node. No \
         data is lost"
    )]
    Newer { needs: ClusterVersion, can: VersionRange },
    #[error("the command cannot be read: {0}")]
    Unreadable(#[from] wire::WireError),
}

/// What every version reads of a command.
#[derive(Encode, Decode)]
struct EnvelopeVersion {
    #[n(4)]
    version: ClusterVersion,
}

impl CommandEnvelope {
    /// Reads a command from the log, by a node that can `versions`.
    ///
    /// # Errors
    /// It is of a version that the node cannot, or damaged.
    pub fn read(bytes: &[u8], versions: VersionRange) -> Result<CommandEnvelope, CommandError> {
        // First the version alone: of the rest this node may not know the shape.
        let EnvelopeVersion { version } = wire::decode(bytes)?;
        if version > versions.max {
            return Err(CommandError::Newer { needs: version, can: versions });
        }
        Ok(wire::decode(bytes)?)
    }
}

impl Metadata {
    /// Members that cannot be in a cluster at `version`.
    pub fn unable(&self, version: ClusterVersion) -> impl Iterator<Item = &NodeRecord> + '_ {
        self.nodes.values().filter(move |node| !node.member.versions.contains(version))
    }

    /// The version that the cluster can rise to now: all members can it, and nobody holds it back.
    #[must_use]
    pub fn next_version(&self) -> Option<ClusterVersion> {
        let most = self.nodes.values().map(|node| node.member.versions.max);
        let all_can = if planted(Plant::VersionNotAwaited) { most.max() } else { most.min() }?;
        let next = self.version_hold.map_or(all_can, |hold| all_can.min(hold.max(self.cluster_version)));
        let able = planted(Plant::VersionNotAwaited) || self.unable(next).next().is_none();
        (next > self.cluster_version && able).then_some(next)
    }

    /// Why something that came with version `since` is not done yet, and who must be upgraded; `None`: it may be done.
    #[must_use]
    pub fn too_early(&self, since: ClusterVersion) -> Option<String> {
        if since <= self.cluster_version {
            return None;
        }
        let active = self.cluster_version;
        let old = names(self.unable(since));
        let wait = match (old.is_empty(), self.version_hold) {
            (false, _) => format!("upgrade muster on {old}"),
            (true, Some(hold)) if hold < since => {
                format!("an operator holds the cluster at {hold} (`muster cluster release`)")
            }
            (true, _) => "all nodes support it, so it is about to be activated: try again".to_owned(),
        };
        Some(format!("this needs cluster version {since}, the cluster is at {active}: {wait}"))
    }

    /// Refuses a node that does not support the active cluster version.
    pub(crate) fn check_versions(&self, versions: VersionRange) -> Result<(), Refusal> {
        let Some(objection) = versions.objection(self.cluster_version) else { return Ok(()) };
        mark(Mark::VersionRefused);
        refuse(ErrorCode::UnsupportedVersion, objection)
    }

    pub(crate) fn set_cluster_version(&mut self, context: Context, version: ClusterVersion) -> Applied {
        if version <= self.cluster_version {
            return Ok(CommandResult::Done);
        }
        let old = names(self.unable(version));
        if !old.is_empty() && !planted(Plant::VersionNotAwaited) {
            // A member came, or came back as an older one, since this was proposed.
            mark(Mark::VersionRaisedTooEarly);
            let message = format!("cluster version {version} has to wait for {old}");
            return refuse(ErrorCode::FailedPrecondition, message);
        }
        let from = std::mem::replace(&mut self.cluster_version, version);
        mark(Mark::VersionRaised);
        if (from..=version).contains(&ClusterVersion::V3) && from < ClusterVersion::V3 {
            self.bound_topics();
        }
        self.predates_balancing |= from < ClusterVersion::V5 && version >= ClusterVersion::V5;
        self.release_vm_leases(context);
        let event = json!({ "event": "cluster.version", "version": version.0, "from": from.0 });
        self.publish(context, "cluster", event);
        Ok(CommandResult::Done)
    }

    pub(crate) fn hold_version(&mut self, context: Context, at: Option<ClusterVersion>) -> Applied {
        if let Some(at) = at.filter(|at| *at < self.cluster_version) {
            let active = self.cluster_version;
            let message =
                format!("the cluster is at cluster version {active} already, and there is no way back to {at}");
            return refuse(ErrorCode::FailedPrecondition, message);
        }
        if self.version_hold != at {
            self.version_hold = at;
            let event = json!({ "event": "cluster.version_hold", "at": at.map(|at| at.0) });
            self.publish(context, "cluster", event);
        }
        Ok(CommandResult::Done)
    }
}

/// `n2 (can 1), n3 (can 1)`.
fn names<'a>(nodes: impl Iterator<Item = &'a NodeRecord>) -> String {
    nodes.map(|node| format!("{} (can {})", node.member.name, node.member.versions)).join(", ")
}
