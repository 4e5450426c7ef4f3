//! One node of three has a clock that is more than a year ahead.

use anyhow::ensure;
use testkit::{Cluster, Folder, Shell, Start, binary_beside_test, wait_until};

use crate::support::{PATIENCE, wait_voters};

#[test]
#[ignore = "part of the long suite"]
fn a_clock_that_is_ahead_expires_nothing_and_is_named() {
    Folder::scenario("wrong-clock", |folder| {
        let mut cluster = Cluster::start(folder, 3)?;
        let node = &mut cluster.nodes[2];
        let shell = Shell::new(folder, node).with(&format!("KAFKA={}", node.kafka));
        let library = shell.run("faketime -m now printenv LD_PRELOAD")?;
        node.stop()?;
        // A static program ignores LD_PRELOAD.
        node.program = Some(binary_beside_test()?);
        for (name, value) in [
            ("LD_PRELOAD", library.trim()),
            ("FAKETIME", "+400d"),
            ("DONT_FAKE_MONOTONIC", "1"),
            ("FAKETIME_FORCE_MONOTONIC_FIX", "0"),
        ] {
            node.environment.push((name.to_owned(), value.to_owned()));
        }
        node.start(&Start::Up)?;
        node.wait_ready(PATIENCE)?;
        shell.soon_says("muster status", &format!("the clock of {} is", node.name))?;

        // Once the records of `brief` have expired, the same leader has also looked at those of `kept`.
        let id = node.id()?;
        for (topic, settings) in [("kept", ""), ("brief", "--config retention.ms=1000")] {
            shell.run(&format!("muster topic create {topic} --partitions 3 {settings}"))?;
            wait_voters(node, topic, 3)?;
            shell.soon_says(&format!("kcat -b $KAFKA -L -t {topic}"), &format!("leader {id},"))?;
            shell.run(&format!("for p in 0 1 2; do echo $p | kcat -b $KAFKA -P -t {topic} -p $p; done"))?;
        }
        let records = |topic: &str| shell.run(&format!("kcat -b $KAFKA -C -q -e -t {topic} | sort"));
        wait_until(PATIENCE, "retention has run", || {
            ensure!(records("brief")?.is_empty());
            Ok(())
        })?;
        ensure!(records("kept")? == "0\n1\n2\n");

        // By the node's own clock, this certificate of one year has expired.
        shell.run("muster access enable --trial; muster tls export > ca.pem; muster tls issue admin > admin.pem")?;
        shell.soon_says("curl -sS --cacert ca.pem --cert admin.pem https://$MUSTER_API/v1/whoami", "\"admin\"")
    });
}
