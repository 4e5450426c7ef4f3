//! Fetch sessions (KIP-227): requests name only the partitions whose position has changed, and responses only those with news.
//!
//! A session belongs to its connection and ends with it, so no client can evict or disturb another's. Clients open a new one when
//! theirs is not found, and do without if they are given session 0.

use std::collections::{BTreeMap, VecDeque};

use base::limits::{FETCH_SESSIONS_MAX, KAFKA_REQUEST_ELEMENTS_MAX};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use kafka_protocol::messages::fetch_response::PartitionData;
use kafka_protocol::messages::{FetchRequest, FetchResponse, TopicName};
use kafka_protocol::protocol::StrBytes;
use uuid::Uuid;

use crate::memory::Lease;

const OPEN_EPOCH: i32 = 0;
const CLOSE_EPOCH: i32 = -1;
/// About what a topic or partition takes, in the session and in the fetch that is under way.
const ENTRY_BYTES: usize = 512;

/// A request fills in only one of them.
type Topic = (TopicName, Uuid);

#[derive(Default)]
struct Cached {
    asked: FetchPartition,
    /// Partitions are read in this order. One that returned records goes to the end, so that none starves.
    turn: u64,
    /// High watermark, last stable offset and log start offset, as the client knows them.
    told: Option<[i64; 3]>,
}

struct Session {
    id: i32,
    next_epoch: i32,
    by_id: bool,
    topics: BTreeMap<Topic, BTreeMap<i32, Cached>>,
    turns: u64,
    lease: Lease,
}

/// Whether the request names all its partitions itself.
pub(super) fn is_full(request: &FetchRequest) -> bool {
    matches!(request.session_epoch, OPEN_EPOCH | CLOSE_EPOCH)
}

/// Those of one connection, the least recently used first.
#[derive(Default)]
pub(crate) struct Sessions(VecDeque<Session>);

impl Sessions {
    /// Completes the request with the partitions of its session. Returns that session, or 0.
    pub(super) fn expand(
        &mut self,
        request: &mut FetchRequest,
        by_id: bool,
        lease: Lease,
    ) -> Result<i32, ResponseError> {
        let at = self.0.iter().position(|session| session.id == request.session_id);
        let full = is_full(request);
        match at.and_then(|at| self.0.get(at)) {
            _ if full => {}
            None => return Err(ResponseError::FetchSessionIdNotFound),
            Some(it) if it.next_epoch != request.session_epoch => return Err(ResponseError::InvalidFetchSessionEpoch),
            Some(it) if it.by_id != by_id => return Err(ResponseError::FetchSessionTopicIdError),
            Some(_) => {}
        }
        let mut session = match at.and_then(|at| self.0.remove(at)).filter(|_| !full) {
            Some(session) => session,
            None if request.session_epoch == CLOSE_EPOCH => return Ok(0),
            None => {
                // Random, so that the session of an earlier connection is not taken for this one.
                let id = getrandom::u32().map_or(1, |random| (random >> 1).cast_signed().max(1));
                Session { id, next_epoch: OPEN_EPOCH, by_id, topics: BTreeMap::new(), turns: 0, lease }
            }
        };
        if !session.update(request) {
            return if full { Ok(0) } else { Err(ResponseError::FetchSessionIdNotFound) };
        }
        if !full {
            request.topics = session.in_turn();
        }
        let id = session.id;
        self.0.push_back(session);
        self.0.drain(..self.0.len().saturating_sub(FETCH_SESSIONS_MAX));
        Ok(id)
    }

    /// Removes what the client of the response's session knows already.
    pub(super) fn trim(&mut self, response: &mut FetchResponse) {
        let Some(session) = self.0.iter_mut().find(|session| session.id == response.session_id) else { return };
        response.responses.retain_mut(|topic| {
            if let Some(cached) = session.topics.get_mut(&(topic.topic.clone(), topic.topic_id)) {
                topic.partitions.retain(|data| {
                    cached.get_mut(&data.partition_index).is_none_or(|cached| cached.is_news(data, &mut session.turns))
                });
            }
            !topic.partitions.is_empty()
        });
    }
}

impl Cached {
    fn is_news(&mut self, data: &PartitionData, turns: &mut u64) -> bool {
        let has_records = data.records.as_ref().is_some_and(|records| !records.is_empty());
        if has_records || data.error_code != 0 {
            *turns += 1;
            self.turn = *turns;
        }
        let served = data.error_code == 0 && data.preferred_read_replica.0 < 0;
        let state = served.then_some([data.high_watermark, data.last_stable_offset, data.log_start_offset]);
        std::mem::replace(&mut self.told, state) != state || has_records || !served
    }
}

impl Session {
    /// Takes in a request; whether there is memory for the result. Nothing that is kept may refer to the request's frame.
    fn update(&mut self, request: &FetchRequest) -> bool {
        self.next_epoch = self.next_epoch.checked_add(1).unwrap_or(1);
        for topic in &request.topics {
            let name = TopicName(StrBytes::from_string(topic.topic.to_string()));
            let partitions = self.topics.entry((name, topic.topic_id)).or_default();
            for asked in &topic.partitions {
                self.turns += 1;
                let cached =
                    partitions.entry(asked.partition).or_insert(Cached { turn: self.turns, ..Cached::default() });
                cached.asked = asked.clone().with_unknown_tagged_fields(BTreeMap::new());
            }
        }
        for topic in &request.forgotten_topics_data {
            if let Some(partitions) = self.topics.get_mut(&(topic.topic.clone(), topic.topic_id)) {
                topic.partitions.iter().for_each(|partition| drop(partitions.remove(partition)));
            }
        }
        self.topics.retain(|_, partitions| !partitions.is_empty());
        let entries =
            self.topics.iter().map(|((name, _), partitions)| (1 + partitions.len()) * (ENTRY_BYTES + name.len()));
        let bytes: usize = entries.sum();
        bytes <= KAFKA_REQUEST_ELEMENTS_MAX * ENTRY_BYTES && self.lease.try_resize(bytes)
    }

    fn in_turn(&self) -> Vec<FetchTopic> {
        let all = self.topics.iter().flat_map(|(topic, partitions)| partitions.values().map(move |it| (topic, it)));
        let mut all: Vec<(&Topic, &Cached)> = all.collect();
        all.sort_by_key(|(_, cached)| cached.turn);
        let topic = |run: &[(&Topic, &Cached)]| {
            let (name, id) = run[0].0.clone();
            let partitions = run.iter().map(|(_, cached)| cached.asked.clone()).collect();
            FetchTopic::default().with_topic(name).with_topic_id(id).with_partitions(partitions)
        };
        all.chunk_by(|a, b| a.0 == b.0).map(topic).collect()
    }
}
