//! The members of a share group. They accept, release, reject and renew records, and abandon some.

use base::{ClusterVersion, GroupId, TopicId};
use coordinator::GroupsReply;
use coordinator::share::{
    Acknowledgement, DEAD_LETTER_TOPIC, Exchange, Exchanged, Offer, ShareCall, ShareHeartbeat, SharePartition,
    ShareReply, Verdict,
};
use engine::{Reply, Request};
use futures::future::{join, join_all, select};
use metadata::{Command, CoordinatorKind};
use workers::ports::Node;

use super::Client;
use crate::check::background::queue::{DRAINED, Delivery, LOCK_MS, NAMED};

const GROUP: &str = "workers";
const TOPIC: &str = "tasks";
const DEAD_LETTERS: &str = "dead-tasks";
const PARTITION: SharePartition = SharePartition { topic_id: TopicId([0xd0; 16]), index: 0 };
const KIND: CoordinatorKind = CoordinatorKind::ConsumerGroups;

pub async fn run(client: Client) {
    client.create_topic(TOPIC, 0xd0).await;
    client.create_topic(DEAD_LETTERS, 0xd1).await;
    let changes = vec![
        (DEAD_LETTER_TOPIC.into(), Some(DEAD_LETTERS.into())),
        ("share.record.lock.duration.ms".into(), Some(LOCK_MS.to_string())),
    ];
    let configure = |changes| Command::ConfigureGroup { group: GROUP.into(), changes };
    client.reach(|state| (!state.group_settings.contains_key(GROUP)).then(|| configure(changes.clone()))).await;
    client
        .reach(|state| {
            (!state.coordinators.contains_key(&KIND))
                .then_some(Command::CreateCoordinators { kind: KIND, partitions: 1 })
        })
        .await;
    let coordinator = client.state().coordinator(KIND, GROUP).expect("it was just created");
    let members = ["a", "b", "c"].map(|id| Member { client: &client, id, coordinator }.work());
    let user = async {
        join(write(&client), drain(&client, coordinator)).await;
        if client.state().cluster_version >= ClusterVersion::V6 && client.chance(30) {
            delete_before_delivery(&client).await;
        }
    };
    select(Box::pin(user), join_all(members)).await;
}

/// Writes records, and deletes them before any member has seen them.
async fn delete_before_delivery(client: &Client) {
    let group = client.state().topics[TOPIC].partitions[0];
    client.with(|outside| outside.awaited.insert(NAMED, "no records can be written and deleted".into()));
    let end = loop {
        if let Some(offset) = client.append(TOPIC, vec![String::new(); 3]).await
            && client.ask(group, Request::DeleteRecords { group, offset }).await.is_some()
        {
            break offset;
        }
        client.pause(50, 200).await;
    };
    client.with(|outside| {
        outside.queue.start = end;
        outside.queue.end = end;
        outside.awaited.insert(NAMED, format!("the records before offset {end} are gone, and all is well"));
    });
    while !client.has_alert("queue_missed_records", GROUP) {
        client.pause(50, 100).await;
    }
    client.with(|outside| outside.awaited.remove(NAMED));
    client.count("missed records named");
}

async fn write(client: &Client) {
    while !client.with(|outside| outside.calm) {
        if let Some(end) = client.append(TOPIC, vec![String::new(); 1 + client.below(8) as usize]).await {
            client.with(|outside| outside.queue.end = end);
        }
        client.pause(10, 200).await;
    }
}

/// Waits until every record was processed or has a dead letter.
async fn drain(client: &Client, coordinator: GroupId) {
    while !client.is_closing() {
        client.pause(100, 200).await;
    }
    loop {
        let headers = client.read_all(DEAD_LETTERS).await.into_iter().flat_map(|letter| letter.headers);
        let dead: Vec<_> =
            headers.filter(|(name, _)| name == "__dlq.errors.offset").filter_map(|(_, offset)| offset).collect();
        let is_dead = |offset: &i64| dead.contains(&offset.to_string().into());
        let open = client.with(|outside| {
            (0..outside.queue.end).find(|offset| !outside.queue.processed.contains(offset) && !is_dead(offset))
        });
        let buried = client.with(|outside| outside.queue.accepted.iter().copied().find(is_dead));
        let offset = match open.or(buried) {
            Some(offset) => offset,
            None => first_unfinished(client, coordinator).await.unwrap_or(-1),
        };
        if offset >= client.with(|outside| outside.queue.end) {
            break;
        }
        client.with(|outside| {
            outside
                .awaited
                .insert(DRAINED, format!("offset {offset} is unfinished, or not exactly one of accepted and dead"))
        });
        client.pause(200, 400).await;
    }
    client.with(|outside| outside.awaited.remove(DRAINED));
    client.count("queues drained");
}

async fn first_unfinished(client: &Client, group: GroupId) -> Option<i64> {
    match client.ask(group, Request::Groups { group, request: ShareCall::Describe.to(GROUP) }).await? {
        Reply::Groups(GroupsReply::Share(ShareReply::Described(it))) => Some(it.partitions.get(&PARTITION)?.start()),
        _ => None,
    }
}

struct Member<'a> {
    client: &'a Client,
    id: &'static str,
    coordinator: GroupId,
}

impl Member<'_> {
    async fn work(self) {
        loop {
            let offsets = self.acquire().await;
            self.client.pause(5, 100).await;
            if offsets.is_empty() {
                self.ask(ShareCall::Heartbeat(ShareHeartbeat {
                    member: self.id.into(),
                    topics: Some([TOPIC.into()].into()),
                    ..ShareHeartbeat::default()
                }))
                .await;
                self.ask(ShareCall::Await { member: self.id.into(), offers: self.offers(), wait_ms: 50 }).await;
            } else if !self.client.fault("records abandoned", 30) {
                self.acknowledge(&offsets).await;
            }
        }
    }

    async fn ask(&self, call: ShareCall) -> Option<Reply> {
        self.client.ask(self.coordinator, Request::Groups { group: self.coordinator, request: call.to(GROUP) }).await
    }

    async fn exchange(&self, exchange: Exchange) -> Option<Exchanged> {
        match self.ask(ShareCall::Exchange(Exchange { member: self.id.into(), ..exchange })).await? {
            Reply::Groups(GroupsReply::Share(ShareReply::Exchanged(exchanged))) => Some(exchanged),
            _ => None,
        }
    }

    fn offers(&self) -> Vec<Offer> {
        vec![Offer {
            partition: PARTITION,
            topic: TOPIC.into(),
            log_start: self.client.with(|outside| outside.queue.start),
            end: self.client.with(|outside| outside.queue.end),
            initial: 0,
        }]
    }

    fn term(&self) -> Option<u64> {
        let processes = self.client.with(|outside| outside.processes.clone());
        processes.values().filter_map(|process| process.port.leading_term(self.coordinator)).max()
    }

    async fn acquire(&self) -> Vec<i64> {
        let asked = self.client.with(|outside| outside.now);
        let term = self.term();
        let exchanged = self
            .exchange(Exchange {
                offers: self.offers(),
                records_max: 1 + self.client.below(10) as u32,
                ..Exchange::default()
            })
            .await;
        let offsets: Vec<i64> =
            exchanged.unwrap_or_default().acquired.into_values().flatten().flat_map(|it| it.first..it.end).collect();
        let term = term.filter(|_| term == self.term());
        self.client.with(|outside| {
            for offset in &offsets {
                if let Err((invariant, detail)) =
                    outside.queue.delivered(*offset, Delivery { asked, answered: outside.now, term })
                {
                    outside.check(invariant, Err(detail));
                }
            }
        });
        offsets
    }

    async fn acknowledge(&self, offsets: &[i64]) {
        let verdict = || {
            [Verdict::Release, Verdict::Release, Verdict::Reject, Verdict::Renew]
                .get(self.client.below(20) as usize)
                .copied()
                .unwrap_or(Verdict::Accept)
        };
        let all: Vec<_> =
            offsets.iter().map(|&first| Acknowledgement { first, end: first + 1, verdict: verdict() }).collect();
        let with =
            |verdicts: &'static [Verdict]| all.iter().filter(|it| verdicts.contains(&it.verdict)).map(|it| it.first);
        self.client.with(|outside| {
            outside.queue.held.retain(|offset, _| !offsets.contains(offset));
            outside.queue.processed.extend(with(&[Verdict::Accept]));
        });
        let exchanged = self
            .exchange(Exchange { acknowledgements: [(PARTITION, all.clone())].into(), ..Exchange::default() })
            .await;
        if exchanged.is_some_and(|it| it.refused.is_empty()) {
            self.client.count("acknowledgements confirmed");
            self.client.with(|outside| {
                outside.queue.accepted.extend(with(&[Verdict::Accept]));
                outside
                    .queue
                    .acknowledged
                    .extend(with(&[Verdict::Accept, Verdict::Reject]).map(|offset| (offset, outside.now)))
            });
        }
    }
}
