//! Fetch sessions, frame by frame.

use base::NodeId;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::fetch_request::ForgottenTopic;
use kafka_protocol::messages::{ApiKey, FetchRequest, FetchResponse, ProduceResponse};

use crate::common::requests::{fetch, name, produce};
use crate::common::{Client, Node, batch};

/// A session on the three partitions of `t`.
struct Session {
    client: Client,
    id: i32,
    epoch: i32,
}

impl Session {
    async fn open() -> (Node, Session) {
        let (node, address) = Node::start().await;
        node.create("t", 3);
        let mut session = Session { client: Client::connect(address).await, id: 0, epoch: 0 };
        let all = session.next(from(&[(0, 0), (1, 0), (2, 0)])).await;
        assert_eq!(all, [(0, 0, false), (1, 0, false), (2, 0, false)]);
        assert!(session.id > 0);
        (node, session)
    }

    async fn ask(&mut self, version: i16, epoch: i32, request: FetchRequest) -> FetchResponse {
        self.client.ask(ApiKey::Fetch, version, &request.with_session_id(self.id).with_session_epoch(epoch)).await
    }

    /// The partitions of the response: number, error, and whether it has records.
    async fn next(&mut self, request: FetchRequest) -> Vec<(i32, i16, bool)> {
        let response = self.ask(12, self.epoch, request).await;
        assert_eq!(response.error_code, 0);
        (self.id, self.epoch) = (response.session_id, self.epoch + 1);
        let partitions = response.responses.into_iter().flat_map(|topic| topic.partitions);
        partitions.map(|it| (it.partition_index, it.error_code, !it.records.unwrap().is_empty())).collect()
    }

    async fn write(&mut self, partition: i32) {
        let request = produce("t", -1, vec![(partition, batch(&["v"]))]);
        let _: ProduceResponse = self.client.ask(ApiKey::Produce, 9, &request).await;
    }
}

fn from(offsets: &[(i32, i64)]) -> FetchRequest {
    fetch("t", offsets, 0, 1)
}

#[tokio::test]
async fn responses_name_only_partitions_with_news() {
    let (node, mut session) = Session::open().await;
    assert_eq!(session.next(from(&[])).await, []);
    session.write(1).await;
    assert_eq!(session.next(from(&[])).await, [(1, 0, true)]);
    assert_eq!(session.next(from(&[])).await, [(1, 0, true)], "only the client moves its position");
    assert_eq!(session.next(from(&[(1, 1)])).await, []);

    session.write(2).await;
    let forgotten = ForgottenTopic::default().with_topic(name("t")).with_partitions(vec![2]);
    assert_eq!(session.next(from(&[]).with_forgotten_topics_data(vec![forgotten])).await, []);

    node.lead(node.group("t", 0), None);
    for _ in 0..2 {
        assert_eq!(session.next(from(&[])).await, [(0, ResponseError::NotLeaderOrFollower.code(), false)]);
    }
    node.lead(node.group("t", 0), Some((NodeId(1), 9)));
    assert_eq!(session.next(from(&[])).await, [(0, 0, false)], "it is well again");
    assert_eq!(session.next(from(&[])).await, []);
}

#[tokio::test]
async fn partitions_take_turns_in_small_responses() {
    let (_node, mut session) = Session::open().await;
    for partition in 0..3 {
        session.write(partition).await;
    }
    let first = session.next(from(&[]).with_max_bytes(1)).await;
    assert_eq!(first, [(0, 0, true), (1, 0, false), (2, 0, false)], "all high watermarks have moved");
    for partition in [1, 2, 0, 1] {
        assert_eq!(session.next(from(&[]).with_max_bytes(1)).await, [(partition, 0, true)]);
    }
}

#[tokio::test]
async fn wrong_epochs_and_versions_are_refused_and_a_full_request_ends_the_session() {
    let (_node, mut session) = Session::open().await;
    assert_eq!(session.ask(12, 5, from(&[])).await.error_code, ResponseError::InvalidFetchSessionEpoch.code());
    assert_eq!(session.ask(13, 1, from(&[])).await.error_code, ResponseError::FetchSessionTopicIdError.code());
    assert_eq!(session.next(from(&[])).await, []);
    let last = session.ask(12, -1, from(&[(0, 0)])).await;
    assert_eq!((last.error_code, last.session_id, last.responses.len()), (0, 0, 1));
    assert_eq!(session.ask(12, 2, from(&[])).await.error_code, ResponseError::FetchSessionIdNotFound.code());
}
