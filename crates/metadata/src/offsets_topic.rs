//! The topic `__consumer_offsets`: a copy of the committed offsets in Kafka's format, for tools that read it.
//!
//! It exists only after a client has asked for it. A topic that a user created under that name stays an ordinary one.

use crate::apply::{Applied, Context};
use crate::{CommandResult, Metadata, TopicRecord};

/// Kafka's name of the topic.
pub const OFFSETS_TOPIC: &str = "__consumer_offsets";

impl Metadata {
    /// The topic, if it exists and muster writes it.
    #[must_use]
    pub fn offsets_topic(&self) -> Option<&TopicRecord> {
        let topic_id = self.offsets_topic_id?;
        self.topics.get(OFFSETS_TOPIC).filter(|topic| topic.topic_id == topic_id)
    }

    pub(crate) fn create_offsets_topic(&mut self, context: Context) -> Applied {
        if self.topics.contains_key(OFFSETS_TOPIC) {
            return Ok(CommandResult::Done);
        }
        let topic_id = self.derived_topic_id(context.index);
        self.offsets_topic_id = Some(topic_id);
        self.create_topic(context, OFFSETS_TOPIC, topic_id, 1, None, &crate::OwnTopic::Offsets.bounds())
    }
}
