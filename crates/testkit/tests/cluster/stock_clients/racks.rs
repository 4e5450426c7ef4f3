//! A consumer reads from the replica in its rack, and from the leader while that one is down.

use anyhow::{Context, ensure};
use testkit::{Cluster, Folder, Node, Process, wait_until};

use super::client::java;
use crate::support::{PATIENCE, Pair, borrowed, scrape, wait_voters};

const RECORD_BYTES: usize = 500_000;
/// More than a node keeps in memory.
const RECORDS: usize = 8;

#[test]
#[ignore = "part of the interop suite"]
fn a_consumer_reads_from_the_follower_in_its_rack() {
    Folder::scenario("racks", |folder| {
        let mut cluster = Cluster::prepare(folder, 3)?;
        for node in &mut cluster.nodes {
            node.arguments = vec!["--label".to_owned(), format!("zone={}", node.name)];
            node.arguments.extend(["--kafka-follower-fetching", "true"].map(String::from));
        }
        cluster.form()?;
        cluster.wait_ready(PATIENCE)?;
        cluster.nodes[0].cli_json(&["topic", "create", "t", "--replication-factor", "3"])?;
        cluster.nodes.iter().try_for_each(|node| wait_voters(node, "t", 3))?;
        let leader = cluster.kcat().partitions("t")?.get(&0).context("no partition")?.0;
        let leader = cluster.nodes.iter().position(|node| node.id().ok() == Some(leader)).context("nobody leads")?;
        let (near, kcat) = ((leader + 1) % 3, cluster.nodes[leader].kcat().with_limit(PATIENCE));
        let records: Vec<Pair> = vec![(b"k".to_vec(), vec![b'x'; RECORD_BYTES]); RECORDS];
        let write = || kcat.produce("t", borrowed(&records), &[], &[]);
        write()?;

        let mut command = java()?.light_command("org.apache.kafka.tools.consumer.ConsoleConsumer");
        command.args(["--bootstrap-server", &cluster.nodes[leader].kafka.to_string(), "--topic", "t"]);
        command.args(["--partition", "0", "--offset", "0"]);
        command.args(["--formatter-property", "print.offset=true", "--formatter-property", "print.value=false"]);
        command.args(["--command-property", &format!("client.rack={}", cluster.nodes[near].name)]);
        let consumer = Process::start(&mut command, "consumer", folder.path())?;
        let has_read = |count: usize| {
            wait_until(PATIENCE, "each record is read once", || {
                let read = consumer.output();
                ensure!(read.lines().eq((0..count).map(|offset| format!("Offset:{offset}"))), "{read}");
                Ok(())
            })
        };
        has_read(RECORDS)?;
        write()?;
        has_read(2 * RECORDS)?;
        let sent = (records_sent(&cluster.nodes[leader])?, records_sent(&cluster.nodes[near])?);
        ensure!(sent.0 < RECORDS && sent.1 > RECORDS, "leader and follower have sent {sent:?} records");

        cluster.nodes[near].kill()?;
        write()?;
        has_read(3 * RECORDS)
    });
}

fn records_sent(node: &Node) -> anyhow::Result<usize> {
    Ok(scrape(node)?.value("muster_kafka_sent_bytes_total", &[])? as usize / RECORD_BYTES)
}
