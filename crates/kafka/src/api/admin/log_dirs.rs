//! DescribeLogDirs (key 35) and AlterReplicaLogDirs (key 34; KIP-113, KIP-827). A node has one: its data directory.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use base::limits::REQUEST_DEADLINE_DEFAULT;
use engine::{Reply, Request, Target};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::alter_replica_log_dirs_response::{
    AlterReplicaLogDirPartitionResult, AlterReplicaLogDirTopicResult,
};
use kafka_protocol::messages::describe_log_dirs_response::{
    DescribeLogDirsPartition, DescribeLogDirsResult, DescribeLogDirsTopic,
};
use kafka_protocol::messages::{
    AlterReplicaLogDirsRequest, AlterReplicaLogDirsResponse, DescribeLogDirsRequest, DescribeLogDirsResponse,
};

use super::{by_topic, named_or_all, partition};
use crate::access::Denied;
use crate::call::Call;

pub(crate) async fn describe(call: Arc<Call>, request: DescribeLogDirsRequest) -> DescribeLogDirsResponse {
    if let Err(denied) = call.caller.authorize_cluster() {
        return DescribeLogDirsResponse::default().with_error_code(denied.code());
    }
    let path = &call.config.data_dir;
    let directory = DescribeLogDirsResult::default().with_log_dir(path.display().to_string().into());
    let answer = |directory| DescribeLogDirsResponse::default().with_results(vec![directory]);
    let sizes = call.request(Target::Here, REQUEST_DEADLINE_DEFAULT, Request::ReplicaSizes).await;
    let Ok(Reply::ReplicaSizes(sizes)) = sizes else {
        // Not a storage error, for which balancers would empty the node.
        return answer(directory.with_error_code(ResponseError::RequestTimedOut.code()));
    };
    let Some((total, usable)) = space(path.clone()).await else {
        return answer(directory.with_error_code(ResponseError::KafkaStorageError.code()));
    };
    let metadata = call.broker.metadata();
    let named = request.topics.map(|topics| topics.into_iter().map(|it| (it.topic, it.partitions)));
    let here = named_or_all(&metadata, named).into_iter().filter_map(|(topic, index)| {
        let size = i64::try_from(*sizes.get(&partition(&metadata, &topic, index).ok()?.group)?).ok()?;
        Some((topic, DescribeLogDirsPartition::default().with_partition_index(index).with_partition_size(size)))
    });
    let topics =
        by_topic(here).map(|(topic, rows)| DescribeLogDirsTopic::default().with_name(topic).with_partitions(rows));
    answer(directory.with_topics(topics.collect()).with_total_bytes(total).with_usable_bytes(usable))
}

/// The total and the usable bytes of a directory's file system.
async fn space(path: PathBuf) -> Option<(i64, i64)> {
    let space = tokio::task::spawn_blocking(|| rustix::fs::statvfs(path)).await.ok()?.ok()?;
    let bytes = |blocks: u64| i64::try_from(blocks.saturating_mul(space.f_frsize)).unwrap_or(i64::MAX);
    Some((bytes(space.f_blocks), bytes(space.f_bavail)))
}

/// Succeeds for replicas that are where they are asked to be.
pub(crate) fn alter(call: &Call, request: &AlterReplicaLogDirsRequest) -> AlterReplicaLogDirsResponse {
    let metadata = call.broker.metadata();
    let denied = call.caller.authorize_cluster().err();
    let mut rows = Vec::new();
    for directory in &request.dirs {
        let known = Path::new(directory.path.as_str()) == call.config.data_dir;
        for (topic, index) in directory.topics.iter().flat_map(|it| std::iter::repeat(&it.name).zip(&it.partitions)) {
            let code = match partition(&metadata, topic, *index) {
                _ if !known => ResponseError::LogDirNotFound.code(),
                Ok(partition) if call.broker.reader(partition.group).is_some() => 0,
                // Tools ask again until a reassignment has brought it here.
                Ok(_) => ResponseError::ReplicaNotAvailable.code(),
                Err((error, _)) => error.code(),
            };
            let row = AlterReplicaLogDirPartitionResult::default()
                .with_partition_index(*index)
                .with_error_code(denied.map_or(code, Denied::code));
            rows.push((topic.clone(), row));
        }
    }
    let topics = by_topic(rows)
        .map(|(topic, rows)| AlterReplicaLogDirTopicResult::default().with_topic_name(topic).with_partitions(rows));
    AlterReplicaLogDirsResponse::default().with_results(topics.collect())
}
