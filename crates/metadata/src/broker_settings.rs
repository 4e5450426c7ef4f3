//! Settings of nodes that are changed while they run (Kafka's dynamic broker configs): the rates of throttles.

use std::collections::BTreeMap;

use base::{ErrorCode, NodeId};
use stream::topic::ThrottleSide;

use crate::apply::{Applied, refuse};
use crate::{CommandResult, Metadata, PartitionRecord};

/// Values by Kafka's names for them.
pub type BrokerSettings = BTreeMap<String, u64>;

impl Metadata {
    /// What is set for a node, or as the default of all (`None`).
    #[must_use]
    pub fn broker_setting(&self, node: Option<NodeId>, key: &str) -> Option<u64> {
        self.broker_settings.get(&node)?.get(key).copied()
    }

    /// If a node's replica of the partition is throttled: the bytes per second that it shares with the node's other ones.
    #[must_use]
    pub fn throttled_rate(&self, side: ThrottleSide, partition: &PartitionRecord, node: NodeId) -> Option<u64> {
        if let Some(rate) = self.balancing_rate(partition) {
            return Some(rate);
        }
        let rate = [Some(node), None].into_iter().find_map(|of| self.broker_setting(of, side.rate_key()))?;
        side.lists(&self.topics.get(&partition.topic)?.config, partition.partition, node).then_some(rate)
    }

    pub(crate) fn configure_broker(&mut self, node: Option<NodeId>, changes: &[(String, Option<u64>)]) -> Applied {
        if let Some(node) = node.filter(|node| !self.nodes.contains_key(node)) {
            return refuse(ErrorCode::InvalidArgument, format!("node {node} is not a member"));
        }
        let mut settings = self.broker_settings.remove(&node).unwrap_or_default();
        for (key, value) in changes {
            match value {
                Some(value) => settings.insert(key.clone(), *value),
                None => settings.remove(key),
            };
        }
        if !settings.is_empty() {
            self.broker_settings.insert(node, settings);
        }
        Ok(CommandResult::Done)
    }
}
