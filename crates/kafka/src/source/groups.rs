//! Reads the source's consumer groups and share groups.

use std::collections::BTreeMap;

use futures::future::join_all;
use itertools::Itertools;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::describe_configs_request::DescribeConfigsResource;
use kafka_protocol::messages::describe_share_group_offsets_request::DescribeShareGroupOffsetsRequestGroup;
use kafka_protocol::messages::offset_fetch_request::OffsetFetchRequestGroup;
use kafka_protocol::messages::offset_fetch_response::OffsetFetchResponseGroup;
use kafka_protocol::messages::{
    ApiKey, ApiVersionsRequest, DescribeConfigsRequest, DescribeShareGroupOffsetsRequest, FindCoordinatorRequest,
    GroupId, ListConfigResourcesRequest, ListGroupsRequest, OffsetFetchRequest,
};
use stream::mirror::source::{Position, SourceGroup, SourceResult};

use super::{Client, check};

const GROUP_RESOURCE: i8 = 32;
const SET_FOR_GROUP: i8 = 8;
/// Kafka has 50 coordinators by default, and muster 16.
const PROBES: usize = 200;
const GROUPS_PER_REQUEST: usize = 1_000;

/// These names have consecutive hashes, so each has another coordinator until all are reached.
fn probes() -> impl Iterator<Item = String> {
    ('\u{100}'..).take(PROBES).map(|last| format!("muster-link-{last}"))
}

fn sound_positions(group: OffsetFetchResponseGroup) -> Option<(String, Vec<Position>)> {
    check(group.error_code).ok()?;
    let mut positions = Vec::new();
    for topic in group.topics {
        for partition in topic.partitions {
            check(partition.error_code).ok()?;
            positions.push(Position {
                topic: topic.name.to_string(),
                partition: partition.partition_index,
                offset: partition.committed_offset,
                metadata: partition.metadata.unwrap_or_default().to_string(),
            });
        }
    }
    positions.retain(|position| position.offset >= 0);
    Some((group.group_id.to_string(), positions))
}

impl Client {
    /// Whether [`Client::groups`] reaches the leader of each coordinator. Brokers report no error for one without a leader. They
    /// just do not list its groups.
    ///
    /// # Errors
    /// If no broker answers.
    pub async fn has_all_coordinators(&self) -> SourceResult<bool> {
        let request = FindCoordinatorRequest::default().with_coordinator_keys(probes().map(Into::into).collect());
        let found = self.ask_any(&request, 4).await?.coordinators;
        Ok(found.iter().all(|it| match ResponseError::try_from_code(it.error_code) {
            None => self.address(it.node_id.0).is_ok(),
            // The user may be limited to some groups, and a muster below cluster version 3 has none.
            Some(error) => matches!(error, ResponseError::GroupAuthorizationFailed | ResponseError::UnsupportedVersion),
        }))
    }

    /// The groups of each broker that the last [`Client::describe`] has listed.
    pub async fn groups(&self) -> Vec<SourceResult<Vec<SourceGroup>>> {
        let brokers = Vec::from_iter(self.brokers.lock().keys().copied());
        join_all(brokers.into_iter().map(|broker| self.groups_of(broker))).await
    }

    async fn groups_of(&self, coordinator: i32) -> SourceResult<Vec<SourceGroup>> {
        let response = self.ask(coordinator, &ListGroupsRequest::default(), 4).await?;
        check(response.error_code)?;
        let groups = response.groups.into_iter().map(|group| SourceGroup {
            name: group.group_id.to_string(),
            coordinator: Some(coordinator),
            has_members: !matches!(group.group_state.as_str(), "Empty" | "Dead"),
            is_share_group: group.protocol_type.as_str() == "share",
        });
        Ok(groups.collect())
    }

    async fn coordinator(&self, group: &SourceGroup) -> SourceResult<i32> {
        if let Some(coordinator) = group.coordinator {
            return Ok(coordinator);
        }
        let found = self.ask_any(&FindCoordinatorRequest::default().with_key(group.name.clone().into()), 2).await?;
        check(found.error_code)?;
        Ok(found.node_id.0)
    }

    /// # Errors
    /// If the coordinator does not answer, or if `stable` is set and a transaction is about to change a position.
    pub async fn positions(&self, group: &SourceGroup, stable: bool) -> SourceResult<Vec<Position>> {
        let (coordinator, id) = (self.coordinator(group).await?, GroupId(group.name.clone().into()));
        let mut positions = match group.is_share_group {
            true => self.start_offsets(coordinator, id).await?,
            false => self.committed_offsets(coordinator, id, stable).await?,
        };
        positions.retain(|position| position.offset >= 0);
        Ok(positions)
    }

    /// The positions of many consumer groups, with few requests. A group is left out if its broker cannot tell them in this way,
    /// or reports an error for it.
    pub async fn positions_in_bulk(&self, groups: &[&SourceGroup], stable: bool) -> BTreeMap<String, Vec<Position>> {
        let consumers = groups.iter().filter(|group| !group.is_share_group);
        let by_broker = consumers.filter_map(|group| Some((group.coordinator?, &group.name))).into_group_map();
        let read = |(broker, names): (i32, Vec<&String>)| {
            let groups = names.into_iter().map(|name| {
                OffsetFetchRequestGroup::default().with_group_id(GroupId(name.clone().into())).with_topics(None)
            });
            self.read_in_bulk(broker, groups.collect(), stable)
        };
        let reads = Vec::from_iter(by_broker.into_iter().map(read));
        join_all(reads).await.into_iter().flatten().collect()
    }

    async fn read_in_bulk(
        &self,
        broker: i32,
        groups: Vec<OffsetFetchRequestGroup>,
        stable: bool,
    ) -> Vec<(String, Vec<Position>)> {
        let mut found = Vec::new();
        if self.offers(broker, ApiKey::OffsetFetch, 8).await != Ok(true) {
            return found;
        }
        for some in groups.chunks(GROUPS_PER_REQUEST) {
            let request = OffsetFetchRequest::default().with_groups(some.to_vec()).with_require_stable(stable);
            let Ok(response) = self.ask(broker, &request, 8).await else { break };
            found.extend(response.groups.into_iter().filter_map(sound_positions));
        }
        found
    }

    async fn committed_offsets(&self, coordinator: i32, id: GroupId, stable: bool) -> SourceResult<Vec<Position>> {
        let request = OffsetFetchRequest::default().with_group_id(id).with_topics(None).with_require_stable(stable);
        let response = self.ask(coordinator, &request, 7).await?;
        check(response.error_code)?;
        let mut positions = Vec::new();
        for topic in response.topics {
            for partition in topic.partitions {
                check(partition.error_code)?;
                positions.push(Position {
                    topic: topic.name.to_string(),
                    partition: partition.partition_index,
                    offset: partition.committed_offset,
                    metadata: partition.metadata.unwrap_or_default().to_string(),
                });
            }
        }
        Ok(positions)
    }

    async fn start_offsets(&self, coordinator: i32, id: GroupId) -> SourceResult<Vec<Position>> {
        let group = DescribeShareGroupOffsetsRequestGroup::default().with_group_id(id).with_topics(None);
        let request = DescribeShareGroupOffsetsRequest::default().with_groups(vec![group]);
        let mut positions = Vec::new();
        for group in self.ask(coordinator, &request, 0).await?.groups {
            if group.error_code != ResponseError::GroupIdNotFound.code() {
                check(group.error_code)?;
            }
            for topic in group.topics {
                for partition in topic.partitions {
                    check(partition.error_code)?;
                    positions.push(Position {
                        topic: topic.topic_name.to_string(),
                        partition: partition.partition_index,
                        offset: partition.start_offset,
                        metadata: String::new(),
                    });
                }
            }
        }
        Ok(positions)
    }

    /// The groups that have settings, also those that nobody has joined. Apache Kafka lists them from 4.1 on, for a user who may
    /// see the cluster's settings.
    ///
    /// # Errors
    /// If no broker answers.
    pub async fn configured_groups(&self) -> SourceResult<Vec<String>> {
        let offered = self.ask_any(&ApiVersionsRequest::default(), 0).await?.api_keys;
        if !offered.iter().any(|it| it.api_key == ApiKey::ListConfigResources as i16 && it.max_version >= 1) {
            return Ok(Vec::new());
        }
        let request = ListConfigResourcesRequest::default().with_resource_types(vec![GROUP_RESOURCE]);
        let response = self.ask_any(&request, 1).await?;
        if response.error_code != ResponseError::ClusterAuthorizationFailed.code() {
            check(response.error_code)?;
        }
        Ok(response.config_resources.iter().map(|group| group.resource_name.to_string()).collect())
    }

    /// The settings that a group has of its own. It is `None` if the user may not see them.
    ///
    /// # Errors
    /// If no broker answers.
    pub async fn group_settings(&self, group: &str) -> SourceResult<Option<BTreeMap<String, String>>> {
        let resource = DescribeConfigsResource::default()
            .with_resource_type(GROUP_RESOURCE)
            .with_resource_name(group.to_owned().into())
            .with_configuration_keys(None);
        let response = self.ask_any(&DescribeConfigsRequest::default().with_resources(vec![resource]), 2).await?;
        let mut settings = BTreeMap::new();
        for result in response.results {
            if result.error_code == ResponseError::GroupAuthorizationFailed.code() {
                return Ok(None);
            }
            check(result.error_code)?;
            let own = result.configs.into_iter().filter(|setting| setting.config_source == SET_FOR_GROUP);
            settings.extend(own.filter_map(|setting| Some((setting.name.to_string(), setting.value?.to_string()))));
        }
        Ok(Some(settings))
    }
}

#[cfg(test)]
mod tests {
    use itertools::Itertools;

    #[test]
    fn the_probes_reach_every_coordinator() {
        let hash =
            |name: String| name.encode_utf16().fold(0_i32, |hash, it| hash.wrapping_mul(31).wrapping_add(it.into()));
        for count in 1..=super::PROBES as u32 {
            let reached = super::probes().map(|name| hash(name).unsigned_abs() % count).unique().count();
            assert_eq!(reached, count as usize);
        }
    }
}
