//! Kafka's internal topics. Asking for one must not create an empty topic, which would look like a cluster without groups.

use std::time::Duration;

use auth::acl::{AclOperation, ResourceType};
use metadata::{Command, CoordinatorKind, OFFSETS_TOPIC};

use crate::api::create_topics::command_result;
use crate::call::Call;
use crate::limits::TOPIC_READY_WAIT;

pub(crate) const NAMES: [&str; 3] = [OFFSETS_TOPIC, "__transaction_state", "__share_group_state"];

/// Creates `__consumer_offsets` for the first client that may read it. Monitors expect it to exist, so this does not depend on
/// whether topics are created on first use. After a failure the topic is unknown, and the client asks again.
pub(crate) async fn provide_offsets(call: &Call) {
    if call.broker.metadata().topics.contains_key(OFFSETS_TOPIC)
        || !call.caller.may(AclOperation::Read, ResourceType::Topic, OFFSETS_TOPIC)
        || command_result(call, Command::CreateOffsetsTopic, TOPIC_READY_WAIT).await.is_err()
    {
        return;
    }
    call.wait_until(TOPIC_READY_WAIT, |view| call.has_leaders(view, OFFSETS_TOPIC)).await;
    let metadata = call.broker.metadata();
    let reader = metadata.offsets_topic().and_then(|topic| call.broker.reader(*topic.partitions.first()?));
    // A client that only reads up to the end should find the first records there.
    if let Some(reader) = reader.filter(|_| metadata.coordinators.contains_key(&CoordinatorKind::ConsumerGroups)) {
        let mut changes = reader.subscribe();
        let filled = async { while reader.committed_bytes() == 0 && changes.changed().await.is_ok() {} };
        let _ = tokio::time::timeout(Duration::from_millis(TOPIC_READY_WAIT.0), filled).await;
    }
}
