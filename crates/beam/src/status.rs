//! Explains a sample: what is wrong, and what to do about it.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::limits::{LIMIT_PERCENT, QUEUE_LONG, RUN_QUEUE_PER_SCHEDULER};
use crate::{Event, NodeSample, Sample, Silent, Usage};

/// The state of an Erlang cluster.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "ErlangStatus")]
pub struct Status {
    /// The nodes that answered.
    pub nodes: Vec<NodeSample>,
    /// Those that did not.
    pub silent: Vec<Silent>,
    /// Groups of nodes that have no connection to each other. A healthy cluster is one group.
    pub groups: Vec<Vec<String>>,
    /// Most serious first. Empty if the cluster is healthy.
    pub problems: Vec<Problem>,
}

/// Something that needs attention.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "ErlangProblem")]
pub struct Problem {
    /// For programs.
    pub kind: ProblemKind,
    /// Absent if it concerns several nodes.
    pub node: Option<String>,
    /// For people.
    pub reason: String,
}

/// Kinds of problems, most serious first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum ProblemKind {
    SplitBrain,
    Partition,
    Silent,
    ApplicationStopped,
    ChildStopped,
    Limit,
    RunQueue,
    LongQueue,
}

impl Status {
    /// Explains a fresh or a stored sample.
    #[must_use]
    pub fn of(sample: &Sample) -> Self {
        let mut problems: Vec<Problem> = sample.nodes.iter().flat_map(problems_of).collect();
        let (groups, missing) = (sample.groups(), sample.missing_links());
        if groups.len() > 1 {
            let event = Event::SplitBrain { groups: groups.clone(), duplicate_names: sample.duplicate_names.clone() };
            problems.push(Problem { kind: ProblemKind::SplitBrain, node: None, reason: event.to_string() });
        }
        if !missing.is_empty() {
            let event = Event::Partition { missing_links: missing.into_iter().collect() };
            problems.push(Problem { kind: ProblemKind::Partition, node: None, reason: event.to_string() });
        }
        for Silent { node, reason } in &sample.silent {
            let seen = match sample.nodes.iter().filter(|other| other.sees.contains(node)).count() {
                0 => String::new(),
                count => format!(", but is still connected to {count} of the other nodes"),
            };
            let reason = format!("{node} does not answer{seen}: {reason}");
            problems.push(Problem { kind: ProblemKind::Silent, node: Some(node.clone()), reason });
        }
        problems.sort_by_key(|problem| problem.kind);
        Self { nodes: sample.nodes.clone(), silent: sample.silent.clone(), groups, problems }
    }
}

fn problems_of(sample: &NodeSample) -> Vec<Problem> {
    let NodeSample { node, run_queue, schedulers, .. } = sample;
    let mut problems = Vec::new();
    let mut add = |kind, reason| problems.push(Problem { kind, node: Some(node.clone()), reason });
    for application in &sample.stopped_applications {
        let advice = "see the node's log and start it again; if that is intended, call application:unload/1";
        let reason = format!("the application {application} is not running on {node}: {advice}");
        add(ProblemKind::ApplicationStopped, reason);
    }
    for child in &sample.stopped_children {
        let advice = "use `muster beam restart SUPERVISOR CHILD`; if that is intended, call supervisor:delete_child/2";
        let reason = format!("the child {child} on {node} has ended and was not restarted: {advice}");
        add(ProblemKind::ChildStopped, reason);
    }
    for (Usage { used, limit }, what, consequence, flag) in [
        (&sample.processes, "processes", "spawning fails", "+P"),
        (&sample.ports, "ports", "no socket can be opened", "+Q"),
        (&sample.atoms, "atoms", "the node crashes", "+t"),
    ] {
        if used.saturating_mul(100).checked_div(*limit).is_some_and(|percent| percent >= LIMIT_PERCENT) {
            let advice = format!("at the limit {consequence}: look for a leak, or raise it with {flag}");
            add(ProblemKind::Limit, format!("{node} uses {used} of {limit} {what}; {advice}"));
        }
    }
    if run_queue.checked_div(*schedulers).is_some_and(|each| each >= RUN_QUEUE_PER_SCHEDULER) {
        let reason = format!("{node} is overloaded: {run_queue} processes wait to run (schedulers: {schedulers})");
        add(ProblemKind::RunQueue, reason);
    }
    for queue in sample.queues.iter().filter(|queue| queue.length >= QUEUE_LONG) {
        let (process, length) = (queue.name.as_ref().unwrap_or(&queue.pid), queue.length);
        let reason = format!("{process} on {node} has {length} messages in its queue: it is blocked or too slow");
        add(ProblemKind::LongQueue, reason);
    }
    problems
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Queue;
    use crate::events::tests::sample;

    fn kinds(sample: &Sample) -> Vec<ProblemKind> {
        Status::of(sample).problems.iter().map(|problem| problem.kind).collect()
    }

    #[test]
    fn missing_links_and_silent_nodes_are_problems() {
        assert_eq!(kinds(&sample("a:bc b:ac c:ab")), []);
        assert_eq!(kinds(&sample("a:c b:c c:ab")), [ProblemKind::Partition]);
        assert_eq!(kinds(&sample("a: b:c c:b")), [ProblemKind::SplitBrain, ProblemKind::Partition]);
        assert_eq!(Status::of(&sample("a: b:c c:b")).groups, [vec!["b", "c"], vec!["a"]]);
        assert!(Status::of(&sample("a:b b")).problems[0].reason.contains("still connected to 1"));
    }

    #[test]
    fn load_is_a_problem_from_its_threshold() {
        let loaded = |below: u64| {
            let mut sample = sample("a:");
            let node = &mut sample.nodes[0];
            node.atoms = Usage { used: 800 - below, limit: 1000 };
            (node.schedulers, node.run_queue) = (2, 20 - below);
            node.queues = vec![Queue { length: 1000 - below, ..Queue::default() }];
            kinds(&sample)
        };
        assert_eq!(loaded(1), []);
        assert_eq!(loaded(0), [ProblemKind::Limit, ProblemKind::RunQueue, ProblemKind::LongQueue]);
    }
}
