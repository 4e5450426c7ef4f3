//! A new node gets its share.

use std::time::Duration;

use testkit::tiers::shell;
use testkit::{Cluster, Folder, Start};

const LIMIT: Duration = Duration::from_secs(60);
const LOST_AFTER: &str = "--node-lost-after=30s";

#[test]
#[ignore = "part of the long suite"]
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
        let metrics = r#"metrics="[$(metric balance_moves),$(metric balance_moving_bytes)]""#;
        let moving = r#"balance '[.moves[] | select(.state == "moving") | .size_bytes] | [length, add]'"#;
        shell.soon_says(&format!("{metrics}; echo $metrics; test $metrics = $({moving})"), "")?;
        let mut load = shell.start("load", "until [ -e stop ]; do seq 200 | tee -a sent | kcat -b $BROKERS -P -t orders -X enable.idempotence=true; done")?;
        cluster.nodes[3].kill()?;
        cluster.nodes[3].start(&Start::Up)?;
        shell.run("muster cluster configure --config balance.rate.bytes=default")?;
        shell.soon_says("balance .state", "balanced")?;
        shell.soon_says(&format!("{metrics}; echo $metrics"), "[0,0]")?;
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

/// Redpanda's balancer fought a drain (redpanda#5572), kept moving to a dead node (#5330), hung when a move was given up while an
/// old replica was down (#8397), and filled a new node from one topic (#9261).
#[test]
#[ignore = "part of the long suite"]
fn moves_yield_to_dead_and_draining_nodes() {
    Folder::scenario("balancing-interrupted", |folder| {
        let mut cluster = Cluster::prepare(folder, 3)?;
        cluster.nodes.iter_mut().for_each(|node| node.arguments.push(LOST_AFTER.into()));
        cluster.form()?;
        cluster.wait_ready(LIMIT)?;
        let shell = shell(folder, &cluster).with(
            r#"on_new() { muster topic describe $1 -o json | jq '[.partitions[].voters[] | select(. == "node4")] | length'; }
            moving() { balance 'any(.moves[]; .state == "moving" and .size_bytes > 2e6)'; }"#,
        );
        shell.run(
            "muster cluster configure --config balance.rate.bytes=64K
            for topic in one two; do muster topic create $topic --partitions 8 --replication-factor 3; fill $topic 40 -K '\t'; done",
        )?;
        let token = cluster.token(1)?;
        let new = cluster.add()?;
        new.arguments.push(LOST_AFTER.into());
        new.start(&Start::Join(token))?;
        cluster.wait_ready(LIMIT)?;

        shell.soon_says("moving", "true")?;
        cluster.nodes[2].kill()?;
        shell.soon_says("muster cluster configure --config balance.enable=false; moving", "false")?;
        shell.run("fill one 1 -K '\t'")?;
        cluster.nodes[2].start(&Start::Up)?;
        shell.run("muster cluster configure --config balance.enable=true")?;

        shell.soon_says("moving", "true")?;
        cluster.nodes[3].kill()?;
        shell.soon_says("moving", "false")?;
        cluster.nodes[3].start(&Start::Up)?;

        shell.soon_says("moving", "true")?;
        shell.run("muster node drain node4 --wait")?;
        shell.soon_says("balance '[.nodes[3].replicas, any(.moves[].to[]; . == \"node4\")]'", "[0,false]")?;
        shell.run("muster node resume node4; muster cluster configure --config balance.rate.bytes=default")?;
        // A partition rests for five minutes after a move.
        let patient = shell.clone().with_patience(Duration::from_secs(1_500));
        patient
            .soon_says("echo $(on_new one) $(on_new two); test $(on_new one) -ge 5; test $(on_new two) -ge 5", "")?;
        shell.says("consume one | wc -l; consume two | wc -l", "41000\n40000")
    });
}
