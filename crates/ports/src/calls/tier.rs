//! Asks a node about the store of tiered topics.

use std::collections::BTreeMap;

use base::GroupId;
use metadata::tiers::TierStore;
use minicbor::{Decode, Encode};

use crate::HostCall;

/// Has a node write, read, list and delete a file in a store. It answers with the store's id.
#[derive(Clone, Encode, Decode)]
pub struct ProbeTierStore {
    #[n(0)]
    pub store: TierStore,
    /// The node may write the store's file with its id: a new one while the store can be replaced, and otherwise the known one.
    #[n(1)]
    pub sets_up: bool,
}

impl HostCall for ProbeTierStore {
    const SERVICE: &'static str = "tier.probe";
    const IS_QUESTION: bool = true;
    type Answer = u64;
}

#[derive(Clone, Copy, Encode, Decode)]
pub struct GetTierReport;

impl HostCall for GetTierReport {
    const SERVICE: &'static str = "tier.report";
    const IS_QUESTION: bool = true;
    type Answer = TierReport;
}

/// The counters are totals since the node's start.
#[derive(Clone, PartialEq, Eq, Debug, Default, Encode, Decode)]
pub struct TierReport {
    /// One of the reasons why the node cannot upload, read or delete objects now.
    #[n(0)]
    pub problem: Option<String>,
    /// The first missing or altered object of some partitions that the node leads.
    #[n(1)]
    pub losses: BTreeMap<GroupId, String>,
    #[n(2)]
    pub uploaded_bytes: u64,
    #[n(3)]
    pub downloaded_bytes: u64,
    #[n(4)]
    pub deleted_objects: u64,
    /// The bytes that wait for their upload in the partitions that the node leads.
    #[n(5)]
    pub pending_bytes: u64,
    /// This object shows that the node runs on an old copy of its data directory.
    #[n(6)]
    pub newer_object: Option<String>,
}
