//! A node whose log lacks confirmed writes does not start, and says what to do.

use anyhow::ensure;
use testkit::{Cluster, Folder, Shell, Start};

use crate::support::PATIENCE;

#[test]
fn a_log_that_is_gone_empty_or_older_is_refused_until_it_is_recovered() {
    Folder::scenario("lost-files", |folder| {
        let mut cluster = Cluster::start(folder, 1)?;
        let node = &mut cluster.nodes[0];
        let shell = Shell::new(folder, node).with(&format!("D={}", node.data_dir.display()));
        shell.run("muster kv put early yes; cp -r $D/journal older; muster kv put late yes; muster kv put last yes")?;
        node.stop()?;
        for loss in [
            "(cd older; find . -name 'wal-*' -exec cp {} $D/journal/{} ';')",
            "find $D/journal -name 'wal-*' -exec truncate -s 0 {} +",
            "find $D/journal -name 'wal-*' -delete -o -name 'end-*' -delete",
            "rm -r $D/journal; cp -r older $D/journal",
        ] {
            shell.run(loss)?;
            let ended = node.start_again(&Start::Up)?;
            let said = ended.text();
            ensure!(!ended.status.success() && said.contains("muster node remove"), "after `{loss}`: {said}");
            ensure!(!said.contains("task given up"), "{said}");
            shell.fails("muster log inspect $D", "damaged")?;
        }
        shell.says("muster recover --data-dir $D --yes", "a recovery goes on without them")?;
        node.start(&Start::Up)?;
        node.wait_ready(PATIENCE)?;
        shell.says("! muster kv get late && muster kv get early", "yes")
    });
}

#[test]
fn an_older_journal_is_refused_after_a_crash_too() {
    Folder::scenario("lost-files-crash", |folder| {
        let mut cluster = Cluster::start(folder, 1)?;
        let node = &mut cluster.nodes[0];
        let shell = Shell::new(folder, node).with(&format!("D={}", node.data_dir.display()));
        shell.run("cp -r $D/journal older; muster kv put late yes; muster kv put last yes; cp $D/cluster record")?;
        shell.soon_says("muster kv put last yes; cmp -s $D/cluster record || echo noted", "noted")?;
        node.kill()?;
        shell.run("rm -r $D/journal; cp -r older $D/journal")?;
        shell.fails("muster log inspect $D", "damaged")?;
        shell.run("rm $D/journal/end-*")?;
        shell.fails("muster log inspect $D", "damaged")?;
        let ended = node.start_again(&Start::Up)?;
        ensure!(!ended.status.success() && ended.text().contains("muster node remove"), "{}", ended.text());
        Ok(())
    });
}

#[test]
#[ignore = "needs root"]
fn a_recovery_by_root_leaves_the_files_to_their_owner() {
    Folder::scenario("recover-owner", |folder| {
        let mut cluster = Cluster::start(folder, 1)?;
        let node = &mut cluster.nodes[0];
        node.stop()?;
        let shell = Shell::new(folder, node).with(&format!("D={}", node.data_dir.display()));
        shell.run(
            "rm $D/lock $D/reserve; chown -R 4711:4712 $D; muster recover --data-dir $D --yes; test -d $D/journal-1",
        )?;
        let foreign = shell.run("find $D ! -uid 4711 -o ! -gid 4712")?;
        ensure!(foreign.is_empty(), "{foreign}");
        Ok(())
    });
}
