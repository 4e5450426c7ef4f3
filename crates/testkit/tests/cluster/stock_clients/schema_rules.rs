//! The schema registry's verdicts, held against other implementations of the three formats.

use anyhow::ensure;
use serde_json::json;
use testkit::{Cluster, Folder, Process, wait_until};

use super::LIMIT;
use super::client::python;

#[test]
#[ignore = "part of the interop suite"]
fn other_implementations_agree_on_compatibility() {
    Folder::scenario("schema-rules", |folder| {
        let cluster = Cluster::start(folder, 1)?;
        let node = &cluster.nodes[0];
        wait_until(LIMIT, "the registry takes changes", || {
            node.api().put("/schema-registry/mode", &json!({ "mode": "READWRITE" }))?.ok()
        })?;
        let mut command = python("judge_compatibility.py")?;
        command.arg(node.api.to_string()).arg("1000");
        let mut judge = Process::start(&mut command, "judge", folder.path())?;
        ensure!(judge.wait(5 * LIMIT)?.status.success(), "{}", judge.last_words());
        println!("{}", judge.output());
        Ok(())
    });
}
