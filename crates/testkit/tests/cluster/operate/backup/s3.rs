//! A store in S3: moto on loopback, which checks signatures.

use anyhow::ensure;
use testkit::{Cluster, Folder, Node, Start, free_port, wait_until};

use super::{PASSPHRASE, json, shell};
use crate::stock_clients::client::installed;
use crate::support::PATIENCE;

#[test]
#[ignore = "part of the long suite"]
fn a_cluster_comes_back_from_s3() {
    Folder::scenario("backup-s3", |folder| {
        let (cluster, port, moto) = (Cluster::start(folder, 1)?, free_port()?, installed("s3")?);
        let flags = format!(
            r#"AT="--store s3://backups/a/b --endpoint http://127.0.0.1:{port} --passphrase-file passphrase"
            KEY="--access-key-id $(cat key-id) --secret-access-key-file key-secret"; S="$AT $KEY""#
        );
        let start = format!("AWS_EC2_METADATA_DISABLED=true exec {0}/bin/python {0}/server.py {port}", moto.display());
        let mut server = shell(folder, &cluster.nodes[0]).start("moto", &start)?;
        wait_until(5 * PATIENCE, "moto is ready", || {
            server.ensure_running()?;
            ensure!(server.output().contains("ready"), "{}", server.output());
            Ok(())
        })?;
        let old = shell(folder, &cluster.nodes[0]).with(&flags);
        old.run("muster access enable --trial; muster topic create orders --partitions 2; random orders 20")?;
        old.fails("muster backup create $AT", "needs `--access-key-id`")?;
        let mut said =
            old.run("! muster backup create $AT --access-key-id $(cat key-id) --secret-access-key-file key-id")?;
        ensure!(said.contains("SignatureDoesNotMatch"), "{said}");
        old.fails(&format!("muster backup create --store s3://missing --endpoint http://127.0.0.1:{port} $KEY --unencrypted-secrets"), "NoSuchBucket")?;
        said += &old.run(
            "muster backup schedule $S --every 1d --at 2100-01-01T00:00:00Z; muster backup create; random orders 1",
        )?;
        let second = json(&old, "muster backup create --keep 1")?;
        ensure!(second["backup"]["added_bytes"].as_u64().is_some_and(|bytes| bytes < 2 << 20), "{second}");
        ensure!(json(&old, "muster backup list")?["backups"].as_array().map(Vec::len) == Some(1));
        old.run("records orders > orders.before")?;

        let mut node = Node::new("new", folder.path())?;
        node.start(&Start::Up)?;
        node.wait_ready(PATIENCE)?;
        let new = shell(folder, &node).with(&flags);
        new.run("muster backup verify $S; muster backup restore latest $S; records orders | cmp - orders.before")?;

        // The server dies in the middle of a backup.
        old.run("random orders 100")?;
        let puts = |server: &testkit::Process| server.output().matches("PUT /backups/a/b/chunks").count();
        let before = puts(&server);
        let mut backup = old.start("backup", "muster backup create")?;
        wait_until(PATIENCE, "the backup writes", || {
            ensure!(puts(&server) > before);
            Ok(())
        })?;
        server.kill()?;
        let ended = backup.wait(2 * PATIENCE)?;
        ensure!(!ended.status.success() && ended.text().contains("s3://backups/a/b"), "{}", ended.text());
        said += &old.run("muster backup status; muster backup status -o json; muster audit; muster export")?;
        ensure!(said.contains("failed"), "{said}");
        said += &(ended.text() + &cluster.nodes[0].log() + &node.log());
        for secret in old.run("cat key-secret key-id")?.lines().chain([PASSPHRASE]) {
            ensure!(!said.contains(secret), "{secret} is shown");
        }
        Ok(())
    });
}
