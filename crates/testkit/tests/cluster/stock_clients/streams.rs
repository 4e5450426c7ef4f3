//! A Kafka Streams word count with `exactly_once_v2` counts each word once, also if each node and then the
//! application are killed while it works.

use std::collections::BTreeMap;
use std::slice;

use anyhow::ensure;
use testkit::{Folder, Kcat, wait_until};

use super::LIMIT;
use super::brokers::Brokers;
use super::client::{Client, Clients, Library, wait_for};

const INPUT: &str = "lines";
const OUTPUT: &str = "lines-counts";
const APPLICATION: &str = "counter";
const CHANGELOG: &str = "counter-counts-changelog";
const REPARTITION: &str = "counter-counts-repartition";
const WORDS: [&str; 8] = ["pack", "my", "box", "with", "five", "dozen", "liquor", "jugs"];

/// The input: each line has each word.
struct Text {
    kcat: Kcat,
    lines: usize,
}

impl Text {
    fn write_more(&mut self) -> anyhow::Result<()> {
        let (line, keys) = (WORDS.join(" "), (0..100).map(|key| key.to_string()).collect::<Vec<_>>());
        let records = keys.iter().map(|key| (key.as_bytes(), line.as_bytes()));
        let written = self.kcat.try_produce(INPUT, records, &[], &["-X", "enable.idempotence=true"])?;
        ensure!(written.delivered(), "{}", written.text());
        self.lines += keys.len();
        Ok(())
    }

    /// Keeps the application busy until each partition of one of its topics has lost its first record.
    fn write_until_shortened(&mut self, topic: &str) -> anyhow::Result<()> {
        // Without the values, which are binary.
        let offsets = ["-o", "beginning", "-e", "-f", "%o\x1f\x1f\x1f\x1e", "-X", "isolation.level=read_uncommitted"];
        wait_until(LIMIT, &format!("{topic} has lost its first records"), || {
            self.write_more()?;
            ensure!(self.kcat.consume_with(topic, &offsets)?.iter().all(|record| record.offset > 0), "offset 0");
            Ok(())
        })
    }

    /// Until the counts of each word are 1, 2, ... up to the number of lines.
    fn wait_counted(&self, instance: &mut Client) -> anyhow::Result<()> {
        wait_for("each word is counted once", slice::from_mut(instance), |_| {
            let mut counts = BTreeMap::<_, Vec<usize>>::new();
            for record in self.kcat.consume(OUTPUT)? {
                counts.entry(record.key.clone()).or_default().push(record.text().parse()?);
            }
            for word in WORDS {
                let counts = counts.remove(word.as_bytes()).unwrap_or_default();
                ensure!(counts.iter().copied().eq(1..=self.lines), "'{word}' in {} lines: {counts:?}", self.lines);
            }
            Ok(())
        })
    }
}

#[test]
fn a_word_count_is_right() {
    Folder::scenario("streams-short", |folder| {
        let brokers = Brokers::start(folder, &[INPUT, OUTPUT])?;
        let mut text = Text { kcat: brokers.kcat(), lines: 0 };
        text.write_more()?;
        let mut instance = Clients::new(Library::Streams, &brokers, folder).start("count", INPUT, APPLICATION, "")?;
        text.wait_counted(&mut instance)?;
        instance.stop()
    });
}

#[test]
#[ignore = "part of the interop suite"]
fn words_are_counted_exactly_once() {
    Folder::scenario("streams", |folder| {
        let mut brokers = Brokers::start(folder, &[INPUT, OUTPUT])?;
        let mut text = Text { kcat: brokers.kcat(), lines: 0 };
        let mut clients = Clients::new(Library::Streams, &brokers, folder);
        let mut instance = clients.start("count", INPUT, APPLICATION, "")?;
        text.write_more()?;
        text.wait_counted(&mut instance)?;
        // The application deletes what it has processed.
        text.write_until_shortened(REPARTITION)?;

        text.write_more()?;
        brokers.without_each_node(|| text.write_more().and_then(|()| text.wait_counted(&mut instance)))?;
        brokers.compact_soon(CHANGELOG)?;
        text.write_until_shortened(CHANGELOG)?;
        text.write_more()?;
        drop(instance); // Kills it.
        instance = clients.start("count", INPUT, APPLICATION, "")?;
        text.write_more()?;
        text.wait_counted(&mut instance)?;
        let restored: usize = instance.numbers().iter().sum();
        ensure!(restored >= WORDS.len(), "only {restored} records were restored");
        text.wait_counted(&mut instance)?;
        instance.stop()?;
        reset(&brokers)
    });
}

/// `kafka-streams-application-reset.sh` removes the member that is left, rewinds the input and deletes the internal topics.
fn reset(brokers: &Brokers) -> anyhow::Result<()> {
    // It fails if the member's session ends just then.
    wait_until(LIMIT, "the application is reset", || {
        brokers.tool("StreamsResetter", &format!("--application-id {APPLICATION} --input-topics {INPUT} --force"))
    })?;
    brokers.wait_printed("TopicCommand", "--list", |topics| topics.contains(INPUT) && !topics.contains(APPLICATION))?;
    brokers.wait_printed("consumer.group.ConsumerGroupCommand", "--describe --group counter", |table| {
        (0..super::PARTITIONS).all(|partition| table.contains(&format!("{APPLICATION} {INPUT} {partition} 0 ")))
    })
}
