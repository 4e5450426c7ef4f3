//! Coordinators of Kafka's consumer groups as pure state machines.
//!
//! - [`Groups`]: what is replicated: members, generations, assignments and committed offsets. Changed by [`GroupsCommand`]s
//!   from the log alone.
//! - [`Coordinator`]: what the leader of such a group of replicas knows besides: who is joining, who waits for an answer, when a
//!   session ends. It begins from the replicated state, so a stable group goes on after a failover.
//! - [`Gate`]: requests pass it first, and wait there while the node's tables may be too old for them.
//!
//! ```text
//!  GroupsRequest --> Coordinator::request --> Action::Propose --> (log) --> Groups::apply --> Coordinator::applied
//!                            |                                                                      |
//!                            +------------------------> Action::Answer <----------------------------+
//! ```
//!
//! Kafka's request types are unknown here; the rules are those of its `GroupCoordinatorService` and `GroupMetadataManager`.

mod assignor;
mod coordinator;
mod gate;
pub mod limits;
mod pattern;
mod request;
mod settings;
pub mod share;
mod state;
mod subscription;
mod transactions;
mod undecided;

pub use coordinator::{Action, Coordinator, Ticket, Token, Topics, View};
pub use gate::{Gate, GateAction};
pub use pattern::Pattern;
pub use request::*;
pub use settings::Settings;
pub use state::{
    Assignment, ClassicMember, CommittedOffset, ConsumerGroup, ConsumerGroupChanges, ConsumerMember, CurrentAssignment,
    GroupRecord, Groups, GroupsCommand, GroupsSnapshot, MemberChanges, MemberMetadata, MemberRecord,
    STATIC_MEMBER_AWAY, TopicOffsets, TopicPartitions,
};
pub use subscription::{assigned_partitions, encode_assignment, is_consumer_protocol};
pub use transactions::*;
