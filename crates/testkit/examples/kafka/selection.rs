//! The words that select what a run measures.

use std::path::PathBuf;

use anyhow::{Context, bail, ensure};

use crate::rows::{Kind, ROWS, Row};

const OTHER_WORDS: &str =
    "short, no-kafka, synced, rounds=N, seconds=N, warm-up=SECONDS, partitions=N or versus=SETTINGS";
const NOT_IN_SHORT: [&str; 9] =
    ["100b", "16k", "64p", "64p-flow", "64p-latency", "1000p-flow", "1000p-latency", "retention", "read-new"];

#[derive(Default)]
pub struct Selection {
    pub sizes: Vec<usize>,
    pub rows: Vec<Row>,
    /// How often each cell is measured; the median counts.
    pub rounds: usize,
    /// The length of each trial that writes.
    pub seconds: usize,
    /// The flags and variables of each further cluster of muster. If there are any, these are measured instead of Kafka.
    pub versus: Vec<String>,
    /// Another binary of muster, which is measured instead of Kafka.
    pub baseline: Option<PathBuf>,
    /// Whether Kafka is also measured with a sync for each write.
    pub synced: bool,
    no_kafka: bool,
    short: bool,
    partitions: Option<usize>,
    warm_up_seconds: Option<usize>,
}

impl Selection {
    pub fn parse(mut words: impl Iterator<Item = String>, baseline: Option<PathBuf>) -> anyhow::Result<Selection> {
        let mut selection = Selection { rounds: 3, baseline, ..Selection::default() };
        words.try_for_each(|word| selection.add(&word))?;
        selection.fill_in_defaults();
        ensure!(selection.has_kafka() || !selection.synced, "`synced` needs Kafka, which this run leaves out");
        if let Some(partitions) = selection.partitions {
            let fit = selection.rows.iter().all(|row| matches!(row.kind, Kind::Write(_)) && row.partitions == 1);
            ensure!(fit, "partitions=N is only for rows that write as fast as possible to one growing partition");
            selection.rows.iter_mut().for_each(|row| row.partitions = partitions);
        }
        Ok(selection)
    }

    pub fn has_kafka(&self) -> bool {
        !self.no_kafka && self.versus.is_empty() && self.baseline.is_none()
    }

    /// The name of the system that ratios refer to, besides the yardstick.
    pub fn reference(&self) -> &'static str {
        match self.baseline {
            Some(_) => "baseline",
            None if self.has_kafka() => "Kafka",
            None => "muster",
        }
    }

    pub fn warm_up_seconds_max(&self, nodes: usize) -> usize {
        self.warm_up_seconds.unwrap_or(match nodes {
            1 if self.short => 90,
            1 => 180,
            _ => 240,
        })
    }

    /// Says what the short form leaves out.
    pub fn note(&self) -> Option<String> {
        let rows = NOT_IN_SHORT.join(", ");
        self.short.then(|| format!("Unless they are named, the short form leaves out three nodes and the rows {rows}."))
    }

    fn add(&mut self, word: &str) -> anyhow::Result<()> {
        let number = |text: &str| {
            let number: usize = text.parse().with_context(|| format!("`{word}` needs a number"))?;
            ensure!(number > 0, "`{word}` measures nothing");
            Ok(number)
        };
        match (word, word.split_once('=')) {
            ("1" | "3", _) => self.sizes.push(number(word)?),
            ("short", _) => self.short = true,
            ("no-kafka", _) => self.no_kafka = true,
            ("synced", _) => self.synced = true,
            (_, Some(("rounds", text))) => self.rounds = number(text)?,
            (_, Some(("seconds", text))) => self.seconds = number(text)?,
            (_, Some(("warm-up", text))) => self.warm_up_seconds = Some(number(text)?),
            (_, Some(("partitions", text))) => self.partitions = Some(number(text)?),
            (_, Some(("versus", flag))) => self.versus.push(flag.to_owned()),
            _ => self.rows.push(row_named(word)?),
        }
        Ok(())
    }

    fn fill_in_defaults(&mut self) {
        if self.sizes.is_empty() {
            self.sizes = if self.short { vec![1] } else { vec![1, 3] };
        }
        if self.rows.is_empty() {
            self.rows = ROWS.iter().filter(|row| !self.short || !NOT_IN_SHORT.contains(&row.word)).copied().collect();
        }
        if self.seconds == 0 {
            self.seconds = if self.short { 2 } else { 3 };
        }
    }
}

fn row_named(word: &str) -> anyhow::Result<Row> {
    let Some(row) = ROWS.iter().find(|row| row.word == word) else {
        let rows: Vec<&str> = ROWS.iter().map(|row| row.word).collect();
        bail!("`{word}` is unknown: give nodes (1, 3), rows ({}), {OTHER_WORDS}", rows.join(", "));
    };
    Ok(*row)
}
