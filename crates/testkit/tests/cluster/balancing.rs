//! A new node gets its share.

use std::time::Duration;

use testkit::tiers::shell;
use testkit::{Cluster, Folder, Start};

const LIMIT: Duration = Duration::from_secs(60);

#[test]
#[ignore = "part of make test-long"]
fn a_fourth_node_fills_under_load_although_it_is_killed() {
    Folder::scenario("balancing", |folder| {
        let mut cluster = Cluster::start(folder, 3)?;
        let shell = shell(folder, &cluster);
        shell.run("muster cluster configure --config balance.enable=false --config balance.rate.bytes=64K
            muster topic create orders --partitions 12 --replication-factor 3; fill orders 60 -K '\t'
            muster topic create pinned --partitions 4
            for number in 0 1 2 3; do muster topic reassign pinned --partition $number --to node1 --to node2 --to node3; done
            for number in 1 2 3 4; do muster volume create v$number --size 64M --replicas 3; done")?;
        let token = cluster.token(1)?;
        cluster.add()?.start(&Start::Join(token))?;
        cluster.wait_ready(LIMIT)?;
        shell.soon_says("balance '[.state, .remaining_bytes > 4e7, .nodes[3].replicas]'", r#"["off",true,0]"#)?;
        let copying = r#"balance 'any(.moves[]; .state == "moving" and .size_bytes > 4e6 and .copied_bytes > 0)'"#;
        for (is_on, expected) in [(true, "true"), (false, "false"), (true, "true")] {
            shell.run(&format!("muster cluster configure --config balance.enable={is_on}"))?;
            shell.soon_says(copying, expected)?;
        }
        shell.says("balance '.remaining_bytes > 3e7'", "true")?;
        let mut load = shell.start("load", "until [ -e stop ]; do seq 200 | tee -a sent | kcat -b $BROKERS -P -t orders -X enable.idempotence=true; done")?;
        cluster.nodes[3].kill()?;
        cluster.nodes[3].start(&Start::Up)?;
        shell.run("muster cluster configure --config balance.rate.bytes=default")?;
        shell.soon_says("balance .state", "balanced")?;
        shell.run("touch stop")?;
        load.wait(LIMIT)?;
        let on_new = |topic, field| {
            format!(
                "muster topic describe {topic} -o json | jq '[.partitions[].{field} | select(. == \"node4\")] | length'"
            )
        };
        shell.run(&format!(
            "test $({}) -ge 8; test $({}) = 0",
            on_new("orders", "voters[]"),
            on_new("pinned", "replicas[]")
        ))?;
        shell.soon_says(&format!("test $({}) -ge 2", on_new("orders", "leader")), "")?;
        shell.says("for number in 1 2 3 4; do muster volume inspect v$number; done", "node4")?;
        cluster.nodes[1].kill()?;
        shell
            .run(
                "yes noise | head -60 | xargs cut -f2 | sort - sent > expected; consume orders | sort | cmp - expected",
            )
            .map(drop)
    });
}
