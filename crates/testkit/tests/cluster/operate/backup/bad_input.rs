//! Backups and stores that are not sound, and work that is interrupted: a clear refusal, and nothing half done.

use anyhow::{Context, ensure};
use testkit::{Cluster, Folder, Node, Shell, Signal, SmallDisk, Start};

use super::{is_long, json, scribble, shell};
use crate::support::PATIENCE;

/// Fails unless the cluster is as a new one: no topic, replica, volume, image, key or file of them.
fn ensure_untouched(shell: &Shell, node: &Node) -> anyhow::Result<()> {
    let data = node.data_dir.display();
    shell.soon_says(
        &format!(
            "{{ muster topic list; muster replica list; muster volume list; muster image list; muster kv list; }} > lists
            muster backup status >> lists
            ! grep -e orders -e precious -e discarded -e running lists || exit 1
            [ -z \"$(find {data}/volumes {data}/vm-images -type f 2> /dev/null)\" ] && echo untouched"
        ),
        "untouched",
    )
}

fn backed_up(folder: &Folder, flags: &str) -> anyhow::Result<()> {
    let cluster = Cluster::start(folder, 1)?;
    let shell = shell(folder, &cluster.nodes[0]);
    shell.run(
        "muster topic create orders; random orders 2; muster volume create precious --size 16M; muster kv put precious yes
        mkdir app; head -c 1M /dev/urandom > app/program; muster image import precious app",
    )?;
    scribble(&shell, "precious", "9")?;
    shell.run(&format!("muster backup create --store $PWD/store {flags}")).map(drop)
}

fn new_node(folder: &Folder) -> anyhow::Result<Node> {
    let mut node = Node::new("new", folder.path())?;
    node.start(&Start::Up)?;
    node.wait_ready(PATIENCE)?;
    Ok(node)
}

#[test]
fn a_damaged_backup_is_refused_and_leaves_nothing() {
    Folder::scenario("backup-damaged", |folder| {
        backed_up(folder, "--passphrase-file passphrase")?;
        let node = new_node(folder)?;
        let shell = shell(folder, &node).with("S=\"--store $PWD/copy --passphrase-file passphrase\"");
        let flip =
            |file: &str, at: &str| format!("printf 'altered!' | dd of={file} bs=1 seek={at} conv=notrunc status=none");
        let large = "$(find copy/chunks -type f -size +600k)";
        for (damage, expected) in [
            ("truncate -s -1 copy/backups/*".to_owned(), "is cut short or altered"),
            ("sed -i '1s/\"topics\":1/\"topics\":2/' copy/backups/*".to_owned(), "is cut short or altered"),
            (
                "sed -i '1s/\"format\":1/\"format\":2/' copy/backups/*".to_owned(),
                "has format 2, and this muster reads up to 1",
            ),
            ("sed -i 's/\"format\":1/\"format\":2/' copy/muster-store.json".to_owned(), "upgrade muster"),
            ("rm copy/muster-store.json".to_owned(), "muster-store.json is missing"),
            ("echo 'another passphrase' > passphrase".to_owned(), "the passphrase is wrong"),
            ("rm -r copy".to_owned(), "holds no backups"),
            (format!("truncate -s 1000 {large}"), "is cut short or altered"),
            (format!("for file in {large}; do {}; done", flip("$file", "5000")), "is cut short or altered"),
            // Those of the volume and the image, which come after the records have been written.
            ("find copy/chunks -type f -size +600k -size -1500k -delete".to_owned(), "is missing"),
        ] {
            for verb in ["verify", "restore"].into_iter().filter(|verb| is_long() || *verb == "restore") {
                shell.says(
                    &format!("rm -rf copy; cp -r store copy; {damage}; ! muster backup {verb} latest $S"),
                    expected,
                )?;
            }
        }
        shell.fails("muster backup verify $S", "is damaged in")?;
        ensure_untouched(&shell, &node)?;
        shell.run("rm -r copy; cp -r store copy")?;
        shell.fails("muster backup verify --store $PWD/copy", "give its passphrase")?;
        shell.fails("muster backup verify ../muster-store.json $S", "there is no backup")?;
        shell.says("truncate -s 300 store/backups/*; muster backup list --store $PWD/store", "cut short")?;
        shell.says("muster backup restore latest $S; muster kv get precious", "yes")
    });
}

#[test]
#[ignore = "part of the long suite"]
fn a_restore_that_is_interrupted_leaves_nothing() {
    Folder::scenario("backup-interrupted", |folder| {
        backed_up(folder, "")?;
        let mut node = new_node(folder)?;
        let shell = shell(folder, &node);
        // A store that hangs: opening a FIFO waits for its other end.
        shell.run(
            "cp -r store hanging
            for file in $(find hanging/chunks -type f -size +600k -size -1500k); do rm $file; mkfifo $file; done",
        )?;
        let store = folder.path().join("hanging").display().to_string();
        for kills_the_node in [false, true] {
            let mut restore = node.cli_start("restore", &["backup", "restore", "latest", "--store", &store])?;
            shell.soon_says(&format!("find {}/volumes -type f", node.data_dir.display()), "partial")?;
            shell.run("! muster topic list | grep orders")?;
            shell.fails("muster backup create --store $PWD/other", "a restore is running on new")?;
            if kills_the_node {
                node.kill()?;
                node.start(&Start::Up)?;
                node.wait_ready(PATIENCE)?;
            } else {
                restore.signal(Signal::Interrupt)?;
            }
            restore.wait(PATIENCE)?;
            ensure_untouched(&shell, &node)?;
        }
        shell.says("muster backup restore latest --store $PWD/store; muster kv get precious", "yes")
    });
}

#[test]
#[ignore = "needs root"]
fn a_store_that_fills_up_keeps_its_earlier_backups() {
    Folder::scenario("backup-full", |folder| {
        let _disk = SmallDisk::mount(&folder.path().join("small"), 8)?;
        let cluster = Cluster::start(folder, 1)?;
        let shell = shell(folder, &cluster.nodes[0]).with("S=\"--store $PWD/small/store\"");
        shell.run("muster topic create orders; random orders 1; muster volume create data --size 32M")?;
        let first = json(&shell, "muster backup create $S")?["backup"]["name"].clone();
        let used = shell.run("find small -type f | sort")?;
        scribble(&shell, "data", "$(seq 10 21)")?;
        shell.fails("muster backup create $S", "small/store is full")?;
        let listed = json(&shell, "muster backup list $S")?;
        ensure!(listed["backups"].as_array().is_some_and(|all| all.len() == 1 && all[0]["name"] == first), "{listed}");
        ensure!(shell.run("find small -type f | sort")? == used, "the failed backup has left files");
        shell.says("muster backup verify $S", "is intact")?;
        shell.says("muster backup status", "is full")?;
        shell.says("muster status", "alert (warning): the last backup failed")?;
        shell.says("curl -s $MUSTER_API/metrics", "\nmuster_backup_failed 1")?;
        shell.soon_says("muster volume inspect data -o json | tr -d ' \n'", "\"snapshots\":[]")?;
        shell.run("muster backup create $S --without-volumes")?;
        ensure!(json(&shell, "muster backup status")?["last_failure"].is_null());
        shell.says(
            &format!("muster backup delete {} $S; muster backup verify $S", first.as_str().context("no name")?),
            "is intact",
        )?;

        shell.fails("muster backup create --store relative", "absolute path")?;
        shell.fails("muster backup create --store $PWD/passphrase/below", "cannot create")?;
        shell.fails(
            &format!("muster backup create --store {}/b", cluster.nodes[0].data_dir.display()),
            "data directory",
        )?;
        shell.fails("muster backup create $S --passphrase-file passphrase", "the store is not encrypted")?;
        shell.run("echo hunter2 | muster secret put password -")?;
        shell.fails("muster backup create $S --without-volumes", "in the clear")?;
        shell.says("muster backup create $S --without-volumes --unencrypted-secrets", "is in")
    });
}

#[test]
#[ignore = "part of the long suite"]
fn a_cluster_of_three_is_restored_onto_one_node() {
    Folder::scenario("backup-fewer", |folder| {
        let cluster = Cluster::start(folder, 3)?;
        shell(folder, &cluster.nodes[0]).run(
            "muster topic create orders --replication-factor 3 --config min.insync.replicas=2
            muster topic produce orders precious; muster backup create --store $PWD/store",
        )?;
        drop(cluster);
        let node = new_node(folder)?;
        let shell = shell(folder, &node);
        let said = shell.run("muster backup restore latest --store $PWD/store 2>&1")?;
        ensure!(said.contains("had 3 replicas") && said.contains("without min.insync.replicas=2"), "{said}");
        shell.says("muster topic consume orders", "precious")
    });
}
