//! A restore has everything that was committed when its backup began, and nothing that was never committed.
//!
//! The truth is taken from the batches that nodes show to their readers, and decoded without the product's code.

use std::collections::BTreeMap;

use base::{GroupId, Wall};
use metadata::TopicRecord;
use stream::Update;

use super::volumes::Moment;
use crate::applications::batches::{self, Content};

pub const EQUAL: &str = "a restore equals what was committed when its backup began";
pub const SOUND: &str = "a sound store shows no damage";
pub const SAVES_THE_REST: &str = "a backup saves everything that it can read";

#[derive(Default)]
pub struct Backups {
    logs: BTreeMap<GroupId, Log>,
    /// The last offset of the clients' group that was acknowledged.
    pub group_offset: i64,
    /// The number of the last write to the clients' volume.
    pub volume_writes: u64,
    /// By the time at which each job began, which is the date of its backup.
    promises: BTreeMap<i64, Promise>,
}

/// The state when a backup began.
struct Promise {
    ends: BTreeMap<GroupId, i64>,
    group_offset: i64,
    volume_writes: u64,
    replicated_volume: Moment,
}

#[derive(Default)]
struct Log {
    start: i64,
    end: i64,
    records: BTreeMap<i64, Record>,
    /// The offsets of each producer's open transaction.
    open: BTreeMap<i64, Vec<i64>>,
}

struct Record {
    value: u64,
    /// The offset of its commit marker, or its own if it needs none. `None` while it is open, and if it was aborted.
    committed_at: Option<i64>,
}

impl Backups {
    pub fn published(&mut self, group: GroupId, update: &Update) {
        let log = self.logs.entry(group).or_default();
        log.start = log.start.max(update.tier.as_ref().map_or(update.log_start_offset, |tier| tier.start));
        for committed in &update.committed {
            // Restored compacted topics cannot be read, and are not compared. In any other topic, the records count as missing.
            let Ok(batch) = batches::decode(&committed.data) else { continue };
            if batch.base_offset < log.end {
                continue;
            }
            log.end = batch.last_offset + 1;
            match batch.content {
                Content::Values(values) => {
                    for (offset, value) in (batch.base_offset..).zip(values) {
                        let in_transaction = batch.producer_id >= 0;
                        log.records.insert(offset, Record { value, committed_at: (!in_transaction).then_some(offset) });
                        if in_transaction {
                            log.open.entry(batch.producer_id).or_default().push(offset);
                        }
                    }
                }
                Content::Marker(marker) => {
                    for offset in log.open.remove(&marker.producer_id).unwrap_or_default() {
                        let record = log.records.get_mut(&offset).expect("open records are in the log");
                        record.committed_at = marker.commit.then_some(batch.base_offset);
                    }
                }
            }
        }
    }

    /// The clients replace their deleted volume. The backup that began at `job_began` may save the old or the new one.
    pub fn volume_deleted(&mut self, job_began: Option<Wall>) {
        self.volume_writes = 0;
        if let Some(promise) = job_began.and_then(|began| self.promises.get_mut(&began.0)) {
            promise.volume_writes = 0;
        }
    }

    pub fn began(&mut self, at: Wall, replicated_volume: Moment) {
        let ends = self.logs.iter().map(|(group, log)| (*group, log.end)).collect();
        let promise =
            Promise { ends, group_offset: self.group_offset, volume_writes: self.volume_writes, replicated_volume };
        self.promises.entry(at.0).or_insert(promise);
    }

    fn promise(&self, created_ms: i64) -> Result<&Promise, String> {
        self.promises.get(&created_ms).ok_or_else(|| format!("a backup is dated {created_ms}, when none began"))
    }

    /// The state of the replicated volume when a backup began.
    ///
    /// # Errors
    /// If none began then.
    pub fn volume_at(&self, created_ms: i64) -> Result<Moment, String> {
        Ok(self.promise(created_ms)?.replicated_volume)
    }

    /// Compares a restored topic with its original. `copies` has seen the cluster with the restored topic.
    ///
    /// # Errors
    /// If they differ.
    pub fn compare_topic(
        &self,
        created_ms: i64,
        original: &TopicRecord,
        copies: &Backups,
        restored: &TopicRecord,
    ) -> Result<(), String> {
        if original.partitions.len() != restored.partitions.len() {
            return Err(format!("{} is restored with {} partitions", original.name, restored.partitions.len()));
        }
        for (original, restored) in original.partitions.iter().zip(&restored.partitions) {
            self.compare_partition(created_ms, *original, copies, *restored)?;
        }
        Ok(())
    }

    /// Judges the restored offset of the clients' group. The group commits an offset after writing the record there, as a
    /// pipeline commits after its output, so a restore must have that record.
    ///
    /// # Errors
    /// If the group would repeat more than it had to, or skip something.
    pub fn compare_offset(&self, created_ms: i64, offset: i64, restored: GroupId) -> Result<(), String> {
        let promised = self.promise(created_ms)?.group_offset;
        if offset < promised {
            return Err(format!("the consumer group is restored at offset {offset}, and was at {promised}"));
        }
        if offset > 0 && !self.logs.get(&restored).is_some_and(|log| log.records.contains_key(&offset)) {
            return Err(format!("the consumer group is restored at offset {offset}, without the record there"));
        }
        Ok(())
    }

    /// Judges the number of the last write in a restored volume. It is `None` if the file is damaged or missing.
    ///
    /// # Errors
    /// If a write is lost.
    pub fn compare_volume(&self, created_ms: i64, writes: Option<u64>) -> Result<(), String> {
        let promised = self.promise(created_ms)?.volume_writes;
        if writes.is_none_or(|writes| writes < promised) {
            return Err(format!("the restored volume has write {writes:?}, and the original had {promised}"));
        }
        Ok(())
    }

    fn compare_partition(
        &self,
        created_ms: i64,
        original: GroupId,
        copies: &Backups,
        restored: GroupId,
    ) -> Result<(), String> {
        let empty = Log::default();
        let source = self.logs.get(&original).unwrap_or(&empty);
        let copy = copies.logs.get(&restored).unwrap_or(&empty);
        let promised_end = self.promise(created_ms)?.ends.get(&original).copied().unwrap_or(0);
        for (offset, record) in &copy.records {
            if !source.records.get(offset).is_some_and(|it| it.value == record.value && it.committed_at.is_some()) {
                return Err(format!("group {restored} has a record at {offset} that group {original} never committed"));
            }
        }
        // Retention may have deleted the records below `start` before the backup read them.
        for (offset, record) in source.records.range(source.start..) {
            let was_promised = record.committed_at.is_some_and(|at| at < promised_end);
            let leaves_hole = record.committed_at == Some(*offset) && *offset < copy.end;
            if (was_promised || leaves_hole) && !copy.records.contains_key(offset) {
                return Err(format!(
                    "group {restored} ends at {} and lacks offset {offset} of group {original}, which ended at \
                     {promised_end} when the backup began",
                    copy.end
                ));
            }
        }
        Ok(())
    }
}
