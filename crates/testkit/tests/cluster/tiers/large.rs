//! A replica of a tiered partition moves without the records in the store.

use std::time::{Duration, Instant};

use anyhow::ensure;
use testkit::{Cluster, Folder};

use super::shell;

const MOVE_WITHIN: Duration = Duration::from_secs(10);
const COPIED_MB_MAX: u64 = 20;

/// `TEST_TIERED_MB` sets the partition's size.
#[test]
#[ignore = "part of the long suite"]
fn a_large_partition_moves_in_seconds() {
    Folder::scenario("tiers-large", |folder| {
        let megabytes: u64 = std::env::var("TEST_TIERED_MB").map_or(Ok(100), |it| it.parse())?;
        let cluster = Cluster::start(folder, 4)?;
        let shell = shell(folder, &cluster)?.with_patience(Duration::from_secs(450 + megabytes / 5));
        // One replica is filled faster than three.
        shell.run(&format!(
            "muster cluster configure --config balance.enable=false; muster tier configure $PWD/store
            muster topic create orders --replication-factor 1 $TIERED
            muster topic reassign orders --partition 0 --to node1 --wait; fill orders {megabytes}"
        ))?;
        shell.soon_says("offloaded orders", "true")?;
        shell.run("muster topic reassign orders --partition 0 --to node1 --to node2 --to node3 --wait")?;

        let on_new_node = || {
            let used = shell.run(&format!("du -sm {:?} | cut -f1", cluster.nodes[3].data_dir))?;
            anyhow::Ok(used.trim().parse::<u64>()?)
        };
        let before = on_new_node()?;
        let began = Instant::now();
        shell.run("muster topic reassign orders --partition 0 --to node4 --to node2 --to node3 --wait")?;
        let time = began.elapsed();
        let copied = on_new_node()?.saturating_sub(before);
        let stored = shell.run("tier orders .stored_bytes")?;
        println!("a partition of {} bytes moves in {time:.1?}; its new node grows by {copied} MiB", stored.trim());
        ensure!(time <= MOVE_WITHIN && copied <= COPIED_MB_MAX, "the move costs too much");

        shell.soon_says("muster topic describe orders -o json | jq '.partitions[0].leader'", "node4")?;
        for round in [0, megabytes / 2, megabytes - 1] {
            shell.run(&format!("consume orders -o {} -c 1000 | cmp - noise", round * 1_000))?;
        }
        Ok(())
    });
}
