//! Two copies of each image, whatever happens to nodes and files.

use std::time::Duration;

use anyhow::{Context, ensure};
use serde_json::{Value, json};
use testkit::{Cluster, Folder, Node, Start, guest_image, holds_for, wait_until};

use super::{PATIENCE, Shell, file};

/// The places in the cluster of the running nodes that have the file.
fn holders(cluster: &Cluster, image: &Value) -> Vec<usize> {
    let has =
        |at: &usize| cluster.nodes[*at].pid().is_some() && file(&cluster.nodes[*at], image).is_ok_and(|it| it.exists());
    (0..cluster.nodes.len()).filter(has).collect()
}

/// Waits until two running nodes have `app`, the first among them, and the cluster says so. Returns the other.
fn second_holder(cluster: &Cluster, shell: &Shell) -> anyhow::Result<usize> {
    wait_until(PATIENCE, "two nodes have the image", || {
        let image = shell.image("app")?;
        let [0, second] = holders(cluster, &image)[..] else { anyhow::bail!("{:?}", holders(cluster, &image)) };
        ensure!(image["nodes"] == json!(["node1", cluster.nodes[second].name]), "{image}");
        Ok(second)
    })
}

#[test]
#[ignore = "part of the vms suite"]
fn copies_are_replaced_when_nodes_die_or_leave() {
    Folder::scenario("image-repair", |folder| {
        let mut cluster = Cluster::start(folder, 4)?;
        let shell = Shell::new(folder, &cluster.nodes[0]);
        shell.run(&format!("muster image import app {}", guest_image::busybox(folder).display()))?;
        let image = shell.image("app")?;
        ensure!(holders(&cluster, &image).len() == 2, "the import returned before its second copy");

        std::fs::remove_file(file(&cluster.nodes[second_holder(&cluster, &shell)?], &image)?)?;
        let leaving = second_holder(&cluster, &shell)?;
        shell.run(&format!("muster node leave {}", cluster.nodes[leaving].name))?;
        cluster.nodes[leaving].wait_for_end(PATIENCE)?;
        ensure!(holders(&cluster, &image).len() == 2, "the node left before its image was copied");

        let dead = second_holder(&cluster, &shell)?;
        wait_until(PATIENCE, "a node may fail", || shell.says("muster status", "survives the loss"))?;
        cluster.nodes[dead].kill()?;
        wait_until(PATIENCE, "it is removed", || {
            shell.run(&format!("muster node remove {}", cluster.nodes[dead].name))
        })?;
        second_holder(&cluster, &shell).map(drop)
    });
}

#[test]
#[ignore = "part of the vms suite"]
fn a_damaged_file_is_replaced_although_nobody_reads_it() {
    Folder::scenario("image-scrub", |folder| {
        let cluster = Cluster::start(folder, 2)?;
        let shell = Shell::new(folder, &cluster.nodes[0]);
        shell.run("mkdir app; touch app/file; muster image import app app")?;
        let image = shell.image("app")?;
        let files = [file(&cluster.nodes[0], &image)?, file(&cluster.nodes[1], &image)?];
        let damage = |at: usize| format!("chmod u+w {0}; printf damage 1<> {0};", files[at].display());
        let sound = std::fs::read(&files[0])?;
        shell.run(&damage(0))?;
        wait_until(PATIENCE, "it is repaired", || {
            (std::fs::read(&files[0])? == sound).then_some(()).context("it is not")
        })?;

        shell.run(&(damage(0) + &damage(1)))?;
        for node in &cluster.nodes {
            wait_until(PATIENCE, "the loss is logged", || {
                node.log().find("an image cannot be repaired").context("it is not")
            })?;
        }
        ensure!(files.iter().all(|file| file.exists()), "a file was removed without a replacement");
        Ok(())
    });
}

/// A node that is alone cannot know what is needed: it may have missed an import.
#[test]
#[ignore = "part of the vms suite"]
fn files_are_removed_only_with_a_majority() {
    Folder::scenario("image-stale", |folder| {
        let mut cluster = Cluster::start(folder, 3)?;
        let shell = Shell::new(folder, &cluster.nodes[0]);
        shell.run("mkdir app; touch app/file; muster image import app app")?;
        let needed = file(&cluster.nodes[0], &shell.image("app")?)?;
        wait_until(PATIENCE, "all nodes vote", || shell.says("muster status", "survives the loss"))?;
        cluster.nodes.iter_mut().try_for_each(Node::kill)?;
        let unknown = needed.with_file_name("0".repeat(64));
        std::fs::write(&unknown, "content")?;
        cluster.nodes[0].start(&Start::Up)?;
        holds_for(Duration::from_secs(4), || unknown.exists().then_some(()).context("it was removed"))?;
        cluster.nodes[1].start(&Start::Up)?;
        wait_until(PATIENCE, "it is removed", || (!unknown.exists()).then_some(()).context("it is there"))?;
        ensure!(needed.exists(), "the file of an image was removed too");
        Ok(())
    });
}

#[test]
#[ignore = "part of the vms suite"]
fn a_vm_gets_a_sound_copy_and_keeps_it() {
    Folder::scenario("image-fetch", |folder| {
        let cluster = Cluster::start(folder, 3)?;
        let shell = Shell::new(folder, &cluster.nodes[0]);
        shell.run(&format!("muster image import app {}", guest_image::busybox(folder).display()))?;
        let (image, second) = (shell.image("app")?, second_holder(&cluster, &shell)?);
        // The node with the higher id is asked first.
        let (damaged, host) = (file(&cluster.nodes[second], &image)?, &cluster.nodes[3 - second]);
        shell.run(&format!("chmod u+w {0}; printf damage 1<> {0}", damaged.display()))?;
        shell.run(&format!("muster vm create web --image app --node {} --wait -- sleep 1000", host.name))?;
        let sound = std::fs::read(file(&cluster.nodes[0], &image)?)?;
        ensure!(std::fs::read(file(host, &image)?)? == sound, "the damage was copied");
        ensure!(std::fs::read(damaged).ok().is_none_or(|copy| copy == sound), "the damaged copy is kept");

        shell.says("muster image delete app", "its file is kept for 1 VM")?;
        let copies = || holders(&cluster, &image).len();
        holds_for(Duration::from_secs(3), || (copies() >= 2).then_some(()).context("the VM's file was removed"))?;
        shell.run("muster vm delete web")?;
        wait_until(PATIENCE, "the file is removed", || (copies() == 0).then_some(()).context("it is there"))
    });
}

#[test]
#[ignore = "part of the vms suite"]
fn a_vm_is_updated_and_fails_over_to_its_image() {
    Folder::scenario("image-failover", |folder| {
        let mut cluster = Cluster::start(folder, 3)?;
        let (shell, root) = (Shell::new(folder, &cluster.nodes[2]), guest_image::busybox(folder));
        let import = |version| {
            std::fs::write(root.join("version"), version)?;
            shell.run(&format!("muster image import app {}", root.display()))
        };
        let version = "muster vm exec web -- cat /version";
        import("first")?;
        shell.run("muster vm create web --image app --egress none --wait -- sleep 1000")?;
        import("second")?;
        shell.says(version, "first")?;
        shell.says(&format!("muster vm update web --image app --wait; {version}"), "second")?;
        shell.says("muster vm update web --image app", "has these settings already")?;

        let host = cluster.nodes.iter().position(|node| !node.hypervisors().is_empty()).context("it runs nowhere")?;
        let holders = shell.image("app")?["nodes"].as_array().cloned().unwrap_or_default();
        cluster.nodes[host].kill_machine()?;
        let survivor = &cluster.nodes[(host + 1) % 3];
        let vm = crate::failover::runs_elsewhere(survivor, "web", &cluster.nodes[host].name)?;
        ensure!(holders.contains(&vm["node"]) && vm["placement"].to_string().contains("has its image"), "{vm}");
        Shell::new(folder, survivor).says(version, "second")
    });
}
