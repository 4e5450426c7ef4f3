//! Requests that change nothing.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use schemars::JsonSchema;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::reason;
use super::target::Intent;
use crate::cluster::Answers;
use crate::error::quoted;
use crate::limits::{ITEMS_MAX, TOP_MAX};
use crate::protocol::deadline_in;
use crate::scripts::{Script, source};
use crate::term::{atom, binary, integer, json, optional};
use crate::{Cluster, Error, Inspection, NodeSample, ProcessState, Sample, Silent, SortBy, Target, Top, Tree};

/// Which processes to list.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct TopOptions {
    /// Only those of this node.
    pub node: Option<String>,
    pub by: SortBy,
    /// From 1 to [`TOP_MAX`].
    pub limit: u32,
    /// Counts reductions for this long, instead of since each process started. Must be shorter than the timeout.
    pub window: Option<Duration>,
    /// A part of the registered name or the label.
    pub name: Option<String>,
    pub application: Option<String>,
    /// A part of `module:function/arity`.
    pub initial_call: Option<String>,
}

/// Which supervision trees to list.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct TreeOptions {
    /// Only those of this node.
    pub node: Option<String>,
    /// Only that of this application.
    pub application: Option<String>,
    /// Only that of this supervisor, written like [`Target::process`].
    pub root: Option<String>,
    /// Levels below the roots.
    pub depth: Option<u32>,
}

/// What `sample.erl` returns.
#[derive(Deserialize)]
struct Sampled {
    sample: NodeSample,
    watched: BTreeMap<String, Option<String>>,
    inventory: crate::Inventory,
    globals: BTreeSet<(String, u64)>,
    children: Vec<crate::restarts::Child>,
}

pub(super) fn reports<T: DeserializeOwned>(answers: Answers) -> (Vec<T>, Vec<Silent>) {
    let (mut reports, mut silent) = (Vec::new(), Vec::new());
    for (node, answer) in answers {
        match answer.and_then(|term| json::report(&term, node.as_str())) {
            Ok(report) => reports.push(report),
            Err(error) => silent.push(Silent { node: node.to_string(), reason: reason(&node, &error) }),
        }
    }
    (reports, silent)
}

impl Cluster {
    /// Asks every node for its figures and its peers.
    pub async fn sample(&self, timeout: Duration) -> Sample {
        let script = Script::new(source!("name", "rank", "supervisors", "sample"));
        let (sampled, silent) = reports(self.ask_all(&script, deadline_in(timeout)).await);
        let (mut nodes, mut names, mut duplicates) = (Vec::new(), BTreeSet::new(), BTreeSet::new());
        for Sampled { sample, watched, inventory, globals, children } in sampled {
            self.with_restarts(&sample.node, |counts| counts.observe(&sample.incarnation, children));
            let watched = watched.into_iter().filter_map(|(name, pid)| Some((name, pid?))).collect();
            nodes.push(NodeSample { watched, inventory, ..sample });
            duplicates.extend(globals.into_iter().filter_map(|name| names.replace(name)).map(|(name, _)| name));
        }
        let mut sample = Sample { nodes, silent, duplicate_names: duplicates.into_iter().take(ITEMS_MAX).collect() };
        self.expectations().mark_stopped(&mut sample);
        sample
    }

    /// Continues after a stored sample, so that what has stopped since then is noticed.
    pub fn continue_after(&self, sample: &Sample) {
        self.expectations().remember(sample);
    }

    /// The highest-ranking processes. Each node sorts its own.
    ///
    /// # Errors
    /// If an option is wrong. Nodes that do not answer are listed in the result.
    pub async fn top(&self, options: &TopOptions, timeout: Duration) -> Result<Top, Error> {
        let TopOptions { ref node, by, limit, window, .. } = *options;
        if !(1..=TOP_MAX).contains(&limit) {
            return Err(Error::Invalid(format!("the limit must be from 1 to {TOP_MAX}")));
        }
        if window.is_some() && by != SortBy::Reductions {
            return Err(Error::Invalid("a window only applies when sorting by reductions".into()));
        }
        if window.is_some_and(|window| window >= timeout) {
            return Err(Error::Invalid(format!("the window must be shorter than the timeout of {timeout:.1?}")));
        }
        let item = match by {
            SortBy::Memory => "memory",
            SortBy::Reductions => "reductions",
            SortBy::Queue => "message_queue_len",
            SortBy::Binaries => "garbage_collection_info",
        };
        let part = |text: &Option<String>| optional(text.as_ref().map(|text| binary(&text.to_lowercase())));
        let script = Script::scan(source!("name", "describe", "rank", "filter", "top"))
            .with("NamePart", part(&options.name))
            .with("CallPart", part(&options.initial_call))
            .with(
                "Application",
                optional(options.application.as_ref().map(|name| binary(name.trim_start_matches(':')))),
            )
            .with("Item", atom(item))
            .with("Limit", integer(limit))
            .with("Window", optional(window.map(|window| integer(window.as_millis()))));
        let (tops, silent) = reports::<Top>(self.ask_some(node.as_deref(), &script, deadline_in(timeout)).await?);
        let total = tops.iter().map(|top| top.total).fold(0, u64::saturating_add);
        let mut processes: Vec<_> = tops.into_iter().flat_map(|top| top.processes).collect();
        processes.sort_by_key(|process| match by {
            SortBy::Memory => Reverse(process.memory_bytes),
            SortBy::Reductions => Reverse(process.reductions),
            SortBy::Queue => Reverse(process.queue),
            SortBy::Binaries => Reverse(process.binary_bytes.unwrap_or(0)),
        });
        processes.truncate(limit as usize);
        Ok(Top { processes, total, silent })
    }

    /// Supervision trees. A blocked supervisor is listed with a note, and with the children that its links show.
    ///
    /// # Errors
    /// If the node, application or root does not exist. Nodes that do not answer are listed in the result.
    pub async fn tree(&self, options: &TreeOptions, timeout: Duration) -> Result<Tree, Error> {
        let deadline = deadline_in(timeout);
        let (node, root) = match (&options.root, &options.application) {
            (Some(_), Some(_)) => return Err(Error::Invalid("give an application or a supervisor, not both".into())),
            (Some(root), None) => {
                let target = Target { node: options.node.clone(), process: root.clone() };
                let (node, pid) = self.locate(&target, Intent::Read, deadline).await?;
                (Some(node.to_string()), Some(pid))
            }
            (None, _) => (options.node.clone(), None),
        };
        let application = options.application.as_deref().map(|name| name.trim_start_matches(':'));
        let script = Script::scan(source!("name", "show", "supervisors", "tree"))
            .with("Root", optional(root))
            .with("Application", optional(application.map(binary)))
            .with("DepthMax", integer(options.depth.unwrap_or(u32::MAX)));
        let (trees, silent) = reports::<Tree>(self.ask_some(node.as_deref(), &script, deadline).await?);
        let mut all = Tree { silent, ..Tree::default() };
        for tree in trees {
            all.entries.extend(tree.entries);
            all.truncated.extend(tree.truncated);
        }
        for entry in &mut all.entries {
            if let (Some(restarts), Some(pid)) = (&mut entry.restarts, &entry.pid) {
                restarts.count =
                    restarts.count.max(self.with_restarts(&entry.node, |counts| counts.of(pid)).unwrap_or(0));
            }
        }
        match application {
            Some(name) if all == Tree::default() => {
                Err(Error::NotFound(format!("the application {} is not running, or has no supervisor", quoted(name))))
            }
            _ => Ok(all),
        }
    }

    /// Links, monitors and stack of a process. It is sent no message, and none of its data is shown.
    ///
    /// # Errors
    /// If there is not exactly one such process, or its node does not answer.
    pub async fn inspect(&self, target: &Target, timeout: Duration) -> Result<Inspection, Error> {
        self.ask_about(target, Intent::Read, Script::new(source!("name", "describe", "inspect")), timeout).await
    }

    /// State, messages and dictionary of a process. They may contain secrets.
    ///
    /// # Errors
    /// Like [`Cluster::inspect()`].
    pub async fn state(&self, target: &Target, timeout: Duration) -> Result<ProcessState, Error> {
        self.ask_about(target, Intent::Read, Script::new(source!("name", "show", "behaviour", "state")), timeout).await
    }
}
