//! A topic: one file for all its partitions, and an index in memory.

use std::collections::VecDeque;
use std::fs::File;
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;

use anyhow::Context;
use bytes::Bytes;
use parking_lot::{Condvar, Mutex};

use super::space::{SEGMENT_BYTES, Space};

/// A partition keeps this much in memory once it has had a consumer.
const NEWEST_BYTES_MAX: usize = 8 << 20;

pub struct Topic {
    pub space: Mutex<Space>,
    pub partitions: Vec<Mutex<Partition>>,
    /// The consumers of each partition wait here.
    pub grown: Vec<Condvar>,
    /// The consumers of several partitions wait for this count to change.
    pub rounds: Mutex<u64>,
    pub round_ended: Condvar,
    /// The file has room for one partition of this size.
    pub retention_bytes: u64,
}

impl Topic {
    pub fn create(path: &Path, partitions: usize, retention_bytes: u64) -> anyhow::Result<Topic> {
        Ok(Topic {
            space: Space::fresh(path, retention_bytes.saturating_add(SEGMENT_BYTES))?.into(),
            partitions: (0..partitions).map(|_| Mutex::default()).collect(),
            grown: (0..partitions).map(|_| Condvar::new()).collect(),
            rounds: Mutex::default(),
            round_ended: Condvar::new(),
            retention_bytes,
        })
    }

    pub fn partition(&self, index: i32) -> anyhow::Result<&Mutex<Partition>> {
        self.partitions.get(index as usize).context("there is no such partition")
    }
}

/// Where a batch is stored.
#[derive(Clone)]
pub struct Place {
    pub offsets: Range<i64>,
    pub file: Arc<File>,
    pub position: u64,
    pub bytes: usize,
}

#[derive(Default)]
pub struct Partition {
    pub next_offset: i64,
    pub consumed: bool,
    /// A consumer reads along, and releases the batches in memory.
    pub is_followed: bool,
    /// A batch appears here when a majority has synced it.
    places: VecDeque<Place>,
    stored_bytes: u64,
    /// These are the batches of the last places.
    newest: VecDeque<Bytes>,
    newest_bytes: usize,
}

impl Partition {
    pub fn start_offset(&self) -> i64 {
        self.places.front().map_or(0, |place| place.offsets.start)
    }

    pub fn high_watermark(&self) -> i64 {
        self.places.back().map_or(0, |place| place.offsets.end)
    }

    pub fn commit(&mut self, place: Place, batch: &[u8], retention_bytes: u64) {
        self.stored_bytes += place.bytes as u64;
        self.places.push_back(place);
        while self.stored_bytes > retention_bytes
            && let Some(oldest) = self.places.pop_front()
        {
            self.stored_bytes -= oldest.bytes as u64;
        }
        if self.consumed || self.is_followed {
            self.newest_bytes += batch.len();
            self.newest.push_back(Bytes::copy_from_slice(batch));
        }
        while self.newest_bytes > NEWEST_BYTES_MAX
            && !self.is_followed
            && let Some(oldest) = self.newest.pop_front()
        {
            self.newest_bytes -= oldest.len();
        }
    }

    pub fn release_below(&mut self, offset: i64) {
        let unread = self.places.len() - self.select(offset, 0).start;
        let released = self.newest.drain(..self.newest.len().saturating_sub(unread));
        self.newest_bytes -= released.map(|batch| batch.len()).sum::<usize>();
    }

    /// Returns the batches of one fetch, unless they have to be read from the disk.
    pub fn in_memory(&self, offset: i64, bytes_max: usize) -> Option<Vec<Bytes>> {
        let wanted = self.select(offset, bytes_max);
        let first = self.newest.len().checked_sub(self.places.len() - wanted.start)?;
        Some(self.newest.range(first..first + wanted.len()).cloned().collect())
    }

    /// Returns the places of one fetch, as far as a single read covers them.
    pub fn on_disk(&self, offset: i64, bytes_max: usize) -> Vec<Place> {
        let places: Vec<_> = self.places.range(self.select(offset, bytes_max)).cloned().collect();
        let mut runs = places.chunk_by(|one, next| Arc::ptr_eq(&one.file, &next.file) && one.position < next.position);
        runs.next().unwrap_or_default().to_vec()
    }

    /// The first batch is selected even if it exceeds `bytes_max`.
    fn select(&self, offset: i64, bytes_max: usize) -> Range<usize> {
        let first = self.places.partition_point(|place| place.offsets.end <= offset);
        let mut bytes = 0;
        let fitting = self.places.range(first..).take_while(|place| {
            bytes += place.bytes;
            bytes <= bytes_max || bytes == place.bytes
        });
        first..first + fitting.count()
    }
}
