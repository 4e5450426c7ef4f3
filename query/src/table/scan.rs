//! Carries out the tasks of a scan, as a leaf of DataFusion's plan.

use std::fmt;
use std::sync::Arc;

use datafusion::arrow::array::RecordBatch;
use datafusion::common::Statistics;
use datafusion::common::stats::Precision;
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::datasource::source::DataSource;
use datafusion::error::Result;
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::physical_expr::projection::ProjectionExprs;
use datafusion::physical_expr::{EquivalenceProperties, Partitioning, PhysicalExpr};
use datafusion::physical_plan::DisplayFormatType;
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use futures::channel::mpsc;
use futures::{FutureExt, SinkExt, StreamExt};
use itertools::Itertools;
use query_protocol::{Hit, Topic};

use super::tasks::{Source, TASK_OFFSETS, Task};
use crate::error::external;
use crate::records::{BATCH_ROWS, Column, Decoder, LogReader, Rows, schema_of};
use crate::report;

/// Each thread holds a row group, or a few reads of the log.
const THREAD_MEMORY_BYTES: usize = 128 << 20;

type Batches = mpsc::Sender<RecordBatch>;

#[derive(Clone, Debug)]
pub(super) struct Scan {
    id: usize,
    topic: Arc<Topic>,
    columns: Vec<Column>,
    /// The tasks of each thread.
    shares: Arc<Vec<Vec<Task>>>,
}

impl Scan {
    /// A small scan gets one thread, and so returns its rows in the order of the log.
    pub fn new(topic: Arc<Topic>, columns: Vec<Column>, tasks: Vec<Task>, threads: usize) -> Scan {
        let useful = (tasks.iter().map(Task::rows_max).sum::<u64>() as usize).div_ceil(TASK_OFFSETS / 4);
        let threads = threads.min(useful).min(crate::watchdog::memory_bytes_max() / THREAD_MEMORY_BYTES).max(1);
        let mut shares = (0..threads).map(|_| (0, Vec::new())).collect_vec();
        for task in tasks {
            let (rows, share) = shares.iter_mut().min_by_key(|(rows, _)| *rows).expect("there is a thread");
            *rows += task.rows_max();
            share.push(task);
        }
        Scan {
            id: report::new_scan(&topic.name),
            topic,
            columns,
            shares: Arc::new(shares.into_iter().map(|(_, share)| share).collect()),
        }
    }

    async fn run(self, share: usize, mut out: Batches) -> Result<()> {
        let ranges = self.shares[share].iter().filter(|task| !matches!(task.source, Source::Hits(_)));
        report::advance(|progress| progress.total += ranges.map(Task::rows_max).sum::<u64>());
        let fields = self.columns.iter().filter_map(Column::field_name).collect_vec();
        for task in &self.shares[share] {
            match &task.source {
                Source::Log => self.read_log(task, &mut out).await?,
                Source::Hits(hits) => self.read_hits(task, hits, &mut out).await?,
                Source::RowGroup(part, index) => {
                    // The node may have removed the part since the query began.
                    let Ok(batches) = part.read_group(*index, &self.columns, task.offsets.clone()) else {
                        part.discard();
                        self.read_log(task, &mut out).await?;
                        continue;
                    };
                    report::add_problems(self.id, part.manifest.groups[*index].problems.of_fields(&fields));
                    report::advance(|progress| progress.from_files += task.rows_max());
                    for batch in batches {
                        crate::pacing::wait();
                        out.send(batch?).await.map_err(external)?;
                    }
                }
            }
        }
        Ok(())
    }

    fn rows(&self, task: &Task) -> Rows<'_> {
        Rows::new(&self.columns, task.partition, Decoder::new(&self.topic))
    }

    fn log(&self, task: &Task) -> LogReader<'_> {
        LogReader::new(&self.topic.name, &self.topic.partitions[task.partition as usize], task.offsets.clone())
    }

    async fn read_log(&self, task: &Task, out: &mut Batches) -> Result<()> {
        let mut rows = self.rows(task);
        let mut log = self.log(task);
        while !log.is_done() {
            let before = log.position();
            log.visit(|record| rows.push(record)).await?;
            report::advance(|progress| progress.from_log += log.position().abs_diff(before));
            self.send(&mut rows, out).await?;
        }
        Ok(())
    }

    async fn read_hits(&self, task: &Task, hits: &[Hit], out: &mut Batches) -> Result<()> {
        let mut rows = self.rows(task);
        if self.columns.iter().all(|column| matches!(column, Column::Partition | Column::Offset | Column::Score)) {
            for some in hits.chunks(BATCH_ROWS) {
                for hit in some {
                    rows.scores.push(hit.score.into());
                    rows.push_offset(hit.offset);
                }
                self.send(&mut rows, out).await?;
            }
            return Ok(());
        }
        let mut log = self.log(task);
        while !log.is_done() {
            log.visit(|record| {
                let Ok(at) = hits.binary_search_by_key(&record.offset, |hit| hit.offset) else { return Ok(true) };
                rows.scores.push(hits[at].score.into());
                rows.push(record)
            })
            .await?;
            self.send(&mut rows, out).await?;
        }
        Ok(())
    }

    async fn send(&self, rows: &mut Rows<'_>, out: &mut Batches) -> Result<()> {
        report::add_problems(self.id, std::mem::take(&mut rows.problems));
        out.send(rows.finish()?).await.map_err(external)
    }

    fn rows_max(&self, counts: impl Fn(&Source) -> bool) -> u64 {
        self.shares.iter().flatten().filter(|task| counts(&task.source)).map(Task::rows_max).sum()
    }
}

impl DataSource for Scan {
    fn open(&self, share: usize, _: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
        // The reader of the stream does the work, so that a batch is used on the core that made it.
        let (sender, batches) = mpsc::channel(0);
        let failure = self
            .clone()
            .run(share, sender)
            .into_stream()
            .filter_map(|outcome| std::future::ready(outcome.err().map(Err)));
        let batches = batches.filter(|batch| std::future::ready(batch.num_rows() > 0)).map(Ok);
        Ok(Box::pin(RecordBatchStreamAdapter::new(schema_of(&self.columns), futures::stream::select(batches, failure))))
    }

    fn fmt_as(&self, _: DisplayFormatType, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            out,
            "topic={}, columns=[{}], from_log={}, from_files={}, hits={}",
            self.topic.name,
            self.columns.iter().map(|it| it.arrow_field().name().clone()).join(", "),
            self.rows_max(|it| matches!(it, Source::Log)),
            self.rows_max(|it| matches!(it, Source::RowGroup(..))),
            self.rows_max(|it| matches!(it, Source::Hits(_)))
        )
    }

    fn output_partitioning(&self) -> Partitioning {
        Partitioning::UnknownPartitioning(self.shares.len())
    }

    fn eq_properties(&self) -> EquivalenceProperties {
        EquivalenceProperties::new(schema_of(&self.columns))
    }

    /// A join keeps its smaller side in memory.
    fn partition_statistics(&self, share: Option<usize>) -> Result<Arc<Statistics>> {
        let rows = self.rows_max(|_| true) as usize / share.map_or(1, |_| self.shares.len());
        Ok(Arc::new(Statistics::new_unknown(&schema_of(&self.columns)).with_num_rows(Precision::Inexact(rows))))
    }

    fn with_fetch(&self, _: Option<usize>) -> Option<Arc<dyn DataSource>> {
        None
    }

    fn fetch(&self) -> Option<usize> {
        None
    }

    fn try_swapping_with_projection(&self, _: &ProjectionExprs) -> Result<Option<Arc<dyn DataSource>>> {
        Ok(None)
    }

    fn apply_expressions(
        &self,
        _: &mut dyn FnMut(&Arc<dyn PhysicalExpr>) -> Result<TreeNodeRecursion>,
    ) -> Result<TreeNodeRecursion> {
        Ok(TreeNodeRecursion::Continue)
    }
}
