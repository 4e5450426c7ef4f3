//! Where consumer groups and transactions are coordinated: partitions of no topic, each with the state of some of them.

use base::limits::{ELASTIC_REPLICATION_FACTOR, TOPIC_PARTITIONS_MAX};
use base::{ErrorCode, GroupId};
use minicbor::{Decode, Encode};

use crate::apply::{Applied, Context, refuse};
use crate::{CommandResult, Metadata};

/// What a group of replicas coordinates.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Encode, Decode)]
#[cbor(index_only)]
pub enum CoordinatorKind {
    #[n(0)]
    ConsumerGroups,
    #[n(1)]
    Transactions,
}

impl CoordinatorKind {
    /// Takes the place of a topic's name. It has a space, which those cannot have.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        match self {
            CoordinatorKind::ConsumerGroups => "consumer groups",
            CoordinatorKind::Transactions => "transactional ids",
        }
    }
}

impl Metadata {
    /// The group of replicas that coordinates whatever has that name; `None` as long as there are no coordinators.
    #[must_use]
    pub fn coordinator(&self, kind: CoordinatorKind, name: &str) -> Option<GroupId> {
        self.coordinators.get(&kind)?.get(self.coordinator_number(kind, name)).copied()
    }

    /// The number that the coordinator of that name has, or will have.
    pub(crate) fn coordinator_number(&self, kind: CoordinatorKind, name: &str) -> usize {
        let count = self.coordinators.get(&kind).map_or(base::limits::COORDINATOR_PARTITIONS as usize, Vec::len);
        // Java's `String.hashCode`, as Kafka does it.
        let hash = name.encode_utf16().fold(0_u32, |hash, unit| hash.wrapping_mul(31).wrapping_add(unit.into()));
        let hash = hash.cast_signed().checked_abs().unwrap_or(0).unsigned_abs() as usize;
        hash % count.max(1)
    }

    pub(crate) fn create_coordinators(&mut self, context: Context, kind: CoordinatorKind, partitions: u32) -> Applied {
        if self.coordinators.contains_key(&kind) {
            return Ok(CommandResult::Done);
        }
        if !(1..=TOPIC_PARTITIONS_MAX).contains(&partitions) {
            return refuse(ErrorCode::InvalidArgument, format!("{partitions} partitions of coordinators"));
        }
        let factor = ELASTIC_REPLICATION_FACTOR.min(self.staying().count());
        let partition = |number| self.create_partition(context, (kind.as_str(), Some(kind)), number, factor);
        let groups = (0..partitions).map(partition).collect();
        self.coordinators.insert(kind, groups);
        Ok(CommandResult::Done)
    }
}
