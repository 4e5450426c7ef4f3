//! DescribeConfigs, AlterConfigs and IncrementalAlterConfigs.

use base::ErrorCode;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::describe_configs_request::DescribeConfigsResource;
use kafka_protocol::messages::describe_configs_response::{DescribeConfigsResourceResult, DescribeConfigsResult};
use kafka_protocol::messages::{
    AlterConfigsRequest, AlterConfigsResponse, ApiKey, DescribeConfigsRequest, DescribeConfigsResponse,
    IncrementalAlterConfigsRequest, IncrementalAlterConfigsResponse, alter_configs_request,
    incremental_alter_configs_request,
};
use kafka_protocol::protocol::StrBytes;

use crate::common::{Client, Node};

const TOPIC: i8 = 2;
const BROKER: i8 = 4;
/// What IncrementalAlterConfigs does.
const SET: i8 = 0;
const DELETE: i8 = 1;
const APPEND: i8 = 2;
const SUBTRACT: i8 = 3;

fn text(text: &str) -> StrBytes {
    StrBytes::from_string(text.to_owned())
}

fn asked(resource_type: i8, name: &str, keys: Option<&[&str]>) -> DescribeConfigsResource {
    DescribeConfigsResource::default()
        .with_resource_type(resource_type)
        .with_resource_name(text(name))
        .with_configuration_keys(keys.map(|keys| keys.iter().copied().map(text).collect()))
}

async fn describe(client: &mut Client, version: i16, resource: DescribeConfigsResource) -> DescribeConfigsResult {
    let request = DescribeConfigsRequest::default()
        .with_resources(vec![resource.clone(), resource])
        .with_include_synonyms(true)
        .with_include_documentation(version >= 3);
    let mut response: DescribeConfigsResponse = client.ask(ApiKey::DescribeConfigs, version, &request).await;
    assert_eq!(response.results.len(), 1, "asked twice, answered once");
    response.results.remove(0)
}

fn named<'a>(result: &'a DescribeConfigsResult, key: &str) -> &'a DescribeConfigsResourceResult {
    result.configs.iter().find(|config| config.name.as_str() == key).unwrap_or_else(|| panic!("no {key}: {result:?}"))
}

/// The settings that a topic has of its own, `key=value` each.
async fn own(client: &mut Client, topic: &str) -> String {
    let described = describe(client, 4, asked(TOPIC, topic, None)).await;
    let own = described.configs.iter().filter(|config| config.config_source == 1);
    own.map(|it| format!("{}={}", &*it.name, it.value.as_deref().unwrap())).collect::<Vec<_>>().join(" ")
}

/// The error code and message.
async fn change(
    client: &mut Client,
    (resource_type, name): (i8, &str),
    operations: &[(&str, i8, Option<&str>)],
    validate_only: bool,
) -> (i16, String) {
    let configs = operations.iter().map(|(key, operation, value)| {
        incremental_alter_configs_request::AlterableConfig::default()
            .with_name(text(key))
            .with_config_operation(*operation)
            .with_value(value.map(text))
    });
    let resource = incremental_alter_configs_request::AlterConfigsResource::default()
        .with_resource_type(resource_type)
        .with_resource_name(text(name))
        .with_configs(configs.collect());
    let request =
        IncrementalAlterConfigsRequest::default().with_resources(vec![resource]).with_validate_only(validate_only);
    let response: IncrementalAlterConfigsResponse = client.ask(ApiKey::IncrementalAlterConfigs, 1, &request).await;
    let told = &response.responses[0];
    assert_eq!((told.resource_type, told.resource_name.as_str()), (resource_type, name));
    (told.error_code, told.error_message.as_deref().unwrap_or_default().to_owned())
}

#[tokio::test]
async fn topics_are_described_in_every_version() {
    let (node, address) = Node::start().await;
    node.create("orders", 1);
    let mut client = Client::connect(address).await;
    assert_eq!(change(&mut client, (TOPIC, "orders"), &[("retention.ms", SET, Some("5"))], false).await.0, 0);
    for version in 1..=4 {
        let all = describe(&mut client, version, asked(TOPIC, "orders", None)).await;
        assert_eq!((all.error_code, all.configs.len()), (0, stream::topic::settings().count()));
        let config = named(&all, "retention.ms");
        assert_eq!((config.value.as_deref(), config.config_source, config.read_only), (Some("5"), 1, false));
        let synonyms: Vec<_> =
            config.synonyms.iter().map(|it| (&*it.name, it.value.as_deref().unwrap(), it.source)).collect();
        assert_eq!(synonyms, [("retention.ms", "5", 1), ("log.retention.ms", "604800000", 5)]);
        let config = named(&all, "cleanup.policy");
        assert_eq!((config.value.as_deref(), config.config_source), (Some("delete"), 5));
        if version >= 3 {
            assert_eq!(config.config_type, 7, "a list");
            let documentation = config.documentation.as_deref().unwrap();
            assert!(documentation.contains("keeps the last record of each key"), "{documentation}");
        }
    }
    let two = describe(&mut client, 4, asked(TOPIC, "orders", Some(&["segment.ms", "nonsense"]))).await;
    assert_eq!(two.configs.iter().map(|it| it.name.as_str()).collect::<Vec<_>>(), ["segment.ms"]);
    let events = describe(&mut client, 4, asked(TOPIC, "muster.events", None)).await;
    let writable: Vec<_> = events.configs.iter().filter(|it| !it.read_only).map(|it| it.name.as_str()).collect();
    let throttles = ["follower.replication.throttled.replicas", "leader.replication.throttled.replicas"];
    assert_eq!(writable, [throttles, ["query.columns", "query.index"], ["retention.bytes", "retention.ms"]].concat());

    let request = DescribeConfigsRequest::default().with_resources(vec![asked(TOPIC, "orders", None)]);
    let plain: DescribeConfigsResponse = client.ask(ApiKey::DescribeConfigs, 4, &request).await;
    let config = named(&plain.results[0], "retention.ms");
    assert_eq!((config.synonyms.len(), &config.documentation), (0, &None));
    for (resource_type, name, error) in [
        (TOPIC, "order", ResponseError::UnknownTopicOrPartition),
        (TOPIC, "or der", ResponseError::InvalidTopicException),
        (BROKER, "9", ResponseError::InvalidRequest),
        (9, "1", ResponseError::InvalidRequest),
    ] {
        let refused = describe(&mut client, 4, asked(resource_type, name, None)).await;
        assert_eq!((refused.error_code, refused.configs.len()), (error.code(), 0), "{refused:?}");
    }
}

#[tokio::test]
async fn brokers_show_what_tools_look_for() {
    let (node, address) = Node::start().await;
    node.add_node(2, "[fd00::2]:9092");
    let mut client = Client::connect(address).await;
    let broker = describe(&mut client, 4, asked(BROKER, "2", None)).await;
    for (key, value) in [
        ("broker.id", "2"),
        ("broker.rack", "b"),
        ("advertised.listeners", "PLAINTEXT://[fd00::2]:9092"),
        ("auto.create.topics.enable", "true"),
        ("connections.max.reauth.ms", "0"),
        ("default.replication.factor", "2"),
        ("log.retention.ms", "604800000"),
        ("message.max.bytes", "1048588"),
    ] {
        let config = named(&broker, key);
        assert_eq!(
            (config.value.as_deref(), config.read_only),
            (Some(value), metadata::cluster_settings::find(key).is_err()),
            "{key}"
        );
    }
    assert!(named(&broker, "log.retention.ms").documentation.as_deref().unwrap().contains("deleted"));
    let of_all = describe(&mut client, 4, asked(BROKER, "", None)).await;
    assert_eq!((of_all.error_code, of_all.configs.len()), (0, 0));
    let (code, message) = change(&mut client, (BROKER, "1"), &[("log.retention.ms", SET, Some("5"))], false).await;
    assert_eq!(code, ResponseError::InvalidRequest.code());
    assert!(message.contains("--entity-default"), "{message}");
}

#[tokio::test]
async fn single_settings_are_changed() {
    let (node, address) = Node::start().await;
    node.create("orders", 1);
    let mut client = Client::connect(address).await;
    let orders = (TOPIC, "orders");
    let both = [("retention.ms", SET, Some("5")), ("segment.ms", SET, Some("7"))];
    assert_eq!(change(&mut client, orders, &both, true).await.0, 0);
    assert_eq!(own(&mut client, "orders").await, "", "it was only checked");
    assert_eq!(change(&mut client, orders, &both, false).await.0, 0);
    assert_eq!(own(&mut client, "orders").await, "retention.ms=5 segment.ms=7");
    // MirrorMaker also resets the settings of newer releases of Kafka.
    let lists = [
        ("remote.copy.lag.ms", DELETE, None),
        ("retention.ms", DELETE, None),
        ("cleanup.policy", APPEND, Some("delete")),
    ];
    assert_eq!(change(&mut client, orders, &lists, false).await.0, 0);
    assert_eq!(own(&mut client, "orders").await, "cleanup.policy=delete segment.ms=7");

    let (config, request) = (ResponseError::InvalidConfig, ResponseError::InvalidRequest);
    for (operations, error, says) in [
        (&[("retention", SET, Some("5"))][..], config, "did you mean 'retention.ms'?"),
        (&[("segment.ms", DELETE, None), ("retention.ms", SET, Some("soon"))], config, "whole numbers"),
        (&[("cleanup.policy", APPEND, Some("burn"))], config, "cannot be 'delete,burn'"),
        (&[("cleanup.policy", SUBTRACT, Some("delete"))], config, "cannot be ''"),
        (&[("retention.ms", APPEND, Some("5"))], config, "is not a list"),
        (&[("retention.ms", SET, None)], request, "has no value"),
        (&[("retention.ms", 9, Some("5"))], request, "no operation 9"),
        (&[("retention.ms", SET, Some("5")), ("retention.ms", DELETE, None)], request, "more than once"),
    ] {
        let (code, message) = change(&mut client, orders, operations, false).await;
        assert_eq!(code, error.code(), "{message}");
        assert!(message.contains(says), "{message}");
    }
    assert_eq!(own(&mut client, "orders").await, "cleanup.policy=delete segment.ms=7", "all or nothing");

    let events = (TOPIC, "muster.events");
    assert_eq!(change(&mut client, events, &[("retention.ms", SET, Some("5"))], false).await.0, 0);
    let (code, message) = change(&mut client, events, &[("segment.ms", SET, Some("5"))], false).await;
    assert_eq!(code, ResponseError::PolicyViolation.code(), "{message}");
    let unknown = change(&mut client, (TOPIC, "order"), &both, false).await;
    assert_eq!(unknown.0, ResponseError::UnknownTopicOrPartition.code());
    node.refuse(Some(ErrorCode::NoLeader));
    assert_eq!(change(&mut client, orders, &both, false).await.0, ResponseError::RequestTimedOut.code());
}

#[tokio::test]
async fn all_settings_are_replaced() {
    let (node, address) = Node::start().await;
    node.create("orders", 1);
    let mut client = Client::connect(address).await;
    let before = [("retention.ms", SET, Some("5")), ("segment.ms", SET, Some("7"))];
    assert_eq!(change(&mut client, (TOPIC, "orders"), &before, false).await.0, 0);
    let resource = |name: &str, key: &str| {
        let config = alter_configs_request::AlterableConfig::default().with_name(text(key)).with_value(Some(text("9")));
        alter_configs_request::AlterConfigsResource::default()
            .with_resource_type(TOPIC)
            .with_resource_name(text(name))
            .with_configs(vec![config])
    };
    for (version, key) in [(0, "retention.bytes"), (1, "retention.ms"), (2, "segment.ms")] {
        let resources = vec![
            resource("orders", key),
            resource("order", key),
            resource("muster.events", key),
            resource("muster.events", key),
        ];
        let request = AlterConfigsRequest::default().with_resources(resources);
        let response: AlterConfigsResponse = client.ask(ApiKey::AlterConfigs, version, &request).await;
        let codes: Vec<_> = response.responses.iter().map(|it| it.error_code).collect();
        let (unknown, twice) = (ResponseError::UnknownTopicOrPartition, ResponseError::InvalidRequest);
        assert_eq!(codes, [0, unknown.code(), twice.code(), twice.code()]);
        assert_eq!(own(&mut client, "orders").await, format!("{key}=9"), "the others are back at their defaults");
    }
}

#[tokio::test]
async fn throttles_are_set_for_one_broker_or_all() {
    const RATE: &str = "leader.replication.throttled.rate";
    let (_node, address) = Node::start().await;
    let mut client = Client::connect(address).await;
    let invalid = ResponseError::InvalidConfig.code();
    for (broker, operation, value, code, expected) in [
        ("", SET, Some("5"), 0, Some(("5", 3))),
        ("1", SET, Some(" 7"), 0, Some(("7", 2))),
        ("1", SET, Some("-1"), invalid, Some(("7", 2))),
        ("1", APPEND, Some("1"), invalid, Some(("7", 2))),
        ("9", SET, Some("1"), ResponseError::InvalidRequest.code(), Some(("7", 2))),
        ("1", DELETE, None, 0, Some(("5", 3))),
        ("", DELETE, None, 0, None),
    ] {
        assert_eq!(change(&mut client, (BROKER, broker), &[(RATE, operation, value)], false).await.0, code);
        let described = describe(&mut client, 4, asked(BROKER, "1", Some(&[RATE]))).await;
        assert_eq!(described.configs.first().map(|it| (it.value.as_deref().unwrap(), it.config_source)), expected);
    }
    let (long, too_long) = ("1023:1,".repeat(4_000), "1023:1,".repeat(5_000));
    for (list, code) in
        [("*", 0), ("0:1, 1:2", 0), (&long, 0), (&too_long, invalid), ("0", invalid), ("*,0:1", invalid)]
    {
        let operations = [("leader.replication.throttled.replicas", SET, Some(list))];
        assert_eq!(change(&mut client, (TOPIC, "muster.events"), &operations, false).await.0, code, "{list}");
    }
}

#[tokio::test]
async fn groups_and_loggers_are_read_only() {
    let (_node, address) = Node::start().await;
    let mut client = Client::connect(address).await;
    for (kind, name, key) in [(32, "readers", "consumer.session.timeout.ms"), (8, "1", "root")] {
        assert!(named(&describe(&mut client, 4, asked(kind, name, None)).await, key).read_only);
        let (code, _) = change(&mut client, (kind, name), &[(key, DELETE, None)], false).await;
        assert_eq!(code, ResponseError::InvalidRequest.code());
    }
}

#[tokio::test]
async fn a_new_topic_is_answered_with_its_defaults_too() {
    use kafka_protocol::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};
    use kafka_protocol::messages::{CreateTopicsRequest, CreateTopicsResponse};
    let (_node, address) = Node::start().await;
    let own = CreatableTopicConfig::default().with_name(text("retention.ms")).with_value(Some(text("-1")));
    let topic = CreatableTopic::default().with_name(text("orders").into()).with_configs(vec![own]);
    let request =
        CreateTopicsRequest::default().with_topics(vec![topic.with_num_partitions(-1).with_replication_factor(-1)]);
    let response: CreateTopicsResponse = Client::connect(address).await.ask(ApiKey::CreateTopics, 7, &request).await;
    for expected in [("retention.ms", Some("-1"), 1), ("cleanup.policy", Some("delete"), 5)] {
        let mut configs = response.topics[0].configs.iter().flatten();
        assert!(configs.any(|it| (&*it.name, it.value.as_deref(), it.config_source) == expected), "{response:?}");
    }
}

#[tokio::test]
async fn the_defaults_of_all_brokers_are_the_clusters_settings() {
    let (node, address) = Node::start().await;
    node.create("orders", 1);
    let mut client = Client::connect(address).await;
    let changes = [
        ("log.retention.ms", SET, Some("-1")),
        ("log.cleanup.policy", APPEND, Some("compact")),
        ("leader.replication.throttled.rate", SET, Some("5")),
        ("num.io.threads", DELETE, None),
    ];
    assert_eq!(change(&mut client, (BROKER, ""), &changes, false).await.0, 0);
    for (kind, name, key, value) in [
        (BROKER, "", "log.retention.ms", "-1"),
        (BROKER, "1", "log.retention.ms", "-1"),
        (BROKER, "1", "leader.replication.throttled.rate", "5"),
        (TOPIC, "orders", "retention.ms", "-1"),
        (TOPIC, "orders", "cleanup.policy", "delete,compact"),
    ] {
        let described = describe(&mut client, 4, asked(kind, name, None)).await;
        let config = named(&described, key);
        assert_eq!((config.value.as_deref(), config.config_source), (Some(value), 3), "{key}");
    }
    let (code, _) = change(&mut client, (BROKER, ""), &[("group.max.session.timeout.ms", SET, Some("1"))], true).await;
    assert_eq!(code, ResponseError::InvalidConfig.code());

    let nothing = alter_configs_request::AlterConfigsResource::default().with_resource_type(BROKER);
    let request = AlterConfigsRequest::default().with_resources(vec![nothing]);
    let _: AlterConfigsResponse = client.ask(ApiKey::AlterConfigs, 2, &request).await;
    // That clears the throttles, and must not shorten the retention.
    let left = describe(&mut client, 4, asked(BROKER, "", None)).await;
    assert_eq!(named(&left, "log.retention.ms").value.as_deref(), Some("-1"));
    assert!(left.configs.iter().all(|config| !config.name.contains("throttled")));
}
