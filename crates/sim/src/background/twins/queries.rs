//! A query engine whose parts are lists of records. Its only query compares the parts that it would use with the log.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use async_trait::async_trait;
use base::{GroupId, Millis, NodeId};
use futures::FutureExt;
use ports::Core;
use query_protocol::parts::{Kind, Part, cover};
use query_protocol::{
    Answer, FromEngine, Job, Objects, Output, Partition, Question, Reply, Start, Summary, frame_head,
};
use rpc::OpError;
use stream::Record;
use tokio::io::{AsyncWriteExt, DuplexStream};
use workers::ports::Node;
use workers::queries::{Parts, read_message};
use workers::{Result, Stream};

use crate::background::outside::Shared;
use crate::background::process::Port;

const TRUE_PARTS: &str = "columns that a query uses have the records of the log";
const PART_OFFSETS_MAX: i64 = 500;

type Records = Vec<(i64, Record)>;
pub type Columns = BTreeMap<(NodeId, GroupId, Part), Records>;

#[derive(Clone)]
pub struct Engine {
    pub process: Arc<Port>,
    pub outside: Shared,
}

impl Engine {
    fn with_columns<T>(&self, act: impl FnOnce(&mut Columns) -> T) -> T {
        self.outside.with(|outside| act(outside.columns.get_or_insert_default()))
    }
}

#[async_trait]
impl workers::queries::Engine for Engine {
    async fn start(&self) -> Result<Stream> {
        let (near, node) = tokio::io::duplex(64 << 10);
        self.process.spawn(Process { engine: self.clone(), node }.run().map(drop).boxed());
        Ok(Box::new(near))
    }

    fn schema(&self, _: &metadata::schemas::Store, _: u32) -> Option<Vec<u8>> {
        None
    }

    async fn objects(
        &self,
        _: Option<&auth::Principal>,
        table: &str,
        _: Option<String>,
    ) -> std::result::Result<Objects, OpError> {
        Err(OpError::not_found(table))
    }

    fn upkeep_interval(&self) -> Millis {
        Millis(100)
    }

    async fn parts(&self) -> Result<Parts> {
        let mut parts = Parts::new();
        self.with_columns(|columns| {
            for (_, group, part) in columns.keys().filter(|(node, ..)| *node == self.process.me()) {
                parts.entry(*group).or_default().push(*part);
            }
        });
        self.outside.pause(0, 5).await;
        Ok(parts)
    }

    async fn part_bytes(&self, _: GroupId, _: Part) -> u64 {
        0
    }

    async fn remove_part(&self, group: GroupId, part: Part) -> Result<()> {
        self.outside.pause(0, 5).await;
        self.with_columns(|columns| columns.remove(&(self.process.me(), group, part)));
        Ok(())
    }

    async fn remove_drafts(&self) -> Result<()> {
        Ok(())
    }

    async fn free_bytes(&self) -> Result<u64> {
        Ok(if self.outside.fault("columns without room", 5) { 0 } else { u64::MAX })
    }
}

/// Its methods return `None` when it dies.
struct Process {
    engine: Engine,
    node: DuplexStream,
}

impl Process {
    async fn run(mut self) -> Option<()> {
        let (Start { job, .. }, _) = read_message(&mut self.node).await.ok()?;
        let summary = match job {
            Job::Build { topic, partition, kind, offsets } => self.build(topic, partition, kind, offsets).await?,
            Job::Export { topic } => self.compare(topic).await?,
            _ => return None,
        };
        let body = serde_json::to_vec(&Output::Done(summary)).ok()?;
        self.node.write_all(&[frame_head(&FromEngine::Output { is_last: true }, body.len()), body].concat()).await.ok()
    }

    async fn ask(&mut self, question: Question) -> Option<(Answer, Vec<u8>)> {
        if self.engine.outside.fault("query engines killed", 3) {
            return None;
        }
        self.node.write_all(&frame_head(&FromEngine::Ask { id: 0, question }, 0)).await.ok()?;
        let (Reply { answer, .. }, body) = read_message(&mut self.node).await.ok()?;
        Some((answer.ok()?, body))
    }

    async fn open(&mut self, name: String, partition: Option<u32>) -> Option<Vec<Partition>> {
        let (Answer::Topic(topic), _) = self.ask(Question::Topic { name, partition }).await? else { return None };
        Some(topic.partitions)
    }

    /// Gives up if the records change meanwhile.
    async fn read(&mut self, partition: &Partition, offsets: Range<i64>) -> Option<Records> {
        let mut records = Records::new();
        let mut offset = offsets.start;
        while offset < offsets.end {
            let question = Question::Read { group: partition.group, offset, bytes_max: 16 << 10 };
            let (Answer::Read { next, extent }, body) = self.ask(question).await? else { return None };
            if extent.has_changed(&partition.extent, offsets.start) {
                return None;
            }
            for batch in stream::batch::split(body.into()).unwrap_or_default() {
                records.extend(
                    stream::record::decode_batch(&batch)
                        .ok()?
                        .into_iter()
                        .filter(|(at, _)| (offset..offsets.end).contains(at)),
                );
            }
            offset = next;
        }
        Some(records)
    }

    async fn build(&mut self, topic: String, partition: u32, kind: Kind, offsets: Range<i64>) -> Option<Summary> {
        let partition = self.open(topic, Some(partition)).await?.pop()?;
        let start = offsets.start;
        let end = offsets.end.min(start + PART_OFFSETS_MAX);
        let part = Part { kind, start, end, stamp: partition.extent.stamp(start), is_full: end < offsets.end };
        let records = self.read(&partition, start..end).await?;
        self.engine.outside.pause(0, 20).await;
        self.engine.with_columns(|columns| {
            columns.insert((self.engine.process.me(), GroupId(partition.group), part), records)
        });
        Some(Summary { is_truncated: part.is_full, ..Summary::default() })
    }

    async fn compare(&mut self, topic: String) -> Option<Summary> {
        let mut summary = Summary::default();
        for partition in self.open(topic.clone(), None).await? {
            for piece in cover(&partition.extent, &partition.parts, Kind::Columns) {
                let key = piece.part.map(|part| (self.engine.process.me(), GroupId(partition.group), part));
                let Some(mut stored) = self.engine.with_columns(|columns| columns.get(&key?).cloned()) else {
                    summary.read.from_log += piece.length();
                    continue;
                };
                if piece.part.is_some_and(|part| part.start < partition.extent.start) {
                    summary.warnings.push(format!("{piece:?} holds deleted records"));
                }
                stored.retain(|(offset, _)| piece.offsets.contains(offset));
                let logged = self.read(&partition, piece.offsets.clone()).await?;
                if logged != stored {
                    let detail =
                        format!("{topic}: {piece:?} has {} records, and the log {}", stored.len(), logged.len());
                    self.engine.outside.with(|outside| outside.check(TRUE_PARTS, Err(detail)));
                }
                let is_compacted = piece.offsets.start < partition.extent.compacted_below;
                self.engine.outside.count(if is_compacted { "compacted columns compared" } else { "columns compared" });
            }
        }
        Some(summary)
    }
}
