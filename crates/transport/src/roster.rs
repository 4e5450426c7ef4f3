//! Who may speak: the members, this node's own place among them, and the judgement of a hello. Pure.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::Arc;

use base::{ClusterId, ClusterVersion, EndpointId, ErrorCode, Incarnation, NodeId, RecoveryId, VersionRange};
use wire::{Hello, HelloAck, HelloPurpose, JoinRequest, NodeAddress, PROTOCOL_VERSION, PROTOCOL_VERSION_MIN, Refusal};

use crate::processes::Process;

/// The members, by what the network knows of them.
pub type Members = BTreeMap<EndpointId, (NodeId, NodeAddress)>;

/// Former members.
pub type Departed = BTreeSet<(EndpointId, NodeId)>;

/// This node's place in its cluster.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Local {
    /// The cluster.
    pub cluster: ClusterId,
    /// Of the cluster: raised by a recovery from a lost majority.
    pub cluster_incarnation: Incarnation,
    /// Which recovery that was, if there was one.
    pub recovery: Option<RecoveryId>,
    /// This node.
    pub node: NodeId,
    /// This process.
    pub incarnation: Incarnation,
    /// Where it works; see [`HelloPurpose::Member`].
    pub home: u64,
    /// The cluster versions that it can.
    pub versions: VersionRange,
}

impl Local {
    /// What this node says when it calls a member.
    pub(crate) fn hello(self) -> Hello {
        let Local { cluster, cluster_incarnation, recovery, node, incarnation, home, versions } = self;
        let home = Some(home);
        let purpose = HelloPurpose::Member { cluster, cluster_incarnation, node, incarnation, recovery, home };
        Hello { protocol: PROTOCOL_VERSION, purpose, versions }
    }

    /// What it answers when a member calls.
    pub(crate) fn welcome(self) -> HelloAck {
        HelloAck::Welcome { node: self.node, incarnation: self.incarnation, home: Some(self.home) }
    }
}

/// What is known of members and of this node.
#[derive(Debug, Default)]
pub struct Roster {
    pub local: Option<Local>,
    members: Arc<Members>,
    /// Former members; only the reason in a refusal depends on it.
    departed: Arc<Departed>,
    /// The active cluster version, as this node has applied it: who cannot work at it is not heard.
    pub cluster_version: ClusterVersion,
}

/// What becomes of a hello.
#[derive(Debug, PartialEq, Eq)]
pub enum Verdict {
    /// A member: go on.
    Member { node: NodeId, process: Process },
    /// Let the cluster decide.
    Join(Box<JoinRequest>),
    /// No.
    Refused(Refusal),
}

impl Roster {
    pub fn is_member(&self, endpoint: &EndpointId) -> bool {
        self.members.contains_key(endpoint)
    }

    /// An address proves nothing, so no right may depend on this.
    pub fn has_member_at(&self, address: SocketAddr) -> bool {
        let address = address.to_string();
        self.members.values().any(|(_, known)| known.direct.contains(&address))
    }

    pub fn member_count(&self) -> usize {
        self.members.len()
    }

    pub fn set_members(&mut self, members: Arc<Members>, departed: Arc<Departed>) {
        (self.members, self.departed) = (members, departed);
    }

    /// Judges a hello that came from `endpoint`, whose key the connection has proven.
    pub fn judge(&self, endpoint: EndpointId, hello: Hello) -> Verdict {
        if !(PROTOCOL_VERSION_MIN..=PROTOCOL_VERSION).contains(&hello.protocol) {
            let reason = format!(
                "it uses peer protocol {}, and this node supports {PROTOCOL_VERSION_MIN} to {PROTOCOL_VERSION}; \
                 run the same muster version on both, or upgrade one release at a time",
                hello.protocol
            );
            return refused(ErrorCode::UnsupportedVersion, reason);
        }
        let Some(local) = self.local else {
            let reason =
                "this node is starting, or is not a member of a cluster yet; try again, or use another node".to_owned();
            return refused(ErrorCode::FailedPrecondition, reason);
        };
        let verdict = match hello.purpose {
            HelloPurpose::Join(request) if request.cluster != local.cluster => {
                let reason = format!(
                    "the join token is for cluster {}, but this node belongs to cluster {}; create a token here",
                    request.cluster, local.cluster
                );
                return refused(ErrorCode::PermissionDenied, reason);
            }
            HelloPurpose::Join(request) => Verdict::Join(request),
            HelloPurpose::Member { cluster, cluster_incarnation, node, incarnation, recovery, home } => {
                let objection = self.objection(local, endpoint, (cluster, cluster_incarnation, recovery), node);
                if let Some((code, reason)) = objection {
                    return refused(code, reason);
                }
                Verdict::Member { node, process: Process { incarnation, home } }
            }
        };
        let Some(reason) = hello.versions.objection(self.cluster_version) else { return verdict };
        let active = Some(self.cluster_version);
        Verdict::Refused(Refusal { active, ..Refusal::new(ErrorCode::UnsupportedVersion, reason) })
    }

    /// Why somebody who says that it is a member is not heard.
    fn objection(
        &self,
        local: Local,
        endpoint: EndpointId,
        (cluster, incarnation, recovery): (ClusterId, Incarnation, Option<RecoveryId>),
        node: NodeId,
    ) -> Option<(ErrorCode, String)> {
        let denied = |reason| Some((ErrorCode::PermissionDenied, reason));
        if cluster != local.cluster {
            return denied(format!("it belongs to cluster {cluster}, and this node to cluster {}", local.cluster));
        }
        if incarnation < local.cluster_incarnation {
            let reason = format!(
                "it has incarnation {incarnation} of the cluster, which was recovered without it and is now \
                 incarnation {}; delete its data directory and let it join with a new token",
                local.cluster_incarnation
            );
            return Some((ErrorCode::StaleEpoch, reason));
        }
        if incarnation > local.cluster_incarnation {
            return denied(format!(
                "it has incarnation {incarnation} of the cluster, which was recovered without this node; this node \
                 still has incarnation {}",
                local.cluster_incarnation
            ));
        }
        // Whoever does not say joined with a release that did not know of it.
        if let (Some(theirs), Some(mine)) = (recovery, local.recovery)
            && theirs != mine
        {
            return denied(format!(
                "two nodes were recovered separately and became two clusters with the same id, both of incarnation \
                 {incarnation}: the other node belongs to recovery {theirs}, this node to recovery {mine}. Keep \
                 one of the two clusters; delete the data directories of all nodes of the other one, and let them \
                 join with a new token"
            ));
        }
        match self.members.get(&endpoint) {
            Some((known, _)) if *known == node => None,
            Some((known, _)) => denied(format!("it claims to be node {node}, but has the key of node {known}")),
            None if self.departed.contains(&(endpoint, node)) => {
                let reason =
                    format!("node {node} was removed from the cluster; to return, it must join with a new token");
                Some((ErrorCode::Expelled, reason))
            }
            None if self.may_have_joined_later(node) => Some((
                ErrorCode::FailedPrecondition,
                format!("node {node} is not in the list of members yet; the refusing node is starting or catching up"),
            )),
            None if self.members.values().any(|(known, _)| *known == node) => {
                denied(format!("node {node} is a member under another key; was its identity file replaced?"))
            }
            None => denied(format!("endpoint {endpoint} is not a member of this cluster; join it with a token first")),
        }
    }

    /// Ids rise with each join. A node starts with the members of its own join, and learns of later ones from the log.
    fn may_have_joined_later(&self, node: NodeId) -> bool {
        let members = self.members.values().map(|(known, _)| *known);
        members.chain(self.departed.iter().map(|(_, known)| *known)).all(|known| known < node)
    }
}

fn refused(code: ErrorCode, reason: String) -> Verdict {
    Verdict::Refused(Refusal::new(code, reason))
}

#[cfg(test)]
mod tests {
    use super::*;

    const CLUSTER: ClusterId = ClusterId([1; 16]);
    const FRIEND: EndpointId = EndpointId([2; 32]);
    const STRANGER: EndpointId = EndpointId([9; 32]);
    const RECOVERY: RecoveryId = RecoveryId([3; 16]);

    fn roster() -> Roster {
        let local = Some(Local {
            cluster: CLUSTER,
            cluster_incarnation: Incarnation(4),
            recovery: Some(RECOVERY),
            node: NodeId(1),
            incarnation: Incarnation(1),
            home: 1,
            versions: VersionRange::BINARY,
        });
        let members = Arc::new(BTreeMap::from([(FRIEND, (NodeId(2), NodeAddress::default()))]));
        Roster { local, members, ..Roster::default() }
    }

    fn member(cluster: ClusterId, cluster_incarnation: u64, node: u64) -> Hello {
        of_recovery(cluster, cluster_incarnation, node, Some(RECOVERY))
    }

    fn of_recovery(cluster: ClusterId, cluster_incarnation: u64, node: u64, recovery: Option<RecoveryId>) -> Hello {
        let (cluster_incarnation, incarnation) = (Incarnation(cluster_incarnation), Incarnation(7));
        let (node, home) = (NodeId(node), Some(2));
        let purpose = HelloPurpose::Member { cluster, cluster_incarnation, node, incarnation, recovery, home };
        Hello { protocol: PROTOCOL_VERSION, purpose, versions: VersionRange::default() }
    }

    fn join(cluster: ClusterId) -> Hello {
        let request = JoinRequest { cluster, token_id: 1, secret: [0; 32], member: wire::Member::default() };
        let purpose = HelloPurpose::Join(Box::new(request));
        Hello { protocol: PROTOCOL_VERSION, purpose, versions: VersionRange::default() }
    }

    #[track_caller]
    fn check_refused(roster: &Roster, from: EndpointId, hello: Hello, code: ErrorCode, word: &str) {
        match roster.judge(from, hello) {
            Verdict::Refused(refusal) => {
                assert_eq!(refusal.code, code);
                assert!(refusal.reason.contains(word), "{}", refusal.reason);
            }
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn a_node_that_is_starting_calls_no_member_a_stranger() {
        let mut roster = roster();
        check_refused(&roster, STRANGER, member(CLUSTER, 4, 3), ErrorCode::FailedPrecondition, "is starting");
        roster.set_members(Arc::default(), Arc::default());
        check_refused(&roster, FRIEND, member(CLUSTER, 4, 2), ErrorCode::FailedPrecondition, "is starting");
    }

    #[test]
    fn members_pass_and_everybody_else_is_told_why_not() {
        let mut roster = roster();
        let process = Process { incarnation: Incarnation(7), home: Some(2) };
        let welcome = Verdict::Member { node: NodeId(2), process };
        assert_eq!(roster.judge(FRIEND, member(CLUSTER, 4, 2)), welcome);
        let other = ClusterId([8; 16]);
        check_refused(&roster, FRIEND, member(other, 4, 2), ErrorCode::PermissionDenied, "belongs to cluster 0808");
        check_refused(&roster, FRIEND, member(CLUSTER, 3, 2), ErrorCode::StaleEpoch, "recovered without it");
        check_refused(&roster, FRIEND, member(CLUSTER, 5, 2), ErrorCode::PermissionDenied, "without this node");
        check_refused(&roster, FRIEND, member(CLUSTER, 4, 3), ErrorCode::PermissionDenied, "claims to be node 3");
        check_refused(&roster, STRANGER, member(CLUSTER, 4, 1), ErrorCode::PermissionDenied, "not a member");
        check_refused(&roster, STRANGER, member(CLUSTER, 4, 2), ErrorCode::PermissionDenied, "identity file replaced");
        for protocol in [0, PROTOCOL_VERSION + 1] {
            let hello = Hello { protocol, ..member(CLUSTER, 4, 2) };
            check_refused(&roster, FRIEND, hello, ErrorCode::UnsupportedVersion, "peer protocol");
        }
        let other = (STRANGER, (NodeId(5), NodeAddress::default()));
        roster.set_members(Arc::new([other].into()), Arc::new(BTreeSet::from([(FRIEND, NodeId(2))])));
        check_refused(&roster, FRIEND, member(CLUSTER, 4, 2), ErrorCode::Expelled, "was removed");
        check_refused(&roster, FRIEND, member(CLUSTER, 4, 3), ErrorCode::PermissionDenied, "not a member");
    }

    #[test]
    fn survivors_that_were_recovered_apart_refuse_each_other_whoever_they_are() {
        let mut roster = roster();
        let apart = |incarnation, node| of_recovery(CLUSTER, incarnation, node, Some(RecoveryId([4; 16])));
        for (from, node) in [(FRIEND, 2), (FRIEND, 3), (STRANGER, 9)] {
            check_refused(
                &roster,
                from,
                apart(4, node),
                ErrorCode::PermissionDenied,
                "two nodes were recovered separately",
            );
        }
        let both =
            format!("the other node belongs to recovery {}, this node to recovery {RECOVERY}", RecoveryId([4; 16]));
        check_refused(&roster, FRIEND, apart(4, 2), ErrorCode::PermissionDenied, &both);
        check_refused(&roster, FRIEND, apart(4, 2), ErrorCode::PermissionDenied, "delete the data directories");
        // What is of another incarnation is of another recovery, too, and there is more to be said of it.
        check_refused(&roster, FRIEND, apart(3, 2), ErrorCode::StaleEpoch, "recovered without it");
        check_refused(&roster, FRIEND, apart(5, 2), ErrorCode::PermissionDenied, "without this node");
        // A former member of before the recovery is not told to join again as if it had been removed.
        roster.set_members(Arc::default(), Arc::new(BTreeSet::from([(FRIEND, NodeId(2))])));
        check_refused(&roster, FRIEND, apart(4, 2), ErrorCode::PermissionDenied, "recovered separately");
    }

    #[test]
    fn who_does_not_say_of_which_recovery_it_is_is_judged_by_the_rest() {
        let mut roster = roster();
        let silent = || of_recovery(CLUSTER, 4, 2, None);
        assert!(matches!(roster.judge(FRIEND, silent()), Verdict::Member { .. }));
        let local = roster.local.expect("it was set");
        roster.local = Some(Local { recovery: None, ..local });
        assert!(matches!(roster.judge(FRIEND, silent()), Verdict::Member { .. }));
        assert!(matches!(roster.judge(FRIEND, member(CLUSTER, 4, 2)), Verdict::Member { .. }));
    }

    #[test]
    fn who_cannot_work_at_the_active_version_is_told_what_to_do() {
        let mut roster = roster();
        roster.cluster_version = ClusterVersion(2);
        for (from, hello) in [(FRIEND, member(CLUSTER, 4, 2)), (STRANGER, join(CLUSTER))] {
            check_refused(&roster, from, hello, ErrorCode::UnsupportedVersion, "can 1: upgrade muster there");
        }
        let versions = VersionRange { min: ClusterVersion(3), max: ClusterVersion(4) };
        let hello = Hello { versions, ..member(CLUSTER, 4, 2) };
        check_refused(&roster, FRIEND, hello, ErrorCode::UnsupportedVersion, "too new");
        let versions = VersionRange { min: ClusterVersion(1), max: ClusterVersion(2) };
        let hello = Hello { versions, ..member(CLUSTER, 4, 2) };
        assert!(matches!(roster.judge(FRIEND, hello), Verdict::Member { .. }));
    }

    #[test]
    fn only_joiners_of_this_cluster_reach_it_and_only_once_there_is_one() {
        assert!(matches!(roster().judge(STRANGER, join(CLUSTER)), Verdict::Join(_)));
        let foreign = join(ClusterId([8; 16]));
        check_refused(&roster(), STRANGER, foreign, ErrorCode::PermissionDenied, "token is for cluster 0808");
        let homeless = Roster::default();
        check_refused(&homeless, STRANGER, join(CLUSTER), ErrorCode::FailedPrecondition, "not a member of a cluster");
    }
}
