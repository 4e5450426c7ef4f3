//! Finds what should run on a node and does not. A node cannot tell that itself, so samples are compared.

use std::collections::{BTreeMap, BTreeSet};

use crate::limits::{ITEMS_MAX, WATCHED_MAX};
use crate::{NodeSample, Sample};

/// Parts of OTP and Elixir that are often started by hand on one node. That says nothing about the other nodes.
const STARTED_ON_DEMAND: [&str; 9] =
    ["ex_unit", "iex", "inets", "mix", "os_mon", "runtime_tools", "sasl", "ssh", "ssl"];

/// Everything that has been seen running, by node.
#[derive(Debug, Default)]
pub(crate) struct Expectations(BTreeMap<String, Expected>);

#[derive(Debug, Default)]
struct Expected {
    applications: BTreeSet<String>,
    /// The incarnation that `children` belong to.
    incarnation: String,
    children: BTreeSet<String>,
}

impl Expectations {
    /// Expects everything that runs or is missed in the sample.
    pub fn remember(&mut self, sample: &Sample) {
        for node in &sample.nodes {
            let expected = self.0.entry(node.node.clone()).or_default();
            expected.applications.extend(node.applications.iter().chain(&node.stopped_applications).cloned());
            // A slow supervisor is missing from a sample, so children are only forgotten to bound the memory.
            if expected.incarnation != node.incarnation || expected.children.len() > 2 * WATCHED_MAX {
                expected.incarnation.clone_from(&node.incarnation);
                expected.children.clear();
            }
            expected.children.extend(node.inventory.named_children.iter().chain(&node.stopped_children).cloned());
        }
    }

    /// Fills in the applications and children that have stopped.
    pub fn mark_stopped(&mut self, sample: &mut Sample) {
        self.0.retain(|name, _| sample.node(name).is_some() || sample.silent.iter().any(|it| it.node == *name));
        self.remember(sample);
        let running = sample.nodes.iter().flat_map(|node| &node.applications);
        let elsewhere: BTreeSet<_> = running.filter(|it| !STARTED_ON_DEMAND.contains(&it.as_str())).cloned().collect();
        for NodeSample { node, inventory, applications, stopped_applications, stopped_children, .. } in
            &mut sample.nodes
        {
            let expected = self.0.entry(node.clone()).or_default();
            // Unloading an application says that it was stopped on purpose.
            expected.applications.retain(|it| applications.contains(it) || inventory.idle_applications.contains(it));
            let should_run = |name: &&String| {
                [&expected.applications, &inventory.crashed_applications, &elsewhere]
                    .iter()
                    .any(|it| it.contains(*name))
            };
            *stopped_applications =
                inventory.idle_applications.iter().filter(should_run).take(ITEMS_MAX).cloned().collect();
            *stopped_children =
                inventory.idle_children.intersection(&expected.children).take(ITEMS_MAX).cloned().collect();
        }
        self.remember(sample);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::events::tests::sample;

    /// Each step says of the nodes a and b whether the application `r`uns, is `l`oaded, has `c`rashed or is absent (`-`).
    fn stopped_on(application: &str, steps: &[&str]) -> String {
        let mut last = Sample::default();
        for step in steps {
            // As after a change of the holder, which only has the stored sample.
            let mut expectations = Expectations::default();
            expectations.remember(&serde_json::from_value(serde_json::to_value(&last).unwrap()).unwrap());
            last = sample("a:b b:a");
            for (node, state) in last.nodes.iter_mut().zip(step.chars()) {
                let named = |states: &str| states.contains(state).then(|| application.to_owned()).into_iter();
                node.applications = named("r").collect();
                node.inventory.idle_applications = named("lc").collect();
                node.inventory.crashed_applications = named("c").collect();
            }
            expectations.mark_stopped(&mut last);
        }
        last.nodes.iter().filter(|node| node.stopped_applications == [application]).map(|it| &*it.node).collect()
    }

    #[test]
    fn an_application_is_missed_where_it_should_run() {
        for (steps, nodes) in [
            (&["rr", "ll", "ll"][..], "ab"),
            (&["rr", "ll", "rr"], ""),
            (&["rr", "ll", "l-"], "a"),
            (&["ll"], ""),
            (&["r-"], ""),
            (&["rl"], "b"),
            (&["lc"], "b"),
        ] {
            assert_eq!(stopped_on("shop", steps), nodes, "{steps:?}");
        }
        assert_eq!(stopped_on("ssl", &["rl"]), "");
    }
}
