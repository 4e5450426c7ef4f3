//! Entries on their way to the topic. Repeats are counted instead of written, and refusals have a budget.

use std::collections::{BTreeMap, VecDeque};

use base::{Mono, Now, Wall};

use super::{AuditEntry, AuditPartition, AuditRecord};
use crate::limits::{
    AUDIT_CALLER_REFUSALS_MAX, AUDIT_OBJECTS_MAX, AUDIT_REFUSALS_MAX, AUDIT_TEXT_BYTES_MAX, AUDIT_WAITING_BYTES_MAX,
    AUDIT_WINDOW,
};

/// Bytes of a record besides its texts.
const RECORD_OVERHEAD: usize = 256;

/// What one node has yet to write to one partition.
pub struct AuditQueue {
    partition: AuditPartition,
    waiting: VecDeque<AuditRecord>,
    bytes: usize,
    /// Requests that did not fit, and are not reported yet.
    lost: u64,
    window: Option<Window>,
}

struct Window {
    ends: Mono,
    /// How often each entry occurred without being written.
    repeats: BTreeMap<AuditEntry, u64>,
    /// Entries that were written, by caller.
    callers: BTreeMap<(Option<String>, Option<String>), usize>,
}

impl AuditQueue {
    /// An empty queue.
    #[must_use]
    pub fn new(partition: AuditPartition) -> AuditQueue {
        AuditQueue { partition, waiting: VecDeque::new(), bytes: 0, lost: 0, window: None }
    }

    /// Adds an entry. One with very many objects becomes several.
    pub fn push(&mut self, now: Now, mut entry: AuditEntry) {
        self.tick(now);
        let texts = entry.who.iter_mut().chain(&mut entry.reason).chain(&mut entry.objects);
        texts.chain([&mut entry.action]).for_each(shorten);
        let mut objects = std::mem::take(&mut entry.objects).into_iter();
        loop {
            let part = AuditEntry { objects: objects.by_ref().take(AUDIT_OBJECTS_MAX).collect(), ..entry.clone() };
            if !self.fold(now.mono, &part) {
                self.enqueue(now.wall, part, 1);
            }
            if objects.len() == 0 {
                return;
            }
        }
    }

    /// When [`AuditQueue::take`] will have counts to report.
    #[must_use]
    pub fn due(&self) -> Option<Mono> {
        self.window.as_ref().map(|window| window.ends)
    }

    /// Reports all counts now, as before a stop.
    pub fn close_window(&mut self, now: Wall) {
        let repeats = self.window.take().into_iter().flat_map(|window| window.repeats);
        for (entry, count) in repeats.filter(|(_, count)| *count > 0) {
            self.enqueue(now, entry, count);
        }
    }

    /// Removes the oldest records, about `bytes_max` of them. Their `node` is left empty.
    pub fn take(&mut self, now: Now, bytes_max: usize) -> Vec<AuditRecord> {
        self.tick(now);
        let (mut records, keep) = (Vec::new(), self.bytes.saturating_sub(bytes_max));
        while self.bytes > keep
            && let Some(record) = self.waiting.pop_front()
        {
            self.bytes -= size(&record.entry);
            records.push(record);
        }
        if self.lost > 0 {
            let entry = AuditEntry::new("node", "audit.lost", None, None).unknown("the topic could not be written");
            let count = std::mem::take(&mut self.lost);
            self.enqueue(now.wall, entry, count);
        }
        records
    }

    fn tick(&mut self, now: Now) {
        if self.due().is_some_and(|due| due <= now.mono) {
            self.close_window(now.wall);
        }
    }

    /// Whether the entry was counted, so that it need not be written.
    fn fold(&mut self, now: Mono, entry: &AuditEntry) -> bool {
        if self.partition == AuditPartition::Changes {
            return false;
        }
        let open = || Window { ends: now.plus(AUDIT_WINDOW), repeats: BTreeMap::new(), callers: BTreeMap::new() };
        let window = self.window.get_or_insert_with(open);
        if let Some(count) = window.repeats.get_mut(entry) {
            *count += 1;
            return true;
        }
        if window.repeats.len() < AUDIT_REFUSALS_MAX {
            let written = window.callers.entry((entry.who.clone(), entry.from.clone())).or_default();
            if *written < AUDIT_CALLER_REFUSALS_MAX {
                *written += 1;
                window.repeats.insert(entry.clone(), 0);
                return false;
            }
        }
        if self.partition == AuditPartition::Data {
            return false;
        }
        let reason = Some("too many to list".into());
        let mut summary = AuditEntry { action: "*".into(), objects: Vec::new(), reason, ..entry.clone() };
        if window.repeats.len() >= 2 * AUDIT_REFUSALS_MAX && !window.repeats.contains_key(&summary) {
            (summary.who, summary.from) = (None, None);
        }
        *window.repeats.entry(summary).or_default() += 1;
        true
    }

    fn enqueue(&mut self, now: Wall, entry: AuditEntry, count: u64) {
        if self.bytes >= AUDIT_WAITING_BYTES_MAX {
            self.lost += count;
            return;
        }
        self.bytes += size(&entry);
        self.waiting.push_back(AuditRecord { time_ms: now.0, node: String::new(), entry, count });
    }
}

fn size(entry: &AuditEntry) -> usize {
    let texts = entry.who.iter().chain(&entry.reason).chain(&entry.objects).chain([&entry.action]);
    RECORD_OVERHEAD + texts.map(String::len).sum::<usize>()
}

/// Callers choose these texts, and the topic is also read with tools that print it as it is.
fn shorten(text: &mut String) {
    let end = text.floor_char_boundary(AUDIT_TEXT_BYTES_MAX);
    let cut = if end < text.len() { "…" } else { "" };
    *text = text[..end].replace(char::is_control, "?") + cut;
}

#[cfg(test)]
mod tests {
    use base::Millis;

    use super::*;

    fn at(ms: u64) -> Now {
        Now { mono: Mono(0).plus(Millis(ms)), wall: Wall(0).plus(Millis(ms)) }
    }

    fn entry(address: u32, object: u32) -> AuditEntry {
        AuditEntry::new("rest", "vm.delete", None, Some(address.to_be_bytes().into())).object(object.to_string())
    }

    fn written(partition: AuditPartition, entries: impl IntoIterator<Item = AuditEntry>) -> Vec<AuditRecord> {
        let mut queue = AuditQueue::new(partition);
        entries.into_iter().for_each(|entry| queue.push(at(0), entry));
        let batches = std::iter::repeat_with(|| queue.take(at(AUDIT_WINDOW.0), 10_000));
        batches.take_while(|batch| !batch.is_empty()).flatten().collect()
    }

    fn total(records: &[AuditRecord]) -> u64 {
        records.iter().map(|record| record.count).sum()
    }

    #[test]
    fn repeats_are_counted_unless_they_are_changes() {
        let counts = |partition| written(partition, vec![entry(1, 1); 4]).iter().map(|it| it.count).collect::<Vec<_>>();
        assert_eq!(counts(AuditPartition::Changes), [1, 1, 1, 1]);
        assert_eq!(counts(AuditPartition::Refusals), [1, 3]);
        assert_eq!(counts(AuditPartition::Data), [1, 3]);
        assert_eq!(written(AuditPartition::Data, (0..5_000).map(|key| entry(1, key))).len(), 5_000);
    }

    #[test]
    fn one_callers_flood_does_not_hide_another_caller() {
        let flood = (0..20_000).map(|object| entry(1, object));
        let records = written(AuditPartition::Refusals, flood.chain([entry(2, 7)]));
        assert_eq!((records.len(), total(&records)), (AUDIT_CALLER_REFUSALS_MAX + 2, 20_001));
        assert!(records.iter().any(|record| record.entry == entry(2, 7)));
    }

    #[test]
    fn a_flood_from_many_addresses_is_bounded_and_counted() {
        let records = written(AuditPartition::Refusals, (0..20_000).map(|address| entry(address, 1)));
        assert_eq!((records.len(), total(&records)), (2 * AUDIT_REFUSALS_MAX + 1, 20_000));
    }

    #[test]
    fn what_does_not_fit_is_reported_as_lost() {
        let records = written(AuditPartition::Changes, (0..50_000).map(|object| entry(1, object)));
        assert_eq!(total(&records), 50_000);
        assert_eq!(records.last().unwrap().entry.action, "audit.lost");
    }

    #[test]
    fn texts_are_cut_and_every_object_is_kept() {
        let objects = vec![format!("\u{1b}\u{9b}{}", "é".repeat(5_000)); AUDIT_OBJECTS_MAX + 1];
        let records = written(AuditPartition::Changes, [AuditEntry { objects, ..entry(1, 1) }]);
        assert_eq!(records.iter().map(|it| it.entry.objects.len()).collect::<Vec<_>>(), [AUDIT_OBJECTS_MAX, 1]);
        let name = &records[1].entry.objects[0];
        assert!(name.starts_with("??é") && name.ends_with('…') && name.len() <= AUDIT_TEXT_BYTES_MAX + 3);
    }
}
