//! Quotas, frame by frame.

use std::time::{Duration, Instant};

use base::ClusterVersion;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::alter_client_quotas_request::{EntityData, EntryData, OpData};
use kafka_protocol::messages::describe_client_quotas_request::ComponentData;
use kafka_protocol::messages::*;

use crate::common::requests::{fetch, produce};
use crate::common::{Client, Node, batch};

type Text = &'static str;

/// The client id of [`Client`].
const OWN: (Text, Option<Text>) = ("client-id", Some("test"));

async fn start() -> Client {
    let (node, address) = Node::start().await;
    node.set_cluster_version(ClusterVersion::V3);
    node.create("t", 1);
    Client::connect(address).await
}

async fn set(client: &mut Client, entity: &[(Text, Option<Text>)], key: Text, value: Option<f64>) -> i16 {
    let part = |&(kind, name): &(Text, Option<Text>)| {
        EntityData::default().with_entity_type(kind.into()).with_entity_name(name.map(Into::into))
    };
    let op = OpData::default().with_key(key.into()).with_value(value.unwrap_or(0.0)).with_remove(value.is_none());
    let entry = EntryData::default().with_entity(entity.iter().map(part).collect()).with_ops(vec![op]);
    let request = AlterClientQuotasRequest::default().with_entries(vec![entry]);
    let response: AlterClientQuotasResponse = client.ask(ApiKey::AlterClientQuotas, 1, &request).await;
    response.entries[0].error_code
}

/// The values of the quotas that match.
async fn find(client: &mut Client, (kind, name): (Text, Option<Text>), match_type: i8, strict: bool) -> Vec<f64> {
    let mut component = ComponentData::default().with_entity_type(kind.into()).with_match_type(match_type);
    component._match = name.map(Into::into);
    let request = DescribeClientQuotasRequest::default().with_components(vec![component]).with_strict(strict);
    let response: DescribeClientQuotasResponse = client.ask(ApiKey::DescribeClientQuotas, 1, &request).await;
    response.entries.unwrap().iter().flat_map(|entry| &entry.values).map(|it| it.value).collect()
}

/// For how many milliseconds it is throttled.
async fn write(client: &mut Client, bytes: usize) -> u64 {
    let request = produce("t", -1, vec![(0, batch(&[&"x".repeat(bytes)]))]);
    let response: ProduceResponse = client.ask(ApiKey::Produce, 9, &request).await;
    assert_eq!(response.responses[0].partition_responses[0].error_code, 0);
    response.throttle_time_ms as u64
}

#[tokio::test]
async fn quotas_are_set_found_and_removed() {
    let client = &mut start().await;
    assert_eq!(set(client, &[OWN], "producer_byte_rate", Some(1.0)).await, 0);
    assert_eq!(set(client, &[("client-id", None)], "consumer_byte_rate", Some(2.0)).await, 0);
    assert_eq!(set(client, &[("user", Some("u")), OWN], "request_percentage", Some(12.3)).await, 0);
    assert_eq!(find(client, OWN, 0, false).await, [12.3, 1.0]);
    assert_eq!(find(client, OWN, 0, true).await, [1.0]);
    assert_eq!(find(client, ("client-id", None), 1, false).await, [2.0]);
    assert_eq!(find(client, ("user", None), 2, false).await, [12.3]);
    assert!(find(client, ("ip", None), 2, false).await.is_empty());
    assert_eq!(set(client, &[OWN], "producer_byte_rate", None).await, 0);

    let invalid = ResponseError::InvalidRequest.code();
    for value in [0.0, -1.0, 1.5, f64::NAN, f64::INFINITY] {
        assert_eq!(set(client, &[OWN], "producer_byte_rate", Some(value)).await, invalid, "{value}");
    }
    for entity in [&[][..], &[OWN, OWN], &[("ip", None)], &[("user", Some(&*"x".repeat(256).leak()))]] {
        assert_eq!(set(client, entity, "producer_byte_rate", Some(1.0)).await, invalid, "{entity:?}");
    }
    assert_eq!(set(client, &[OWN], "speed", Some(1.0)).await, invalid);
    assert_eq!(find(client, ("client-id", None), 2, true).await, [2.0]);
}

#[tokio::test]
async fn a_producer_that_ignores_the_delay_is_not_read_meanwhile() {
    let client = &mut start().await;
    set(client, &[("client-id", Some("other"))], "producer_byte_rate", Some(1.0)).await;
    assert_eq!(write(client, 150_000).await, 0);
    set(client, &[OWN], "producer_byte_rate", Some(100_000.0)).await;
    let began = Instant::now();
    let delay = write(client, 150_000).await;
    assert!((500..505).contains(&delay), "{delay}");
    write(client, 1).await;
    assert!(began.elapsed() >= Duration::from_millis(delay));
}

#[tokio::test]
async fn a_throttled_fetch_has_no_records() {
    let client = &mut start().await;
    write(client, 20_000).await;
    set(client, &[("client-id", None)], "consumer_byte_rate", Some(1_000.0)).await;
    for throttled in [false, true] {
        let response: FetchResponse = client.ask(ApiKey::Fetch, 12, &fetch("t", &[(0, 0)], 500, 1)).await;
        let records = response.responses[0].partitions[0].records.as_ref().unwrap();
        assert_eq!((response.throttle_time_ms > 0, records.is_empty()), (throttled, throttled));
    }
}

#[tokio::test]
async fn time_counts_while_a_request_is_worked_on_and_not_while_it_waits() {
    let client = &mut start().await;
    set(client, &[OWN], "request_percentage", Some(50.0)).await;
    let waited: FetchResponse = client.ask(ApiKey::Fetch, 12, &fetch("t", &[(0, 0)], 1_000, 1)).await;
    assert_eq!((waited.throttle_time_ms, write(client, 1).await), (0, 0));
    set(client, &[OWN], "request_percentage", Some(0.0001)).await;
    assert!(write(client, 500_000).await > 0);
}
