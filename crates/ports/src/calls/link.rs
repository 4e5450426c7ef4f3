//! What the workers of links know.

use std::collections::BTreeMap;

use metadata::links::LinkSpec;
use minicbor::{Decode, Encode};

use crate::HostCall;

/// Tries a link's settings.
#[derive(Encode, Decode)]
pub struct ProbeSource(#[n(0)] pub LinkSpec);

impl HostCall for ProbeSource {
    const SERVICE: &'static str = "link.probe";
    type Answer = ProbedSource;
}

#[derive(Encode, Decode)]
pub struct ProbedSource {
    #[n(0)]
    pub cluster: String,
    /// The link selects these.
    #[n(1)]
    pub topics: Vec<String>,
}

/// Asks for the lag of each link. Only the leader of `__meta` has measured any.
#[derive(Encode, Decode)]
pub struct GetLinkLags;

impl HostCall for GetLinkLags {
    const SERVICE: &'static str = "link.lags";
    const IS_QUESTION: bool = true;
    type Answer = BTreeMap<String, LinkLag>;
}

/// The last measurement for which the source answered.
#[derive(Clone, Default, Encode, Decode)]
pub struct LinkLag {
    #[n(0)]
    pub measured: base::Wall,
    /// So many offsets of each topic are not copied yet. It is `None` if a partition did not answer.
    #[n(1)]
    pub topics: BTreeMap<String, Option<u64>>,
    /// These are normal while the source is in use, but prevent a promotion.
    #[n(2)]
    pub unfinished: Vec<String>,
    /// These settings of the source have another value here.
    #[n(3)]
    pub notes: Option<Vec<String>>,
}

impl LinkLag {
    #[must_use]
    pub fn total(&self) -> Option<u64> {
        self.topics.values().try_fold(0_u64, |sum, lag| Some(sum.saturating_add((*lag)?)))
    }
}
