//! All replicas of a partition must delete the same records. So the leader decides, by the topic's settings or on
//! request, and appends its decision to the log. The archiver frees the space later.

use std::collections::BTreeMap;

use base::simulation::{Mark, Plant, mark, planted};
use base::{ClusterVersion, ErrorCode, GroupId, Millis, Mono, Now, Wall};
use metadata::Metadata;
use multiraft::{Proposal, ProposeError};
use stream::PartitionCommand;
use stream::topic::{Compaction, Retention, Tiering};
use wire::EntryKind;

use super::PartitionReplica;
use super::spans::{Span, Spans};
use crate::RequestError;
use crate::errors::{error, too_many_writes};
use crate::limits::PRODUCER_IDLE_MAX;
use crate::origin::Origin;
use crate::replicas::Replicas;
use crate::replicas::group::{Awaited, Waiter};

/// From this `retention.ms` on, the age of records is checked only ...
const LONG_RETENTION: Millis = Millis(3_600_000);
/// ... this often (Kafka's `log.retention.check.interval.ms`). Applications count on it when they write records with old
/// timestamps and read them back.
const AGE_CHECK: Millis = Millis(300_000);

/// When the partitions are looked at.
#[derive(Default)]
pub(crate) struct RetentionClock {
    next: Option<Mono>,
    next_by_age: BTreeMap<GroupId, Mono>,
}

impl RetentionClock {
    /// The rules that are applied to a partition this time.
    fn due(&mut self, group: GroupId, retention: Retention, now: Mono) -> Retention {
        let next = self.next_by_age.entry(group).or_insert(now.plus(AGE_CHECK));
        if now < *next {
            return Retention { ms: retention.ms.filter(|ms| *ms < LONG_RETENTION.0), ..retention };
        }
        *next = now.plus(AGE_CHECK);
        retention
    }
}

impl Replicas {
    /// Deletes what the settings of the topics do not keep, in the partitions that this node leads.
    pub fn drive_retention(&mut self, every: Millis, now: Now) {
        if self.partitions.retention.next.is_some_and(|next| now.mono < next)
            || self.metadata.cluster_version < ClusterVersion::V3
        {
            return;
        }
        self.partitions.retention.next = Some(now.mono.plus(every));
        self.partitions.retention.next_by_age.retain(|group, _| self.groups.contains_key(group));
        self.limit_spans();
        self.forget_producers(now);
        self.drive_tiers(now);
        let led: Vec<_> =
            self.groups.iter().filter(|(group, entry)| entry.active && !self.is_mirror(**group)).collect();
        let mut due = Vec::new();
        let mut undated = Vec::new();
        for (group, entry) in led {
            let Some(entry) = entry.as_partition() else { continue };
            // The oldest records are in the store then, and the worker that has uploaded them applies the retention.
            if entry.state.tier().is_some_and(|tier| !tier.pieces.is_empty()) {
                continue;
            }
            let Some(config) = self.metadata.partition_config(*group) else { continue };
            let retention = self.partitions.retention.due(*group, Retention::of(&config), now.mono);
            let retention = Retention { ms: retention.ms.filter(|_| self.clocks.confirms(now)), ..retention };
            let age = Age::for_deletion(now.wall);
            let start = first_retained(entry, &retention, age, self.archive.files(*group));
            due.extend(start.map(|start| (*group, start)));
            undated.extend(needs_date(entry, &retention, age, self.archive.files(*group)).then_some(*group));
        }
        if self.metadata.cluster_version >= ClusterVersion::V4 {
            for group in undated {
                // Refused, they are dated the next time.
                let _ = self.propose_command(group, &PartitionCommand::Date(now.wall.0), now);
            }
        }
        for (group, start) in due {
            mark(Mark::RecordsExpired);
            // Refused, it is tried again the next time.
            let _ = self.propose_start(group, start, now);
        }
    }

    fn forget_producers(&mut self, now: Now) {
        let led = self.groups.iter_mut().filter(|(_, entry)| entry.active);
        let due = led.filter_map(|(group, entry)| Some((*group, silent_below(entry.as_partition_mut()?, now.mono)?)));
        for (group, offset) in due.collect::<Vec<_>>() {
            // Refused, they are forgotten the next time.
            let _ = self.propose_command(group, &PartitionCommand::ForgetProducers(offset), now);
        }
    }

    /// In such pieces records are deleted from the log of a partition.
    pub fn spans_of(&self, group: GroupId) -> Spans {
        let mut spans = Spans::default();
        spans.limit(self.config.segment_bytes / 64, span_time(&self.metadata, group));
        spans
    }

    /// The settings of topics may have changed since the partitions were opened.
    fn limit_spans(&mut self) {
        for (group, entry) in &mut self.groups {
            let Some(entry) = entry.as_partition_mut() else { continue };
            entry.spans.limit(self.config.segment_bytes / 64, span_time(&self.metadata, *group));
        }
    }

    /// Deletes records below an offset because somebody asks for it.
    pub fn delete_records(
        &mut self,
        origin: Origin,
        group: GroupId,
        offset: i64,
        now: Now,
    ) -> Result<(), RequestError> {
        if offset != 0 && self.is_mirror(group) {
            return Err(super::mirror::read_only());
        }
        let not_leader = || error(ErrorCode::NotLeader, "another node leads the partition");
        let Some(entry) = self.groups.get_mut(&group).filter(|entry| entry.active) else { return Err(not_leader()) };
        let Some(partition) = entry.partition() else {
            return Err(error(ErrorCode::InvalidArgument, format!("group {group} is not a partition")));
        };
        let high = partition.next_offset();
        let start = if offset == -1 { high } else { offset };
        if !(0..=high).contains(&start) {
            let message = format!("records below offset {offset} cannot be deleted: the partition ends at {high}");
            return Err(error(ErrorCode::OffsetOutOfRange, message));
        }
        let term = entry.term;
        let index = self.propose_start(group, start, now).map_err(|refused| match refused {
            ProposeError::Busy => too_many_writes(group),
            _ => not_leader(),
        })?;
        if let Some(entry) = self.groups.get_mut(&group) {
            entry.waiters.insert(index, Waiter { term, what: Awaited::Deleted(origin) });
        }
        Ok(())
    }

    fn propose_start(&mut self, group: GroupId, start: i64, now: Now) -> Result<u64, ProposeError> {
        let start = start + i64::from(planted(Plant::DeletesOneMore));
        self.propose_command(group, &PartitionCommand::StartAt(start), now)
    }

    /// Proposes a command to a partition that this node leads; the index of its entry.
    pub fn propose_command(
        &mut self,
        group: GroupId,
        command: &PartitionCommand,
        now: Now,
    ) -> Result<u64, ProposeError> {
        let term = self.groups.get(&group).map_or(0, |entry| entry.term);
        let proposal = Proposal { group, term, kind: EntryKind::Command, data: command.encode() };
        Ok(self.propose(proposal, now)?.index)
    }
}

/// If idempotent producers have been silent for long: they wrote nothing from this offset on. The leader counts from when it last
/// looked: no clock has to be agreed on, and after a change of leaders the time begins anew.
fn silent_below(entry: &mut PartitionReplica, now: Mono) -> Option<i64> {
    let partition = &entry.state;
    let before = entry.looked.replace((now, partition.next_offset()));
    let (at, offset) = before?;
    if now.since(at) < PRODUCER_IDLE_MAX {
        entry.looked = before;
        return None;
    }
    partition.has_idle_producers(offset).then_some(offset)
}

/// How much time a piece may cover, in milliseconds: its youngest record keeps all others.
fn span_time(metadata: &Metadata, group: GroupId) -> Option<u64> {
    let config = &metadata.partition_config(group)?;
    let retention = Retention::of(config);
    let lag = Compaction::of(config).map(|rules| rules.lag_min_ms).filter(|ms| *ms > 0);
    let local = Tiering::of(config).and_then(|tiering| tiering.local.ms);
    retention.ms.into_iter().chain(lag).chain(local).min().map(|ms| retention.segment_ms.min(ms / 8))
}

/// How the age of records is judged.
#[derive(Clone, Copy)]
pub(super) struct Age {
    wall: Wall,
    /// A later timestamp counts as none.
    timestamp_max: i64,
}

impl Age {
    fn for_deletion(wall: Wall) -> Age {
        Age { wall, timestamp_max: i64::MAX }
    }

    /// Uploaded records stay readable, so a timestamp in the future need not keep them on the disks.
    pub fn for_offload(wall: Wall) -> Age {
        Age { wall, timestamp_max: wall.0 }
    }

    fn is_unknown(self, span: &Span) -> bool {
        !(0..=self.timestamp_max).contains(&span.max_timestamp)
    }
}

/// Whether records without a timestamp have come since the partition was last dated, an eighth of the retention ago or more.
pub(super) fn needs_date(
    entry: &PartitionReplica,
    retention: &Retention,
    age: Age,
    files: &[archive::ArchiveFile],
) -> bool {
    let Some(ms) = retention.ms else { return false };
    let partition = &entry.state;
    let last = partition.dates().last_key_value();
    let dated_below = last.map_or(partition.local_start_offset(), |(offset, _)| *offset);
    let is_undated = |span: Span| age.is_unknown(&span) && span.next_offset > span.base_offset.max(dated_below);
    last.is_none_or(|(_, time)| time.abs_diff(age.wall.0) >= ms / 8)
        && files.iter().map(Span::of).chain(entry.spans.iter().copied()).any(is_undated)
}

/// Offset of the first record that is retained, if older ones are to go.
pub(super) fn first_retained(
    entry: &PartitionReplica,
    retention: &Retention,
    age: Age,
    files: &[archive::ArchiveFile],
) -> Option<i64> {
    let partition = &entry.state;
    let start = partition.local_start_offset();
    let spans = || entry.stored(files).filter(|span| span.next_offset > start);
    let mut bytes: u64 = spans().map(|span| span.bytes).sum();
    let mut retained = None;
    let is_old = |time: i64| retention.ms.is_some_and(|ms| time.saturating_add_unsigned(ms) < age.wall.0);
    let old_below =
        partition.dates().iter().take_while(|(_, time)| is_old(**time)).last().map_or(0, |(offset, _)| *offset);
    for span in spans() {
        // Records without a timestamp go by the partition's dates, or with the next ones.
        let ageless = age.is_unknown(&span);
        if ageless && old_below > span.base_offset {
            retained = Some(old_below.min(span.next_offset));
        }
        let expired = !ageless && is_old(span.max_timestamp);
        let over = retention.bytes.is_some_and(|max| bytes - span.bytes >= max);
        if !over && !expired && !ageless {
            break;
        }
        bytes -= span.bytes;
        if over || !ageless {
            retained = Some(span.next_offset);
        }
    }
    retained
}

#[cfg(test)]
mod tests {
    use stream::{Partition, ProducerStamp, Record, encode_batch};

    use super::*;

    fn write(entry: &mut PartitionReplica, producer_id: i64, sequence: i32) {
        let partition = &mut entry.state;
        let stamp = ProducerStamp { id: producer_id, epoch: 0, base_sequence: sequence };
        let record = Record { key: None, value: None, headers: Vec::new(), timestamp: 0 };
        let batch = encode_batch(&[record], Some(stamp)).expect("a small batch");
        partition.lead(1);
        let staged = partition.stage(&[batch], Wall(0)).expect("in order").remove(0);
        partition.step_down();
        let index = 1 + partition.next_offset().cast_unsigned();
        partition.apply(index, 1, EntryKind::Batch, &staged.data).expect("the next one");
    }

    #[test]
    fn records_without_a_timestamp_expire_by_the_time_at_which_the_leader_saw_them() {
        let mut entry = PartitionReplica::new(0, Spans::default());
        let retention = Retention { ms: Some(800), ..Retention::of(&[]) };
        // The last date is of a clock that was behind.
        for (offset, time) in [(0, 1_000), (1, 1_100), (2, 0)] {
            assert!(!needs_date(&entry, &retention, Age::for_deletion(Wall(time)), &[]));
            write(&mut entry, 7, offset);
            entry.spans.add(1, Span::of_batch(offset.into(), offset.into(), -1, 100));
            assert!(needs_date(&entry, &retention, Age::for_deletion(Wall(time)), &[]));
            let partition = &mut entry.state;
            partition.apply(9, 1, EntryKind::Command, &PartitionCommand::Date(time).encode()).expect("known");
            *partition = Partition::restore(partition.snapshot(), 0);
        }
        let retained =
            [1_800, 1_801, 1_901].map(|time| first_retained(&entry, &retention, Age::for_deletion(Wall(time)), &[]));
        assert_eq!(retained, [None, Some(1), Some(3)]);
    }

    /// Kafka kept such records on its disks (KAFKA-20609).
    #[test]
    fn a_timestamp_in_the_future_holds_back_deletions_but_no_offload() {
        let mut entry = PartitionReplica::new(0, Spans::default());
        let retention = Retention { ms: Some(800), ..Retention::of(&[]) };
        write(&mut entry, 7, 0);
        entry.spans.add(1, Span::of_batch(0, 0, 1_000_000, 100));
        let ages = |time| [Age::for_deletion(Wall(time)), Age::for_offload(Wall(time))];
        assert_eq!(ages(1_000).map(|age| needs_date(&entry, &retention, age, &[])), [false, true]);
        entry.state.apply(9, 1, EntryKind::Command, &PartitionCommand::Date(1_000).encode()).expect("known");
        let retained = |time| ages(time).map(|age| first_retained(&entry, &retention, age, &[]));
        assert_eq!([retained(1_800), retained(1_801)], [[None, None], [None, Some(1)]]);
    }

    #[test]
    fn a_long_retention_is_applied_every_five_minutes() {
        let mut clock = RetentionClock::default();
        let week = Retention { bytes: Some(1), ..Retention::of(&[]) };
        let (by_size, short) = (Retention { ms: None, ..week }, Retention { ms: Some(1_000), ..week });
        for (seconds, set, applied) in [(0, week, by_size), (10, short, short), (300, week, week), (310, week, by_size)]
        {
            assert_eq!(clock.due(GroupId(1), set, Mono(0).plus(Millis(seconds * 1_000))), applied, "after {seconds} s");
        }
    }

    #[test]
    fn producers_are_forgotten_when_they_wrote_nothing_for_a_day() {
        let mut entry = PartitionReplica::new(0, Spans::default());
        let day = |days: u64| Mono(0).plus(Millis(PRODUCER_IDLE_MAX.0 * days));
        write(&mut entry, 7, 0);
        write(&mut entry, 8, 0);
        assert_eq!(silent_below(&mut entry, day(0)), None);
        write(&mut entry, 8, 1);
        assert_eq!(silent_below(&mut entry, Mono(day(1).0 - 1)), None, "not yet");
        assert_eq!(silent_below(&mut entry, day(1)), Some(2), "producer 7");
        let forget = PartitionCommand::ForgetProducers(2).encode();
        entry.state.apply(5, 1, EntryKind::Command, &forget).expect("known");
        assert_eq!(silent_below(&mut entry, day(2)), Some(3), "producer 8");
        let forget = PartitionCommand::ForgetProducers(3).encode();
        entry.state.apply(6, 1, EntryKind::Command, &forget).expect("known");
        assert_eq!(silent_below(&mut entry, day(3)), None, "nobody is left");
    }
}
