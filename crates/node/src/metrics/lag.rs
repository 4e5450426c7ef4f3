//! The lag of consumer groups as metrics. Only a group's coordinator has its series, so sums count each group once.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use base::GroupId;
use coordinator::Groups;
use engine::{Reply, Request};
use futures::future::join_all;
use metadata::Metadata;
use runtime::{Clock, Exposition, Kind};
use workers::limits::STATE_ANSWER_WITHIN;

use crate::handle::NodeHandle;
use crate::limits::METRICS_LAGS_MAX;

/// How far one group is behind in one topic.
#[derive(Default, Debug, PartialEq)]
pub(crate) struct Lag {
    pub group: String,
    pub topic: String,
    /// `None` while the end of a partition is unknown.
    pub records: Option<i64>,
}

/// The committed offset of one group in each partition of one topic.
struct Position<'a> {
    group: &'a str,
    topic: &'a str,
    offsets: Vec<(GroupId, i64)>,
}

/// Asks the leaders of the partitions where those end: a follower may be behind itself.
pub(crate) async fn measure(handle: &NodeHandle, services: &workers::Services) -> Vec<Lag> {
    let metadata = handle.metadata();
    let states = workers::coordinated_groups(&services.context).await;
    let positions: Vec<_> = states.values().flat_map(|groups| positions(&metadata, groups)).collect();
    let partitions = positions.iter().flat_map(|position| &position.offsets);
    let leaders: BTreeSet<_> = partitions.filter_map(|(partition, _)| handle.leader(*partition)?.leader).collect();
    let deadline = Clock.now().mono.plus(STATE_ANSWER_WITHIN);
    let ask = |node| services.ask_core(node, deadline, Request::Status);
    let mut kept = BTreeMap::new();
    for reply in join_all(leaders.into_iter().map(ask)).await {
        if let Ok(Reply::Status(status)) = reply {
            let led = status.groups.iter().filter(|view| view.role == "leader");
            kept.extend(led.filter_map(|view| Some((view.group, view.offsets()?))));
        }
    }
    positions.iter().map(|position| position.lag(&kept)).collect()
}

fn positions<'a>(metadata: &Metadata, groups: &'a Groups) -> Vec<Position<'a>> {
    let mut positions = Vec::new();
    for group in groups.names_from("") {
        for (topic, committed) in groups.offsets(group) {
            let Some(record) = metadata.topics.get(topic).filter(|it| it.topic_id == committed.topic_id) else {
                continue;
            };
            let offsets = committed.partitions.iter().filter_map(|(number, committed)| {
                Some((*record.partitions.get(usize::try_from(*number).ok()?)?, committed.consumed()))
            });
            positions.push(Position { group, topic, offsets: offsets.collect() });
        }
    }
    positions
}

impl Position<'_> {
    fn lag(&self, kept: &BTreeMap<GroupId, Range<i64>>) -> Lag {
        let behind = |&(partition, offset): &(GroupId, i64)| {
            kept.get(&partition).map(|kept| (kept.end - offset.max(kept.start)).max(0))
        };
        Lag { group: self.group.into(), topic: self.topic.into(), records: self.offsets.iter().map(behind).sum() }
    }
}

pub(crate) fn write(out: &mut Exposition, mut lags: Vec<Lag>) {
    lags.sort_by_key(|lag| Reverse(lag.records));
    let help =
        "Records that a topic keeps after the offsets that a consumer group has committed. On the group's coordinator.";
    let mut family = out.family("muster_consumer_group_lag", Kind::Gauge, help);
    let mut missing = lags.len();
    for Lag { group, topic, records } in lags.iter().take(METRICS_LAGS_MAX) {
        if let Some(records) = records {
            family.sample(&[("group", group), ("topic", topic)], *records as f64);
            missing -= 1;
        }
    }
    let help =
        "Series of muster_consumer_group_lag that are left out: a partition has no leader, or there are too many.";
    out.gauge("muster_consumer_group_lags_missing", help, missing as f64);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_unknown_end_is_not_shown_as_no_lag() {
        let kept = BTreeMap::from([(GroupId(1), 20..100), (GroupId(2), 0..5)]);
        let lag = |topic, second| {
            Position { group: "billing", topic, offsets: vec![(GroupId(1), 10), (GroupId(second), 9)] }.lag(&kept)
        };
        let mut out = Exposition::new();
        write(&mut out, vec![lag("leaderless", 3), lag("jobs", 2)]);
        let text = out.finish();
        let series: Vec<_> = text.lines().filter(|line| !line.starts_with('#')).collect();
        let known = r#"muster_consumer_group_lag{group="billing",topic="jobs"} 80"#;
        assert_eq!(series, [known, "muster_consumer_group_lags_missing 1"]);
    }
}
