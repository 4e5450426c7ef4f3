//! The settings of the cluster reach producers, coordinators, retention, compaction, the log and backups.

use anyhow::ensure;
use testkit::{Cluster, Folder, Node, Shell, Start, wait_until};

use crate::support::PATIENCE;

fn shell_of(folder: &Folder, node: &Node) -> Shell {
    Shell::new(folder, node).with(&format!("KAFKA={}; STORE=\"--store $PWD/store\"", node.kafka))
}

#[test]
fn settings_apply_at_once_and_survive_a_restore() {
    Folder::scenario("cluster-settings", |folder| {
        let cluster = Cluster::start(folder, 1)?;
        let shell = shell_of(folder, &cluster.nodes[0]);
        shell.run("head -c 2000000 /dev/zero > large")?;
        let large = "kcat -b $KAFKA -P -t old -X message.max.bytes=3000000 large";
        let hour = "echo x | kcat -b $KAFKA -P -t new -m 30 -X transactional.id=sink -X transaction.timeout.ms=3600000";
        shell.fails(large, "too large")?;
        shell.run(
            "muster cluster configure --config log.retention.ms=-1 --config message.max.bytes=3000000 \
             --config transaction.max.timeout.ms=3600000 --config num.partitions=2 --config log.level=debug",
        )?;
        shell.run(&format!("{large}; {hour}"))?;
        shell.says("kcat -b $KAFKA -L -t new", "with 2 partitions")?;
        wait_until(PATIENCE, "the node logs more", || {
            ensure!(cluster.nodes[0].log().contains("DEBUG"), "it does not");
            Ok(())
        })?;
        shell.run("muster cluster configure --config log.level=default; muster backup create $STORE")?;

        let mut other = Node::new("other", folder.path())?;
        other.start(&Start::Up)?;
        other.wait_ready(PATIENCE)?;
        let shell = shell_of(folder, &other);
        let describe = "muster topic describe old | tr -s ' '";
        shell.run("muster backup restore latest $STORE --topic old")?;
        shell.says(describe, "retention.ms -1 topic")?;
        shell.run("muster topic delete old; muster backup restore latest $STORE")?;
        shell.says(describe, "retention.ms -1 cluster")?;
        shell.says("muster cluster settings | tr -s ' '", "transaction.max.timeout.ms 3600000 cluster")
    });
}

#[test]
#[ignore = "part of the long suite"]
fn retention_and_compaction_follow_the_defaults() {
    Folder::scenario("cluster-defaults", |folder| {
        let cluster = Cluster::start(folder, 1)?;
        let shell = shell_of(folder, &cluster.nodes[0]);
        let values = |topic: &str| format!("echo \"<$(kcat -b $KAFKA -C -q -e -t {topic} -f %s)>\"");
        shell.run(
            "muster topic create log --config cleanup.policy=delete
            for topic in log table; do seq 3 | kcat -b $KAFKA -P -k key -t $topic; done
            muster backup create $STORE
            muster cluster configure --config log.cleanup.policy=compact --config log.cleaner.max.compaction.lag.ms=1 \
                --config log.retention.ms=1",
        )?;
        shell.soon_says(&values("table"), "<3>")?;
        shell.soon_says("muster status | tr -s ' '", "log 1 1 3 0 0.0 KiB node1")?;
        shell.says("muster status | tr -s ' '", "table 1 1 3 <=3 ")?;
        // The next backup does not take over the compacted values from the first one.
        shell.run("muster backup create $STORE; muster backup restore latest $STORE --topic table --as copy")?;
        shell.says(&values("copy"), "<3>")
    });
}
