//! Paths as images, uploads, and a disk that is too small for them.

use anyhow::{Context, ensure};
use serde_json::json;
use testkit::{Cluster, Folder, SmallDisk, Start};

use super::{PATIENCE, Shell, wait_unfinished};

#[test]
#[ignore = "part of the vms suite"]
fn a_path_is_imported_again_only_if_it_has_changed() {
    Folder::scenario("image-path", |folder| {
        let cluster = Cluster::start(folder, 1)?;
        let (node, shell) = (&cluster.nodes[0], Shell::new(folder, &cluster.nodes[0]));
        shell.run("mkdir app; echo 1 > app/version")?;
        shell.fails("muster vm create a --image app", "there is no image \"app\"; available: minimal")?;
        shell.fails("muster vm create a --image ./apq", "cannot read ./apq")?;
        shell.fails("muster image import minimal app", "built-in")?;
        // They fit nowhere, so nothing boots.
        shell.run("for vm in a b; do muster vm create $vm --image ./app --memory-mib 9000000; done")?;
        let vm = node.cli_json(&["vm", "inspect", "a"])?;
        let name = vm["image"].as_str().context("no image")?;
        let state = || anyhow::Ok((shell.image(name)?["vms"].clone(), node.log().matches("image imported").count()));
        ensure!(state()? == (json!(["a", "b"]), 1), "{:?}", state());
        shell.run("echo 22 > app/version; muster vm update b --image ./app")?;
        ensure!(state()? == (json!(["b"]), 2), "{:?}", state());

        let answer = node.api().post("/v1/images", &json!({ "name": "x", "path": folder.path().join("app") }))?;
        ensure!(format!("{:?}", answer.ok()).contains("a node does not read paths"));
        Ok(())
    });
}

#[test]
#[ignore = "part of the vms suite, needs root"]
fn imports_that_are_too_large_leave_the_node_unharmed() {
    Folder::scenario("image-full", |folder| {
        let disk = SmallDisk::mount(&folder.path().join("small"), 400)?;
        let mut cluster = Cluster::prepare(folder, 1)?;
        cluster.nodes[0].data_dir = disk.path().join("data");
        cluster.form()?;
        let shell = Shell::new(folder, &cluster.nodes[0]);
        let node = &mut cluster.nodes[0];
        shell.fails("yes | muster image import endless -", "disk is too full")?;
        shell.fails("yes | head -c 500M | zstd -1 | muster image import large -", "disk is too full")?;
        shell.run("head -c 100M /dev/zero | gzip > zeros; for _ in $(seq 20); do cat zeros; done > bomb; truncate -s 65G huge")?;
        shell.fails("muster image import bomb bomb", "more than 100 times its size")?;
        shell.fails("muster image import huge huge", "larger than 64 GiB")?;
        wait_unfinished(node, 0)?;
        shell.says("muster kv put key value; tar -c zeros | muster image import small -", "is imported")?;

        shell.run("muster image upload cut AAAA")?;
        wait_unfinished(node, 1)?;
        node.kill()?;
        node.start(&Start::Up)?;
        node.wait_ready(PATIENCE)?;
        shell.fails("muster image upload cut AAAA --offset 3", "has no upload")?;
        wait_unfinished(node, 0)
    });
}
