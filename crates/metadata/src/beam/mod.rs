//! Attached Erlang clusters: how each is reached, and which member holds its connections.
//!
//! Every change of holder begins a new epoch. Reports of an earlier epoch are refused.

mod events;

use std::collections::BTreeMap;

use auth::Sealed;
use base::{ErrorCode, NodeId, Wall};
use minicbor::{Decode, Encode};
use serde_json::{Value, json};

pub use self::events::BeamEvent;
use crate::apply::{Applied, Context, refuse};
use crate::limits::ATTACHMENTS_MAX;
use crate::{CommandResult, Metadata, NodeLifecycle};

pub(crate) const SAMPLES_TOPIC_PREFIX: &str = "muster.beam.";

/// The topic that holds the samples of an Erlang cluster.
#[must_use]
pub fn samples_topic(cluster: &str) -> String {
    format!("{SAMPLES_TOPIC_PREFIX}{cluster}")
}

/// An attached Erlang cluster.
#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
pub struct Attachment {
    #[n(0)]
    pub settings: BeamSettings,
    #[n(1)]
    pub attached: Wall,
    #[n(2)]
    pub holder: NodeId,
    /// The index at which the holder was assigned.
    #[n(3)]
    pub epoch: u64,
    /// The known Erlang nodes, and whether each answered the last sample.
    #[n(4)]
    pub nodes: BTreeMap<String, bool>,
    /// The sequence of the last report in this epoch.
    #[n(5)]
    pub reported: u64,
}

/// What `muster beam attach` was given.
#[derive(Clone, PartialEq, Eq, Debug, Default, Encode, Decode)]
pub struct BeamSettings {
    /// Each `name@host` or `name@host:port`.
    #[n(0)]
    pub seeds: Vec<String>,
    #[n(1)]
    pub cookie: Sealed,
    #[n(2)]
    pub epmd_port: u16,
    #[n(3)]
    pub port: Option<u16>,
    #[n(4)]
    pub tls: Option<BeamTls>,
    #[n(5)]
    pub own_name: Option<String>,
    #[n(6)]
    pub interval_ms: u64,
}

/// For distribution over TLS. Certificates and the key are in PEM.
#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
pub struct BeamTls {
    #[n(0)]
    pub authority: String,
    /// The client certificate and its key.
    #[n(1)]
    pub identity: Option<(String, Sealed)>,
    #[n(2)]
    pub server_name: Option<String>,
}

/// A change of one attachment.
#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
pub enum BeamChange {
    #[n(0)]
    Attach {
        #[n(0)]
        settings: Box<BeamSettings>,
        #[n(1)]
        holder: NodeId,
        #[n(2)]
        nodes: BTreeMap<String, bool>,
    },
    #[n(1)]
    Detach,
    /// Replaces the holder of `epoch`.
    #[n(2)]
    Move {
        #[n(0)]
        epoch: u64,
        #[n(1)]
        holder: NodeId,
        #[n(2)]
        reason: String,
    },
    /// What the holder saw. Repeating it changes nothing.
    #[n(3)]
    Report {
        #[n(0)]
        epoch: u64,
        /// Rises within an epoch, from 1.
        #[n(1)]
        sequence: u64,
        #[n(2)]
        nodes: BTreeMap<String, bool>,
        #[n(3)]
        events: Vec<BeamEvent>,
    },
}

impl Metadata {
    pub(crate) fn change_beam(&mut self, context: Context, name: &str, change: &BeamChange) -> Applied {
        if let BeamChange::Attach { holder, .. } | BeamChange::Move { holder, .. } = change {
            self.find_node(*holder)?;
        }
        match (change, self.attachments.get(name).cloned()) {
            (BeamChange::Attach { .. }, Some(_)) => {
                return refuse(ErrorCode::AlreadyExists, format!("an Erlang cluster is already attached as {name}"));
            }
            (BeamChange::Attach { .. }, None) if self.attachments.len() >= ATTACHMENTS_MAX => {
                let message =
                    format!("{ATTACHMENTS_MAX} Erlang clusters are attached, which is the maximum; detach one");
                return refuse(ErrorCode::FailedPrecondition, message);
            }
            (BeamChange::Attach { settings, holder, nodes }, None) => {
                let settings = BeamSettings::clone(settings);
                let nodes = nodes.clone();
                let new = Attachment {
                    settings,
                    attached: context.now,
                    holder: *holder,
                    epoch: context.index,
                    nodes,
                    reported: 0,
                };
                self.set_holder(context, name, new, json!({ "event": "beam.attached" }));
                // The history of an earlier attachment with this name is continued.
                self.ensure_own_topic(context, &samples_topic(name), 1);
            }
            (_, None) => return refuse(ErrorCode::NotFound, format!("no Erlang cluster is attached as {name}")),
            (BeamChange::Move { epoch, .. } | BeamChange::Report { epoch, .. }, Some(old)) if old.epoch != *epoch => {
                return refuse(ErrorCode::StaleEpoch, format!("the connections to {name} have moved"));
            }
            (BeamChange::Detach, Some(_)) => {
                self.attachments.remove(name);
                self.publish_beam(context, name, json!({ "event": "beam.detached" }));
            }
            (BeamChange::Move { holder, reason, .. }, Some(old)) => {
                let moved = Attachment { holder: *holder, epoch: context.index, reported: 0, ..old };
                self.set_holder(context, name, moved, json!({ "event": "beam.moved", "reason": reason }));
            }
            (BeamChange::Report { sequence, nodes, events, .. }, Some(old)) => {
                if *sequence > old.reported {
                    self.attachments
                        .insert(name.to_owned(), Attachment { nodes: nodes.clone(), reported: *sequence, ..old });
                    events.iter().for_each(|event| self.publish_beam(context, name, event.json()));
                }
            }
        }
        Ok(CommandResult::Done)
    }

    fn set_holder(&mut self, context: Context, name: &str, attachment: Attachment, mut event: Value) {
        (event["node"], event["node_name"]) = (json!(attachment.holder.0), json!(self.name_of(attachment.holder, "")));
        self.attachments.insert(name.to_owned(), attachment);
        self.publish_beam(context, name, event);
    }

    fn publish_beam(&mut self, context: Context, name: &str, mut event: Value) {
        event["cluster"] = json!(name);
        self.publish(context, name, event);
    }

    /// The move that an attachment needs, if its holder is not `up` or not active and another member is both.
    pub fn plan_holder(&self, attachment: &Attachment, up: impl Fn(NodeId) -> bool) -> Option<BeamChange> {
        let reason = match self.nodes.get(&attachment.holder) {
            None => format!("node {} has left the cluster", attachment.holder),
            Some(old) if !up(attachment.holder) => format!("{} does not answer", old.member.name),
            Some(old) if old.lifecycle == NodeLifecycle::Active => return None,
            Some(old) => format!("{} is {}", old.member.name, old.lifecycle.as_str()),
        };
        let active = self.nodes.values().filter(|node| node.lifecycle == NodeLifecycle::Active);
        let held = |node: &NodeId| self.attachments.values().filter(|other| other.holder == *node).count();
        let holder = active.map(|node| node.member.node).filter(|node| up(*node)).min_by_key(held)?;
        Some(BeamChange::Move { epoch: attachment.epoch, holder, reason })
    }
}
