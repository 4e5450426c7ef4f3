//! A link as operations show it.

use std::collections::BTreeMap;

use base::Millis;
use metadata::Metadata;
use metadata::links::{LinkPhase, LinkRecord};
use ports::{GetLinkLags, LinkLag, Ports};
use rpc::Call;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::common::{age_ms, cluster_leader, fan_out_deadline};

/// An older measurement does not show that a link is ready.
const FRESH: Millis = Millis(5_000);

#[derive(Serialize, Deserialize, JsonSchema)]
pub(super) struct LinkView {
    pub name: String,
    pub from: String,
    /// `following`, `blocked`, `ready` (to be promoted), `promoting` or `promoted`.
    pub state: String,
    /// The offsets that are not copied yet. Null if that is not known.
    pub lag: Option<u64>,
    /// How long ago the source last answered.
    pub measured_ago_ms: Option<u64>,
    pub topics: Vec<TopicView>,
    /// Each line names something that the link cannot copy, and the reason.
    pub obstacles: Vec<String>,
    /// These conditions also prevent a promotion, such as active producers at the source.
    pub unfinished: Vec<String>,
    /// The last records of each topic that the source deleted before they were copied.
    pub missed: Vec<String>,
    /// Settings of the source that muster does not have. They prevent nothing.
    #[serde(default)]
    pub notes: Vec<String>,
}

#[derive(Serialize, Deserialize, JsonSchema)]
pub(super) struct TopicView {
    pub name: String,
    partitions: usize,
    pub lag: Option<u64>,
}

/// The result is empty if the leader does not answer.
pub(super) async fn lags(call: &Call<Ports>) -> BTreeMap<String, LinkLag> {
    let deadline = fan_out_deadline(call);
    let ask = async {
        let leader = cluster_leader(call, deadline).await?;
        call.context.hosts.call(leader, deadline, GetLinkLags).await.ok()
    };
    ask.await.unwrap_or_default()
}

impl LinkView {
    pub fn new(
        call: &Call<Ports>,
        metadata: &Metadata,
        name: &str,
        link: &LinkRecord,
        lag: Option<&LinkLag>,
    ) -> LinkView {
        let lag = lag.filter(|_| link.phase.copies());
        let topics = Vec::from_iter(link.topics.keys().map(|name| TopicView {
            name: name.clone(),
            partitions: metadata.topics.get(name).map_or(0, |topic| topic.partitions.len()),
            lag: lag.and_then(|lag| *lag.topics.get(name)?),
        }));
        let total = lag.and_then(LinkLag::total).filter(|_| topics.iter().all(|topic| topic.lag.is_some()));
        let measured_ago_ms = lag.map(|lag| age_ms(call, lag.measured));
        let obstacles = Vec::from_iter(link.problems());
        let unfinished =
            lag.filter(|_| measured_ago_ms < Some(FRESH.0)).map(|lag| lag.unfinished.clone()).unwrap_or_default();
        let is_ready =
            !topics.is_empty() && total == Some(0) && unfinished.is_empty() && measured_ago_ms < Some(FRESH.0);
        let state = match link.phase {
            LinkPhase::Promoted => "promoted",
            LinkPhase::Draining | LinkPhase::Promoting => "promoting",
            LinkPhase::Following if !obstacles.is_empty() => "blocked",
            LinkPhase::Following if is_ready => "ready",
            LinkPhase::Following => "following",
        };
        let missed = link.topics.values().filter_map(|topic| topic.missed.clone()).collect();
        LinkView {
            name: name.to_owned(),
            from: link.spec.brokers.join(","),
            state: state.into(),
            lag: total,
            measured_ago_ms,
            topics,
            obstacles,
            unfinished,
            missed,
            notes: lag.and_then(|lag| lag.notes.clone()).unwrap_or_default(),
        }
    }
}

/// The text is empty if there are no lines.
pub(super) fn section(title: &str, lines: &[String]) -> String {
    let lines: String = lines.iter().map(|line| format!("\n  {}", rpc::human::one_line(line))).collect();
    if lines.is_empty() { lines } else { format!("{title}:{lines}") }
}
