//! Measures the records that an app's group has yet to read, and keeps the group's place while the app sleeps.
//!
//! The usual lag will not do. It omits partitions without a commit, and counts markers, aborted records and deleted ones, past
//! which no consumer would ever commit.

use std::collections::BTreeMap;

use base::simulation::{Plant, planted};
use base::{ErrorCode, GroupId, Millis, Wall};
use coordinator::{Commit, CommittedOffset, GroupError, GroupsReply, GroupsRequest, Member, TopicCommit};
use engine::{ReadPartition, Reply, Request, Target};
use futures::StreamExt;
use metadata::{CoordinatorKind, Metadata, TopicRecord};
use stream::BatchHeader;

use crate::transaction::coordinator;
use crate::{Context, Failure, Result};

const ANSWER_WITHIN: Millis = Millis(1_500);
const PARTITIONS_AT_ONCE: usize = 32;
/// The sizes of the reads that look for a record. Whatever lies behind them counts as records.
const READ_BYTES: [u32; 5] = [1, 64 << 10, 4 << 20, 4 << 20, 4 << 20];
const NEVER: Option<i64> = Some(i64::MAX);

/// The default is that of an app without a group.
#[derive(Default)]
pub(super) struct Backlog<'a> {
    group: &'a str,
    positions: Vec<Position<'a>>,
    /// The coordinator or a partition did not answer.
    pub is_partial: bool,
    /// Nobody has joined the group yet. The app is still starting, and a commit would decide which kind of group it is.
    pub lacks_group: bool,
    /// The group has members, and so has not let its place be kept.
    pub is_refused: bool,
}

struct Position<'a> {
    topic: &'a TopicRecord,
    partition: i32,
    committed: Option<CommittedOffset>,
    /// `None` if the partition did not answer.
    unread: Option<Unread>,
}

#[derive(Clone, Copy)]
struct Unread {
    first: i64,
    end: i64,
}

impl Position<'_> {
    /// Without a commit, the consumer may be skipping the old records on purpose. They then keep it awake, but add no replicas.
    fn lag(&self) -> u64 {
        let offsets = self.unread.map_or(0, |unread| unread.end - unread.first);
        let lag = self.committed.as_ref().map_or(0, |it| offsets - it.finished_ahead().unwrap_or(0));
        if offsets > 0 { lag.max(1).unsigned_abs() } else { 0 }
    }
}

impl<'a> Backlog<'a> {
    pub fn unknown() -> Backlog<'a> {
        Backlog { is_partial: true, ..Backlog::default() }
    }

    /// A topic that does not exist yet has no records.
    pub async fn measure(context: &Context, metadata: &'a Metadata, group: &'a str, topics: &[String]) -> Backlog<'a> {
        let request = GroupsRequest::Offsets { group: group.to_owned(), topics: None };
        let Ok(GroupsReply::Offsets(offsets)) = ask(context, group, request).await else { return Backlog::unknown() };
        let mut reads = Vec::new();
        for topic in topics.iter().filter_map(|name| metadata.topics.get(name)) {
            let offsets = offsets.get(&topic.name).filter(|it| it.topic_id == topic.topic_id);
            for (partition, id) in (0..).zip(&topic.partitions) {
                let committed =
                    offsets.and_then(|it| it.partitions.get(&partition)).filter(|it| it.offset >= 0).cloned();
                reads.push(async move {
                    let unread = unread(context, *id, committed.as_ref().map_or(0, |it| it.offset)).await.ok();
                    Position { topic, partition, committed, unread }
                });
            }
        }
        let positions: Vec<_> = futures::stream::iter(reads).buffered(PARTITIONS_AT_ONCE).collect().await;
        let lacks_group = offsets.is_empty() && !exists(context, group).await;
        Backlog {
            group,
            lacks_group,
            is_refused: false,
            is_partial: positions.iter().any(|it| it.unread.is_none()),
            positions,
        }
    }

    pub fn lag(&self) -> u64 {
        self.positions.iter().map(Position::lag).sum()
    }

    /// Whether a recovery has lost the group. Only its consumers know which kind of group it was, so no commit may create it.
    pub fn is_lost(&self, metadata: &Metadata, now: Wall) -> bool {
        let mut partitions = self.positions.iter().map(|it| it.topic.partitions[it.partition.unsigned_abs() as usize]);
        self.lacks_group && partitions.any(|it| metadata.may_have_lost_position(self.group, it, now))
    }

    pub fn topic_with_records(&self) -> Option<&str> {
        Some(&self.positions.iter().find(|it| it.lag() > 0)?.topic.name)
    }

    /// It changes whenever the group gets further.
    pub fn progress(&self) -> i64 {
        self.commits().fold(0, |sum, it| sum.wrapping_add(it.consumed()))
    }

    pub fn consumers_max(&self) -> u64 {
        if self.is_share_group() { u64::MAX } else { self.positions.len() as u64 }
    }

    fn commits(&self) -> impl Iterator<Item = &CommittedOffset> {
        self.positions.iter().filter_map(|it| it.committed.as_ref())
    }

    fn is_share_group(&self) -> bool {
        self.commits().any(|it| it.finished_ahead().is_some())
    }

    /// Whether a consumer that starts now is told where to begin in every partition.
    pub fn has_its_place(&self) -> bool {
        self.is_share_group() || self.commits().count() == self.positions.len() || planted(Plant::SleeperHasNoOffset)
    }

    /// Gives a group without members an offset that never expires in each partition. Most consumers would otherwise begin at
    /// the end, and skip the very record that woke them. A partition without a commit was empty when the app fell asleep.
    pub async fn keep_place(&mut self, context: &Context, has_replicas: bool) -> Result<()> {
        let mut topics = BTreeMap::new();
        for Position { topic, partition, committed, unread } in &self.positions {
            let offset = match committed {
                // A replica that is still stopping may commit once more.
                Some(committed) if has_replicas || [NEVER, CommittedOffset::COPIED].contains(&committed.expires) => {
                    continue;
                }
                Some(committed) => CommittedOffset { expires: NEVER, ..committed.clone() },
                None => CommittedOffset {
                    offset: unread.map_or(0, |it| it.first),
                    leader_epoch: -1,
                    metadata: String::new(),
                    committed: context.now().wall.0,
                    expires: NEVER,
                },
            };
            let new =
                || TopicCommit { topic: topic.name.clone(), topic_id: topic.topic_id, partitions: BTreeMap::new() };
            topics.entry(&topic.name).or_insert_with(new).partitions.insert(*partition, offset);
        }
        if topics.is_empty() || self.is_share_group() || planted(Plant::SleeperHasNoOffset) {
            return Ok(());
        }
        let member = Member { group: self.group.to_owned(), generation: -1, ..Member::default() };
        match ask(context, self.group, GroupsRequest::Commit(Commit { member, topics: topics.into_values().collect() }))
            .await?
        {
            // The name belongs to a share group, which takes no commits.
            GroupsReply::Done | GroupsReply::Refused(GroupError::GroupIdNotFound) => Ok(()),
            reply => {
                self.is_refused = !matches!(reply, GroupsReply::Refused(GroupError::Busy | GroupError::NotCoordinator));
                Err(Failure::new(ErrorCode::Busy, "the group takes no commit now"))
            }
        }
    }
}

async fn exists(context: &Context, name: &str) -> bool {
    matches!(ask(context, name, GroupsRequest::List).await, Ok(GroupsReply::Listed(all)) if all.iter().any(|it| it.group == name))
}

async fn ask(context: &Context, name: &str, request: GroupsRequest) -> Result<GroupsReply> {
    let group = coordinator(context, CoordinatorKind::ConsumerGroups, name).await?;
    match context.request(ANSWER_WITHIN, Target::Leader(group), Request::Groups { group, request }).await? {
        Reply::Groups(reply) => Ok(reply),
        _ => Err(Failure::unexpected_reply()),
    }
}

/// The offsets from the first record that a consumer would get to the last stable one.
async fn unread(context: &Context, group: GroupId, offset: i64) -> Result<Unread> {
    let mut unread = Unread { first: offset, end: offset };
    for bytes_max in READ_BYTES {
        let read = ReadPartition { read_committed: Some(true), ..ReadPartition::at(group, unread.first, bytes_max) };
        let read = context.read_partition(ANSWER_WITHIN, read).await?;
        unread.first = unread.first.max(read.log_start_offset);
        unread.end = read.stability.map_or(read.high_watermark, |it| it.last_stable_offset);
        for batch in &read.batches {
            let header = BatchHeader::parse(batch)?;
            if header.record_count > 0 && !records::is_hidden(&read, &header) {
                return Ok(unread);
            }
            unread.first = header.last_offset() + 1;
        }
        if unread.first >= unread.end {
            break;
        }
    }
    Ok(unread)
}
