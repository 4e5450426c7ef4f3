//! `GET /metrics/cluster` and `/metrics/summary`: the metrics of all nodes in one text.
//!
//! Each series gets the label `instance` with its node's name. That is the label which Prometheus gives to the series of a
//! node that it scrapes directly, so the same rules and dashboards work for both.

use std::collections::BTreeMap;
use std::fmt::Write as _;

use base::{ClusterVersion, Mesh, Millis};
use futures::future::join_all;
use metadata::{NodeLifecycle, NodeRecord};
use operations::Stragglers;
use ports::{GetMetrics, Hosts};
use runtime::{Clock, Exposition, Kind};

use super::{Detail, Scraper};
use crate::limits::METRICS_GROUPS_MAX;

/// Well within the 10 s that Prometheus waits by default.
const NODES_WITHIN: Millis = Millis(4_000);
/// The same for the last few nodes of a summary. A node whose core is stuck still gets to say so.
const STRAGGLERS_WITHIN: Millis = Millis(super::CORE_WITHIN.0 + 400);
/// Replicas of groups with series of their own, over all nodes.
const REPLICAS_MAX: u32 = 3 * METRICS_GROUPS_MAX;

/// What came of asking one node.
pub(super) struct NodeMetrics {
    pub name: String,
    pub up: bool,
    pub text: String,
}

impl NodeMetrics {
    fn down(record: &NodeRecord) -> NodeMetrics {
        NodeMetrics { name: record.member.name.clone(), up: false, text: String::new() }
    }
}

impl Scraper {
    /// Answers the nodes that collect the metrics of all.
    pub fn serve(&self) {
        let scraper = self.clone();
        self.services.answer(move |GetMetrics { groups_max, is_summary }| {
            let detail = if is_summary == Some(true) { Detail::Summary } else { Detail::Full };
            let scrape = scraper.clone().scrape_in(detail, groups_max.min(METRICS_GROUPS_MAX));
            async { Ok(scrape.await) }
        });
    }

    pub async fn scrape_cluster(self, detail: Detail) -> String {
        let metadata = self.handle.metadata();
        let groups_max = REPLICAS_MAX / metadata.nodes.len().max(1) as u32;
        // An operator has declared the others dead.
        let members: Vec<_> =
            metadata.nodes.values().filter(|record| record.lifecycle != NodeLifecycle::Removing).collect();
        let stragglers = Stragglers::among(members.len());
        let usual = Clock.now().mono.plus(match detail {
            Detail::Full => NODES_WITHIN,
            Detail::Summary => STRAGGLERS_WITHIN,
        });
        let ask = async |record: &NodeRecord| {
            let request = GetMetrics { groups_max, is_summary: Some(detail == Detail::Summary) };
            let answer = stragglers.wait_for(&crate::observe::Clock, usual, self.scrape_node(record, request)).await;
            answer.unwrap_or_else(|| NodeMetrics::down(record))
        };
        let asked: Vec<_> = members.into_iter().map(&ask).collect();
        let nodes = join_all(asked).await;
        tokio::task::spawn_blocking(move || merge(&nodes)).await.unwrap_or_default()
    }

    async fn scrape_node(&self, record: &NodeRecord, request: GetMetrics) -> NodeMetrics {
        let (node, name) = (record.member.node, record.member.name.clone());
        if record.member.versions.max < ClusterVersion::V3 && node != self.handle.me() {
            // Its release does not answer host calls.
            return NodeMetrics { name, up: self.handle.views.is_up(node), text: String::new() };
        }
        if Mesh::of(self.handle.metadata().nodes.len()) == Mesh::Sparse && !self.handle.views.is_up(node) {
            return NodeMetrics::down(record);
        }
        let deadline = Clock.now().mono.plus(NODES_WITHIN);
        let text = <dyn Hosts>::call(&self.services, node, deadline, request).await;
        NodeMetrics { name, up: text.is_ok(), text: text.unwrap_or_default() }
    }
}

/// The format wants each family once, with all its series below its `HELP` and `TYPE`.
pub(super) fn merge(nodes: &[NodeMetrics]) -> String {
    let mut families: BTreeMap<&str, String> = BTreeMap::new();
    for node in nodes {
        let name = node.name.replace('\\', "\\\\").replace('"', "\\\"").replace('\n', "\\n");
        let (mut lines, mut family) = (node.text.lines(), None);
        while let Some(line) = lines.next() {
            if let Some((metric, _)) = line.strip_prefix("# HELP ").and_then(|rest| rest.split_once(' ')) {
                let kind = lines.next().unwrap_or_default();
                family = Some(families.entry(metric).or_insert_with(|| format!("{line}\n{kind}\n")));
            } else if let (Some(text), Some(end)) = (&mut family, line.find(['{', ' '])) {
                let (metric, rest) = line.split_at(end);
                // Writing into a String cannot fail.
                let _ = match rest.strip_prefix('{') {
                    Some(labels) => writeln!(text, "{metric}{{instance=\"{name}\",{labels}"),
                    None => writeln!(text, "{metric}{{instance=\"{name}\"}}{rest}"),
                };
            }
        }
    }
    let mut out = Exposition::new();
    let help = "Only in scrapes of all nodes: 1 if a node answered this scrape. If not, its other series are missing.";
    out.family("muster_node_up", Kind::Gauge, help)
        .samples_by("instance", nodes.iter().map(|node| (&node.name, f64::from(node.up))));
    std::iter::once(out.finish()).chain(families.into_values()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn families_stay_together_and_silent_nodes_show() {
        let node = |name: &str, text: &str| NodeMetrics { name: name.into(), up: !text.is_empty(), text: text.into() };
        let text = "# HELP a A.\n# TYPE a gauge\na 1\n# HELP b B.\n# TYPE b gauge\nb{topic=\"x {y}\"} 2\n";
        let merged = merge(&[node("one", text), node("two", ""), node("th\"ree", text)]);
        let expected = r#"muster_node_up{instance="one"} 1
muster_node_up{instance="two"} 0
muster_node_up{instance="th\"ree"} 1
# HELP a A.
# TYPE a gauge
a{instance="one"} 1
a{instance="th\"ree"} 1
# HELP b B.
# TYPE b gauge
b{instance="one",topic="x {y}"} 2
b{instance="th\"ree",topic="x {y}"} 2
"#;
        assert!(merged.ends_with(expected), "{merged}");
    }
}
