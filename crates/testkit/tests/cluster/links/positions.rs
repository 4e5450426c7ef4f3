//! A group skips no records although its position is out of reach, or older than the records that are left.

use std::time::Duration;

use testkit::{Cluster, Folder, Start};

use super::standby::source;
use super::{shell, status_says};
use crate::support::wait_voters;

const LIMIT: Duration = Duration::from_secs(60);

#[test]
#[ignore = "part of the long suite"]
fn a_promotion_waits_for_the_coordinators_of_the_source() {
    Folder::scenario("link-coordinators", |folder| {
        let mut old = Cluster::start(folder, 2)?;
        let new = source(folder)?;
        let shell = shell(folder, old.nodes[0].kafka, &new)?
            .with(&format!("there() {{ MUSTER_API={} muster \"$@\"; }}", old.nodes[0].api));
        shell.run(
            "there topic create orders --replication-factor 1; there topic reassign orders --partition 0 --to node1 --wait
            seq 5 | kcat -b $OLD -P -t orders; client $OLD commit billing orders 3",
        )?;
        old.nodes[1].kill()?;
        shell.soon_says("there status || true", "leader")?;
        shell.run("muster link create old --from $OLD")?;
        status_says(&shell, "no coordinator for some groups")?;
        shell.fails("muster link promote old", "no coordinator for some groups")?;

        old.nodes[1].start(&Start::Up)?;
        old.wait_ready(LIMIT)?;
        wait_voters(&old.nodes[0], "orders", 1)?;
        status_says(&shell, "ready")?;
        shell.run("muster link promote old")?;
        shell.says("kcat -b $NEW -q -e -f '%o ' -G billing orders", "3 4 ")
    });
}

#[test]
#[ignore = "part of the long suite"]
fn an_outdated_position_below_the_start_continues_at_the_oldest_record() {
    Folder::scenario("link-outdated", |folder| {
        let mut old = source(folder)?;
        let new = Cluster::start(folder, 1)?;
        let shell = shell(folder, old.kafka, &new.nodes[0])?;
        shell.run(
            "client $OLD create orders 1; seq 9 | kcat -b $OLD -P -t orders; client $OLD commit billing orders 2
            muster link create old --from $OLD",
        )?;
        shell.soon_says("client $NEW position billing orders", "at 2.")?;
        shell.run("client $OLD trim orders 6")?;
        shell.soon_says("same orders", "alike")?;
        // This is the group's own last commit, so its consumers learn that they have missed records.
        shell.says("client $OLD position billing orders", "at 2.")?;
        old.kill()?;

        shell.run("muster link promote old --force; muster backup create --store $PWD/store")?;
        shell.says("kcat -b $NEW -q -e -f '%o ' -G billing orders", "6 7 8 ")?;

        shell.run("muster backup restore latest --store $PWD/store --topic orders --as again")?;
        shell.says("client $NEW position billing again", "at 6.")?;
        shell.says("client $NEW trim again 7; kcat -b $NEW -q -e -f '%o ' -G billing again", "7 8 ")?;

        shell.run(&format!("muster recover --data-dir {:?} --yes", old.data_dir))?;
        old.start(&Start::Up)?;
        old.wait_ready(LIMIT)?;
        shell.soon_says("client $OLD position billing orders", "at 6.")?;
        shell.says("client $OLD commit billing orders 3; client $OLD position billing orders", "at 3.")
    });
}

#[test]
#[ignore = "part of the long suite"]
fn a_link_names_the_partitions_that_its_source_has_lost() {
    Folder::scenario("link-fewer", |folder| {
        let mut old = source(folder)?;
        let new = Cluster::start(folder, 1)?;
        let shell = shell(folder, old.kafka, &new.nodes[0])?.with(&format!("DATA={:?}", old.data_dir));
        shell.run("client $OLD create orders 1")?;
        old.kill()?;
        shell.run("cp -a $DATA snapshot")?;
        old.start(&Start::Up)?;
        old.wait_ready(LIMIT)?;
        shell.run(
            "client $OLD grow orders 2; seq 3 | kcat -b $OLD -P -t orders -p 1; muster link create old --from $OLD",
        )?;
        shell.soon_says("same orders", "alike")?;

        old.kill()?;
        shell.run("rm -r $DATA; mv snapshot $DATA; muster recover --data-dir $DATA --yes")?;
        old.start(&Start::Up)?;
        status_says(&shell, "only 1 of its 2 partitions")?;
        shell.run("dump $NEW orders | cmp - old").map(drop)
    });
}
