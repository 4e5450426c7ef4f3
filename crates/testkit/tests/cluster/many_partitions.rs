//! Clients that use a thousand partitions at once.

use std::io::Write;
use std::net::TcpStream;

use anyhow::ensure;
use testkit::raw_kafka::{ask, frame};
use testkit::{Cluster, Folder, Shell};

const PARTITIONS: u32 = 1_000;
const API_VERSIONS: i16 = 18;

/// A batch of one record whose value is this letter.
fn batch(letter: u8) -> Vec<u8> {
    let no_times_or_producer = [0xff; 30];
    let body = [&[0; 6][..], &no_times_or_producer, &1_u32.to_be_bytes(), &[14, 0, 0, 0, 1, 2, letter, 0]].concat();
    [&[0; 8][..], &(9 + body.len() as u32).to_be_bytes(), &[0, 0, 0, 0, 2], &crc32c::crc32c(&body).to_be_bytes(), &body]
        .concat()
}

/// A request that writes the letter to every partition of the topic `wide`.
fn produce(letter: u8, acks: i16) -> Vec<u8> {
    let batch = batch(letter);
    let mut body = [
        &[0xff; 2][..],
        &acks.to_be_bytes(),
        &60_000_u32.to_be_bytes(),
        b"\0\0\0\x01\0\x04wide",
        &PARTITIONS.to_be_bytes(),
    ]
    .concat();
    for partition in 0..PARTITIONS {
        body.extend([&partition.to_be_bytes()[..], &(batch.len() as u32).to_be_bytes(), &batch].concat());
    }
    frame(0, 3, &body)
}

#[test]
#[ignore = "part of the long suite"]
fn a_burst_beyond_the_queues_is_neither_refused_nor_reordered() {
    for acks in [0, -1] {
        Folder::scenario("burst", |folder| {
            let cluster = Cluster::start(folder, 1)?;
            let node = &cluster.nodes[0];
            let shell = Shell::new(folder, node);
            shell.run(&format!("muster topic create wide --partitions {PARTITIONS}"))?;
            shell.soon_says(&format!("kcat -b {} -L -t wide | grep -c 'leader 1,'", node.kafka), "1000")?;
            let letters = String::from_iter('@'..='z');
            let mut stream = TcpStream::connect(node.kafka)?;
            stream.write_all(&Vec::from_iter(letters.bytes().flat_map(|letter| produce(letter, acks))))?;
            ask(&stream, &frame(API_VERSIONS, 0, &[]))?;
            for _ in letters.bytes().filter(|_| acks != 0) {
                ask(&stream, &[])?;
            }
            let consume = format!("kcat -b {} -C -q -e -t wide -f '%p %s\\n'", node.kafka);
            shell.soon_says(
                &format!("{consume} | tee read | wc -l"),
                &(letters.len() * PARTITIONS as usize).to_string(),
            )?;
            let read = shell
                .run("awk '{ of[$1] = of[$1] $2 } END { for (partition in of) print of[partition] }' read | sort -u")?;
            ensure!(read.trim() == letters, "the partitions have {read}");
            Ok(())
        });
    }
}
