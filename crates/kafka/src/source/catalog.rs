//! Reads the source's topics, settings and ACLs.

use std::collections::BTreeMap;

use auth::acl::Acl;
use base::TopicId;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::create_acls_request::AclCreation;
use kafka_protocol::messages::describe_configs_request::DescribeConfigsResource;
use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use kafka_protocol::messages::metadata_response::MetadataResponseTopic;
use kafka_protocol::messages::{DescribeAclsRequest, DescribeConfigsRequest, MetadataRequest};
use stream::mirror::source::{SourceCluster, SourceError, SourcePartition, SourceResult, SourceSetting, SourceTopic};

use super::{Client, check, topic_name};

const TOPIC_RESOURCE: i8 = 2;
const SET_FOR_TOPIC: i8 = 1;
const ANY: i8 = 1;

impl Client {
    /// Describes these topics, or all that the user may see.
    ///
    /// # Errors
    /// If no broker answers.
    pub async fn describe(&self, topics: Option<&[String]>) -> SourceResult<SourceCluster> {
        let topics = topics.map(|names| {
            names.iter().map(|name| MetadataRequestTopic::default().with_name(Some(topic_name(name)))).collect()
        });
        let response = self
            .ask_any(&MetadataRequest::default().with_topics(topics).with_allow_auto_topic_creation(false), 10)
            .await?;
        let address =
            |host: &str, port| if host.contains(':') { format!("[{host}]:{port}") } else { format!("{host}:{port}") };
        *self.brokers.lock() = response.brokers.iter().map(|it| (it.node_id.0, address(&it.host, it.port))).collect();
        Ok(SourceCluster {
            id: response.cluster_id.unwrap_or_default().to_string(),
            topics: response.topics.into_iter().filter_map(topic).collect(),
        })
    }

    /// The settings that have an effect in muster, by topic.
    ///
    /// # Errors
    /// If no broker answers.
    pub async fn settings(
        &self,
        topics: &[String],
    ) -> SourceResult<BTreeMap<String, SourceResult<Vec<SourceSetting>>>> {
        let keys = stream::topic::effective_settings().map(|(setting, _)| setting.key);
        let keys = Vec::from_iter(keys.chain([metadata::LostPositions::SETTING]).map(Into::into));
        let resource =
            DescribeConfigsResource::default().with_resource_type(TOPIC_RESOURCE).with_configuration_keys(Some(keys));
        let resources = topics.iter().map(|name| resource.clone().with_resource_name(name.clone().into())).collect();
        let response = self.ask_any(&DescribeConfigsRequest::default().with_resources(resources), 2).await?;
        let results = response.results.into_iter().map(|result| {
            let settings = result.configs.into_iter().filter_map(|it| {
                Some(SourceSetting {
                    key: it.name.to_string(),
                    value: it.value?.to_string(),
                    is_own: it.config_source == SET_FOR_TOPIC,
                })
            });
            (result.resource_name.to_string(), check(result.error_code).map(|()| settings.collect()))
        });
        Ok(results.collect())
    }

    /// All ACLs, with an error for each that muster cannot express. A source without an authorizer returns `None`.
    ///
    /// # Errors
    /// If no broker answers, or the user may not read them.
    pub async fn acls(&self) -> SourceResult<Option<Vec<SourceResult<Acl>>>> {
        let request = DescribeAclsRequest::default()
            .with_resource_type_filter(ANY)
            .with_resource_name_filter(None)
            .with_pattern_type_filter(ANY)
            .with_principal_filter(None)
            .with_host_filter(None)
            .with_operation(ANY)
            .with_permission_type(ANY);
        let response = self.ask_any(&request, 2).await?;
        if response.error_code == ResponseError::SecurityDisabled.code() {
            return Ok(None);
        }
        check(response.error_code)?;
        let mut acls = Vec::new();
        for resource in response.resources {
            let common = AclCreation::default()
                .with_resource_type(resource.resource_type)
                .with_resource_name(resource.resource_name)
                .with_resource_pattern_type(resource.pattern_type);
            for it in resource.acls {
                let acl = common
                    .clone()
                    .with_principal(it.principal)
                    .with_host(it.host)
                    .with_operation(it.operation)
                    .with_permission_type(it.permission_type);
                let unfit = |error| {
                    SourceError(format!(
                        "that of {} on {} does not fit muster: {error}",
                        acl.principal, acl.resource_name
                    ))
                };
                acls.push(crate::api::admin::acls::parse(&acl).map_err(unfit));
            }
        }
        Ok(Some(acls))
    }
}

fn topic(mut described: MetadataResponseTopic) -> Option<(String, SourceTopic)> {
    let name = described.name.filter(|_| !described.is_internal && !described.partitions.is_empty())?.to_string();
    let id = TopicId(described.topic_id.into_bytes());
    described.partitions.sort_by_key(|it| it.partition_index);
    let partitions = described.partitions.iter().zip(0..).map(|(it, number)| {
        (it.partition_index == number).then(|| SourcePartition {
            topic: name.clone(),
            topic_id: id,
            number,
            leader: it.leader_id.0,
            epoch: it.leader_epoch,
        })
    });
    let partitions = partitions.collect::<Option<_>>()?;
    Some((name, SourceTopic { id, partitions }))
}
