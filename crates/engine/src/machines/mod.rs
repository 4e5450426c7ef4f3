//! The state machines of `__meta` and of coordinators, as the replicas hold them. That of partitions is [`stream::Partition`].

pub(crate) mod coordinators;
mod state_budget;
mod subset;
mod tables;

pub(crate) use state_budget::StateBudget;
pub(crate) use subset::Subset;
pub(crate) use tables::Tables;
