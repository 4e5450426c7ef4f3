//! The log is written through io_uring where that works, and by threads where it does not.

use anyhow::{Context, ensure};
use testkit::{Cluster, Folder, Shell, Start};

use crate::support::PATIENCE;

#[test]
fn single_records_survive_a_kill_with_the_ring_and_without() {
    Folder::scenario("io-uring", |folder| {
        let mut cluster = Cluster::start(folder, 1)?;
        let node = &mut cluster.nodes[0];
        let shell = Shell::new(folder, node).with(&format!("K='kcat -b {} -t single'", node.kafka));
        shell.run("muster topic create single")?;
        for is_on in [true, false] {
            shell.run("seq 200 | tee -a sent | $K -P -X batch.num.messages=1 -X max.in.flight=1")?;
            let pid = node.pid().context("it runs")?;
            let used = shell.run(&format!("grep -h -s '^CqTail:.*[1-9]' /proc/{pid}/fdinfo/* || true"))?;
            let is_refused = node.process()?.output().contains("io_uring is not available");
            ensure!(
                used.is_empty() == (!is_on || is_refused),
                "on: {is_on}, refused: {is_refused}, completions: {used}"
            );
            node.kill()?;
            node.arguments = vec!["--io-uring=false".into()];
            node.start(&Start::Up)?;
            node.wait_ready(PATIENCE)?;
            shell.run("$K -C -q -e | cmp - sent")?;
        }
        Ok(())
    });
}
