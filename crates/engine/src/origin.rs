//! Who asked, as long as somebody carries a request out.

use base::{GroupId, Mono, NodeId};
use coordinator::InTransaction;

/// Who is to be answered by whoever carries a request out.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Origin {
    /// A pending request of this node.
    Local(u64),
    /// Another node's.
    Remote {
        node: NodeId,
        id: u64,
        /// When that node stops waiting.
        deadline: Mono,
    },
}

impl Origin {
    /// Whether nobody waits any more; of this node's own requests that is known elsewhere.
    pub fn is_overdue(self, now: Mono) -> bool {
        matches!(self, Origin::Remote { deadline, .. } if deadline <= now)
    }
}

/// What the core asks of the cluster on its own behalf.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Internal {
    OpenSession,
    UpdateNode,
    VmReport,
    VmBarrier,
    VmLeases,
    GuestBarrier,
    CoordinatorBarrier {
        coordinator: GroupId,
        asked: Mono,
    },
    Publish {
        sequence: u64,
    },
    MembersTold(GroupId),
    DamageTold,
    EntryWanted,
    /// A coordinator is asked whether a partition belongs to a producer's transaction.
    Verified {
        group: GroupId,
        producer_id: i64,
        epoch: i16,
    },
    /// A partition is told that a transaction ends.
    EndTold {
        coordinator: GroupId,
        partition: GroupId,
        transaction: InTransaction,
    },
}
