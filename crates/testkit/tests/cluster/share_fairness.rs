//! A worker of a queue commits after every poll, and both partitions have a backlog.

use anyhow::ensure;
use testkit::{Cluster, Folder, Shell};

#[test]
#[ignore = "part of the long suite"]
fn neither_partition_waits_for_the_other() {
    Folder::scenario("share-fairness", |folder| {
        let cluster = Cluster::start(folder, 1)?;
        let node = &cluster.nodes[0];
        let shell = Shell::new(folder, node).with(&format!("K={}; {}", node.kafka, crate::links::client()?));
        shell.run(
            "muster topic create mails --partitions 2; muster group configure workers --config share.auto.offset.reset=earliest
            for p in 0 1; do seq 600 | kcat -b $K -P -t mails -p $p -X batch.num.messages=10; done",
        )?;
        let partitions = shell.run("client $K accept workers mails 600")?;
        let counts = ["0", "1"].map(|partition| partitions.lines().filter(|line| *line == partition).count());
        ensure!(counts.iter().all(|count| *count >= 150), "the partitions gave {counts:?} records");
        Ok(())
    });
}
