//! Compares successive samples. Each condition is reported once, when it begins.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::limits::{APPLICATIONS_MAX, MISSING_SAMPLES_MAX, QUEUE_GROWING, RESTART_EVENTS_MAX};
use crate::{NodeSample, Queue, Sample, Silent};

/// A change in an Erlang cluster. `Display` describes it in a sentence.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(tag = "kind", rename_all = "snake_case")]
#[schemars(rename = "ErlangEvent")]
pub enum Event {
    /// A node answers for the first time, or again.
    NodeFound { node: String },
    /// A node no longer answers.
    NodeLost { node: String, reason: String },
    /// A node was started again since it last answered.
    NodeRestarted { node: String },
    /// These pairs of running nodes are not connected.
    Partition { missing_links: Vec<[String; 2]> },
    /// A partition has left groups that run without any connection to each other.
    SplitBrain { groups: Vec<Vec<String>>, duplicate_names: Vec<String> },
    /// The partition is over.
    Healed { nodes: Vec<String> },
    /// A registered name or a supervisor's child has a new pid.
    ProcessRestarted { node: String, name: String, old_pid: String, new_pid: String },
    /// A process that was there in two samples has been missing from two.
    ProcessLost { node: String, name: String, pid: String },
    /// An application has ended on a node that still answers.
    ApplicationStopped { node: String, application: String },
    /// An application that had stopped runs again.
    ApplicationStarted { node: String, application: String },
    /// A message queue has grown in two successive samples.
    QueueGrowing { node: String, pid: String, name: Option<String>, length: u64 },
}

impl fmt::Display for Event {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NodeFound { node } => write!(f, "{node} was found"),
            Self::NodeLost { node, reason } => write!(f, "{node} was lost: {reason}"),
            Self::NodeRestarted { node } => write!(f, "{node} was restarted"),
            Self::Partition { missing_links } => {
                let pairs = missing_links.iter().map(|pair| pair.join(" and "));
                write!(f, "partition: no connection between {}", listed(pairs))
            }
            Self::SplitBrain { groups, duplicate_names } => {
                let groups = groups.iter().map(|group| format!("[{}]", listed(group)));
                write!(f, "split brain: {} run as separate clusters", listed(groups))?;
                match duplicate_names.as_slice() {
                    [] => Ok(()),
                    names => write!(f, "; global names registered more than once: {}", listed(names)),
                }
            }
            Self::Healed { nodes } => write!(f, "the partition has healed: {} are connected", listed(nodes)),
            Self::ProcessRestarted { node, name, old_pid, new_pid } => {
                write!(f, "{name} on {node} was restarted: {old_pid} is now {new_pid}")
            }
            Self::ProcessLost { node, name, .. } => write!(f, "{name} on {node} is gone and was not restarted"),
            Self::ApplicationStopped { node, application } => {
                write!(f, "the application {application} has stopped on {node}")
            }
            Self::ApplicationStarted { node, application } => {
                write!(f, "the application {application} runs again on {node}")
            }
            Self::QueueGrowing { node, pid, name, length } => {
                write!(f, "the queue of {} on {node} is growing: {length} messages", name.as_ref().unwrap_or(pid))
            }
        }
    }
}

/// The first few of `items`, for a sentence.
pub(crate) fn listed(items: impl IntoIterator<Item: ToString>) -> String {
    let items: Vec<String> = items.into_iter().map(|item| item.to_string()).collect();
    match items.split_at_checked(8) {
        Some((first, rest @ [_, ..])) => format!("{} and {} more", first.join(", "), rest.len()),
        _ => items.join(", "),
    }
}

/// Turns successive samples into events.
#[derive(Clone, Debug, Default)]
pub struct Tracker {
    nodes: BTreeMap<String, History>,
    /// The links that were missing in the previous sample.
    missing: BTreeSet<[String; 2]>,
    /// The links and groups of the current partition that have been reported.
    reported_links: BTreeSet<[String; 2]>,
    reported_groups: usize,
}

/// What is remembered of one incarnation of a node.
#[derive(Clone, Debug, Default)]
struct History {
    incarnation: String,
    answers: bool,
    watched: BTreeMap<String, Watched>,
    queues: BTreeMap<String, Growth>,
    applications: Vec<String>,
    stopped_applications: Vec<String>,
}

#[derive(Clone, Debug)]
struct Watched {
    pid: String,
    /// For how many samples it has been missing.
    missing: u32,
    /// Whether it was in more than one sample. Short-lived processes end without an event.
    is_lasting: bool,
}

#[derive(Clone, Copy, Debug, Default)]
struct Growth {
    length: u64,
    has_grown: bool,
    reported: bool,
}

impl Tracker {
    /// Continues after a sample whose events another tracker has reported.
    #[must_use]
    pub fn after(sample: &Sample) -> Self {
        let mut tracker = Self { missing: sample.missing_links(), ..Self::default() };
        tracker.observe(sample);
        tracker
    }

    /// What has changed since the previous sample. In the first one, every node is found.
    pub fn observe(&mut self, sample: &Sample) -> Vec<Event> {
        let mut events = Vec::new();
        self.nodes.retain(|name, _| sample.node(name).is_some() || is_silent(sample, name));
        for Silent { node, reason } in &sample.silent {
            if self.nodes.get_mut(node).is_some_and(|history| std::mem::take(&mut history.answers)) {
                events.push(Event::NodeLost { node: node.clone(), reason: reason.clone() });
            }
        }
        let mut newcomers = BTreeSet::new();
        for node in &sample.nodes {
            let fresh = History { incarnation: node.incarnation.clone(), ..History::default() };
            let history = self.nodes.entry(node.node.clone()).or_insert_with(|| fresh.clone());
            if !history.answers {
                events.push(Event::NodeFound { node: node.node.clone() });
            }
            if history.incarnation != node.incarnation {
                events.push(Event::NodeRestarted { node: node.node.clone() });
                *history = History { stopped_applications: std::mem::take(&mut history.stopped_applications), ..fresh };
            }
            if !std::mem::replace(&mut history.answers, true) {
                newcomers.insert(&node.node);
            }
            events.extend(history.applications(node));
            events.extend(history.restarts(node));
            events.extend(history.lost_processes(node));
            events.extend(history.growing_queues(node));
        }
        events.extend(self.partitions(sample, &newcomers));
        events
    }

    fn partitions(&mut self, sample: &Sample, newcomers: &BTreeSet<&String>) -> Vec<Event> {
        let before = std::mem::replace(&mut self.missing, sample.missing_links());
        if self.missing.is_empty() {
            // A side that has fallen silent may still be running on its own.
            if self.reported_links.is_empty()
                || self.reported_links.iter().flatten().any(|node| is_silent(sample, node))
            {
                return Vec::new();
            }
            (self.reported_links, self.reported_groups) = Default::default();
            return vec![Event::Healed { nodes: sample.nodes.iter().map(|node| node.node.clone()).collect() }];
        }
        // A node that has just appeared has until the next sample to connect.
        let is_due = |link: &&[String; 2]| before.contains(*link) || !link.iter().any(|node| newcomers.contains(node));
        let due: BTreeSet<_> = self.missing.iter().filter(is_due).cloned().collect();
        let mut events = Vec::new();
        if !due.is_subset(&self.reported_links) {
            events.push(Event::Partition { missing_links: due.iter().cloned().collect() });
        }
        if due == self.missing {
            let groups = sample.groups();
            if groups.len() > std::mem::replace(&mut self.reported_groups, groups.len()).max(1) {
                events.push(Event::SplitBrain { groups, duplicate_names: sample.duplicate_names.clone() });
            }
        }
        if !due.is_empty() {
            self.reported_links = due;
        }
        events
    }
}

fn is_silent(sample: &Sample, node: &str) -> bool {
    sample.silent.iter().any(|silent| silent.node == node)
}

impl History {
    fn restarts(&mut self, sample: &NodeSample) -> Vec<Event> {
        self.watched.retain(|_, Watched { missing, .. }| {
            *missing += 1;
            *missing <= MISSING_SAMPLES_MAX + 1
        });
        let mut events = Vec::new();
        for (name, pid) in &sample.watched {
            let watched = Watched { pid: pid.clone(), missing: 0, is_lasting: self.watched.contains_key(name) };
            if let Some(Watched { pid: old_pid, .. }) = self.watched.insert(name.clone(), watched)
                && old_pid != *pid
                && events.len() < RESTART_EVENTS_MAX
            {
                let (node, name) = (sample.node.clone(), name.clone());
                events.push(Event::ProcessRestarted { node, name, old_pid, new_pid: pid.clone() });
            }
        }
        events
    }

    fn lost_processes(&self, sample: &NodeSample) -> Vec<Event> {
        // A child without a name is also missing if its supervisor was too busy to be asked.
        let is_gone = |name: &String| {
            sample.inventory.idle_children.contains(name) || sample.inventory.has_all_names && !name.contains('/')
        };
        let lost = self.watched.iter().filter(|(name, it)| it.is_lasting && it.missing == 2 && is_gone(name));
        let lost = lost.map(|(name, it)| Event::ProcessLost {
            node: sample.node.clone(),
            name: name.clone(),
            pid: it.pid.clone(),
        });
        lost.take(RESTART_EVENTS_MAX).collect()
    }

    fn applications(&mut self, sample: &NodeSample) -> Vec<Event> {
        let ran = std::mem::replace(&mut self.applications, sample.applications.clone());
        let was_stopped = std::mem::replace(&mut self.stopped_applications, sample.stopped_applications.clone());
        let is_complete = sample.applications.len() < APPLICATIONS_MAX;
        let ended = ran.iter().filter(|name| is_complete && !sample.applications.contains(name));
        let missed = sample.stopped_applications.iter().filter(|name| !was_stopped.contains(name));
        let mut events = Vec::new();
        for name in ended.chain(missed).collect::<BTreeSet<_>>() {
            events.push(Event::ApplicationStopped { node: sample.node.clone(), application: name.clone() });
        }
        for name in was_stopped.iter().filter(|name| sample.applications.contains(name)) {
            events.push(Event::ApplicationStarted { node: sample.node.clone(), application: name.clone() });
        }
        events
    }

    fn growing_queues(&mut self, sample: &NodeSample) -> Vec<Event> {
        let before = std::mem::take(&mut self.queues);
        let mut events = Vec::new();
        for Queue { pid, name, length } in sample.queues.iter().cloned() {
            let old = before.get(&pid).copied().unwrap_or_default();
            let has_grown = length > old.length;
            let reported = length >= QUEUE_GROWING && (old.reported || (has_grown && old.has_grown));
            self.queues.insert(pid.clone(), Growth { length, has_grown, reported });
            if reported && !old.reported {
                events.push(Event::QueueGrowing { node: sample.node.clone(), pid, name, length });
            }
        }
        events
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;

    /// `a:bc` sees b and c. `A:` is another incarnation of a. `a` alone is silent.
    pub(crate) fn sample(text: &str) -> Sample {
        let mut sample = Sample::default();
        for word in text.split(' ') {
            match word.split_once(':') {
                None => sample.silent.push(Silent { node: word.into(), reason: "gone".into() }),
                Some((node, sees)) => sample.nodes.push(NodeSample {
                    node: node.to_lowercase(),
                    incarnation: node.into(),
                    sees: sees.chars().map(String::from).collect(),
                    ..NodeSample::default()
                }),
            }
        }
        sample
    }

    fn check(mut tracker: Tracker, steps: &[(&str, &str)]) {
        for (step, (text, expected)) in steps.iter().enumerate() {
            let events = serde_json::to_value(tracker.observe(&sample(text))).unwrap();
            let kinds: Vec<_> = events.as_array().unwrap().iter().filter_map(|event| event["kind"].as_str()).collect();
            assert_eq!(kinds.join(" "), *expected, "step {step}");
        }
    }

    #[test]
    fn nodes_are_lost_found_and_restarted() {
        let steps = [
            ("a:b b:a", "node_found node_found"),
            ("a: b", "node_lost"),
            ("a: b", ""),
            ("a: B:", "node_found node_restarted"),
            ("a:b B:a", ""),
            ("A: B:", "node_restarted"),
            ("A: B:", "partition split_brain"),
        ];
        check(Tracker::default(), &steps);
    }

    #[test]
    fn partitions_are_reported_once_and_heal() {
        let steps = [
            ("a:b b:ac c:b", "partition"),
            ("a:b b:a c:", "partition split_brain"),
            ("a:b b:a c:", ""),
            ("a:b b:a c", "node_lost"),
            ("a:b b:a c:", "node_found"),
            ("a:b b:ac c:b", ""),
            ("a:bc b:ac c:ab", "healed"),
            ("a:bc b:ac c:ab", ""),
        ];
        check(Tracker::after(&sample("a:bc b:ac c:ab")), &steps);
        check(Tracker::after(&sample("a: b:")), &[("a: b:", ""), ("a:b b:a", "healed")]);
    }

    #[test]
    fn a_queue_must_keep_growing() {
        let (mut tracker, mut sample) = (Tracker::after(&sample("a:")), sample("a:"));
        let reported = [5000, 400, 500, 600, 700, 10, 20, 30, 200].map(|length| {
            sample.nodes[0].queues = vec![Queue { length, ..Queue::default() }];
            tracker.observe(&sample).len()
        });
        assert_eq!(reported, [0, 0, 0, 1, 0, 0, 0, 0, 1]);
    }

    #[test]
    fn a_restart_is_noticed_across_a_gap() {
        let (mut tracker, mut sample) = (Tracker::after(&sample("a:")), sample("a:"));
        let reported = [Some("1"), Some("1"), Some("2"), None, Some("3")].map(|pid| {
            sample.nodes[0].watched = pid.map(|pid| ("server".into(), pid.into())).into_iter().collect();
            tracker.observe(&sample).len()
        });
        assert_eq!(reported, [0, 0, 1, 0, 1]);
    }
}
