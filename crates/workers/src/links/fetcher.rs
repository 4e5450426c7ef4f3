//! Copies records from one broker of the source. The next fetch is under way while the last one is written.

use std::ops::Range;

use base::simulation::{Plant, planted};
use base::{ErrorCode, GroupId, Millis, Mono, Wall};
use engine::{ReadPartition, Reply, Request, Target};
use futures::StreamExt;
use futures::future::join;
use metadata::links::LinkStep;
use parking_lot::Mutex;
use stream::mirror::source::{Fetched, SourcePartition, SourceResult};
use stream::mirror::{Copied, Cursor, MirrorError, MirrorRequest, MirrorStatus};
use stream::record::decode_batch;
use stream::topic::Compaction;
use stream::{BatchHeader, Record};

use super::survey::Progress;
use super::{ANSWER_WITHIN, Link, PARTITIONS_AT_ONCE, obstacle};
use crate::retry::{Backoff, Retry};
use crate::{Failure, Result};

const RETRY_PAUSE: Millis = Millis(300);
const RETRY: Retry = Retry::every(RETRY_PAUSE).doubling_to(Millis(5_000));
/// Each may need a connection to the source.
const OPENED_AT_ONCE: usize = 8;
/// The search for a mirror's last records passes this many batches that only close gaps.
const EMPTY_BATCHES_MAX: usize = 16;

#[derive(Clone, PartialEq, Eq)]
pub(super) struct Assignment {
    pub group: GroupId,
    pub term: u64,
    pub source: SourcePartition,
}

struct Mirror<'a> {
    link: &'a Link,
    assignment: Assignment,
    cursor: Option<Cursor>,
    retry_at: Mono,
    backoff: Option<Backoff>,
    /// The cursor is ahead of the partition by this.
    unwritten: Option<(Copied, Progress)>,
}

pub(super) async fn run(link: &Link, assignments: Vec<Assignment>, bytes_max: &Mutex<i32>) {
    let context = &link.context;
    let mut mirrors = Vec::from_iter(assignments.into_iter().map(|assignment| Mirror {
        link,
        assignment,
        cursor: None,
        retry_at: Mono(0),
        backoff: None,
        unwritten: None,
    }));
    loop {
        let now = context.now();
        let due = Vec::from_iter(
            mirrors.iter_mut().filter(|it| it.cursor.is_none() && it.retry_at <= now.mono).map(Mirror::open),
        );
        futures::stream::iter(due).buffer_unordered(OPENED_AT_ONCE).count().await;
        let ask =
            |(at, it): (usize, &Mirror)| Some((at, (it.assignment.source.clone(), it.cursor.as_ref()?.fetch_offset())));
        let (places, wanted): (Vec<_>, Vec<_>) = mirrors.iter().enumerate().filter_map(ask).unzip();
        if wanted.is_empty() {
            context.sleep(RETRY_PAUSE).await;
            continue;
        }
        let bytes_max = *bytes_max.lock();
        let writes = Vec::from_iter(mirrors.iter_mut().filter(|it| it.unwritten.is_some()).map(Mirror::write));
        let written = futures::stream::iter(writes).buffer_unordered(PARTITIONS_AT_ONCE).count();
        let (answers, _) = join(link.source.fetch(&wanted, bytes_max), written).await;
        let during = now.wall..context.now().wall;
        for (at, answer) in places.into_iter().zip(answers.unwrap_or_else(|error| vec![Err(error); wanted.len()])) {
            if let Err(failure) = mirrors[at].take(answer, now.mono, during.clone()).await {
                mirrors[at].fail(failure);
            }
        }
        // A broker fills its answer from the first partition on, so the others would starve.
        mirrors.sort_by_key(|it| it.unwritten.is_some());
    }
}

impl Mirror<'_> {
    async fn ask(&self, request: MirrorRequest) -> Result<Reply> {
        if self.link.context.node.leading_term(self.assignment.group) != Some(self.assignment.term) {
            return Err(obstacle("its leader here is changing"));
        }
        self.link
            .context
            .request(ANSWER_WITHIN, Target::Here, Request::Mirror { group: self.assignment.group, request })
            .await
    }

    /// Commits an entry that changes nothing. A deposed leader fails here, and must not judge the source by its outdated cursor:
    /// nothing takes a stop or a reported loss back.
    async fn confirm_leadership(&self) -> Result<()> {
        self.ask(MirrorRequest::StartAt(0)).await.map(drop)
    }

    fn report(&mut self, progress: Progress) {
        self.backoff.take_if(|_| progress.failure.is_none());
        self.link.all.mirrors.lock().insert(self.assignment.group, Progress { term: self.assignment.term, ..progress });
    }

    fn fail(&mut self, failure: Failure) {
        self.cursor = None;
        let now = self.link.context.now().mono;
        self.retry_at = now.plus(self.backoff.get_or_insert(RETRY.begin(now)).next_pause(now).unwrap_or_default());
        self.report(Progress { failure: Some(failure.message), ..Progress::default() });
    }

    async fn stop_if_final<T>(&self, outcome: std::result::Result<T, MirrorError>) -> Result<T> {
        if let Err(error) = &outcome
            && error.is_final()
        {
            self.confirm_leadership().await?;
            self.link.step(LinkStep::Stop(self.assignment.group, error.to_string())).await?;
        }
        outcome.map_err(|error| obstacle(error.to_string()))
    }

    async fn open(&mut self) {
        match self.new_cursor().await {
            Ok(cursor) => self.cursor = Some(cursor),
            Err(failure) => self.fail(failure),
        }
    }

    async fn status(&self) -> Result<MirrorStatus> {
        match self.ask(MirrorRequest::Status).await? {
            Reply::Mirror(status) => Ok(status),
            _ => Err(Failure::unexpected_reply()),
        }
    }

    async fn new_cursor(&self) -> Result<Cursor> {
        let source = &self.assignment.source;
        let mut status = self.status().await?;
        if status.mark.is_some_and(|mark| mark.epoch < source.epoch) {
            // Records from the source's previous leader may still be on their way through Raft, and have to be checked too.
            self.confirm_leadership().await?;
            status = self.status().await?;
        }
        let epoch_end = match status.mark.filter(|_| status.end > 0) {
            Some(mark) if mark.epoch > source.epoch => {
                return Err(obstacle("the source names an earlier leader than it did before"));
            }
            Some(mark) if mark.epoch < source.epoch => Some(self.link.source.epoch_end(source, mark.epoch).await?),
            _ => None,
        };
        let cursor = Cursor::new(status, source.epoch, epoch_end, self.link.context.now().wall);
        let mut cursor = self.stop_if_final(cursor).await?;
        let state = self.link.context.metadata();
        let linked = self.link.current(&state).topics.get(&source.topic);
        if linked.is_some_and(|topic| topic.is_followed_from_birth(source.number.unsigned_abs()))
            && !planted(Plant::LinkMissesNewPartition)
        {
            cursor.expect_all_records();
        }
        if !planted(Plant::LinkTrustsEqualEpoch) && !planted(Plant::LinkIgnoresEpochs) {
            cursor.expect_records(self.last_records(status.start..status.end).await?);
        }
        Ok(cursor)
    }

    /// The records of the mirror's last batch within these offsets that has some.
    async fn last_records(&self, offsets: Range<i64>) -> Result<Vec<(i64, Record)>> {
        let group = self.assignment.group;
        let mut below = offsets.end;
        for _ in 0..EMPTY_BATCHES_MAX {
            if below <= offsets.start {
                break;
            }
            let read = ReadPartition::at(group, below - 1, 1);
            let reply = match self.link.context.request(ANSWER_WITHIN, Target::Here, Request::ReadPartition(read)).await
            {
                Err(failure) if failure.code == ErrorCode::Corrupt => break,
                reply => reply?,
            };
            let Reply::PartitionBatches(read) = reply else { return Err(Failure::unexpected_reply()) };
            let Some(batch) = read.batches.first().filter(|_| read.log_start_offset < below) else { break };
            match decode_batch(batch) {
                Ok(records) if records.is_empty() => below = BatchHeader::read(batch)?.base_offset.min(below - 1),
                // A batch that is too large to decompress is copied all the same.
                records => return Ok(records.unwrap_or_default()),
            }
        }
        Ok(Vec::new())
    }

    async fn take(&mut self, answer: SourceResult<Fetched>, asked: Mono, during: Range<Wall>) -> Result<()> {
        // Without a cursor, the write before this fetch has failed.
        let Some(cursor) = &mut self.cursor else { return Ok(()) };
        let fetched = answer?;
        let compaction = self
            .link
            .context
            .metadata()
            .partition_config(self.assignment.group)
            .and_then(|config| Compaction::of(&config));
        if fetched.is_damaged && !cursor.is_confirmed() {
            let source = &self.assignment.source;
            tracing::warn!(
                topic = source.topic,
                partition = source.number,
                offset = cursor.fetch_offset(),
                "the source cannot read the last copied records, so the link cannot tell whether it still has the same"
            );
        }
        let was_searching = cursor.is_searching();
        let copied = cursor.take(&fetched, during, compaction.map(|rules| rules.delete_retention_ms));
        let is_confirmed = cursor.is_confirmed() && !was_searching;
        let earlier_offset = cursor.earlier_offset();
        let is_held = (fetched.stable..fetched.end).contains(&cursor.fetch_offset());
        let progress = Progress {
            end: cursor.end(),
            source_epoch: self.assignment.source.epoch,
            is_held,
            asked: Some(asked),
            ..Progress::default()
        };
        match self.stop_if_final(copied).await? {
            _ if !is_confirmed => {}
            copied if copied.requests.is_empty() => self.report(progress),
            copied => self.unwritten = Some((copied, progress)),
        }
        let Some(offset) = earlier_offset else { return Ok(()) };
        let here = self.last_records(offset..offset + 1).await?;
        let compared = self.cursor.as_mut().map_or(Ok(()), |cursor| cursor.compare_earlier(&here));
        self.stop_if_final(compared).await
    }

    async fn write(&mut self) {
        let Some((copied, progress)) = self.unwritten.take() else { return };
        match self.carry_out(copied).await {
            Ok(()) => self.report(progress),
            Err(failure) => self.fail(failure),
        }
    }

    async fn carry_out(&self, copied: Copied) -> Result<()> {
        if let Some(missed) = copied.missed {
            if !planted(Plant::LinkTrustsDeposedLeader) {
                self.confirm_leadership().await?;
                if self.status().await?.end > missed.start {
                    return Err(obstacle("an earlier write has arrived late"));
                }
            }
            self.link.step(LinkStep::Missed(self.assignment.group, missed.start, missed.end)).await?;
        }
        for request in copied.requests {
            self.ask(request).await?;
        }
        Ok(())
    }
}
