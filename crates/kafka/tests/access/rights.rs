//! What clients see and do with their rights, and when changes to them take effect.

use auth::acl::AclOperation::{All, Describe, Read};
use auth::acl::ResourceType::Topic;
use kafka::Broker;
use kafka_protocol::messages::alter_user_scram_credentials_request::{
    ScramCredentialDeletion, ScramCredentialUpsertion,
};
use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use kafka_protocol::messages::{AlterUserScramCredentialsRequest, FetchResponse, MetadataRequest};
use metadata::{QuotaEntity, QuotaKind, QuotaName};

use super::*;
use crate::common::batch;
use crate::common::requests::{fetch, name, produce};

const REFUSED: i16 = 29;

async fn listed(client: &mut Client) -> Vec<String> {
    let topics = client.call(12, MetadataRequest::default().with_topics(None)).await.topics;
    topics.into_iter().map(|topic| topic.name.unwrap().to_string()).collect()
}

#[tokio::test]
async fn metadata_shows_and_creates_only_what_is_allowed() {
    let (node, address) = start(|_| {}).await;
    node.add_user("shop", &["operator:shop-", "viewer:bank-", "viewer:vm", "viewer:muster"]);
    node.create("bank-old", 1);
    ["shop-web", "other"].into_iter().for_each(|vm| node.create_vm(vm));
    let mut shop = Client::of(address, "shop").await;
    let names = ["shop-new", "bank-old", "bank-new", "t", "unknown"];
    let topics = names.map(|it| MetadataRequestTopic::default().with_name(Some(name(it))));
    let request =
        MetadataRequest::default().with_topics(Some(topics.into())).with_include_topic_authorized_operations(true);
    let topics = shop.call(12, request).await.topics;
    assert_eq!(Vec::from_iter(topics.iter().map(|it| it.error_code)), [0, 0, REFUSED, REFUSED, REFUSED]);
    assert_eq!(topics[1].topic_authorized_operations, 1 << 3 | 1 << 8 | 1 << 10);
    assert!(topics[3].topic_id.is_nil());
    assert_eq!(listed(&mut shop).await, ["bank-old", "shop-new", "vm.shop-web.console"]);
    let created = auth::AuditEntry::new("kafka", "Metadata", Some("shop"), Some(address.ip())).object("shop-new");
    assert!(node.logins().audited().contains(&created));
}

#[tokio::test]
async fn revoking_reaches_a_waiting_fetch_and_its_session() {
    let (node, address) = start(|_| {}).await;
    node.add_user("root", &["admin"]);
    node.command(Command::CreateAcls { acls: vec![allow_ann(Read, Topic, "t"), allow_ann(Describe, Topic, "t")] });
    let mut ann = Client::of(address, "ann").await;
    let opened = ann.call(12, fetch("t", &[(0, 0)], 0, 0).with_session_epoch(0)).await;
    assert_eq!(opened.responses[0].partitions[0].error_code, 0);
    let next = fetch("t", &[], 15_000, 1).with_topics(vec![]).with_session_id(opened.session_id);
    ann.send(ApiKey::Fetch, 12, &next.clone().with_session_epoch(1)).await;
    let mut root = Client::of(address, "root").await;
    node.command(Command::DeleteAcls { acls: vec![allow_ann(Read, Topic, "t")] });
    root.call(9, produce("t", -1, vec![(0, batch(&["secret"]))])).await;
    for response in [ann.receive::<FetchResponse>(12).await.1, ann.call(12, next.with_session_epoch(2)).await] {
        let partition = &response.responses[0].partitions[0];
        assert_eq!((partition.error_code, partition.records.as_deref()), (REFUSED, Some(&[][..])));
    }
}

#[tokio::test]
async fn only_admins_read_the_audit_trail() {
    let (node, address) = start(|_| {}).await;
    node.set_mode(AccessMode::Trial);
    node.command(Command::StartAudit);
    node.add_user("root", &["admin"]);
    node.add_user("almost", &["operator", "admin:muster"]);
    node.command(Command::CreateAcls { acls: vec![allow_ann(All, Topic, "*")] });
    for (user, code) in [(None, REFUSED), (Some("ann"), REFUSED), (Some("almost"), REFUSED), (Some("root"), 0)] {
        let mut client =
            if let Some(user) = user { Client::of(address, user).await } else { Client::connect(address).await };
        let fetched = client.call(12, fetch(metadata::AUDIT_TOPIC, &[(0, 0)], 0, 0)).await;
        assert_eq!(fetched.responses[0].partitions[0].error_code, code, "{user:?}");
        assert_eq!(listed(&mut client).await.iter().any(|it| it == metadata::AUDIT_TOPIC), code == 0, "{user:?}");
    }
    node.change(AccessChange::DeleteUser { name: "ann".into() });
    assert_eq!(node.metadata().acls.count(), 0, "a user's ACLs are deleted with the user");
}

#[tokio::test]
async fn credentials_are_checked_and_set_only_by_admins() {
    let (node, address) = start(|_| {}).await;
    node.set_mode(AccessMode::Trial);
    node.add_user("root", &["admin"]);
    let good = ScramCredentialUpsertion::default().with_name("new".into()).with_mechanism(1).with_iterations(4_096);
    let good = || good.clone().with_salt("salt".into()).with_salted_password(vec![7; 32].into());
    let set = |upsertions| AlterUserScramCredentialsRequest::default().with_upsertions(upsertions);
    let delete =
        set(vec![]).with_deletions(vec![ScramCredentialDeletion::default().with_name("new".into()).with_mechanism(1)]);
    assert_eq!(Client::connect(address).await.call(0, set(vec![good()])).await.results[0].error_code, 31);
    let mut root = Client::of(address, "root").await;
    for (request, code) in [
        (set(vec![good().with_iterations(-1)]), 93),
        (set(vec![good().with_mechanism(2)]), 93),
        (set(vec![good().with_name("sso:ann".into())]), 93),
        (set(vec![good().with_mechanism(3)]), 33),
        (set(vec![good(), good()]), 92),
        (delete.clone(), 91),
        (set(vec![good()]), 0),
        (delete, 0),
    ] {
        assert_eq!(root.call(0, request.clone()).await.results[0].error_code, code, "{request:?}");
    }
}

#[tokio::test]
async fn each_user_has_a_quota_of_their_own() {
    let (node, address) = start(|_| {}).await;
    for (user, rate) in [(QuotaName::Default, 1_000), (QuotaName::Named("big".into()), 1 << 30)] {
        let entity = QuotaEntity { user, client_id: QuotaName::Absent };
        node.command(Command::SetQuotas { entity, changes: vec![(QuotaKind::ProducedBytes, Some(rate))] });
    }
    for (user, bytes, throttled) in [("greedy", 50_000, true), ("modest", 10, false), ("big", 50_000, false)] {
        node.add_user(user, &["operator"]);
        let request = produce("t", -1, vec![(0, batch(&[&"x".repeat(bytes)]))]);
        assert_eq!(Client::of(address, user).await.call(9, request).await.throttle_time_ms > 0, throttled, "{user}");
    }
}
