//! The store has lost an object or has too many, or the cluster has forgotten that a topic is tiered.

use testkit::{Cluster, Folder, Start};

use super::{LIMIT, restart, shell};

#[test]
#[ignore = "part of the long suite"]
fn a_lost_object_holds_up_no_dead_letters() {
    Folder::scenario("tiers-dead-letters", |folder| {
        let mut cluster = Cluster::start(folder, 1)?;
        let shell = shell(folder, &cluster)?;
        // The letters wait while their topic is missing.
        shell.run(
            "muster tier configure $PWD/store; muster topic create orders; muster topic create dead
            muster group configure queue --config share.auto.offset.reset=earliest \
                --config errors.deadletterqueue.topic.name=dead --config errors.deadletterqueue.copy.record.enable=true
            muster topic delete dead
            seq 2 | kcat -b $BROKERS -P -t orders; client $BROKERS reject queue orders 2
            muster topic configure orders $TIERED",
        )?;
        shell.soon_says("offloaded orders", "true")?;
        shell.run("rm store/tiers/*/*/0*")?;
        // The node has the object in its cache.
        restart(&mut cluster.nodes[0])?;
        shell.run(
            "echo third | kcat -b $BROKERS -P -t orders; client $BROKERS reject queue orders 1
            muster topic create dead",
        )?;
        shell.soon_says("consume dead -Z -f '%s %h\\n' | tee letters | cut -d' ' -f1 | xargs", "NULL NULL third")?;
        for offset in [0, 1] {
            shell.run(&format!("grep 'offset={offset},.*not copied, because .* is missing or altered' letters"))?;
        }
        shell.says("tail -1 letters", "message=rejected by a consumer\n")?;
        shell.soon_says("muster status || true", "is missing or altered")
    });
}

#[test]
#[ignore = "part of the long suite"]
fn an_audit_deletes_thousands_of_orphans_and_names_a_loss() {
    Folder::scenario("tiers-audit", |folder| {
        let mut cluster = Cluster::start(folder, 1)?;
        let shell = shell(folder, &cluster)?;
        shell.run(
            "muster tier configure $PWD/store; muster topic create orders $TIERED --config segment.bytes=1M
            fill orders 5 -X batch.num.messages=100",
        )?;
        shell.soon_says("offloaded orders", "true")?;
        // The orphans were made for the list's revision 0, which is past.
        shell.run(
            "ls store/tiers/*/*/0* > listed; truncate -s -1 $(sed -n 2p listed); rm $(sed -n 3p listed); sed -i 3d listed
            cd store/tiers/*/[0-9]*; seq -f 00000000000000000000-00000000000000000001-0-1-0-%.0f 2500 | xargs touch",
        )?;
        restart(&mut cluster.nodes[0])?;
        shell.soon_says("ls store/tiers/*/*/0* | cmp - listed", "")?;
        shell.soon_says("muster tier status | grep -F \"$(basename $(sed -n 2p listed))\"", "is missing or altered")
    });
}

/// With two engines, `__meta` has a journal of its own. An older copy of it stands for a survivor that had fallen behind.
#[test]
#[ignore = "part of the long suite"]
fn a_topic_is_tiered_again_if_a_recovery_lost_the_setting() {
    Folder::scenario("tiers-recovered", |folder| {
        let mut cluster = Cluster::prepare(folder, 1)?;
        cluster.nodes[0].arguments.push("--engines=2".into());
        cluster.form()?;
        let shell = shell(folder, &cluster)?;
        let node = &mut cluster.nodes[0];
        let shell = shell.with(&format!(
            "DATA={:?}; FIRST=$DATA/journal/engine-1
            is_tiered() {{ muster export | grep -q remote.storage.enable; }}",
            node.data_dir
        ));
        shell.run(
            "muster tier configure $PWD/store; muster topic create orders --partitions 4
            fill orders 2 -K '\t'; dump orders > expected",
        )?;
        node.kill()?;
        shell.run("cp -a $FIRST behind")?;
        node.start(&Start::Up)?;
        node.wait_ready(LIMIT)?;
        shell.run("muster topic configure orders $TIERED")?;
        shell.soon_says("offloaded orders", "true")?;
        node.kill()?;
        shell.run("rm -r $FIRST; mv behind $FIRST; muster recover --data-dir $DATA --yes")?;
        node.start(&Start::Up)?;
        node.wait_ready(LIMIT)?;

        shell.fails("is_tiered", "")?;
        shell.run("dump orders | cmp - expected")?;
        shell.soon_says("is_tiered", "")?;
        shell.run("muster topic configure orders --config local.retention.ms=1000; fill orders 1 -K '\t'")?;
        shell.soon_says("offloaded orders", "true")?;
        shell.says("dump orders > all; comm -12 all expected | wc -l; wc -l < all", "2000\n3000")?;
        shell.run("muster topic delete orders")?;
        shell.soon_says("test -z \"$(find store/tiers -type f)\"", "")
    });
}

#[test]
#[ignore = "part of the long suite"]
fn a_lost_object_is_uploaded_again_from_the_disks_or_else_left_out_of_backups() {
    Folder::scenario("tiers-last-copy", |folder| {
        let mut cluster = Cluster::start(folder, 1)?;
        let shell = shell(folder, &cluster)?;
        shell.run(
            "muster tier configure $PWD/store; muster topic create other; fill other 1
            muster topic create orders --config remote.storage.enable=true --config segment.bytes=1M --config segment.ms=1000
            fill orders 5 -X batch.num.messages=100; dump orders > expected",
        )?;
        shell.soon_says("tier orders '.pending_bytes == 0 and .stored_bytes > 0'", "true")?;
        shell.run("rm $(ls store/tiers/*/*/0* | sed -n 2p); muster topic configure orders $TIERED")?;
        shell.soon_says("offloaded orders", "true")?;
        restart(&mut cluster.nodes[0])?;
        shell.run("dump orders | cmp - expected; rm $(ls store/tiers/*/*/0* | sed -n 2p)")?;
        restart(&mut cluster.nodes[0])?;
        shell.fails("muster backup create --store $PWD/saved", "orders")?;
        shell.run("for topic in other orders; do muster backup restore latest --store $PWD/saved --topic $topic --as $topic-2; done")?;
        shell.run("dump other > whole; dump other-2 | cmp - whole; dump orders-2 > rest; test $(comm -12 rest expected | wc -l) -gt 2000")
            .map(drop)
    });
}

#[test]
#[ignore = "part of the long suite"]
fn an_altered_object_and_a_deleted_id_file_cost_no_record() {
    Folder::scenario("tiers-altered", |folder| {
        let mut cluster = Cluster::start(folder, 1)?;
        let shell = shell(folder, &cluster)?.with("STORE=\"$PWD/store --passphrase-secret pass\"");
        shell.run(
            "echo 'a long passphrase' | muster secret put pass -; muster tier configure $STORE
            muster topic create orders --config remote.storage.enable=true --config segment.ms=1000
            fill orders 2; dump orders > expected",
        )?;
        shell.soon_says("tier orders '.pending_bytes == 0 and .stored_bytes > 0'", "true")?;
        shell.run(
            "echo altered | dd of=$(ls store/tiers/*/*/0* | head -1) bs=1 seek=500 conv=notrunc
            muster topic configure orders $TIERED",
        )?;
        shell.soon_says("offloaded orders", "true")?;

        shell.run("rm store/muster-tiers.json")?;
        restart(&mut cluster.nodes[0])?;
        shell.soon_says("muster tier status", "`muster tier configure` with the present settings")?;
        // An empty mount point gets no such file.
        shell.fails("{ mv store away; mkdir store; muster tier configure $STORE; }", "lacks the file")?;
        shell.run("rmdir store; mv away store; muster tier configure $STORE; dump orders | cmp - expected").map(drop)
    });
}

#[test]
#[ignore = "part of the long suite"]
fn a_backup_saves_the_rest_while_the_store_is_away() {
    Folder::scenario("tiers-away", |folder| {
        let mut cluster = Cluster::start(folder, 1)?;
        let shell = shell(folder, &cluster)?;
        shell.run(
            "muster tier configure $PWD/store; muster topic create other; fill other 1
            muster topic create orders --partitions 3 $TIERED; fill orders 1 -K '\t'",
        )?;
        shell.soon_says("offloaded orders", "true")?;
        shell.run("mv store away; echo recent | kcat -b $BROKERS -P -t orders")?;
        restart(&mut cluster.nodes[0])?;
        shell.fails("muster backup create --store $PWD/saved", "incomplete")?;
        shell.run("mv away store; for topic in other orders; do muster backup restore latest --store $PWD/saved --topic $topic --as $topic-2; done")?;
        shell.says("dump other > whole; dump other-2 | cmp - whole; consume orders-2", "recent")
    });
}
