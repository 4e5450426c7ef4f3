//! The outbox: transitions wait here, in the same state that they changed, until the leader has published them.
//!
//! Only a few batches can be published for each entry of `__meta` that trims them, so the events of a backlog share batches.
//! The state says which, because a repeated batch is recognised only if it has the same bounds.

use base::ClusterVersion;
use itertools::Itertools;
use serde_json::{Value, json};

use crate::apply::Context;
use crate::events::is_documented;
use crate::limits::{OUTBOX_BATCH_EVENTS_MAX, OUTBOX_BATCHED_EVENT_BYTES_MAX, OUTBOX_EVENTS_MAX, OUTBOX_WINDOW};
use crate::{Metadata, OutboxEvent};

impl Metadata {
    /// Puts an event into the outbox. `key` becomes the record's key; `event` gets the time and the index added.
    pub(crate) fn publish(&mut self, context: Context, key: &str, mut event: Value) {
        if self.outbox.len() >= OUTBOX_EVENTS_MAX {
            // Publishing has stalled. Drop the new event and count it, so that the waiting ones keep an unbroken sequence.
            self.outbox_dropped += 1;
            return;
        }
        let sequence = self.outbox_next;
        self.outbox_next += 1;
        event["time_ms"] = json!(context.now.0);
        event["meta_index"] = json!(context.index);
        event["sequence"] = json!(sequence);
        debug_assert!(is_documented(&event), "add it to `EVENTS` and `FIELDS`: {event}");
        self.enqueue(OutboxEvent {
            sequence,
            wall: context.now,
            key: key.to_owned(),
            json: event.to_string(),
            continues_batch: None,
        });
    }

    fn enqueue(&mut self, mut event: OutboxEvent) {
        let is_small = |event: &OutboxEvent| event.key.len() + event.json.len() <= OUTBOX_BATCHED_EVENT_BYTES_MAX;
        // Behind so many events, the last batch has never been in the window.
        let last_is_unsent = self.outbox.len() > OUTBOX_WINDOW * OUTBOX_BATCH_EVENTS_MAX;
        let continues = self.cluster_version >= ClusterVersion::V5
            && last_is_unsent
            && event.sequence % OUTBOX_BATCH_EVENTS_MAX as u64 != 1
            && is_small(&event)
            && self.outbox.get_max().is_some_and(|(_, last)| is_small(last));
        event.continues_batch = continues.then_some(true);
        self.outbox.insert(event.sequence, event);
    }

    /// The batches of events that may be published now. None of them is empty, and none will change.
    pub fn outbox_window(&self) -> impl Iterator<Item = Vec<&OutboxEvent>> {
        // The first event of all opens the producer's sequence: nothing may overtake it.
        let window = if self.outbox.contains_key(&self.outbox_first) { 1 } else { OUTBOX_WINDOW };
        let batches = self.outbox.values().peekable().batching(|events| {
            let mut batch = vec![events.next()?];
            batch.extend(events.peeking_take_while(|event| event.continues_batch == Some(true)));
            Some(batch)
        });
        batches.take(window)
    }

    pub(crate) fn trim_outbox(&mut self, through: u64) {
        while let Some((sequence, _)) = self.outbox.get_min().cloned()
            && sequence <= through
        {
            self.outbox.remove(&sequence);
        }
    }

    /// Renumbers the waiting events from `first` on, without gaps.
    pub(crate) fn renumber_outbox(&mut self, first: u64) {
        let waiting = std::mem::take(&mut self.outbox);
        self.outbox_first = first;
        self.outbox_next = first;
        for event in waiting.values() {
            let sequence = self.outbox_next;
            self.outbox_next += 1;
            self.enqueue(renumbered(event, sequence));
        }
    }
}

/// The same event under another number.
fn renumbered(event: &OutboxEvent, sequence: u64) -> OutboxEvent {
    let json = match serde_json::from_str(&event.json) {
        Ok(Value::Object(mut fields)) => {
            fields.insert("sequence".to_owned(), json!(sequence));
            Value::Object(fields).to_string()
        }
        _ => event.json.clone(),
    };
    OutboxEvent { sequence, json, ..event.clone() }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use base::{SplitMix64, Wall};

    use super::*;

    /// Adds events faster than single ones could be published. Returns the most that one batch has had.
    fn largest_batch(cluster_version: ClusterVersion) -> Option<usize> {
        let mut random = SplitMix64::new(1);
        let mut state = Metadata { cluster_version, ..Metadata::default() };
        let mut offered = BTreeMap::new();
        for sequence in 1..5_000 {
            let json = " ".repeat(if random.chance(5_000) { OUTBOX_BATCHED_EVENT_BYTES_MAX + 1 } else { 1 });
            state.enqueue(OutboxEvent { sequence, wall: Wall(0), key: String::new(), json, continues_batch: None });
            let mut through = 0;
            for batch in state.outbox_window() {
                assert_eq!(
                    *offered.entry(batch[0].sequence).or_insert(batch.len()),
                    batch.len(),
                    "a batch has changed"
                );
                assert!(batch.len() == 1 || batch.iter().all(|event| event.json.len() == 1));
                if random.chance(30_000) {
                    through = batch[batch.len() - 1].sequence;
                }
            }
            state.trim_outbox(through);
        }
        offered.into_values().max()
    }

    #[test]
    fn a_backlog_shares_batches_that_never_change_once_they_are_offered() {
        assert_eq!(largest_batch(ClusterVersion::V5), Some(OUTBOX_BATCH_EVENTS_MAX));
        assert_eq!(largest_batch(ClusterVersion::V4), Some(1));
    }
}
