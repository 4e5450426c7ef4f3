//! The rows of the table.

/// muster applies retention this often, and Kafka is set to do the same.
pub const RETENTION_CHECK_SECONDS: usize = 10;

/// What a row measures.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    /// Writing as fast as possible, with these settings of the producer.
    Write(&'static [&'static str]),
    /// Writing large batches as fast as possible to a topic that is at its retention limit.
    Retention,
    /// Writing each record when the last one is acknowledged.
    Single,
    /// From producer to consumer, at `rate` records per second. Trials use a tenth of what [`MAXIMUM_LOAD`] reaches.
    Latency { rate: usize },
    /// Several producers write keyed records as fast as possible, and a group reads along.
    Flow,
    /// The same from producer to consumer, at `rate` records per second. Trials use half of what [`Kind::Flow`] reaches.
    FlowLatency { rate: usize },
    /// Reading what was just written.
    ReadNew,
    /// Reading what is no longer in the page cache.
    ReadCold,
}

#[derive(Clone, Copy)]
pub struct Row {
    /// Selects it.
    pub word: &'static str,
    pub title: &'static str,
    pub kind: Kind,
    pub record_bytes: usize,
    pub partitions: usize,
}

impl Row {
    pub fn reads(&self) -> bool {
        matches!(self.kind, Kind::ReadNew | Kind::ReadCold)
    }
}

pub const LARGE_BATCHES: &[&str] = &["batch.size=131072", "linger.ms=5"];
pub const MAXIMUM_LOAD: Row = row("1k", "1 KiB", Kind::Write(&[]), 1_024);
pub const BATCHED: Row = row("1k-batched", "1 KiB, batches of 128 KiB", Kind::Write(LARGE_BATCHES), 1_024);
pub const MANY_PARTITIONS: Row = Row { word: "64p", title: "1 KiB, 64 partitions", partitions: 64, ..MAXIMUM_LOAD };
pub const FLOW: Row = flow("64p-flow", "1 KiB, keyed, 64 partitions, read along", Kind::Flow, 64);
/// This rate is for the warm-up.
pub const LATENCY: Row = row("latency", "1 KiB, end to end", Kind::Latency { rate: 2_000 }, 1_024);

pub const ROWS: &[Row] = &[
    row("100b", "100 B", Kind::Write(&[]), 100),
    MAXIMUM_LOAD,
    BATCHED,
    row("16k", "16 KiB, batches of 128 KiB", Kind::Write(LARGE_BATCHES), 16_384),
    MANY_PARTITIONS,
    Row { word: "64p-batched", title: "1 KiB, batches of 128 KiB, 64 partitions", partitions: 64, ..BATCHED },
    FLOW,
    flow("64p-latency", "1 KiB, keyed, 64 partitions, end to end", Kind::FlowLatency { rate: 0 }, 64),
    flow("1000p-flow", "1 KiB, keyed, 1,000 partitions, read along", Kind::Flow, 1_000),
    flow("1000p-latency", "1 KiB, keyed, 1,000 partitions, end to end", Kind::FlowLatency { rate: 0 }, 1_000),
    row("retention", "1 KiB, batches of 128 KiB, at the retention limit", Kind::Retention, 1_024),
    row("single", "1 KiB, one at a time", Kind::Single, 1_024),
    LATENCY,
    row("read-new", "1 KiB, reading new data", Kind::ReadNew, 1_024),
    row("read-cold", "1 KiB, reading cold data", Kind::ReadCold, 1_024),
];

const fn row(word: &'static str, title: &'static str, kind: Kind, record_bytes: usize) -> Row {
    Row { word, title, kind, record_bytes, partitions: 1 }
}

const fn flow(word: &'static str, title: &'static str, kind: Kind, partitions: usize) -> Row {
    Row { partitions, ..row(word, title, kind, 1_024) }
}
