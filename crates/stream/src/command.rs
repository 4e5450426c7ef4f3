//! What stands in the log of a partition besides records. There is none below cluster version 3.

use bytes::Bytes;
use coordinator::{GroupsCommand, TransactionsCommand};
use minicbor::{Decode, Encode};

/// A decision of the leader that all replicas follow.
#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
pub enum PartitionCommand {
    /// Records below this offset are deleted.
    #[n(0)]
    StartAt(#[n(0)] i64),
    /// A change of the consumer groups that are coordinated here.
    #[n(1)]
    Groups(#[n(0)] GroupsCommand),
    /// Producers that wrote nothing from this offset on are forgotten.
    #[n(2)]
    ForgetProducers(#[n(0)] i64),
    /// A change of the transactions that are coordinated here.
    #[n(3)]
    Transactions(#[n(0)] TransactionsCommand),
    /// The records before this entry were written by this time, in milliseconds since 1970. From cluster version 4 on.
    #[n(4)]
    Date(#[n(0)] i64),
    /// A change of a share group that is coordinated here. From cluster version 4 on.
    #[n(5)]
    Share(#[n(0)] coordinator::share::ShareCommand),
    /// The new state of a mirror. From cluster version 5 on.
    #[n(6)]
    Mirror(#[n(0)] crate::mirror::MirrorState),
    /// A change of the records in the store. From cluster version 5 on.
    #[n(7)]
    Tier(#[n(0)] crate::tier::TierCommand),
    /// Promotes a mirror, and remembers at which offset. From cluster version 6 on.
    #[n(8)]
    Promote,
}

impl PartitionCommand {
    /// As an entry carries it.
    #[must_use]
    pub fn encode(&self) -> Bytes {
        wire::encode(self)
    }
}
