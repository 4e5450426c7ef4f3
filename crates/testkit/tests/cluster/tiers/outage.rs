//! The store is down for a long time, while a producer writes a little.

use std::sync::atomic::Ordering::SeqCst;
use std::time::{Duration, Instant};

use anyhow::ensure;
use testkit::seaweedfs::TierBucket;
use testkit::{Cluster, Folder, Node, anonymous_mib};

use super::{LIMIT, shell};

const GROWTH_MIB_MAX: u64 = 64;

/// `TEST_OUTAGE_SECONDS` sets the outage's length.
#[test]
#[ignore = "part of the long suite"]
fn nothing_is_lost_while_the_store_is_down_for_long() {
    Folder::scenario("tiers-outage", |folder| {
        let seconds = std::env::var("TEST_OUTAGE_SECONDS").map_or(Ok(60), |it| it.parse())?;
        let cluster = Cluster::start(folder, 3)?;
        let bucket = TierBucket::start(&shell(folder, &cluster)?)?;
        let shell = &bucket.shell;
        let memory = || Vec::from_iter(cluster.nodes.iter().filter_map(Node::pid).map(anonymous_mib));
        shell.run("muster topic create orders --partitions 3 --replication-factor 3 $TIERED; fill orders 3 -K '\t'")?;
        shell.soon_says("offloaded orders", "true")?;

        let before = memory();
        bucket.route.is_cut.store(true, SeqCst);
        let cut = Instant::now();
        let mut producer = shell.start("producer", &format!("client $BROKERS trickle orders {seconds} > sent"))?;
        shell.soon_says("muster status || true", "tiered storage fails")?;
        let produced = producer.wait(Duration::from_secs(seconds) + LIMIT)?;
        ensure!(produced.status.success(), "the producer has failed: {}", produced.text());
        shell.says("muster status || true", "tiered storage fails")?;
        shell.says("tier orders '.offloaded_records == 3000 and .pending_bytes > 0'", "true")?;
        let after = memory();
        println!("down for {:.0?}; the nodes had {before:?} MiB, and have {after:?}", cut.elapsed());
        ensure!(before.iter().zip(&after).all(|(before, after)| *after <= before + GROWTH_MIB_MAX), "a node has grown");

        bucket.route.is_cut.store(false, SeqCst);
        let restored = Instant::now();
        shell.soon_says("offloaded orders", "true")?;
        println!("offloaded after {:.0?}", restored.elapsed());
        shell.soon_says("muster tier status -o json | jq -c .problems", "[]")?;
        shell.soon_says("! muster status | grep 'tiered storage'", "")?;
        let records = shell.run(
            "yes noise | head -3 | xargs cut -f2 | sort - sent > expected; consume orders | sort | cmp - expected
            wc -l < expected",
        )?;
        println!("{} records are read back from the store", records.trim());
        Ok(())
    });
}
