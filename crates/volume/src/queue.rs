//! Orders the operations on one image. Changes are written in batches, one after the other. Reads and syncs run beside them,
//! and each read sees exactly the changes that were queued before it.

use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;

use base::Mono;

use crate::image::{Change, Done, Error, Op, Result};
use crate::limits::{
    BLOCK_BYTES, FULL_RETRY, READS_MAX, RESERVE_BYTES, RESERVE_BYTES_MIN, STUCK_AFTER, WRITE_BATCH_BYTES,
};
use crate::{Content, Run, Trouble, blocks_of};

/// The token of every batch of changes.
const WRITE: u64 = 0;

/// `P` is the purpose of a read or sync.
pub(crate) struct Queue<P> {
    changes: VecDeque<Change>,
    /// How many changes have been written and have left `changes`.
    written: u64,
    /// The batch under way: how many changes it has, and when it began.
    writing: Option<(usize, Mono)>,
    /// The changes below this number wait for no others.
    urgent: u64,
    jobs: BTreeMap<u64, Job<P>>,
    last_token: u64,
    /// Set while the disk is full.
    retry_at: Option<Mono>,
    pub backlog_bytes: u64,
    /// The next so many bytes may go into the reserve. The loan ends once the disk has room.
    pub loan_bytes: u64,
    /// After a failure, nothing is known about the files, and they are left alone.
    pub failure: Option<String>,
    pub now: Mono,
}

struct Job<P> {
    op: Op,
    blocks: Range<u64>,
    /// So many changes have to be written first.
    after: u64,
    /// Changes from this number on wait for it, if they overlap.
    before: u64,
    began: Option<Mono>,
    not_before: Mono,
    purpose: P,
}

impl<P> Job<P> {
    fn is_sync(&self) -> bool {
        matches!(self.op, Op::Sync(_))
    }
}

fn overlaps(change: &Change, blocks: &Range<u64>) -> bool {
    match change {
        Change::Create | Change::Expect(..) => true,
        Change::Put(run) => run.blocks.start < blocks.end && blocks.start < run.blocks.end,
        Change::Grow(_) | Change::Ahead(_) => false,
    }
}

fn weight(change: &Change) -> u64 {
    match change {
        Change::Put(Run { content: Content::Data { bytes, .. }, .. }) => bytes.len() as u64,
        _ => BLOCK_BYTES,
    }
}

impl<P> Queue<P> {
    pub fn new(now: Mono) -> Self {
        Queue {
            changes: VecDeque::new(),
            written: 0,
            writing: None,
            urgent: 0,
            jobs: BTreeMap::new(),
            last_token: WRITE,
            retry_at: None,
            backlog_bytes: 0,
            loan_bytes: 0,
            failure: None,
            now,
        }
    }

    fn end(&self) -> u64 {
        self.written + self.changes.len() as u64
    }

    pub fn push(&mut self, change: Change) {
        if self.failure.is_none() {
            self.backlog_bytes += weight(&change);
            self.changes.push_back(change);
        }
    }

    pub fn takes_reads(&self) -> bool {
        self.failure.is_none() && self.jobs.len() < READS_MAX
    }

    /// Queues a read, a scan or a sync.
    pub fn add(&mut self, op: Op, purpose: P) {
        let blocks = match &op {
            Op::Read(blocks) => blocks.clone(),
            Op::Scan { extent, .. } => blocks_of(*extent),
            _ => 0..0,
        };
        let last = self.changes.iter().rposition(|change| blocks.is_empty() || overlaps(change, &blocks));
        let after = last.map_or(0, |last| self.written + last as u64 + 1);
        self.urgent = self.urgent.max(after);
        self.last_token += 1;
        let job = Job { op, blocks, after, before: self.end(), began: None, not_before: self.now, purpose };
        self.jobs.insert(self.last_token, job);
    }

    pub fn purposes(&self) -> impl Iterator<Item = &P> {
        self.jobs.values().map(|job| &job.purpose)
    }

    pub fn tick(&mut self, now: Mono) {
        self.now = now;
        self.urgent = self.end();
    }

    /// The next operation that can begin, with its token.
    pub fn poll(&mut self) -> Option<(u64, Op)> {
        if self.failure.is_some() {
            return None;
        }
        let is_ready = |job: &Job<P>| job.began.is_none() && job.after <= self.written && job.not_before <= self.now;
        // Syncs go one after the other, so that their points reach the file in order.
        let first_sync = self.jobs.iter().find(|(_, job)| job.is_sync()).map(|(token, _)| *token);
        let may_begin = |token: u64, job: &Job<P>| is_ready(job) && (!job.is_sync() || Some(token) == first_sync);
        if let Some((token, job)) = self.jobs.iter_mut().find(|(token, job)| may_begin(**token, job)) {
            job.began = Some(self.now);
            return Some((*token, job.op.clone()));
        }
        let is_due = self.urgent > self.written || self.backlog_bytes >= WRITE_BATCH_BYTES;
        if !is_due || self.writing.is_some() || self.retry_at.is_some_and(|at| self.now < at) {
            return None;
        }
        let is_free = |(number, change): &(u64, &Change)| {
            self.jobs.values().all(|job| *number < job.before || !overlaps(change, &job.blocks))
        };
        let batch: Vec<_> = (self.written..).zip(&self.changes).take_while(is_free).map(|(_, it)| it.clone()).collect();
        self.writing = (!batch.is_empty()).then_some((batch.len(), self.now));
        let reserve_bytes = if self.loan_bytes > 0 { RESERVE_BYTES_MIN } else { RESERVE_BYTES };
        self.writing.map(|_| (WRITE, Op::Write { changes: batch, reserve_bytes }))
    }

    /// Returns the jobs that have ended: with their results, or without any if the image has failed.
    pub fn complete(&mut self, token: u64, result: Result<Done>) -> Vec<(P, Option<Done>)> {
        let retry_at = self.now.plus(FULL_RETRY);
        let batch = self.writing.take_if(|_| token == WRITE);
        match (result, batch) {
            _ if self.failure.is_some() => {}
            (Err(Error::Io(reason)), _) => return self.fail(reason),
            (Err(Error::Full), Some(_)) => self.retry_at = Some(retry_at),
            (Err(Error::Full), None) => {
                self.jobs.entry(token).and_modify(|job| (job.began, job.not_before) = (None, retry_at));
            }
            (Ok(done), Some((count, _))) => {
                let bytes = self.changes.drain(..count).map(|change| weight(&change)).sum::<u64>();
                self.backlog_bytes -= bytes;
                self.loan_bytes = if done == Done::Nothing { 0 } else { self.loan_bytes.saturating_sub(bytes) };
                self.written += count as u64;
                self.retry_at = None;
            }
            (Ok(done), None) => return Vec::from_iter(self.jobs.remove(&token).map(|job| (job.purpose, Some(done)))),
        }
        Vec::new()
    }

    /// Gives the image up, and returns all its jobs without results.
    pub fn fail(&mut self, reason: String) -> Vec<(P, Option<Done>)> {
        self.failure = Some(reason);
        self.changes.clear();
        self.backlog_bytes = 0;
        std::mem::take(&mut self.jobs).into_values().map(|job| (job.purpose, None)).collect()
    }

    /// A slow sync counts only if `awaits_sync`, because nobody waits for it otherwise.
    pub fn trouble(&self, awaits_sync: bool) -> Option<Trouble> {
        let jobs = self.jobs.values().filter(|job| awaits_sync || !job.is_sync()).filter_map(|job| job.began);
        let is_stuck =
            jobs.chain(self.writing.map(|(_, began)| began)).any(|began| self.now.since(began) > STUCK_AFTER);
        self.failure
            .clone()
            .map(Trouble::Failed)
            .or(self.retry_at.map(|_| Trouble::Full))
            .or(is_stuck.then_some(Trouble::Stuck))
    }
}
