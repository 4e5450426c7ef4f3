//! Two of three nodes are gone for good, and the third one was behind them.

use std::collections::BTreeSet;
use std::path::Path;
use std::process::Stdio;

use anyhow::{Context, ensure};
use serde_json::Value;
use testkit::{Cluster, Finished, Folder, Node, Start, muster_binary, wait_until};

use crate::kv::{put, said};
use crate::support::{
    PATIENCE, borrowed, ensure_exactly, groups, numbered, produce_to_each, wait_caught_up, wait_tolerant, wait_voters,
};

pub fn recover(data_dir: &Path, arguments: &[&str]) -> anyhow::Result<Finished> {
    let binary = muster_binary()?;
    let binary = binary.to_str().context("a binary with a plain name")?;
    let data_dir = data_dir.to_str().context("a folder with a plain name")?;
    let all: Vec<&str> = ["recover", "--data-dir", data_dir].into_iter().chain(arguments.iter().copied()).collect();
    testkit::run(binary, &all, Stdio::null(), PATIENCE)
}

fn report(data_dir: &Path, arguments: &[&str]) -> anyhow::Result<Value> {
    let all: Vec<&str> = arguments.iter().copied().chain(["--inspect", "--output", "json"]).collect();
    let finished = recover(data_dir, &all)?;
    ensure!(finished.status.success(), "{}", finished.text());
    Ok(serde_json::from_slice(&finished.stdout)?)
}

fn refused(finished: &Finished, why: &str) -> anyhow::Result<()> {
    ensure!(!finished.status.success() && finished.text().contains(why), "not refused by {why:?}: {}", finished.text());
    Ok(())
}

#[test]
fn a_survivor_of_a_lost_majority_becomes_the_cluster_with_all_that_it_had() {
    Folder::scenario("recover", |folder| {
        let mut cluster = Cluster::start(folder, 3)?;
        let records = numbered("value", 0..200);
        cluster.kcat().produce("t", borrowed(&records), &[], &[])?;
        for topic in ["t", "muster.events"] {
            wait_voters(&cluster.nodes[0], topic, 3)?;
        }
        wait_tolerant(&cluster.nodes[0])?;
        let old_token = cluster.token(1)?;
        put(&cluster.nodes[0], &["kept", "before"])?;
        for name in ["node1", "node2", "node3"] {
            wait_caught_up(&cluster, name)?;
        }
        let survivor = cluster.nodes[2].data_dir.clone();
        refused(&recover(&survivor, &["--yes"])?, "is in use by the muster process")?;

        lose_the_others(&mut cluster)?;
        let found = report(&survivor, &[])?;
        ensure!(found["name"] == "node3" && found["incarnation"] == 0, "{found}");
        let partitions = found["partitions"].as_array().context("no partitions")?;
        let t = partitions.iter().find(|it| it["topic"] == "t").context("no topic t")?;
        ensure!(t["here"]["records"] == 200 && t["here"]["voter"] == true, "{t}");
        let text = recover(&survivor, &[])?.text();
        let late = "everything that was acknowledged but had not reached this node";
        for expect in ["node 1 (node1)", "A recovery here loses for good", late, "Nothing was changed"] {
            ensure!(text.contains(expect), "it does not say {expect:?}:\n{text}");
        }
        one_that_knows_more_is_told_of(&cluster, folder)?;
        ensure!(report(&survivor, &[])? == found, "something was changed");

        let recovered = recovered_once(&cluster, &survivor)?;
        cluster.nodes[2].start(&Start::Up)?;
        cluster.nodes[2].wait_ready(PATIENCE)?;
        let alone = &cluster.nodes[2];
        ensure_exactly(&alone.kcat().consume("t")?, &records)?;
        ensure!(said(alone, &["kv", "get", "kept"])? == "before", "it has a value that it never heard of");
        ensure!(alone.api().get("/v1/kv/late")?.status == 404, "it has a key that it never heard of");
        alone.kcat().produce("t", [(&b"key-200"[..], &b"value-200"[..])], &[], &[])?;
        ensure!(alone.members()?.len() == 1, "{:?}", alone.members()?);
        let event = wait_until(PATIENCE, "the recovery is an event", || {
            let events = alone.kcat().consume("muster.events")?;
            events.iter().map(testkit::Record::text).find(|it| it.contains("cluster.recovered")).context("none")
        })?;
        ensure!(event.contains("\"incarnation\":1"), "{event}");

        // What is of the old incarnation is refused, and says why.
        let ended = cluster.nodes[0].start_again(&Start::Up)?;
        refused(&ended, "the cluster was recovered without this node")?;
        recovered_apart(&cluster, folder, &recovered)?;
        std::fs::remove_dir_all(&cluster.nodes[0].data_dir)?;
        refused(&cluster.nodes[0].start_again(&Start::Join(old_token))?, "is unknown here or was revoked")?;
        let _ = std::fs::remove_dir_all(&cluster.nodes[0].data_dir);

        grown_again(&mut cluster)
    });
}

/// The third node, the survivor, dies before the others, which acknowledge something without it: a value, a key and a record.
/// Then they are lost. The first one's data is brought back later; the second one's is gone.
fn lose_the_others(cluster: &mut Cluster) -> anyhow::Result<()> {
    cluster.nodes[2].kill()?;
    // At once: the calls wait for the next leader, where the dead one led.
    put(&cluster.nodes[0], &["kept", "after"])?;
    put(&cluster.nodes[0], &["late", "after"])?;
    produce_to_each(cluster, "t", 1, "late")?;
    cluster.nodes[..2].iter_mut().try_for_each(Node::kill)?;
    std::fs::remove_dir_all(&cluster.nodes[1].data_dir)?;
    Ok(())
}

/// With another survivor's report, what that one has beyond this one is told, and this one is not made the cluster.
fn one_that_knows_more_is_told_of(cluster: &Cluster, folder: &Folder) -> anyhow::Result<()> {
    let (survivor, more) = (&cluster.nodes[2].data_dir, report(&cluster.nodes[0].data_dir, &[])?);
    let file = folder.path().join("node1.json");
    std::fs::write(&file, more.to_string())?;
    let file = file.to_str().context("a plain name")?;
    let text = recover(survivor, &["--others", file])?.text();
    for expect in
        ["ANOTHER SURVIVOR HAS MORE", "records of t/0, this node 200", "DO NOT RECOVER HERE", "has newer data"]
    {
        ensure!(text.contains(expect), "it does not say {expect:?}:\n{text}");
    }
    refused(&recover(survivor, &["--others", file, "--yes"])?, "has newer data")
}

/// The survivor becomes the cluster; said again, that changes nothing. What it says of itself afterwards.
fn recovered_once(cluster: &Cluster, survivor: &Path) -> anyhow::Result<Value> {
    let done = recover(survivor, &["--yes"])?;
    let lost = format!("node 1 (node1) at {}", cluster.nodes[0].peer);
    for expect in ["is the whole cluster now", "Removed for good", lost.as_str(), "(node2)"] {
        ensure!(done.status.success() && done.text().contains(expect), "it does not say {expect:?}: {}", done.text());
    }
    let recovered = report(survivor, &[])?;
    let again = recover(survivor, &["--yes"])?;
    ensure!(again.status.success() && again.text().contains("was recovered already"), "{}", again.text());
    ensure!(report(survivor, &[])? == recovered && recovered["incarnation"] == 1, "something was changed: {recovered}");
    Ok(recovered)
}

/// Another survivor is recovered, too, and becomes a cluster of its own under the same name: it does not pass for a member of
/// the first one.
fn recovered_apart(cluster: &Cluster, folder: &Folder, first: &Value) -> anyhow::Result<()> {
    let other = &cluster.nodes[0];
    let file = folder.path().join("node3.json");
    std::fs::write(&file, first.to_string())?;
    let file = file.to_str().context("a plain name")?;
    refused(&recover(&other.data_dir, &["--others", file, "--yes"])?, "has been recovered already")?;
    let done = recover(&other.data_dir, &["--yes", "--output", "json"])?;
    ensure!(done.status.success(), "{}", done.text());
    let told: Value = serde_json::from_slice(&done.stdout)?;
    let lost = told["nodes_lost"].as_array().context("nobody is lost")?;
    // They joined at the same time, so either may have the lower id.
    let lost: BTreeSet<&str> = lost.iter().filter_map(|node| node["name"].as_str()).collect();
    ensure!(lost == BTreeSet::from(["node2", "node3"]), "{told}");
    refused(&recover(&other.data_dir, &["--others", file, "--yes"])?, "was recovered separately")?;
    let token = cluster.token(1)?;
    refused(&other.start_again(&Start::Join(token))?, "two survivors were recovered apart")
}

/// New nodes join the survivor, and the cluster is as safe as before.
fn grown_again(cluster: &mut Cluster) -> anyhow::Result<()> {
    let token = cluster.token(2)?;
    for node in [0, 1] {
        cluster.nodes[node].start(&Start::Join(token.clone()))?;
    }
    cluster.wait_ready(PATIENCE)?;
    wait_tolerant(&cluster.nodes[0])?;
    wait_voters(&cluster.nodes[0], "t", 3)?;
    cluster.nodes[2].kill()?;
    let read = wait_until(PATIENCE, "the others have it all", || {
        let read = cluster.nodes[0].kcat().consume("t")?;
        ensure!(read.len() == 201, "{} records", read.len());
        Ok(read)
    })?;
    ensure_exactly(&read, &numbered("value", 0..201))?;
    cluster.nodes[2].start(&Start::Up)?;
    cluster.wait_ready(PATIENCE)
}

/// Kills all nodes once the first has caught up, and starts that one as the whole cluster.
fn recover_first_node(cluster: &mut Cluster) -> anyhow::Result<()> {
    wait_caught_up(cluster, "node1")?;
    cluster.nodes[0].kill()?;
    recover_dead_first_node(cluster)
}

fn recover_dead_first_node(cluster: &mut Cluster) -> anyhow::Result<()> {
    cluster.nodes[1..].iter_mut().try_for_each(Node::kill)?;
    let recovered = recover(&cluster.nodes[0].data_dir, &["--yes"])?;
    ensure!(recovered.status.success(), "{}", recovered.text());
    cluster.nodes[0].start(&Start::Up)?;
    cluster.nodes[0].wait_ready(PATIENCE)?;
    Ok(())
}

/// The survivor has the positions, and no replica of the topic.
#[test]
fn groups_and_queues_that_had_read_lost_records_get_all_new_ones() {
    Folder::scenario("recover-positions", |folder| {
        let mut cluster = Cluster::start(folder, 2)?;
        let prelude = format!("KAFKA={}; {}", cluster.nodes[0].kafka, crate::links::client()?);
        let shell = testkit::Shell::new(folder, &cluster.nodes[0]).with(&prelude);
        shell.run(
            "muster topic create orders --replication-factor 1; muster topic reassign orders --partition 0 --to node2 --wait
            muster group configure workers --config share.auto.offset.reset=earliest
            seq 5 | kcat -b $KAFKA -P -t orders; client $KAFKA accept workers orders 5
            muster topic consume orders --group billing",
        )?;
        recover_first_node(&mut cluster)?;

        shell.run("seq 6 7 | kcat -b $KAFKA -P -t orders")?;
        shell.says("muster topic consume orders --group billing --format '{offset}={value}' | xargs", "5=6 6=7")?;
        shell.says("client $KAFKA accept workers orders 2 | xargs", "0 0")
    });
}

/// The survivor has replicas of everything, and was down during a group's first commit.
#[test]
fn a_group_whose_first_commit_the_survivor_missed_skips_no_records() {
    Folder::scenario("recover-behind", |folder| {
        let mut cluster = Cluster::start(folder, 3)?;
        let shell = testkit::Shell::new(folder, &cluster.nodes[0]).with(&format!("KAFKA={}", cluster.nodes[0].kafka));
        shell.run("muster topic create orders; seq 5 | kcat -b $KAFKA -P -t orders")?;
        shell.run("muster group reset other --topic orders --to 5")?;
        wait_caught_up(&cluster, "node1")?;
        cluster.nodes[0].kill()?;
        testkit::Shell::new(folder, &cluster.nodes[1])
            .soon_says("muster group reset billing --topic orders --to 3", "")?;
        recover_dead_first_node(&mut cluster)?;

        let read = "kcat -b $KAFKA -q -e -X auto.offset.reset=latest -f '%s ' -G billing orders";
        shell.says(&format!("echo \"[$({read})]\""), "[1 2 3 4 5 ]")
    });
}

/// The survivor has the topic, and no replica of some coordinators.
#[test]
fn groups_and_queues_whose_positions_are_lost_skip_no_records() {
    Folder::scenario("recover-coordinators", |folder| {
        let mut cluster = Cluster::start(folder, 4)?;
        let prelude = format!("KAFKA={}; {}", cluster.nodes[0].kafka, crate::links::client()?);
        let shell = testkit::Shell::new(folder, &cluster.nodes[0]).with(&prelude);
        // Names that differ by one in their last character have neighbouring coordinators, so these have all 16.
        let names = |kind: &str| Vec::from_iter(('a'..='p').map(|letter| format!("{kind}-{letter}")));
        shell.run(
            "muster topic create orders --replication-factor 1; muster topic reassign orders --partition 0 --to node1 --wait
            seq 5 | kcat -b $KAFKA -P -t orders; client $KAFKA trim orders 1",
        )?;
        for name in names("group") {
            shell.run(&format!("muster group reset {name} --topic orders --to 3"))?;
        }
        let back_up = "muster backup create --store $PWD/backups --keep 1";
        shell.run(back_up)?;
        recover_first_node(&mut cluster)?;
        // The backup from before the recovery stays, beside the newest.
        shell.says(&format!("{back_up}; {back_up}; echo \"$(ls backups/backups | wc -l) are kept\""), "2 are kept")?;

        let listed = shell.run("muster group list")?;
        let (kept, lost): (Vec<_>, Vec<_>) = names("group").into_iter().partition(|name| listed.contains(name));
        let unread = lost.get(1).with_context(|| format!("fewer than two are lost: {listed}"))?;
        let (kept, lost) = kept.first().zip(lost.first()).with_context(|| format!("all or none are left: {listed}"))?;
        let read = "kcat -b $KAFKA -q -e -X auto.offset.reset=latest -X enable.auto.commit=false -f '%s ' -G";
        shell.says(&format!("echo \"[$({read} {kept} orders)]\""), "[4 5 ]")?;
        shell.says(&format!("echo \"[$({read} {lost} orders)]\""), "[2 3 4 5 ]")?;
        // With a capital as its last letter, a name has the same coordinator. A queue would otherwise begin at the end.
        let (stem, letter) = lost.split_at(lost.len() - 1);
        let queue = format!("{stem}{}", char::from(letter.as_bytes()[0] - 32));
        shell.says(&format!("client $KAFKA accept {queue} orders 4 | xargs"), "0 0 0 0")?;

        // Nobody can have had a position in a later topic.
        shell.run("muster topic create later; seq 5 | kcat -b $KAFKA -P -t later")?;
        shell.says(&format!("client $KAFKA position {lost} later"), "at -1001.")?;

        // The backup was made before the group had read again.
        let mut restored = Node::new("restored", folder.path())?;
        restored.start(&Start::Up)?;
        restored.wait_ready(PATIENCE)?;
        let shell = testkit::Shell::new(folder, &restored).with(&format!("KAFKA={}", restored.kafka));
        shell.run("muster backup restore latest --store $PWD/backups")?;
        shell.says(&format!("echo \"[$({read} {lost} orders)]\""), "[2 3 4 5 ]")?;
        shell.run("muster backup restore latest --store $PWD/backups --topic orders --as part")?;
        shell.says(&format!("echo \"[$({read} {lost} part)]\""), "[2 3 4 5 ]")?;

        // A standby takes over before another group has read again. The rule is not for its other topics.
        shell.run(&format!(
            "muster topic delete orders; muster topic create own; seq 5 | kcat -b $KAFKA -P -t own
            muster link create old --from {} --topic orders; muster link promote old",
            cluster.nodes[0].kafka
        ))?;
        shell.says(&format!("echo \"[$({read} {unread} orders)]\""), "[2 3 4 5 ]")?;
        shell.says(&format!("echo \"[$({read} {unread} own)]\""), "[]")
    });
}

/// Some coordinators lose two replicas, and the third was down during the first commits of their groups.
#[test]
#[ignore = "part of the long suite"]
fn groups_that_a_revival_or_an_incomplete_backup_lacks_skip_no_records() {
    Folder::scenario("revive-coordinators", |folder| {
        let mut cluster = Cluster::start(folder, 5)?;
        // The groups have all 16 coordinators. A client is told -1001 for a group without a position.
        let positions = "positions() { for letter in $LETTERS; do client $KAFKA position group-$letter orders; done; }";
        let prelude = format!("LETTERS='a b c d e f g h i j k l m n o p'; {}; {positions}", crate::links::client()?);
        let shell_of =
            |node: &Node| testkit::Shell::new(folder, node).with(&format!("KAFKA={}; {prelude}", node.kafka));
        let (distinct, oldest_and_committed) = ("echo \"[$(positions | sort -u | xargs)]\"", "[at 0. at 3.]");
        let shell = shell_of(&cluster.nodes[4]);
        shell.run("muster topic create orders --replication-factor 5; seq 5 | kcat -b $KAFKA -P -t orders")?;
        let back_up = "muster backup create --store $PWD/backups --keep 1";
        shell.run(&format!("muster group reset other --topic orders --to 5; {back_up}"))?;
        let holders = groups(&cluster.nodes[0])?.remove("consumer groups/0").context("no coordinator")?;
        let (holders, others): (Vec<_>, Vec<_>) =
            (0..5).partition(|it| holders.iter().any(|replica| replica.node == cluster.nodes[*it].name));
        let [behind, first, second] = holders[..] else { anyhow::bail!("the coordinator is on {holders:?}") };
        let shell = shell_of(&cluster.nodes[others[0]])
            .with(&format!("FIRST={}; SECOND={}", cluster.nodes[first].name, cluster.nodes[second].name));
        wait_caught_up(&cluster, &cluster.nodes[behind].name)?;
        cluster.nodes[behind].kill()?;
        shell
            .soon_says("for letter in $LETTERS; do muster group reset group-$letter --topic orders --to 3; done", "")?;
        cluster.nodes[first].kill()?;
        cluster.nodes[second].kill()?;
        cluster.nodes[behind].start(&Start::Up)?;
        shell.soon_says("muster node remove $FIRST; muster node remove $SECOND", "")?;

        shell.fails(back_up, "the positions of some groups")?;
        let mut restored = Node::new("restored", folder.path())?;
        restored.start(&Start::Up)?;
        restored.wait_ready(PATIENCE)?;
        shell_of(&restored).run("muster backup restore latest --store $PWD/backups")?;
        shell_of(&restored).says(distinct, oldest_and_committed)?;

        shell.soon_says("muster node remove $FIRST --allow-data-loss; muster node wait $FIRST", "has left")?;
        shell.soon_says(distinct, oldest_and_committed)?;
        // The complete and the incomplete backup from before the revival stay, beside the newest.
        shell.soon_says(&format!("{back_up}; echo \"$(ls backups/backups | wc -l) are kept\""), "3 are kept")
    });
}
