//! The topic `muster.history`, to which each node writes its main figures.
//!
//! Earlier releases did not reserve the name. A topic that a user created under it stays an ordinary one.

use crate::apply::{Applied, Context};
use crate::{CommandResult, Metadata, OwnTopic, TopicRecord};

pub const HISTORY_TOPIC: &str = "muster.history";

impl Metadata {
    /// The topic, if it exists and muster writes it.
    #[must_use]
    pub fn history_topic(&self) -> Option<&TopicRecord> {
        let topic_id = self.history_topic_id?;
        self.topics.get(HISTORY_TOPIC).filter(|topic| topic.topic_id == topic_id)
    }

    pub(crate) fn create_history_topic(&mut self, context: Context) -> Applied {
        if self.topics.contains_key(HISTORY_TOPIC) {
            return Ok(CommandResult::Done);
        }
        let topic_id = self.derived_topic_id(context.index);
        self.history_topic_id = Some(topic_id);
        self.create_topic(context, HISTORY_TOPIC, topic_id, 1, None, &OwnTopic::History.bounds())
    }
}
