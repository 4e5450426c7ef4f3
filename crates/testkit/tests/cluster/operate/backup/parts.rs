//! One topic, volume or VM comes back beside its original; backups are made and deleted by schedule.

use anyhow::ensure;
use testkit::{Cluster, Folder, guest_image, wait_until};

use super::{PASSPHRASE, file_of, json, scribble, shell};
use crate::support::PATIENCE;

#[test]
fn a_topic_and_a_volume_come_back_under_new_names() {
    Folder::scenario("backup-parts", |folder| {
        let cluster = Cluster::start(folder, 1)?;
        let shell = shell(folder, &cluster.nodes[0]).with("S=\"--store $PWD/store\"");
        shell.run(
            "muster topic create orders --config retention.ms=-1; seq 100 | kcat -b $KAFKA -P -t orders
            muster group reset billing --topic orders --to 60; muster volume create data --size 32M",
        )?;
        scribble(&shell, "data", "3 31")?;
        shell.run(&format!("cp {} data.before; records orders > orders.before", file_of(&shell, "data")?))?;
        shell.run("muster backup create $S; seq 5 | kcat -b $KAFKA -P -t orders")?;
        scribble(&shell, "data", "3")?;

        shell.fails("muster backup restore latest $S --topic orders", "topic orders exists already")?;
        shell.fails("muster backup restore latest $S --volume data", "volume data exists already")?;
        shell.fails(
            "muster backup restore latest $S --topic order",
            "no topic \"order\"; it has muster.events, orders",
        )?;
        shell.fails("muster backup restore latest $S --topic muster.events --as muster.audit", "only muster makes")?;
        shell.fails("muster backup restore latest $S --volume data --as Data", "is not a volume name")?;
        shell.run("muster backup restore latest $S --topic orders --as copy; records copy | cmp - orders.before")?;
        shell.says("kcat -b $KAFKA -G billing -q -c 1 -f '<%o>' copy", "<60>")?;
        shell.says("muster topic describe copy", "retention.ms")?;
        shell.run("muster backup restore latest $S --volume data --as old")?;
        shell.run(&format!("cmp data.before {}; muster volume snapshot old works", file_of(&shell, "old")?))?;

        // Consumers that still run would begin the topic at the wrong place.
        let mut consumer = shell.start("consumer", "exec kcat -b $KAFKA -G billing orders copy")?;
        shell.soon_says("muster group list", "Stable")?;
        shell.run("muster topic delete orders")?;
        shell.fails("muster backup restore latest $S --topic orders", "has members")?;
        consumer.kill()?;
        shell.run(
            "muster backup restore latest $S --topic orders --without-groups; records orders | cmp - orders.before",
        )?;
        Ok(())
    });
}

#[test]
fn a_schedule_makes_backups_and_deletes_old_ones() {
    Folder::scenario("backup-schedule", |folder| {
        let cluster = Cluster::start(folder, 1)?;
        let shell = shell(folder, &cluster.nodes[0]);
        let schedule = "muster backup schedule --store $PWD/store --passphrase-file passphrase --keep 1";
        shell.fails("muster backup create", "--store is missing")?;
        shell.fails(&format!("{schedule} --every 1s"), "at least 10s")?;
        shell.run(&format!("muster topic create big; random big 4; {schedule}"))?;
        let next_backup = |after: &serde_json::Value| {
            wait_until(PATIENCE, "a scheduled backup is complete", || {
                let status = json(&shell, "muster backup status")?;
                ensure!(status["last_backup"]["name"] != *after && status["running"].is_null(), "{status}");
                Ok(status["last_backup"]["name"].clone())
            })
        };
        let first = next_backup(&serde_json::Value::Null)?;
        shell.run(&format!("[ $(du -sk store | cut -f 1) -gt 3000 ]; muster topic delete big; {schedule}"))?;
        let second = next_backup(&first)?;
        let listed = json(&shell, "muster backup list")?;
        ensure!(listed["backups"].as_array().is_some_and(|all| all.len() == 1 && all[0]["name"] == second), "{listed}");
        shell.says("[ $(du -sk store | cut -f 1) -lt 1000 ]; muster backup verify", "is intact")?;
        shell.run(&format!("! grep -r '{PASSPHRASE}' {}", cluster.nodes[0].data_dir.display()))?;
        shell.says("muster backup schedule --off", "none; set one")
    });
}

#[test]
#[ignore = "part of the long suite"]
fn a_running_vm_comes_back_with_its_image_and_its_files() {
    Folder::scenario("backup-vm", |folder| {
        let cluster = Cluster::start(folder, 2)?;
        let shell = shell(folder, &cluster.nodes[0]).with("S=\"--store $PWD/store --passphrase-file passphrase\"");
        shell.run(&format!(
            "muster image import box {}; muster volume create data --size 1G --node node2
            echo hunter2 | muster secret put password -
            muster vm create db --image box --volume data:/data --secret password --wait -- \
                sh -c 'trap exit TERM; while :; do dd if=/dev/zero of=/data/churn bs=64k count=8; sleep 1; done'",
            guest_image::busybox(folder).display()
        ))?;
        // Nothing is synced: the backup has the file only if the guest was frozen.
        let sum = "sha256sum /data/file /bin/busybox /run/secrets/password";
        let before =
            shell.run(&format!("muster vm exec db -- sh -c 'head -c 5000000 /dev/urandom > /data/file; {sum}'"))?;
        shell.run("muster backup create $S; muster vm exec db -- rm /data/file")?;
        shell.says("muster backup restore latest $S --vm db --as old", "VM old is restored")?;
        shell.says(&format!("/sbin/e2fsck -fn {}", file_of(&shell, "old-data")?), "files")?;
        shell.says(&format!("muster vm start old; muster vm wait old; muster vm exec old -- {sum}"), &before)?;
        drop(cluster);

        // On one new machine, which has neither the image nor the secret.
        let mut node = testkit::Node::new("other", folder.path())?;
        node.start(&testkit::Start::Up)?;
        node.wait_ready(PATIENCE)?;
        let shell = super::shell(folder, &node).with("S=\"--store $PWD/store --passphrase-file passphrase\"");
        shell.fails("muster backup restore latest $S --vm db", "needs a secret")?;
        shell.run("muster backup restore latest $S")?;
        shell.says(&format!("muster vm start db; muster vm wait db; muster vm exec db -- {sum}"), &before)
    });
}
