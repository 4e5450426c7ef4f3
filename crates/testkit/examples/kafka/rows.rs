//! The rows of the table, and the words that select them.

use anyhow::{Context, bail, ensure};

/// What a row measures.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    /// Writing as fast as possible, with these settings of the producer.
    Write(&'static [&'static str]),
    /// Writing each record when the last one is acknowledged.
    Single,
    /// From producer to consumer, at a tenth of what [`MAXIMUM_LOAD`] reaches.
    Latency,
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
}

pub const LARGE_BATCHES: &[&str] = &["batch.size=131072", "linger.ms=5"];
pub const MAXIMUM_LOAD: Row = row("1k", "1 KiB", Kind::Write(&[]), 1_024);

const ROWS: &[Row] = &[
    row("100b", "100 B", Kind::Write(&[]), 100),
    MAXIMUM_LOAD,
    row("1k-batched", "1 KiB, batches of 128 KiB", Kind::Write(LARGE_BATCHES), 1_024),
    row("16k", "16 KiB, batches of 128 KiB", Kind::Write(LARGE_BATCHES), 16_384),
    row("single", "1 KiB, one at a time", Kind::Single, 1_024),
    row("latency", "1 KiB, end to end", Kind::Latency, 1_024),
    row("read-new", "1 KiB, reading new data", Kind::ReadNew, 1_024),
    row("read-cold", "1 KiB, reading cold data", Kind::ReadCold, 1_024),
];

const fn row(word: &'static str, title: &'static str, kind: Kind, record_bytes: usize) -> Row {
    Row { word, title, kind, record_bytes }
}

/// What one run measures.
pub struct Selection {
    pub sizes: Vec<usize>,
    pub rows: Vec<Row>,
    /// How often each cell is measured; the median counts.
    pub rounds: usize,
    /// Of each topic.
    pub partitions: usize,
    /// Flags, each for a further cluster of muster. If there are any, these are measured instead of Kafka.
    pub versus: Vec<String>,
    /// Of each measurement that writes.
    pub seconds: usize,
}

impl Selection {
    pub fn parse(words: impl Iterator<Item = String>) -> anyhow::Result<Selection> {
        let mut selection =
            Selection { sizes: Vec::new(), rows: Vec::new(), rounds: 3, partitions: 1, versus: Vec::new(), seconds: 4 };
        for word in words {
            let number = |text: &str| {
                let number: usize = text.parse().with_context(|| format!("`{word}` needs a number"))?;
                ensure!(number > 0, "`{word}` measures nothing");
                Ok(number)
            };
            match (word.split_once('='), ROWS.iter().find(|row| row.word == word)) {
                (Some(("rounds", text)), _) => selection.rounds = number(text)?,
                (Some(("seconds", text)), _) => selection.seconds = number(text)?,
                (Some(("partitions", text)), _) => selection.partitions = number(text)?,
                (Some(("versus", flag)), _) => selection.versus.push(flag.to_owned()),
                (_, Some(row)) => selection.rows.push(*row),
                _ if word == "1" || word == "3" => selection.sizes.push(number(&word)?),
                _ => {
                    let rows: Vec<&str> = ROWS.iter().map(|row| row.word).collect();
                    bail!(
                        "`{word}` is unknown: give nodes (1, 3), rows ({}), rounds=N, seconds=N, partitions=N or versus=FLAG",
                        rows.join(", ")
                    );
                }
            }
        }
        if selection.sizes.is_empty() {
            selection.sizes = vec![1, 3];
        }
        if selection.rows.is_empty() {
            selection.rows = ROWS.to_vec();
        }
        let writes = selection.rows.iter().all(|row| matches!(row.kind, Kind::Write(_)));
        ensure!(selection.partitions == 1 || writes, "partitions=N is only for rows that write as fast as possible");
        Ok(selection)
    }
}
