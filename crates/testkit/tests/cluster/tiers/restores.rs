//! A whole cluster with a tiered topic is restored from its backup.

use anyhow::Result;
use testkit::seaweedfs::TierBucket;
use testkit::{Cluster, Folder, Node, Shell, SmallDisk, Start};

use super::{LIMIT, shell};

/// Starts the only node of a new cluster, and returns a shell that asks it.
fn start(node: &mut Node, folder: &Folder, old: &Shell) -> Result<Shell> {
    node.start(&Start::Up)?;
    node.wait_ready(LIMIT)?;
    Ok(old.with(&format!("export MUSTER_API={} BROKERS={}; cd {:?}", node.api, node.kafka, folder.path())))
}

#[test]
#[ignore = "part of the long suite"]
fn a_topic_that_is_larger_than_the_disk_is_uploaded_during_its_restore() {
    Folder::scenario("tiers-restore", |folder| {
        let mut cluster = Cluster::start(folder, 1)?;
        let bucket = TierBucket::start(&shell(folder, &cluster)?)?;
        let shell = bucket.shell.with("STORE=\"--store $PWD/saved --passphrase-file phrase\"");
        shell.run(
            "echo a made-up passphrase > phrase; muster topic create orders $TIERED; fill orders 600
            dump orders | md5sum > expected; muster backup create $STORE",
        )?;
        cluster.nodes[0].kill()?;
        let disk = SmallDisk::mount(&folder.path().join("small"), 500)?;
        let mut node = Node::new("new", disk.path())?;
        let shell = start(&mut node, folder, &shell)?;
        shell.run("muster backup restore latest $STORE; dump orders | md5sum | cmp - expected")?;
        shell.says("muster secret list", "phrase")
    });
}

#[test]
#[ignore = "part of the long suite"]
fn a_cluster_whose_store_is_lost_with_it_takes_a_new_one() {
    Folder::scenario("tiers-new-store", |folder| {
        let mut cluster = Cluster::start(folder, 1)?;
        let shell = shell(folder, &cluster)?;
        shell.run(
            "muster tier configure $PWD/store; muster topic create orders $TIERED; fill orders 3
            dump orders > expected; muster backup create --store $PWD/saved",
        )?;
        cluster.nodes[0].kill()?;
        let mut node = Node::new("new", folder.path())?;
        let shell = start(&mut node, folder, &shell)?;
        shell
            .run("rm -r store; muster backup restore latest --store $PWD/saved; muster tier configure $PWD/another")?;
        shell.soon_says("offloaded orders", "true")?;
        shell.run("dump orders | cmp - expected")?;
        shell.fails("muster tier configure $PWD/third", "a complete copy")
    });
}

#[test]
#[ignore = "part of the long suite"]
fn old_records_stay_until_their_retention_can_be_raised() {
    Folder::scenario("tiers-old-records", |folder| {
        let cluster = Cluster::start(folder, 1)?;
        let shell = shell(folder, &cluster)?;
        shell.run(
            "muster tier configure $PWD/store; muster topic create orders $TIERED --config retention.ms=1d
            client $BROKERS stamp orders 1000 2000; muster backup create --store $PWD/saved
            muster backup restore latest --store $PWD/saved --topic orders --as again",
        )?;
        // By then the retention has been looked at.
        shell.soon_says("offloaded again", "true")?;
        shell.says("muster topic configure again --config retention.ms=-1; consume again | xargs", "1000 2000")
    });
}
