//! The records of one partition that a group has not finished, as ranges of offsets.
//!
//! ```text
//!  new ──▶ locked ── accept ──────────────────────────────▶ finished
//!           ▲  │ └── reject, or the last delivery ──▶ dead ──▲
//!           │  ▼ release, or the lock expires
//!        available
//! ```
//!
//! Kafka limits the distance from the oldest unfinished record. Here only their number is limited, so a slow record holds up
//! no other.

use std::collections::BTreeMap;
use std::sync::Arc;

use base::simulation::{Plant, planted};
use base::{Mono, Wall};

use super::{Acknowledgement, DeadCause, Missed, Offer, Pending, Progress, ShareSettings, Verdict};
use crate::limits::SHARE_UNDROPPED_MAX;

#[derive(Clone, Debug)]
struct Lock {
    member: Arc<str>,
    until: Mono,
}

#[derive(Clone, Debug)]
struct Span {
    records: Pending,
    lock: Option<Lock>,
    /// When the records were given up, or when this leader took them over.
    settled: Mono,
}

#[derive(Debug)]
pub(super) struct Deliveries {
    pub topic: String,
    /// As in [`Progress`].
    pub topic_partitions: Option<u32>,
    /// The time since which this leader has not seen the topic.
    pub orphaned: Option<Mono>,
    next: i64,
    missed: Option<Missed>,
    /// By their first offsets.
    spans: BTreeMap<i64, Span>,
}

/// The records of one fetch, across its partitions.
pub(super) struct Allowance {
    left: i64,
    is_unused: bool,
}

impl Allowance {
    pub fn new(records: u32) -> Allowance {
        Allowance { left: records.into(), is_unused: true }
    }
}

impl Span {
    fn is_available(&self) -> bool {
        (self.lock.is_none() || planted(Plant::ShareLockIgnored)) && self.records.dead.is_none()
    }

    /// Applies a verdict, and returns whether the records are finished.
    fn settle(&mut self, verdict: Verdict, settings: &ShareSettings, now: Mono) -> bool {
        let lock = self.lock.take();
        match verdict {
            Verdict::Archive => {
                self.lock = lock;
                return self.records.dead.is_some();
            }
            Verdict::Accept | Verdict::Skip => return true,
            Verdict::Renew => self.lock = lock.map(|lock| Lock { until: now.plus(settings.lock_duration), ..lock }),
            Verdict::Undo => self.records.deliveries -= 1,
            Verdict::Reject => self.records.dead = Some(DeadCause::Rejected),
            Verdict::Release if self.records.deliveries < settings.deliveries_max => {}
            Verdict::Release => self.records.dead = Some(DeadCause::DeliveredTooOften),
        }
        self.settled = now;
        false
    }
}

impl Deliveries {
    pub fn new(Progress { topic, next, pending, topic_partitions, missed }: Progress, now: Mono) -> Deliveries {
        let span = |records| Span { records, lock: None, settled: now };
        Deliveries {
            topic,
            topic_partitions,
            orphaned: None,
            next,
            missed,
            spans: pending.into_iter().map(|records| (records.first, span(records))).collect(),
        }
    }

    pub fn progress(&self) -> Progress {
        Progress {
            topic: self.topic.clone(),
            topic_partitions: self.topic_partitions,
            next: self.next,
            missed: self.missed,
            pending: self.spans.values().map(|span| span.records).collect(),
        }
    }

    /// Makes `offset` a border between spans.
    fn split(&mut self, offset: i64) {
        if let Some((_, span)) = self.spans.range_mut(..offset).next_back()
            && offset < span.records.end
        {
            let second = Span { records: Pending { first: offset, ..span.records }, ..span.clone() };
            span.records.end = offset;
            self.spans.insert(offset, second);
        }
    }

    /// The number of new records that may be delivered.
    fn room(&self, offer: &Offer, settings: &ShareSettings) -> i64 {
        let count = |is_dead: bool| -> i64 {
            let spans = self.spans.values().filter(|span| span.records.dead.is_some() == is_dead);
            spans.map(|span| span.records.end - span.records.first).sum()
        };
        let free = i64::from(settings.pending_max) - count(false);
        let free = match count(true) {
            dead if settings.dead_letter_topic.is_some() => free - dead,
            SHARE_UNDROPPED_MAX.. => 0,
            _ => free,
        };
        free.min(offer.end - self.next)
    }

    pub fn has_available(&self, offer: &Offer, settings: &ShareSettings) -> bool {
        self.spans.range(..offer.end).any(|(_, span)| span.is_available()) || self.room(offer, settings) > 0
    }

    pub fn has_dead(&self) -> bool {
        self.spans.values().any(|span| span.records.dead.is_some())
    }

    /// Finishes the records that were dead at `time`, without letters. Those that were given up by an outdated limit are
    /// delivered again instead. Returns whether there were any.
    pub fn drop_dead(&mut self, time: Mono, settings: &ShareSettings) -> bool {
        let mut has_changed = false;
        self.spans.retain(|_, span| {
            let Some(cause) = span.records.dead.take_if(|_| span.settled <= time) else { return true };
            has_changed = true;
            cause == DeadCause::DeliveredTooOften && span.records.deliveries < settings.deliveries_max
        });
        has_changed
    }

    /// Drops the records that retention has deleted. Returns whether there were any. With a time, they are noted as missed.
    pub fn prune(&mut self, log_start: i64, now: Option<Wall>) -> bool {
        self.split(log_start);
        let is_obsolete =
            |first: &i64, span: &mut Span| *first < log_start && span.lock.is_none() && span.records.dead.is_none();
        let dropped = Vec::from_iter(self.spans.extract_if(.., is_obsolete).map(|(_, span)| span.records));
        let unfinished = dropped.iter().map(|records| records.end - records.first);
        let count = unfinished.sum::<i64>() + (log_start - self.next).max(0);
        if let Some(at) = now.filter(|_| count > 0 && !planted(Plant::ShareMissesInSilence)) {
            self.missed = Some(self.missed.unwrap_or_default().plus(Missed { count: count.cast_unsigned(), at }));
        }
        let has_changed = !dropped.is_empty() || self.next < log_start;
        self.next = self.next.max(log_start);
        has_changed
    }

    /// Locks records, the oldest first.
    pub fn acquire(
        &mut self,
        member: &str,
        offer: &Offer,
        allowance: &mut Allowance,
        settings: &ShareSettings,
        now: Mono,
    ) -> Vec<Pending> {
        let mut acquired = Vec::new();
        let mut from = 0;
        while allowance.left > 0 && from < offer.end {
            let again =
                self.spans.range(from..offer.end).find(|(_, span)| span.is_available()).map(|(_, span)| span.records);
            let mut records = again.unwrap_or_else(|| Pending {
                first: self.next,
                end: self.next + self.room(offer, settings),
                deliveries: 0,
                dead: None,
            });
            // A record that crashes its consumer must not take its neighbours along, so a last delivery has only one.
            let is_last = records.deliveries > 1 && records.deliveries.saturating_add(1) >= settings.deliveries_max;
            if records.end <= records.first || (is_last && !allowance.is_unused) {
                break;
            }
            if is_last {
                allowance.left = 1;
            }
            records.end = records.end.min(records.first + allowance.left).min(offer.end);
            records.deliveries = records.deliveries.saturating_add(1);
            self.split(records.end);
            let lock = Lock { member: member.into(), until: now.plus(settings.lock_duration) };
            self.spans.insert(records.first, Span { records, lock: Some(lock), settled: now });
            self.next = self.next.max(records.end);
            allowance.is_unused = false;
            allowance.left -= records.end - records.first;
            from = records.end;
            acquired.push(records);
        }
        acquired
    }

    fn holds(&self, member: &str, &Acknowledgement { mut first, end, .. }: &Acknowledgement) -> bool {
        while first < end {
            let span = self.spans.range(..=first).next_back().map(|(_, span)| span);
            match span.filter(|span| {
                first < span.records.end && span.lock.as_ref().is_some_and(|lock| *lock.member == *member)
            }) {
                Some(span) => first = span.records.end,
                None => return false,
            }
        }
        true
    }

    /// Applies all acknowledgements, or returns false and applies none.
    pub fn acknowledge(&mut self, member: &str, all: &[Acknowledgement], settings: &ShareSettings, now: Mono) -> bool {
        let is_valid = |it: &Acknowledgement| {
            it.first < it.end && (matches!(it.verdict, Verdict::Skip | Verdict::Archive) || self.holds(member, it))
        };
        if !all.iter().all(is_valid) || !all.is_sorted_by(|earlier, later| earlier.end <= later.first) {
            return false;
        }
        for &Acknowledgement { first, end, verdict } in all {
            self.split(first);
            self.split(end);
            self.spans.extract_if(first..end, |_, span| span.settle(verdict, settings, now)).for_each(drop);
            if verdict == Verdict::Skip && first <= self.next {
                self.next = self.next.max(end);
            }
        }
        true
    }

    /// Ends the locks that have expired, and those of `member`. Returns whether there were any.
    pub fn release(&mut self, member: Option<&str>, settings: &ShareSettings, now: Mono) -> bool {
        let mut has_changed = false;
        for span in self.spans.values_mut() {
            if span.lock.as_ref().is_some_and(|lock| lock.until <= now || Some(&*lock.member) == member) {
                span.settle(Verdict::Release, settings, now);
                has_changed = true;
            }
        }
        has_changed
    }
}
