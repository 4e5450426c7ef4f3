//! Damage in the store is repaired by the next backup. Damage in the cluster is left out, and named.

use std::os::unix::fs::FileExt;

use anyhow::{Context, ensure};
use testkit::{Cluster, Folder, Start};

use super::{json, shell};
use crate::support::PATIENCE;

#[test]
fn a_backup_saves_all_that_is_sound_and_relies_on_nothing_damaged() {
    Folder::scenario("backup-flaws", |folder| {
        let mut cluster = Cluster::start(folder, 1)?;
        let node = &mut cluster.nodes[0];
        let shell = shell(folder, node).with("S=\"--store $PWD/store\"");
        shell.run("muster topic create orders; random orders 1; muster backup create $S")?;
        let chunk = "$(find store/chunks -type f -size +600k)";
        for damage in [format!("truncate -s 0 {chunk}"), format!("echo altered | dd of={chunk} seek=9 conv=notrunc")] {
            shell.says(&format!("{damage}; muster backup create $S --keep 1; muster backup verify $S"), "is intact")?;
        }

        shell.run(
            "muster topic create clicks; for n in 0 1 2 3; do echo click-$n | kcat -b $KAFKA -P -t clicks; done",
        )?;
        node.stop()?;
        let found = shell.run(&format!("grep -r -o -b -a click-1 {}", node.data_dir.join("journal").display()))?;
        let (file, at) = found.trim().trim_end_matches(":click-1").rsplit_once(':').context("it is in no file")?;
        std::fs::File::options().write(true).open(file)?.write_all_at(b"x", at.parse()?)?;
        node.start(&Start::Up)?;
        node.wait_ready(PATIENCE)?;
        for command in [
            "backup create $S --keep 1",
            "backup verify $S",
            "status",
            "backup restore latest $S --topic clicks --as copy",
        ] {
            shell.says(&format!("muster {command}"), "clicks/0 lacks 1 offset (1)")?;
        }
        shell.says("kcat -b $KAFKA -C -q -e -t copy -f '%o=%s '", "0=click-0 2=click-2 3=click-3 ")?;
        let listed = json(&shell, "muster backup list $S")?;
        ensure!(listed["backups"][0]["complete"] == true && listed["backups"][1]["complete"] == false, "{listed}");
        Ok(())
    });
}

#[test]
fn a_damaged_earlier_backup_is_reported_until_it_is_deleted() {
    Folder::scenario("backup-earlier", |folder| {
        let cluster = Cluster::start(folder, 1)?;
        let shell = shell(folder, &cluster.nodes[0]);
        shell.run("muster topic create orders; random orders 1; muster backup schedule --store $PWD/store")?;
        shell.soon_says("muster backup verify", "is intact")?;
        let first = shell.run("ls store/backups")?;
        let flaw = format!("the earlier backup {} is damaged", first.trim());
        shell.run(
            "muster topic delete orders; truncate -s 9 $(find store/chunks -type f -size +600k)
            muster backup schedule --off; muster backup schedule --store $PWD/store",
        )?;
        shell.soon_says("muster backup status", &flaw)?;
        for store in ["store", "another"] {
            shell.run(&format!("muster backup create --store $PWD/{store}"))?;
            shell.says("muster backup status", &flaw)?;
        }
        shell.run(&format!("muster backup delete {}; muster backup create", first.trim()))?;
        let status = shell.run("muster backup status")?;
        ensure!(!status.contains("damaged"), "{status}");
        Ok(())
    });
}

#[test]
#[ignore = "part of the long suite"]
fn a_lost_volume_is_named_and_its_backups_are_kept() {
    Folder::scenario("backup-lost-volume", |folder| {
        let mut cluster = Cluster::start(folder, 3)?;
        let shell = shell(folder, &cluster.nodes[0]).with("S=\"--store $PWD/store\"");
        shell.soon_says("muster status", "survives the loss of 1")?;
        let host = &mut cluster.nodes[2];
        shell.run(&format!("muster volume create data --size 16M --node {}", host.name))?;
        super::scribble(&shell, "data", "9")?;
        let original = super::file_of(&shell, "data")?;
        let whole = json(&shell, "muster backup create $S")?["backup"]["name"].clone();
        host.stop()?;
        shell.run(&format!("find {}/journal -name 'wal-*' -delete", host.data_dir.display()))?;
        let said = host.start_again(&Start::Up)?.text();
        ensure!(said.contains("wal-") && said.contains("no other node has the local volumes"), "{said}");
        shell.says(&format!("muster node remove {}", host.name), "volume data is lost")?;
        shell.soon_says("muster status", "volume data is lost")?;
        shell.says("muster backup create $S --keep 1", "but incomplete")?;
        shell.run(&format!("muster backup restore {whole} $S --volume data --as back"))?;
        shell.run(&format!("cmp {original} {}", super::file_of(&shell, "back")?)).map(drop)
    });
}

#[test]
#[ignore = "part of the long suite, needs ../shared/released"]
fn the_holes_that_0_2_left_are_named_and_not_inherited() {
    Folder::scenario("backup-of-0-2", |folder| {
        let mut cluster = Cluster::prepare(folder, 1)?;
        cluster.nodes[0].program = Some(crate::released::RELEASE_0_2.unpack(folder)?);
        cluster.form()?;
        let node = &mut cluster.nodes[0];
        let shell = shell(folder, node).with("S=\"--store $PWD/store\"");
        shell.run("muster topic create orders; muster topic create quiet; random quiet 1")?;
        let write = format!("exec /usr/bin/python3 - $KAFKA orders writes <<'END'\n{}END", include_str!("busy.py"));
        let mut writer = shell.start("writer", &write)?;
        shell.soon_says(
            "random orders 9; muster backup create $S; muster backup restore latest $S --topic orders --as try$$
            kcat -b $KAFKA -C -q -e -t try$$ -f '%o\n' | awk '$1 != NR - 1 { print \"a hole\"; exit }'",
            "a hole",
        )?;
        shell.run("touch stop")?;
        writer.wait(PATIENCE)?;
        node.stop()?;
        node.program = None;
        node.start(&Start::Up)?;
        node.wait_ready(PATIENCE)?;
        for command in ["verify", "restore latest --topic orders --as holed"] {
            let said = shell.run(&format!("muster backup {command} $S"))?;
            ensure!(
                said.contains("orders/0 may lack records") && !said.contains("quiet") && !said.contains("intact"),
                "{said}"
            );
        }
        shell.says("muster backup create $S; muster backup verify $S", "is intact")?;
        shell.run("muster backup restore latest $S --topic orders --as copy; records copy > copy; records orders | cmp - copy").map(drop)
    });
}

#[test]
fn a_damaged_image_is_named_and_its_backups_are_kept() {
    Folder::scenario("backup-damaged-image", |folder| {
        let cluster = Cluster::start(folder, 1)?;
        let node = &cluster.nodes[0];
        let shell = shell(folder, node).with(&format!("S=\"--store $PWD/store\"; D={}", node.data_dir.display()));
        shell.run("mkdir app; head -c 1M /dev/urandom > app/program; muster image import app app")?;
        let whole = json(&shell, "muster backup create $S")?["backup"]["name"].clone();
        shell.run(
            "file=$(find $D/vm-images -type f -size +900k); chmod u+w $file
            echo altered | dd of=$file seek=900 conv=notrunc",
        )?;
        shell.says("muster backup create $S --full --keep 1", "image app is not saved")?;
        shell.says("muster status", "image app is not saved")?;
        shell.run("grep -r -q altered $D/vm-images")?;
        shell.says(&format!("muster backup verify {whole} $S"), "is intact")
    });
}

#[test]
#[ignore = "part of the long suite, needs ../shared/released"]
fn a_held_cluster_does_not_repeat_a_complete_backup() {
    Folder::scenario("backup-held", |folder| {
        let mut cluster = Cluster::prepare(folder, 1)?;
        cluster.nodes[0].program = Some(crate::released::RELEASE_0_2.unpack(folder)?);
        cluster.form()?;
        let node = &mut cluster.nodes[0];
        let shell = shell(folder, node).with("S=\"--store $PWD/store\"");
        shell.run("muster cluster hold; muster backup create $S; truncate -s 0 store/backups/*")?;
        node.stop()?;
        node.program = None;
        node.start(&Start::Up)?;
        node.wait_ready(PATIENCE)?;
        shell.run("muster backup schedule $S")?;
        shell.soon_says("muster backup status", "every 1d0h, next in 23h")
    });
}
