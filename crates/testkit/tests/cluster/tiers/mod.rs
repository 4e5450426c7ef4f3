//! Tiered storage in a directory and in SeaweedFS.

mod departures;
mod large;
mod losses;
mod outage;
mod restores;

use std::sync::atomic::Ordering::SeqCst;
use std::time::Duration;

use testkit::seaweedfs::TierBucket;
use testkit::{Cluster, Folder, Node, Shell, SmallDisk, Start};

const LIMIT: Duration = Duration::from_secs(60);

fn shell(folder: &Folder, cluster: &Cluster) -> anyhow::Result<Shell> {
    Ok(testkit::tiers::shell(folder, cluster).with(&crate::links::client()?))
}

fn restart(node: &mut Node) -> anyhow::Result<()> {
    node.kill()?;
    node.start(&Start::Up)?;
    node.wait_ready(LIMIT)
}

#[test]
fn consumers_look_ups_and_backups_read_through_the_tier() {
    Folder::scenario("tiers", |folder| {
        let mut cluster = Cluster::start(folder, 1)?;
        let shell = shell(folder, &cluster)?;
        shell.fails("client $BROKERS create orders 1 remote.storage.enable=true", "INVALID_CONFIG")?;
        shell.fails("muster tier configure s3://records", "is needed for S3")?;
        shell.run(r#"echo "{topics: [{name: orders, config: {remote.storage.enable: true}}], tier: {store: $PWD/store}}" > all.yaml
            muster apply --yes -f all.yaml; muster diff -f all.yaml
            client $BROKERS transact orders commit abort commit; fill orders 3; client $BROKERS transact orders abort commit"#)?;
        let shell = shell.with(r#"views() {
            dump orders; dump orders -X isolation.level=read_uncommitted; dump orders -o 15 -X max.partition.fetch.bytes=1
            for at in 0 22 2000; do kcat -b $BROKERS -Q -t orders:0:$(consume orders -o $at -c 1 -f %T); done
        }"#);
        shell.run("views > before; muster topic configure orders $TIERED")?;
        shell.fails("muster topic configure orders --config cleanup.policy=compact", "cannot be tiered")?;
        shell.fails("muster cluster configure --config log.cleanup.policy=compact", "cannot be compacted")?;
        shell.fails("muster topic configure orders --config remote.storage.enable=false", "delete.on.disable")?;
        shell.run("sed s/remote.storage.enable/remote.log.delete.on.disable/ all.yaml > off.yaml")?;
        shell.fails("muster apply --yes -f off.yaml", "--allow-data-loss")?;
        shell.fails("muster tier remove", "orders keeps records")?;
        shell.soon_says("offloaded orders", "true")?;
        shell.fails("muster tier configure $PWD/another", "a complete copy")?;
        restart(&mut cluster.nodes[0])?;
        shell
            .run(
                "views | cmp - before; muster backup create --store $PWD/saved
            muster backup restore latest --store $PWD/saved --topic orders --as again
            dump orders > expected; test $(wc -l < expected) = 3030; dump again | cmp - expected",
            )
            .map(drop)
    });
}

#[test]
#[ignore = "part of the long suite"]
fn a_full_store_loses_nothing_and_all_deletions_reach_the_objects() {
    Folder::scenario("tiers-deletion", |folder| {
        let disk = SmallDisk::mount(&folder.path().join("store"), 160)?;
        let cluster = Cluster::start(folder, 1)?;
        let shell = shell(folder, &cluster)?
            .with("stored() { echo $(du -sm store/tiers | cut -f1); }; files() { find store/tiers -type f; }");
        shell.run("muster tier configure $PWD/store; muster topic create orders $TIERED --config segment.bytes=1M")?;
        disk.fill()?;
        shell.run("fill orders 100 -X batch.num.messages=100; dump orders > expected")?;
        shell.soon_says("muster status || true", "is full")?;
        shell.says("tier orders '.offloaded_records == 0'", "true")?;
        disk.free()?;
        shell.soon_says("offloaded orders", "true")?;
        shell.run("dump orders | cmp - expected; muster topic configure orders --config retention.bytes=70M")?;
        shell.soon_says("test $(stored) -le 75", "")?;
        shell.run("test $(dump orders | wc -l) -ge 72000; client $BROKERS trim orders 90001")?;
        shell.soon_says("test $(stored) -le 13", "")?;
        shell.says("consume orders -c 1 -f %o", "90001")?;
        for deletion in [
            "configure orders --config retention.ms=1s",
            "configure orders --config remote.storage.enable=false --config remote.log.delete.on.disable=true",
            "delete orders",
        ] {
            shell.run("muster topic configure orders $TIERED --config retention.ms=1d; fill orders 1")?;
            shell.soon_says("offloaded orders", "true")?;
            shell.run(&format!("muster topic {deletion}"))?;
            shell.soon_says("test -z \"$(files)\"", "")?;
        }
        shell.soon_says("muster tier remove", "no store")
    });
}

#[test]
#[ignore = "part of the long suite"]
fn records_outlast_killed_nodes_and_a_store_that_is_slow_down_or_forgetful() {
    Folder::scenario("tiers-seaweedfs", |folder| {
        let mut cluster = Cluster::start(folder, 3)?;
        let bucket = TierBucket::start(&shell(folder, &cluster)?)?;
        let shell = &bucket.shell;
        shell.run("muster topic create orders --partitions 3 --replication-factor 3 $TIERED")?;
        for node in &mut cluster.nodes {
            shell.run("fill orders 10 -K '\t'")?;
            shell.soon_says("tier orders '.pending_bytes < 9e6'", "true")?;
            restart(node)?;
        }
        shell.soon_says("offloaded orders", "true")?;
        shell.run("s3 $(objects | head -1) > object; test $(cut -f2 noise | grep -caFf - object) = 0")?;

        bucket.route.is_cut.store(true, SeqCst);
        shell.fails("muster secret put phrase another", "cannot be replaced")?;
        shell.run(
            "muster group configure queue --config share.auto.offset.reset=earliest \
            --config share.delivery.count.limit=1 --config share.record.lock.duration.ms=8000",
        )?;
        let mut queue = shell.start("queue", "client $BROKERS share queue orders 33000")?;
        shell.run("fill orders 3 -K '\t'")?;
        shell.soon_says("muster status || true", "tiered storage fails")?;
        shell.says("consume orders -o -100 | wc -l; tier orders .offloaded_records", "300\n30000")?;
        let mut waiting = shell.start("consumer", "dump orders > expected")?;
        bucket.route.delay_ms.store(700, SeqCst);
        bucket.route.is_cut.store(false, SeqCst);
        waiting.wait(3 * LIMIT)?;
        bucket.route.delay_ms.store(0, SeqCst);
        anyhow::ensure!(queue.wait(3 * LIMIT)?.status.success(), "the share consumer has failed");
        shell.run(
            "yes noise | head -33 | xargs cut -f2 | sort > sent; awk '{ print $5 }' expected | sort | cmp - sent",
        )?;

        // The new node has neither the records nor a cache.
        let token = cluster.token(1)?;
        cluster.add()?.start(&Start::Join(token))?;
        cluster.wait_ready(LIMIT)?;
        shell.run(
            "objects | head -1 > name; s3 $(cat name) > object; s3 $(cat name) -X DELETE
            for number in 0 1 2; do muster topic reassign orders --partition $number --to node4 --wait; done",
        )?;
        shell.soon_says("muster status || true", "is missing or altered")?;
        shell.fails("muster topic consume orders --format {offset}", "is missing or altered")?;
        shell.run("s3 $(cat name) -T object; dump orders | cmp - expected")?;
        shell.soon_says("muster tier status -o json | jq -c .problems", "[]")?;
        shell.run("muster topic delete orders")?;
        shell.soon_says("objects > left; test ! -s left", "")
    });
}

#[test]
#[ignore = "part of the long suite"]
fn a_once_compacted_topic_survives_an_altered_object_a_new_store_and_a_restore() {
    Folder::scenario("tiers-moved", |folder| {
        let mut cluster = Cluster::start(folder, 1)?;
        let shell = shell(folder, &cluster)?;
        shell.run(
            "muster tier configure $PWD/first
            muster topic create orders --config cleanup.policy=compact --config max.compaction.lag.ms=1000
            client $BROKERS transact orders commit abort commit; fill orders 3 -K '\t'",
        )?;
        shell.soon_says("dump orders | tee expected | wc -l", "1010")?;
        shell.run("muster topic configure orders --config cleanup.policy=delete $TIERED")?;
        shell.soon_says("offloaded orders", "true")?;
        shell.run("cp -r first second; for file in first/tiers/*/*/0*; do echo wrong | dd of=$file bs=1 seek=99 conv=notrunc; done")?;
        shell.fails("muster topic consume orders", "is missing or altered")?;
        shell.run("mkdir part; cp first/muster-tiers.json part")?;
        shell.fails("muster tier configure $PWD/part", "lacks tiers/")?;
        shell.fails("muster tier configure $PWD/second", "still uploads")?;
        shell.run(
            "muster topic configure orders --config remote.log.copy.disable=true; muster tier configure $PWD/second
            muster topic configure orders --config remote.log.copy.disable=false
            dump orders | cmp - expected; muster backup create --store $PWD/saved",
        )?;

        let mut node = Node::new("restored", folder.path())?;
        node.start(&Start::Up)?;
        node.wait_ready(LIMIT)?;
        let restored = shell.with(&format!("MUSTER_API={}; BROKERS={}", node.api, node.kafka));
        restored.run("muster backup restore latest --store $PWD/saved")?;
        restored.soon_says("offloaded orders", "true")?;
        restored.run("dump orders | cmp - expected; muster topic delete orders")?;
        restored.soon_says("muster tier remove", "no store")?;
        restart(&mut cluster.nodes[0])?;
        shell.run("dump orders | cmp - expected").map(drop)
    });
}

#[test]
#[ignore = "part of the long suite"]
fn the_greatest_timestamp_is_that_of_a_retained_record() {
    Folder::scenario("tiers-timestamps", |folder| {
        let cluster = Cluster::start(folder, 1)?;
        let shell = shell(folder, &cluster)?;
        shell.run("muster tier configure $PWD/store; muster topic create orders --config retention.ms=-1")?;
        for times in ["9000 1000 5000 2000", "3000 1500"] {
            shell.run(&format!("client $BROKERS stamp orders {times}; muster topic configure orders $TIERED"))?;
            shell.soon_says("offloaded orders", "true")?;
        }
        shell.run(
            "muster topic configure orders --config remote.log.copy.disable=true; client $BROKERS stamp orders 1700",
        )?;
        for (start, expected) in [(0, "9000 at 0."), (1, "5000 at 2."), (3, "3000 at 4."), (5, "1700 at 6.")] {
            shell.says(&format!("client $BROKERS trim orders {start}; client $BROKERS greatest orders"), expected)?;
            // What is left of the first object is too old, so the look-up continues in the second.
            if start == 3 {
                shell.says("kcat -b $BROKERS -Q -t orders:0:2500", "offset 4")?;
            }
        }
        Ok(())
    });
}

/// Users of Aiven's plugin saw partitions that were never uploaded (tiered-storage-for-apache-kafka#481), and followers that kept
/// their copies (#562).
#[test]
#[ignore = "part of the long suite"]
fn all_replicas_of_all_partitions_leave_the_disks() {
    Folder::scenario("tiers-replicas", |folder| {
        let cluster = Cluster::start(folder, 3)?;
        let shell = shell(folder, &cluster)?;
        shell.run(
            "muster tier configure $PWD/store; muster topic create orders --partitions 14 --replication-factor 3
            fill orders 14 -K '\t'; dump orders > expected",
        )?;
        shell.soon_says("balance 'all(.nodes[]; .size_bytes > 14e6)'", "true")?;
        shell.run("muster topic configure orders $TIERED")?;
        shell.soon_says("offloaded orders", "true")?;
        shell.says("ls store/tiers/*/*/0* | xargs dirname | uniq | wc -l", "14")?;
        shell.soon_says("balance 'all(.nodes[]; .size_bytes < 1e6)'", "true")?;
        shell.run("dump orders | cmp - expected").map(drop)
    });
}

#[test]
#[ignore = "part of the long suite"]
fn the_metrics_agree_with_the_files_of_the_store() {
    Folder::scenario("tiers-metrics", |folder| {
        let cluster = Cluster::start(folder, 1)?;
        let shell = shell(folder, &cluster)?;
        let number = |script: &str| anyhow::Ok(shell.run(script)?.trim().parse::<u64>()?);
        let soon_is =
            |metric: &str, value: u64| shell.soon_says(&format!("echo =$(metric {metric})="), &format!("={value}="));
        shell.run(
            "muster tier configure $PWD/store
            muster topic create orders $TIERED --config segment.bytes=1M --config remote.log.copy.disable=true
            fill orders 5 -X batch.num.messages=100",
        )?;
        let written = number("tier orders .local_bytes")?;
        assert!((5_000_000..5_200_000).contains(&written), "{written}");
        soon_is("tier_pending_bytes", written)?;
        soon_is("tier_uploaded_bytes_total", 0)?;

        shell.run("muster topic configure orders --config remote.log.copy.disable=false")?;
        shell.soon_says("offloaded orders", "true")?;
        let stored = number("cat store/tiers/*/*/0* | wc -c")?;
        soon_is("tier_uploaded_bytes_total", stored)?;
        soon_is("tier_pending_bytes", 0)?;
        // Objects are read back before their records leave the disk.
        soon_is("tier_downloaded_bytes_total", stored)?;
        // The second consumer is served from the cache.
        shell.run("dump orders > first; dump orders | cmp - first")?;
        let downloaded = || number("metric tier_downloaded_bytes_total");
        testkit::wait_until(crate::support::PATIENCE, "the records are downloaded once more", || {
            let bytes = downloaded()?;
            anyhow::ensure!((stored + 5_000_000..=2 * stored).contains(&bytes), "{bytes} of {stored}");
            Ok(())
        })?;

        let objects = number("ls store/tiers/*/*/0* | wc -l")?;
        assert!(objects > 1, "{objects}");
        soon_is("tier_deleted_objects_total", 0)?;
        shell.run("muster topic delete orders")?;
        soon_is("tier_deleted_objects_total", objects)
    });
}
