//! What is deleted leaves the disks of all nodes within the time that the manual states.

use std::time::Duration;

use anyhow::ensure;
use testkit::{Cluster, Folder, Shell, Start, wait_until};

use crate::support::{PATIENCE, wait_tolerant};

const ERASED_WITHIN: Duration = Duration::from_secs(600);

#[test]
#[ignore = "part of the long suite"]
fn deleted_records_keys_and_secrets_are_in_no_file_after_ten_minutes() {
    Folder::scenario("erasure", |folder| {
        let mut cluster = Cluster::start(folder, 3)?;
        wait_tolerant(&cluster.nodes[0])?;
        let shell = Shell::new(folder, &cluster.nodes[0]).with(&format!("K='kcat -b {}'", cluster.nodes[0].kafka));
        shell.run(
            "muster topic create kept; head -c 9M /dev/urandom | base64 -w 999 | tee kept | $K -P -t kept
            muster topic create table --config cleanup.policy=compact --config max.compaction.lag.ms=1000
            muster topic create expiring --config retention.ms=5000; muster topic create deleted
            for topic in table expiring deleted; do echo customer:personal-$topic | $K -P -K: -t $topic; done
            muster kv put lasting yes; muster kv put customer personal-key; echo x | muster secret put password -",
        )?;
        let found = "{ grep -r -a -o 'personal-[a-z]*' node?/journal || true; }";
        shell.says(found, "personal-key")?;
        // A secret is sealed, so only the files that held it can be looked for.
        let old_files = shell.run("find node?/journal -name 'wal-*' -o -name 'checkpoint-0-*' | tr '\n' ' '")?;
        shell.run(
            "echo customer: | $K -P -Z -K: -t table; muster topic delete deleted
            muster kv delete customer; muster secret delete password",
        )?;
        cluster.nodes[2].kill()?;
        cluster.nodes[2].start(&Start::Up)?;
        wait_until(ERASED_WITHIN, "no file holds what was deleted", || {
            let left = shell.run(&format!("ls {old_files} 2> /dev/null | grep . || grep -r -l personal- node?/journal --include 'checkpoint-*' || {found}"))?;
            ensure!(left.is_empty(), "{left}");
            Ok(())
        })?;
        shell.fails("muster kv watch customer --from-revision 1", "is erased")?;
        for node in &mut cluster.nodes {
            node.kill()?;
            node.start(&Start::Up)?;
        }
        cluster.wait_ready(PATIENCE)?;
        shell.says("$K -C -q -e -t kept | cmp - kept; muster kv get lasting", "yes")
    });
}
