//! Compacted partitions, against their whole history. What a consumer of committed records gets stands at the offset where it
//! was written, in order. What it does not get is aborted, has a later committed record of its key, or is a tombstone that may
//! have expired. A replica that lacks a tombstone has no older value of its key.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use stream::AbortedTransaction;

use crate::records::{self, Keyed, KeyedBatch};

/// All that was ever committed to one partition.
#[derive(Clone, Default)]
pub struct History {
    batches: Vec<KeyedBatch>,
    /// Those of transactions once these are committed.
    visible: BTreeMap<i64, Keyed>,
    /// The offset of the last visible record of each key.
    latest: BTreeMap<Vec<u8>, i64>,
    /// By producer.
    undecided: BTreeMap<i64, Vec<(i64, Keyed)>>,
    acknowledged: Vec<(i64, Vec<Keyed>)>,
}

/// A consumer that reads one replica from its beginning.
#[derive(Default)]
pub struct Scan {
    pub position: i64,
    /// Tombstones may have expired.
    pub expires: bool,
    /// The keys that it got since the replica was last compacted.
    pub keys: BTreeSet<Vec<u8>>,
    /// It got a record that compaction is still to remove.
    pub met_outdated: bool,
    /// How many records it got.
    pub records: usize,
}

impl History {
    /// Offset behind the last batch.
    #[must_use]
    pub fn end(&self) -> i64 {
        self.batches.last().map_or(0, |batch| batch.last_offset + 1)
    }

    /// What it was when it ended at an offset.
    #[must_use]
    pub fn until(&self, end: i64) -> History {
        let mut earlier = History::default();
        self.batches.iter().filter(|batch| batch.base_offset < end).for_each(|batch| earlier.committed(batch.clone()));
        earlier
    }

    /// Takes the next batch, as it was written.
    pub fn committed(&mut self, batch: KeyedBatch) {
        let decided = match (batch.transaction_of, batch.commits) {
            (None, _) => batch.records.clone(),
            (Some(producer), Some(commits)) => self.undecided.remove(&producer).filter(|_| commits).unwrap_or_default(),
            (Some(producer), None) => {
                self.undecided.entry(producer).or_default().extend(batch.records.clone());
                Vec::new()
            }
        };
        for (offset, record) in decided {
            let latest = self.latest.entry(record.key.clone()).or_default();
            *latest = offset.max(*latest);
            self.visible.insert(offset, record);
        }
        self.batches.push(batch);
    }

    /// A producer was told where its records are.
    pub fn acknowledged(&mut self, base_offset: i64, records: Vec<Keyed>) {
        self.acknowledged.push((base_offset, records));
    }

    /// The run is over.
    ///
    /// # Errors
    /// Records that were acknowledged are not a part of it.
    pub fn finish(&self) -> Result<(), String> {
        for (offset, records) in &self.acknowledged {
            let at = self.batches.binary_search_by_key(offset, |batch| batch.base_offset);
            if !at.is_ok_and(|at| self.batches[at].records.iter().map(|(_, record)| record).eq(records)) {
                return Err(format!("{records:?} was acknowledged at offset {offset}, and was not written there"));
            }
        }
        Ok(())
    }

    /// A scan got the answer to a fetch, and passes over aborted records as Kafka's consumers do.
    ///
    /// # Errors
    /// See the module.
    pub fn fetched(
        &self,
        scan: &mut Scan,
        batches: &[Bytes],
        mut aborted: Vec<AbortedTransaction>,
    ) -> Result<(), String> {
        let mut aborting = BTreeSet::new();
        for data in batches {
            let batch = records::decode_keyed(data)?;
            if batch.last_offset < scan.position {
                return Err(format!("the batch at offset {} comes where {} is next", batch.base_offset, scan.position));
            }
            aborting.extend(aborted.extract_if(.., |it| it.first_offset <= batch.last_offset).map(|it| it.producer_id));
            match (batch.transaction_of, batch.commits) {
                (Some(producer), Some(false)) => drop(aborting.remove(&producer)),
                (_, Some(_)) => {}
                (Some(producer), None) if aborting.contains(&producer) => {
                    scan.met_outdated |= !batch.records.is_empty()
                }
                _ => {
                    let from = scan.position;
                    let mut records = batch.records.iter().skip_while(|(offset, _)| *offset < from);
                    records.try_for_each(|(offset, record)| self.got(scan, *offset, record))?;
                }
            }
            self.passes(scan, batch.last_offset + 1)?;
        }
        Ok(())
    }

    fn got(&self, scan: &mut Scan, offset: i64, record: &Keyed) -> Result<(), String> {
        let written = self.visible.get(&offset);
        if offset < scan.position || written != Some(record) {
            return Err(format!(
                "{record:?} comes at offset {offset}, from {}; committed is {written:?}",
                scan.position
            ));
        }
        self.passes(scan, offset)?;
        scan.position = offset + 1;
        scan.records += 1;
        scan.met_outdated |= self.latest[&record.key] > offset;
        scan.keys.insert(record.key.clone());
        Ok(())
    }

    /// The scan gets nothing up to an offset.
    fn passes(&self, scan: &mut Scan, to: i64) -> Result<(), String> {
        for (offset, record) in self.visible.range(scan.position..to) {
            let expired = record.value.is_none() && scan.expires;
            if self.latest[&record.key] == *offset && !expired {
                return Err(format!("{record:?} at offset {offset} is the last of its key, and is gone"));
            }
            if scan.keys.contains(&record.key) {
                return Err(format!("{record:?} at offset {offset} is gone, and an older record of its key is there"));
            }
        }
        scan.position = to;
        Ok(())
    }
}
