//! The deliveries of a share group, as its members see them.

use std::collections::{BTreeMap, BTreeSet};

use crate::time::{Nanos, ms};

pub const FINAL: &str = "an acknowledged record is not delivered again";
pub const EXCLUSIVE: &str = "a locked record is delivered to nobody else";
pub const DRAINED: &str = "every record of a queue is finished";
pub const NAMED: &str = "an alert names the records that a queue has missed";

pub const LOCK_MS: u64 = 2_000;

/// A request that has acquired records.
#[derive(Clone, Copy, Debug)]
pub struct Delivery {
    pub asked: Nanos,
    pub answered: Nanos,
    /// The coordinator's term, if it was the same at both times. Locks end with it.
    pub term: Option<u64>,
}

#[derive(Default)]
pub struct Queue {
    /// The records before this offset are deleted.
    pub start: i64,
    /// The offset after the last record that was written.
    pub end: i64,
    /// The records on which their member has not sent a verdict yet.
    pub held: BTreeMap<i64, Delivery>,
    /// The records that a member has tried to accept.
    pub processed: BTreeSet<i64>,
    /// Those of them for which that was confirmed.
    pub accepted: BTreeSet<i64>,
    /// The time at which each final verdict was confirmed.
    pub acknowledged: BTreeMap<i64, Nanos>,
}

impl Queue {
    /// # Errors
    /// The invariant that this delivery breaks, and how.
    pub fn delivered(&mut self, offset: i64, delivery: Delivery) -> Result<(), (&'static str, String)> {
        if let Some(at) = self.acknowledged.get(&offset).filter(|at| **at < delivery.asked) {
            return Err((FINAL, format!("offset {offset} was acknowledged at {at}, and then came {delivery:?}")));
        }
        // The coordinator's clock may run fast.
        let covers = |lock: &Delivery| {
            lock.term.is_some()
                && lock.term == delivery.term
                && lock.answered < delivery.asked
                && delivery.answered < lock.asked + ms(LOCK_MS) / 2
        };
        let earlier = self.held.insert(offset, delivery).filter(covers);
        earlier.map_or(Ok(()), |lock| Err((EXCLUSIVE, format!("offset {offset} went to {lock:?} and to {delivery:?}"))))
    }
}
