//! `muster doctor`.

use std::net::TcpListener;

use anyhow::{Context, ensure};
use serde_json::Value;
use testkit::{
    Cluster, Cuts, Folder, LoopDisk, Node, Shell, Signal, SmallDisk, Start, free_port, rerun_in_own_network, wait_until,
};

use crate::released::RELEASE_0_1;
use crate::support::PATIENCE;

/// Runs the doctor. Each of `expect` is `SEVERITY CHECK NODE: PART OF THE MESSAGE`, with `-` for no node.
fn check(shell: &Shell, arguments: &str, status: i32, expect: &[&str]) -> anyhow::Result<()> {
    let said = shell.run(&format!("muster doctor -o json {arguments} && echo 0 || echo $?"))?;
    let (answer, ended) = said.trim().rsplit_once('\n').context("no output")?;
    let answer: Value = serde_json::from_str(answer).with_context(|| said.clone())?;
    let mut found = Vec::new();
    for finding in answer["findings"].as_array().context("no findings")? {
        let text = |field: &str| finding[field].as_str().unwrap_or("-");
        ensure!((text("severity") == "ok") == finding["remedy"].is_null(), "{finding}");
        found.push((format!("{} {} {}", text("severity"), text("check"), text("node")), text("message")));
    }
    for (which, part) in expect.iter().map(|line| line.split_once(": ").unwrap_or((line, ""))) {
        let is_it = |(found, message): &(String, &str)| found.ends_with(which) && message.contains(part);
        ensure!(found.iter().any(is_it), "no `{which}: {part}` in {found:#?}");
    }
    ensure!(ended == status.to_string(), "it ended with {ended}: {found:#?}");
    Ok(())
}

fn soon(shell: &Shell, arguments: &str, status: i32, expect: &[&str]) -> anyhow::Result<()> {
    wait_until(2 * PATIENCE, "the doctor finds it", || check(shell, arguments, status, expect))
}

fn flags(node: &Node) -> String {
    let Node { data_dir, kafka, api, peer, .. } = node;
    format!("--data-dir {} --kafka-listen {kafka} --api-listen {api} --peer-listen {peer}", data_dir.display())
}

#[test]
fn a_host_is_checked_without_a_node() {
    Folder::scenario("doctor-host", |folder| {
        let node = Node::new("node1", folder.path())?;
        let (shell, flags) = (Shell::new(folder, &node), flags(&node));
        let all =
            ["ok ports -: is free", "clock -", "disk -", "disk-sync -: a sync takes", "ok qemu -", "kvm -", "memory -"];
        check(&shell, &flags, 0, &all)?;
        ensure!(!node.data_dir.exists() && !shell.run("ls -a")?.contains(".muster"), "it left something behind");

        let poor = shell.with("ulimit -n 512; PATH=/nowhere");
        let lacks = ["warning open-files -: only 512", "warning qemu -: QEMU is not installed"];
        check(&poor, &flags, 0, &lacks)?;
        check(&poor, &format!("{flags} --strict"), 1, &lacks)?;

        let _taken = TcpListener::bind(node.kafka)?;
        std::fs::write(&node.data_dir, "a file")?;
        let config = format!("--config {}", node.write_config("")?.display());
        let taken = format!("error ports -: (pid {})", std::process::id());
        check(&shell, &config, 1, &[&taken, "error disk-sync -: cannot write to"])?;
        shell.fails(&format!("muster doctor {config}"), "what to do: stop it, or set kafka_listen to another port")?;
        shell.says(
            "muster doctor muster1_cut || echo status $?",
            "incomplete or mistyped; copy all of it again\nstatus 2",
        )?;
        shell.says("muster doctor || echo status $?", "or name another with --api\nstatus 1")
    });
}

#[test]
fn a_token_is_checked_and_not_spent() {
    Folder::scenario("doctor-token", |folder| {
        let mut cluster = Cluster::start(folder, 1)?;
        let (shell, token) = (Shell::new(folder, &cluster.nodes[0]), cluster.token(1)?);
        let arguments = format!("{token} {}", flags(cluster.add()?));
        soon(&shell, &arguments, 0, &["ok peers -: answers", "ok token -: is valid", "ok clock-skew -"])?;
        ensure!(cluster.nodes[0].members()?.len() == 1, "the check has joined");

        cluster.nodes[1].start(&Start::Join(token))?;
        cluster.wait_ready(PATIENCE)?;
        soon(&shell, &arguments, 1, &["error token -: was used already", "ok ports -: used by this host's node"])?;
        cluster.nodes[0].kill()?;
        check(&shell, &arguments, 1, &["error peers -: cannot be asked"])
    });
}

#[test]
fn every_node_is_checked_from_every_other() -> anyhow::Result<()> {
    if rerun_in_own_network()? {
        return Ok(());
    }
    Folder::scenario("doctor-cluster", |folder| {
        let mut cluster = Cluster::prepare(folder, 3)?;
        cluster.nodes[1].arguments = vec!["--kafka-advertise".into(), format!("127.0.0.1:{}", free_port()?)];
        cluster.form()?;
        cluster.wait_ready(PATIENCE)?;
        let shell = Shell::new(folder, &cluster.nodes[0]);
        let advertised = "warning ports node2: cannot be reached from node1, node3";
        soon(&shell, "", 0, &["ok peers node3: from 2 nodes", "disk-sync node3", "ok qemu node2", advertised])?;

        // The node that is asked reaches both.
        let cuts = Cuts::none()?;
        cuts.between(&cluster.nodes[1], &cluster.nodes[2])?;
        let cut =
            ["error peers node2: reached from node3:", "error peers node3: reached from node2:", "ok peers node1"];
        soon(&shell, "", 1, &cut)?;

        cluster.nodes[1].kill()?;
        cluster.nodes[2].signal(Signal::Stop)?;
        let silent = ["error node node2: does not answer", "error node node3: last heard", "disk-sync node1"];
        soon(&shell, "", 1, &silent)?;

        // Nothing listens on the default ports of this network.
        let alone = shell.with("unset MUSTER_API");
        alone.says("muster doctor", "only this host is checked")?;
        alone.run(&format!("ln -s {} muster-data", cluster.nodes[1].data_dir.display()))?;
        check(&alone, "", 1, &["error node -: holds a node that does not answer"])
    });
    Ok(())
}

#[test]
#[ignore = "part of the long suite, needs root"]
fn disks_that_are_full_or_hang_are_errors() {
    Folder::scenario("doctor-disks", |folder| {
        let mut node = Node::new("node1", folder.path())?;
        let shell = Shell::new(folder, &node);
        let small = SmallDisk::mount(&folder.path().join("small"), 200)?;
        node.data_dir = small.path().join("data");
        check(&shell, &flags(&node), 0, &["warning disk -: is in memory"])?;
        small.fill()?;
        check(&shell, &flags(&node), 1, &["error disk -: the log needs 128 MiB", "error disk-sync -"])?;

        let disk = LoopDisk::mount(&folder.path().join("loop"), 512)?;
        node.data_dir = disk.path().join("data");
        node.start(&Start::Up)?;
        node.wait_ready(PATIENCE)?;
        let frozen = disk.freeze()?;
        let found = check(&shell, "", 1, &["error disk-sync node1: did not answer within"]);
        frozen.thaw()?;
        found.and(soon(&shell, "", 0, &["disk-sync node1: a sync takes"]))?;
        node.kill()
    });
}

#[test]
#[ignore = "part of the long suite, needs ../shared/released"]
fn nodes_of_the_release_are_named_and_left_alone() {
    Folder::scenario("doctor-mixed", |folder| {
        let mut cluster = Cluster::prepare(folder, 2)?;
        cluster.nodes[0].program = Some(RELEASE_0_1.unpack(folder)?);
        cluster.form()?;
        cluster.wait_ready(PATIENCE)?;
        let shell = Shell::new(folder, &cluster.nodes[1]);
        let older = ["warning node node1: older release", "ok peers node1", "ok peers node2", "disk-sync node2"];
        soon(&shell, "", 0, &older)?;
        for verb in ["top", "ps", "tree", "debug bundle"] {
            shell.soon_says(&format!("muster {verb}"), "node1: it does not support this: it runs an older release")?;
        }
        for verb in ["top", "doctor"] {
            shell.fails(&format!("muster --api {} {verb}", cluster.nodes[0].api), "older release")?;
        }
        let token = cluster.token(1)?;
        let arguments = format!("{token} {}", flags(cluster.add()?));
        soon(&shell, &arguments, 0, &["warning token -: older release", "ok token -: is valid"])?;
        cluster.nodes[2].start(&Start::Join(token))?;
        cluster.wait_ready(PATIENCE)?;
        let violations = cluster.nodes[0].api().text("/metrics")?.body;
        ensure!(violations.contains("muster_peer_violations_total 0"), "{violations}");
        Ok(())
    });
}
