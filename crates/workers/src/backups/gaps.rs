//! Says which records a backup lacks, or may lack.
//!
//! Release 0.2.0 left out batches while producers wrote. Its gaps look like those of compaction and of transactions, so only a
//! partition without any is known to be whole.

use std::ops::Range;

use backup::Repository;
use bytes::Bytes;
use stream::BatchHeader;

use super::contents::{SavedPartition, SavedTopic};
use crate::Result;

/// Ranges of offsets that are named for one partition.
const RANGES_SHOWN_MAX: usize = 3;

/// Offsets of a partition that have no batch.
#[derive(Default)]
struct Gaps {
    count: i64,
    shown: Vec<String>,
}

impl Gaps {
    fn add(&mut self, gap: Range<i64>) {
        if gap.is_empty() {
            return;
        }
        self.count += gap.end - gap.start;
        match self.shown.len() {
            ..RANGES_SHOWN_MAX if gap.start + 1 == gap.end => self.shown.push(gap.start.to_string()),
            ..RANGES_SHOWN_MAX => self.shown.push(format!("{} to {}", gap.start, gap.end - 1)),
            RANGES_SHOWN_MAX => self.shown.push("...".to_owned()),
            _ => {}
        }
    }

    /// Adds the gaps before each of `batches`, from `next` on. Returns the offset after them.
    fn add_between(&mut self, mut next: i64, batches: &[Bytes]) -> Result<i64> {
        for batch in batches {
            let header = BatchHeader::read(batch)?;
            self.add(next..header.base_offset);
            next = next.max(header.last_offset() + 1);
        }
        Ok(next)
    }

    fn text(&self) -> Option<String> {
        let unit = if self.count == 1 { "offset" } else { "offsets" };
        (self.count > 0).then(|| format!("{} {unit} ({})", self.count, self.shown.join(", ")))
    }
}

/// One sentence for each partition with records that were damaged in the cluster.
pub(super) fn lost(topic: &SavedTopic) -> Vec<String> {
    let sentence = |(number, partition): (usize, &SavedPartition)| {
        let mut gaps = Gaps::default();
        for lost in &partition.coverage.as_ref()?.lost {
            gaps.add(lost.clone());
        }
        Some(format!("{}/{number} lacks {} that the cluster could not read", topic.record.name, gaps.text()?))
    };
    topic.partitions.iter().enumerate().filter_map(sentence).collect()
}

/// One sentence for each partition in which release 0.2.0 may have left out records. It reads those that this release saved.
pub(super) async fn doubtful(repository: &Repository, topic: &SavedTopic) -> Result<Vec<String>> {
    let mut sentences = Vec::new();
    for (number, partition) in topic.partitions.iter().enumerate() {
        if partition.coverage.is_some() {
            continue;
        }
        let mut gaps = Gaps::default();
        let mut next = partition.start;
        for segment in &partition.segments {
            next = gaps.add_between(next, &stream::batch::split(repository.chunk(segment.chunk).await?.into())?)?;
        }
        gaps.add(next..partition.end);
        if let Some(gaps) = gaps.text() {
            sentences.push(format!(
                "{}/{number} may lack records at {gaps}: unless compaction or transactions explain that, the release that \
                 made this backup left them out; a new backup of the original has them",
                topic.record.name
            ));
        }
    }
    Ok(sentences)
}

/// Release 0.2.0 ended a partition at an open transaction, and its backups do not show whether it did.
pub(super) fn cut_short(summary: &backup::Summary) -> Option<String> {
    let note =
        "an older release made this backup: if a transaction was open then, it lacks what was committed behind that";
    (summary.number == 0 && summary.topics > 0).then(|| note.to_owned())
}
