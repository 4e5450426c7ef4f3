//! Asks the leader of `__meta` for the balancer's plan.

use std::collections::BTreeMap;

use base::{GroupId, NodeId};
use metadata::moves::Move;
use minicbor::{Decode, Encode};

use crate::HostCall;

#[derive(Clone, Copy, Encode, Decode)]
pub struct GetBalance;

impl HostCall for GetBalance {
    const SERVICE: &'static str = "balance.plan";
    type Answer = BalanceReport;
}

#[derive(Clone, Debug, Default, Encode, Decode)]
pub struct BalanceReport {
    #[n(0)]
    pub nodes: BTreeMap<NodeId, NodeShare>,
    /// The moves in progress, each with the bytes that have arrived.
    #[n(1)]
    pub moving: Vec<(GroupId, Move, u64)>,
    #[n(2)]
    pub planned: Vec<(GroupId, Move)>,
    /// Each line names something that holds moves back.
    #[n(3)]
    pub obstacles: Vec<String>,
}

/// The load of one node, without the replicas that are still being copied.
#[derive(Clone, Copy, Debug, Default, Encode, Decode)]
pub struct NodeShare {
    #[n(0)]
    pub replicas: u64,
    #[n(1)]
    pub leaders: u64,
    #[n(2)]
    pub bytes: u64,
    /// The bytes per second that are written to its replicas, and read from those that it is to lead.
    #[n(3)]
    pub traffic: u64,
    #[n(4)]
    pub disk_percent: Option<u64>,
}
