//! What any client writes in any codec, every client reads: as it was written, and after compaction has rewritten the batches.

use std::collections::BTreeMap;

use anyhow::ensure;
use testkit::{Folder, Kcat, wait_until};

use super::LIMIT;
use super::brokers::Brokers;
use super::client::{Clients, Library};

const TOPIC: &str = "samples";
const CODECS: [&str; 5] = ["none", "gzip", "snappy", "lz4", "zstd"];
const LIBRARIES: [Library; 7] = [
    Library::Java,
    Library::Java3,
    Library::ConfluentKafka,
    Library::KafkaPython,
    Library::FranzGo,
    Library::Sarama,
    Library::KafkaJs,
];
/// How readers print the value of a tombstone.
const NULL: &str = "NULL";

struct Sample {
    key: String,
    /// Also the value of its header.
    codec: &'static str,
    value: String,
}

/// What the role `write` sends. Three of the values are more than one block of Snappy or LZ4.
fn batch(writer: &str, codec: &'static str) -> Vec<Sample> {
    let sample =
        |at| Sample { key: format!("{writer}-{codec}-{}", at % 4), codec, value: format!("{at},").repeat(12_000) };
    (0..8).map(sample).collect()
}

fn tombstone(key: &str) -> Sample {
    Sample { key: key.to_owned(), codec: "none", value: NULL.to_owned() }
}

#[test]
#[ignore = "part of the interop suite"]
fn each_client_reads_what_each_client_writes() {
    Folder::scenario("codecs", |folder| {
        let brokers = Brokers::start(folder, &[TOPIC])?;
        let kcat = brokers.kcat();
        let mut clients = Clients::new(Library::FranzGo, &brokers, folder);
        let mut written = Vec::new();
        for library in LIBRARIES {
            let writer = format!("{library:?}");
            clients.of(library).start("write", TOPIC, &writer, "")?.stop()?;
            written.extend(CODECS.into_iter().flat_map(|codec| batch(&writer, codec)));
        }
        for codec in CODECS {
            written.extend(write_with_kcat(&kcat, batch("kcat", codec))?);
        }
        // Compaction takes the first records and the last one of each batch, and all of one.
        let deleted = written.iter().filter(|it| it.key.ends_with('3') || it.key.starts_with("Java3-gzip"));
        let tombstones = deleted.map(|it| tombstone(&it.key)).chain([tombstone("end")]).collect();
        written.extend(write_with_kcat(&kcat, tombstones)?);

        let mut expected: Vec<(usize, &Sample)> = written.iter().enumerate().collect();
        ensure_all_read(&mut clients, &kcat, &expected)?;

        let last: BTreeMap<&str, usize> = expected.iter().map(|(offset, it)| (it.key.as_str(), *offset)).collect();
        expected.retain(|(offset, it)| last[it.key.as_str()] == *offset);
        brokers.compact_soon(TOPIC)?;
        // Apache Kafka spares the segment that it writes to.
        write_with_kcat(&kcat, vec![tombstone("next segment")])?;
        wait_until(LIMIT, "the topic is compacted", || {
            ensure_same("kcat", &read_with_kcat(&kcat)?, &lines(&expected))
        })?;
        // Each replica compacts on its own, and the leader may move to one that has not yet.
        wait_until(LIMIT, "all read what is left", || ensure_all_read(&mut clients, &kcat, &expected))
    });
}

#[test]
#[ignore = "part of the interop suite"]
fn a_topic_can_have_a_codec_of_its_own() {
    Folder::scenario("topic-codec", |folder| {
        let brokers = Brokers::start(folder, &[])?;
        brokers.tool("TopicCommand", &format!("--create --topic {TOPIC} --config compression.type=zstd"))?;
        let mut clients = Clients::new(Library::FranzGo, &brokers, folder);
        clients.start("write", TOPIC, "writer", "")?.stop()?;
        let mut written: Vec<Sample> = CODECS.into_iter().flat_map(|codec| batch("writer", codec)).collect();
        written.extend(write_with_kcat(&brokers.kcat(), vec![tombstone("end")])?);

        let codecs: Vec<String> = written.iter().map(|it| format!("{} zstd", it.key)).collect();
        ensure_same("the reader of codecs", &clients.run("codecs", TOPIC)?, &codecs)?;
        let expected = lines(&written.iter().enumerate().collect::<Vec<_>>());
        ensure_same("Java", &clients.of(Library::Java).run("read", TOPIC)?, &expected)
    });
}

fn write_with_kcat(kcat: &Kcat, samples: Vec<Sample>) -> anyhow::Result<Vec<Sample>> {
    let codec = samples[0].codec;
    let records = samples.iter().map(|it| (it.key.as_bytes(), it.value.trim_start_matches(NULL).as_bytes()));
    let settings = ["-p", "0", "-Z", "-X", &format!("compression.codec={codec}"), "-X", "enable.idempotence=true"];
    kcat.produce(TOPIC, records, &[&format!("codec={codec}")], &settings)?;
    Ok(samples)
}

/// What the role `read` prints.
fn read_with_kcat(kcat: &Kcat) -> anyhow::Result<Vec<String>> {
    let records = kcat.consume_with(TOPIC, &["-p", "0", "-o", "beginning", "-e", "-Z", "-X", "check.crcs=true"])?;
    let up_to_end = records.split_inclusive(|it| it.key == b"end").take(1).flatten();
    Ok(up_to_end.map(|it| format!("{} {} {} {}", it.offset, it.key.escape_ascii(), it.headers, it.text())).collect())
}

fn lines(samples: &[(usize, &Sample)]) -> Vec<String> {
    samples.iter().map(|(offset, it)| format!("{offset} {} codec={} {}", it.key, it.codec, it.value)).collect()
}

fn ensure_all_read(clients: &mut Clients, kcat: &Kcat, samples: &[(usize, &Sample)]) -> anyhow::Result<()> {
    let expected = lines(samples);
    ensure_same("kcat", &read_with_kcat(kcat)?, &expected)?;
    for library in LIBRARIES {
        ensure_same(&format!("{library:?}"), &clients.of(library).run("read", TOPIC)?, &expected)?;
    }
    // Clients silently write uncompressed if they take the broker to be too old for a codec.
    let codecs: Vec<String> = samples.iter().map(|(_, it)| format!("{} {}", it.key, it.codec)).collect();
    ensure_same("the reader of codecs", &clients.of(Library::FranzGo).run("codecs", TOPIC)?, &codecs)
}

fn ensure_same(reader: &str, read: &[String], expected: &[String]) -> anyhow::Result<()> {
    for (read, expected) in read.iter().zip(expected) {
        ensure!(read == expected, "{reader} has read '{read:.60}' instead of '{expected:.60}'");
    }
    ensure!(read.len() == expected.len(), "{reader} has read {} of {} records", read.len(), expected.len());
    Ok(())
}
