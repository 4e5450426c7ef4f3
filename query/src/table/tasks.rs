//! Divides a scan into tasks of similar size, which together have each wanted record once.

use std::ops::Range;
use std::sync::Arc;

use datafusion::error::Result;
use itertools::Itertools;
use query_protocol::parts::Kind;
use query_protocol::{Answer, Hit, Partition, Question, Topic};

use super::bounds::{Bounds, both};
use super::{length, open_pieces};
use crate::node;
use crate::parts::OpenPart;
use crate::records::Column;

pub(super) const TASK_OFFSETS: usize = 1 << 18;
/// Hits that are closer are fetched with one read.
const HIT_DISTANCE_MAX: i64 = 1_000;

#[derive(Debug)]
pub(super) struct Task {
    pub partition: u32,
    pub offsets: Range<i64>,
    pub source: Source,
}

#[derive(Debug)]
pub(super) enum Source {
    Log,
    RowGroup(Arc<OpenPart>, usize),
    /// In the order of their offsets.
    Hits(Vec<Hit>),
}

impl Task {
    pub fn rows_max(&self) -> u64 {
        if let Source::Hits(hits) = &self.source { hits.len() as u64 } else { length(&self.offsets) }
    }
}

pub(super) fn for_hits(mut hits: Vec<Hit>) -> Vec<Task> {
    hits.sort_unstable_by_key(|hit| (hit.partition, hit.offset));
    let runs = hits.chunk_by(|a, b| a.partition == b.partition && b.offset - a.offset <= HIT_DISTANCE_MAX);
    let task = |hits: &[Hit]| Task {
        partition: hits[0].partition,
        offsets: hits[0].offset..hits[hits.len() - 1].offset + 1,
        source: Source::Hits(hits.to_vec()),
    };
    runs.flat_map(|run| run.chunks(TASK_OFFSETS)).map(task).collect()
}

pub(super) async fn for_ranges(topic: &Topic, columns: &[Column], bounds: &Bounds) -> Result<Vec<Task>> {
    let partitions = topic
        .partitions
        .iter()
        .filter(|it| bounds.partitions.contains(&it.number.into()) && it.extent.start < it.extent.end);
    let planned = partitions.map(|partition| for_partition(topic, partition, columns, bounds)).collect_vec();
    Ok(futures::future::try_join_all(planned).await?.into_iter().flatten().collect())
}

async fn for_partition(topic: &Topic, partition: &Partition, columns: &[Column], bounds: &Bounds) -> Result<Vec<Task>> {
    let mut wanted = *bounds.offsets.start()..bounds.offsets.end().saturating_add(1);
    // Timestamps need not rise, so the log cannot tell where a time ends.
    if let time_ms @ 1.. = *bounds.times_ms.start() {
        let (Answer::Offset(first), _) = node::ask(Question::OffsetAt { group: partition.group, time_ms }).await?
        else {
            return node::wrong_answer();
        };
        wanted.start = wanted.start.max(first);
    }
    let overlap = |a: &Range<i64>, b: &Range<i64>| a.start.max(b.start)..a.end.min(b.end);
    let fields = columns.iter().filter_map(Column::field_name).collect_vec();
    let mut tasks = Vec::new();
    let mut add = |offsets, source| tasks.push(Task { partition: partition.number, offsets, source });
    for piece in open_pieces(topic, partition, Kind::Columns) {
        let offsets = overlap(&piece.offsets, &wanted);
        let Some(part) = piece.part.filter(|part| part.has_columns(columns)) else {
            offsets
                .clone()
                .step_by(TASK_OFFSETS)
                .for_each(|start| add(start..offsets.end.min(start + TASK_OFFSETS as i64), Source::Log));
            continue;
        };
        for (index, group) in part.manifest.groups.iter().enumerate() {
            let offsets = overlap(&group.offsets, &offsets);
            if offsets.is_empty() || both(group.times.clone(), bounds.times_ms.clone()).is_empty() {
                continue;
            }
            // Problems are known only for a whole group.
            let is_countable = offsets == group.offsets || group.problems.of_fields(&fields).is_empty();
            add(offsets, if is_countable { Source::RowGroup(part.clone(), index) } else { Source::Log });
        }
    }
    Ok(tasks)
}
