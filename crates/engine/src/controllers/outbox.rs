//! Publishing the outbox: the leader of `__meta` appends each event to `muster.events` under one producer id with the
//! event's sequence, so that a new leader that publishes it again is recognised, and nothing is lost or doubled. Each
//! incarnation of the cluster has a producer id of its own: a recovered cluster may have lost events that were published.

use std::collections::{BTreeMap, BTreeSet};

use base::limits::PRODUCER_ID_RESERVED_MAX;
use base::simulation::{Mark, Plant, mark, mark_if, planted};
use base::{GroupId, Millis, Mono};
use bytes::Bytes;
use metadata::limits::OUTBOX_WINDOW;
use metadata::{Command, EVENTS_TOPIC, Metadata, OutboxEvent, PartitionRecord};
use stream::{ProducerStamp, Record, encode_batch};

use crate::origin::Internal;
use crate::view::{Action, View};
use crate::{Acks, Produce, Request, Target};

/// The producer ids of the outbox, one per incarnation of the cluster, in turns. No client writes to its topic.
const PRODUCER_IDS: std::ops::RangeInclusive<i64> = 1..=PRODUCER_ID_RESERVED_MAX;
/// A revival adds this number to the producer id, and a recovery adds 1. The steps differ so that a recovery gets an unused id
/// even if its survivor has missed a revival.
const IDS_PER_REVIVAL: u64 = 31;
/// The delay after a failed publication, or before a trim that has not shown is proposed again.
const RETRY: Millis = Millis(200);

/// The producer id under which this incarnation of the cluster publishes its events. A revived partition may lack some, and would
/// refuse the next sequence of the same producer for ever.
pub(crate) fn producer_id(metadata: &Metadata) -> i64 {
    producer_id_after(metadata, revivals(metadata))
}

/// The outbox's other producer ids in this incarnation of the cluster.
pub(crate) struct OtherProducers {
    /// Those from before the revivals of the partition.
    pub former: Vec<i64>,
    /// The one after the next revival, which may have happened without this node's knowledge.
    pub next: i64,
}

/// `None` unless `group` is the partition of the events.
pub(crate) fn other_producers(metadata: &Metadata, group: GroupId) -> Option<OtherProducers> {
    let revivals = (events_group(metadata) == Some(group)).then(|| revivals(metadata))?;
    let former = (0..revivals).map(|count| producer_id_after(metadata, count));
    Some(OtherProducers {
        former: former.filter(|id| *id != producer_id(metadata)).collect(),
        next: producer_id_after(metadata, revivals.saturating_add(1)),
    })
}

fn producer_id_after(metadata: &Metadata, revivals: u32) -> i64 {
    let (first, last) = PRODUCER_IDS.into_inner();
    let turn = (metadata.cluster_incarnation.0 + u64::from(revivals) * IDS_PER_REVIVAL) % last.unsigned_abs();
    first.saturating_add_unsigned(turn)
}

fn events_group(metadata: &Metadata) -> Option<GroupId> {
    metadata.topics.get(EVENTS_TOPIC)?.partitions.first().copied()
}

fn revivals(metadata: &Metadata) -> u32 {
    events_group(metadata).and_then(|group| metadata.partitions.get(&group)).map_or(0, PartitionRecord::revivals)
}

/// The leader's progress in publishing the outbox.
#[derive(Debug, Default)]
pub(crate) struct Outbox {
    /// The first sequence of each batch, and the number of its events.
    in_flight: BTreeMap<u64, usize>,
    done: BTreeSet<u64>,
    /// All events up to this sequence are published.
    trimmed: u64,
    /// The time at which `trimmed` was last proposed as a trim.
    trim_proposed: Option<Mono>,
    retry_at: Option<Mono>,
    /// All of the above is about this producer id.
    producer: i64,
    batches_published: usize,
}

impl Outbox {
    /// Publishes the next events, if this node leads `__meta`.
    pub fn drive(&mut self, view: &View<'_>) -> Vec<Action> {
        let metadata = view.metadata;
        if !view.leads_meta() || metadata.outbox.is_empty() {
            return Vec::new();
        }
        if self.retry_at.is_some_and(|at| at > view.now.mono) {
            return Vec::new();
        }
        self.retry_at = None;
        let Some(group) = events_group(metadata) else { return Vec::new() };
        let mut actions: Vec<_> = self.trim(metadata, view.now.mono).into_iter().collect();
        if self.producer != producer_id(metadata) {
            // The earlier producer's events leave the outbox first.
            if !self.in_flight.is_empty() || self.is_untrimmed(metadata) {
                return actions;
            }
            *self = Outbox { producer: producer_id(metadata), ..Outbox::default() };
        }
        // The first batch of a new producer opens its sequence, so nothing may overtake it. Up to a window of batches before
        // that one may count as published because the partition has them from a former producer.
        let may_open = revivals(metadata) > 0 && self.batches_published <= OUTBOX_WINDOW;
        let batches_max = if may_open { 1 } else { usize::MAX };
        // Counted from what is trimmed in the state, not from what this leader believes: a trim that was refused or
        // lost with this leadership would leave the next leader with events that the partition no longer remembers.
        for events in metadata.outbox_window().take(batches_max) {
            let sequence = events[0].sequence;
            if sequence <= self.trimmed || self.in_flight.contains_key(&sequence) || self.done.contains(&sequence) {
                continue;
            }
            let Some(batch) = encode(&events, metadata) else {
                actions.push(Action::Fail(format!("event {sequence} is too large for a record batch")));
                return actions;
            };
            self.in_flight.insert(sequence, events.len());
            let produce = Request::Produce(Produce { group, acks: Acks::All, batches: vec![batch] });
            let name = Internal::Publish { sequence };
            actions.push(Action::Ask(name, Target::Leader(group), produce));
        }
        actions
    }

    fn is_untrimmed(&self, metadata: &Metadata) -> bool {
        metadata.outbox.get_min().is_some_and(|(first, _)| *first <= self.trimmed)
    }

    /// Proposes to drop the published events, and repeats the proposal if the state does not show it in time.
    fn trim(&mut self, metadata: &Metadata, now: Mono) -> Option<Action> {
        let waits = self.trim_proposed.is_some_and(|at| now.since(at) < RETRY);
        if !self.is_untrimmed(metadata) || waits {
            return None;
        }
        mark_if(Mark::OutboxTrimRepeated, || self.trim_proposed.is_some());
        self.trim_proposed = Some(now);
        Some(Action::Propose(Command::TrimOutbox { through: self.trimmed }))
    }

    /// Handles the outcome of publishing the batch that begins with this event.
    pub fn published(&mut self, sequence: u64, ok: bool, metadata: &Metadata, now: Mono) -> Option<Action> {
        let Some(count) = self.in_flight.remove(&sequence) else {
            mark(Mark::EventPublishedForOldLeader);
            return None; // An earlier leadership published this event.
        };
        if !ok && !planted(Plant::OutboxIgnoresFailures) {
            mark(Mark::EventNotPublished);
            self.retry_at = Some(now.plus(RETRY));
            return None;
        }
        self.batches_published += 1;
        self.done.extend((sequence..).take(count));
        let first = metadata.outbox.range(self.trimmed + 1..).next().map(|(sequence, _)| *sequence)?;
        let mut through = None;
        let mut next = first;
        while self.done.remove(&next) {
            through = Some(next);
            next += 1;
        }
        let through = through?;
        assert!(through > self.trimmed, "the published prefix of the outbox only grows");
        self.trimmed = through;
        self.trim_proposed = None;
        self.trim(metadata, now)
    }
}

/// `None` if the events are too large for one batch.
fn encode(events: &[&OutboxEvent], metadata: &Metadata) -> Option<Bytes> {
    let record = |event: &&OutboxEvent| Record {
        key: Some(Bytes::copy_from_slice(event.key.as_bytes())),
        value: Some(Bytes::copy_from_slice(event.json.as_bytes())),
        headers: Vec::new(),
        timestamp: event.wall.0,
    };
    // Kafka's sequences have 31 bits and wrap to 0.
    let base_sequence = i32::try_from((events[0].sequence - 1) % (1 << 31)).expect("31 bits fit");
    let stamp = ProducerStamp { id: producer_id(metadata), epoch: 0, base_sequence };
    let records: Vec<Record> = events.iter().map(record).collect();
    encode_batch(&records, (!planted(Plant::OutboxUnnumbered)).then_some(stamp)).ok()
}
