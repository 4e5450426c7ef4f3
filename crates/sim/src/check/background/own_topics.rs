//! The topics that workers write: the audit trail, consoles, and `__consumer_offsets`.
//!
//! Simulated audit entries and console lines are numbers, which are unique in a run.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use auth::AuditRecord;
use base::GroupId;
use bytes::{Buf, Bytes};
use stream::{Record, Update};

pub const AUDITED: &str = "each audit entry is written once, in order";
pub const CONSOLE: &str = "a console repeats no line, and recovers from faults";
pub const HISTORY: &str = "each node keeps writing its history, and no sample twice";
pub const OFFSETS: &str = "__consumer_offsets follows the coordinators";

/// The version of Kafka's `OffsetCommitKey`.
const OFFSET_KEY: i16 = 1;

#[derive(Default)]
pub struct OwnTopics {
    /// The offset after the last record seen in each partition.
    ends: BTreeMap<GroupId, i64>,
    /// The entries that are not in the audit trail yet, by the name of their process.
    pub unwritten: BTreeMap<String, VecDeque<String>>,
    /// The times of the readings in the history, by node.
    pub sampled: BTreeMap<Bytes, BTreeSet<u64>>,
    pub console_lines: BTreeSet<Bytes>,
    /// The offsets in partition 0 that a monitor would show, by group and topic.
    pub offsets: BTreeMap<String, BTreeMap<String, i64>>,
}

impl OwnTopics {
    /// The records of `update` that no node has shown before.
    ///
    /// # Panics
    /// If a worker has written a malformed batch.
    pub fn new_records(&mut self, group: GroupId, update: &Update) -> Vec<Record> {
        let end = self.ends.entry(group).or_default();
        let mut records = Vec::new();
        for batch in &update.committed {
            if batch.base_offset >= *end {
                *end = batch.last_offset + 1;
                let decoded = stream::record::decode_batch(&batch.data).expect("workers write sound batches");
                records.extend(decoded.into_iter().map(|(_, record)| record));
            }
        }
        records
    }

    /// # Errors
    /// Unless the record is the oldest unwritten entry of its process.
    pub fn audited(&mut self, record: Record) -> Result<(), String> {
        let AuditRecord { entry, .. } =
            serde_json::from_slice(&record.value.unwrap_or_default()).map_err(|error| error.to_string())?;
        let process = entry.who.unwrap_or_default();
        let oldest = self.unwritten.get_mut(&process).and_then(VecDeque::pop_front);
        if oldest.as_ref() != Some(&entry.action) {
            return Err(format!("{process} wrote entry {}, and its next one is {oldest:?}", entry.action));
        }
        Ok(())
    }

    /// # Errors
    /// If a console has the line already.
    pub fn printed(&mut self, record: Record) -> Result<(), String> {
        match self.console_lines.replace(record.value.unwrap_or_default()) {
            Some(line) => Err(format!("the line {line:?} is there twice")),
            None => Ok(()),
        }
    }

    /// # Errors
    /// If the record is no reading, or the history has it already.
    pub fn sample_written(&mut self, record: Record) -> Result<(), String> {
        let reading: ports::Reading =
            serde_json::from_slice(&record.value.unwrap_or_default()).map_err(|error| error.to_string())?;
        let is_new = self.sampled.entry(record.key.unwrap_or_default()).or_default().insert(reading.uptime_ms);
        is_new.then_some(()).ok_or_else(|| format!("{reading:?} is there twice"))
    }

    /// Reads a record of `__consumer_offsets` as a monitor does.
    pub fn offset_published(&mut self, record: Record) {
        let mut key = record.key.unwrap_or_default();
        if key.get_i16() != OFFSET_KEY {
            return;
        }
        let offsets = self.offsets.entry(take_text(&mut key)).or_default();
        let topic = take_text(&mut key);
        if key.get_i32() == 0 {
            match record.value {
                Some(value) => offsets.insert(topic, value.slice(2..).get_i64()),
                None => offsets.remove(&topic),
            };
        }
    }
}

fn take_text(bytes: &mut Bytes) -> String {
    let length = bytes.get_u16();
    String::from_utf8_lossy(&bytes.split_to(length.into())).into_owned()
}
