//! Another process of this node: its data directory was copied, or restored from a backup. Members let one of the two speak,
//! the one that was there first, and refuse the other one, which is told so at each attempt to reach them. One that is told
//! so for long, by more members than let it speak, ends. Not at once: where the same directory was moved, the process before
//! may be gone and its connections not yet. And not on the word of a few: they may have met the other one in a gap.

use std::collections::BTreeMap;

use base::{Incarnation, Mono, NodeId};

use crate::Effect;
use crate::limits::DUPLICATE_AFTER;
use crate::view::{Action, View};

/// What is known of another process.
#[derive(Debug, Default)]
pub(crate) struct DuplicateProcess {
    /// Since when members have said so again and again.
    since: Option<Mono>,
    /// Who said so, and when last.
    by: BTreeMap<NodeId, Mono>,
}

impl DuplicateProcess {
    /// A member refuses this process because of another one of the same node.
    pub fn reported(&mut self, by: NodeId, other: Incarnation, view: &View<'_>) -> Vec<Action> {
        let now = view.now.mono;
        self.by.retain(|_, last| now.since(*last) < DUPLICATE_AFTER);
        let since = self.since.filter(|_| !self.by.is_empty()).unwrap_or(now);
        self.since = Some(since);
        self.by.insert(by, now);
        let hears = |node: &NodeId| *node != view.me() && !self.by.contains_key(node) && view.peers.hears(*node, now);
        let outvoted = self.by.len() > view.peers.nodes().filter(hears).count();
        if now.since(since) < DUPLICATE_AFTER || !outvoted {
            return Vec::new();
        }
        let mine = view.config.incarnation;
        let what = match other > mine {
            true => format!(
                "this node has already run with newer data (incarnation {other}; this is {mine}): the data \
                 directory is an older copy, without what the node has stored since"
            ),
            false => format!(
                "another process of this node is there (incarnation {other}; this is {mine}): one of the two data \
                 directories is a copy of the other, and lacks what the other one acknowledged"
            ),
        };
        let outdone = (other > mine).then_some(Action::Effect(Effect::Outdone { by: other }));
        let fail = Action::Fail(format!(
            "node {by} reports that {what}. Nothing was changed in the cluster. If this is the copy, delete it; to \
             add a node, join with a token and an empty data directory. If the other one is the copy, stop that \
             one first"
        ));
        outdone.into_iter().chain([fail]).collect()
    }
}
