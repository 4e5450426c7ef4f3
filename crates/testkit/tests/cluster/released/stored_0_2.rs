//! The data directory and the backup in `fixtures/release-106c85a`, which release 0.2.0 wrote.

use anyhow::ensure;
use testkit::{Folder, Node, Record, Shell, Start};

use super::unpack_fixture;
use crate::support::PATIENCE;

#[test]
#[ignore = "part of the long suite"]
fn the_data_directory_of_0_2_is_whole_and_writable() {
    Folder::scenario("released-data", |folder| {
        unpack_fixture("release-106c85a", folder)?;
        let mut node = Node::new("node1", folder.path())?;
        node.data_dir = folder.path().join("data");
        node.start(&Start::Up)?;
        node.wait_ready(PATIENCE)?;
        node.kcat().produce("payments", [(&b"key"[..], &b"third"[..])], &[], &[])?;
        node.kill()?;
        node.start(&Start::Up)?;
        node.wait_ready(PATIENCE)?;
        ensure_contents(folder, &node, &["first", "second", "third"])
    });
}

#[test]
#[ignore = "part of the long suite"]
fn a_backup_of_0_2_restores_everything() {
    Folder::scenario("released-backup", |folder| {
        unpack_fixture("release-106c85a", folder)?;
        let mut node = Node::new("node1", folder.path())?;
        node.start(&Start::Up)?;
        node.wait_ready(PATIENCE)?;
        Shell::new(folder, &node)
            .run("muster backup restore latest --store $PWD/backups --passphrase-file passphrase")?;
        ensure_contents(folder, &node, &["first", "second"])
    });
}

fn ensure_contents(folder: &Folder, node: &Node, payments: &[&str]) -> anyhow::Result<()> {
    // Record N has the offset N - 1, and N with leading zeros as its value.
    let is_record = |record: &Record, number: i64, key: i64| {
        record.offset == number - 1
            && record.key == format!("key-{key}").into_bytes()
            && record.text() == format!("{number:010000}")
    };
    let plain = node.kcat().consume("plain")?;
    ensure!(plain.len() == 300, "plain has {} records", plain.len());
    ensure!(plain.iter().zip(1..).all(|(record, number)| is_record(record, number, number)), "plain has changed");
    let compacted = node.kcat().consume("compacted")?;
    ensure!(compacted.len() == 10, "compacted has {} records", compacted.len());
    let is_same = compacted.iter().zip(291..).all(|(record, number)| is_record(record, number, number % 10));
    ensure!(is_same, "compacted has changed");
    let committed: Vec<_> = node.kcat().consume("payments")?.iter().map(Record::text).collect();
    ensure!(committed == payments, "payments has {committed:?}");

    let shell = Shell::new(folder, node);
    shell.says("muster kv get app/colour", "green")?;
    shell.says("muster acl list", "payments")?;
    shell.says("muster image list", "notes")?;
    let login = "-X security.protocol=SASL_PLAINTEXT -X sasl.mechanism=SCRAM-SHA-256 -X sasl.username=shop";
    shell.says(&format!("kcat -b {} -L -m 60 {login} -X 'sasl.password=release fixture'", node.kafka), "payments")?;
    let guest =
        "muster run minimal -n --volume files:/files:ro --secret WORD=word -- sh -c 'echo $(cat /files/note), $WORD'";
    shell.says(guest, "on the volume, a secret")
}
