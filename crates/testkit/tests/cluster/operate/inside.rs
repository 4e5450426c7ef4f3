//! `muster top`, `ps` and `tree`.

use std::io::Write;
use std::process::{Command, Stdio};

use anyhow::{Context, ensure};
use serde_json::{Value, json};
use testkit::{Cluster, Folder, Node, Process, Shell, Signal, Start, guest_image, muster_binary, wait_until};

use crate::support::{PATIENCE, wait_voters};

/// Waits until `muster LINE` lists a process that `wanted` accepts.
fn wait_listed(node: &Node, line: &str, wanted: impl Fn(&Value) -> bool) -> anyhow::Result<Value> {
    wait_until(3 * PATIENCE, line, || {
        let answer = node.cli_json(&line.split(' ').collect::<Vec<_>>())?;
        let found = answer["processes"].as_array().context("no processes")?.iter().any(&wanted);
        ensure!(found, "{answer}");
        Ok(answer)
    })
}

fn above(value: &Value, least: f64) -> bool {
    value.as_f64().is_some_and(|value| value > least)
}

#[test]
#[ignore = "part of the long suite"]
fn load_queues_restarts_and_silent_nodes_are_shown() {
    Folder::scenario("inside", |folder| {
        let mut cluster = Cluster::start(folder, 3)?;
        let shell = Shell::new(folder, &cluster.nodes[0]);
        shell.run("muster topic create orders --partitions 1 --replication-factor 3")?;
        wait_voters(&cluster.nodes[0], "orders", 3)?;
        load_is_traced_to_its_client(&cluster.nodes[0], &shell)?;

        cluster.nodes[2].signal(Signal::Stop)?;
        let said = shell.run("muster top & muster ps --kind peer & muster tree --kind peer; wait")?;
        ensure!(said.matches("No answer from:").count() == 3, "{said}");
        let reasons =
            said.lines().filter(|line| line.starts_with("  node3: ") && line.contains("node1 last heard from it"));
        ensure!(reasons.count() == 3, "{said}");

        cluster.nodes[2].kill()?;
        cluster.nodes[2].start(&Start::Up)?;
        wait_listed(&cluster.nodes[0], "top --by restarts --node node1 --kind peer node3 --window-ms 100", |it| {
            it["state"] == "connected" && above(&it["restarts"], 0.0) && it["cause"].is_string()
        })?;
        shell.soon_says("muster tree node3 --node node1 | grep restarts", "last cause: ")
    });
}

fn load_is_traced_to_its_client(node: &Node, shell: &Shell) -> anyhow::Result<()> {
    let kcat = format!("kcat -b {} -t orders -X client.id", node.kafka);
    // It ends with the shell.
    let lines = "while kill -0 $$; do seq 20000; sleep 0.1; done";
    let mut producer =
        shell.start("producer", &format!("mkfifo lines; {lines} >lines & exec {kcat}=till -P <lines"))?;
    let mut consumer = shell.start("consumer", &format!("exec {kcat}=reader -C -o end >/dev/null"))?;
    let is = |it: &Value, client: &str| it["name"].as_str().is_some_and(|name| name.starts_with(client));
    wait_listed(node, "top --kind connection --by traffic -n 2", |it| {
        is(it, "till@127.0.0.1:")
            && above(&it["bytes_in_per_second"], 10_000.0)
            && it["detail"] == "last request Produce"
    })?;
    let all = wait_listed(node, "ps", |it| {
        (&it["node"], &it["name"]) == (&json!("node3"), &json!("orders/0"))
            && above(&it["bytes_in_per_second"], 10_000.0)
    })?;
    for (kind, figure) in [("thread", "cpu_percent"), ("task", "cpu_percent"), ("peer", "bytes_out_per_second")] {
        wait_listed(node, &format!("top --kind {kind} -n 1 --window-ms 300"), |it| above(&it[figure], 0.0))?;
    }
    let own = &all["nodes"][0];
    ensure!(above(&own["memory_bytes"], 1e6) && above(&own["cpu_percent"], 0.0) && own["replicas"] == 3, "{own}");
    producer.kill()?;
    // Its fetch now waits for records.
    wait_listed(node, "ps reader", |it| it["queue"] == 1)?;
    consumer.kill()?;
    shell.soon_says("muster ps --kind connection", "no processes match")
}

#[test]
fn top_refreshes_in_a_terminal_and_outlives_its_node() {
    Folder::scenario("top", |folder| {
        let mut cluster = Cluster::start(folder, 1)?;
        let (node, shell) = (&mut cluster.nodes[0], Shell::new(folder, &Node::new("unused", folder.path())?));
        let shell = shell.with(&format!("export MUSTER_API={}", node.api));
        shell.fails("muster top --node node9", "there is no node with the name or id")?;
        shell.fails("muster top --by colour", "possible values: load, cpu")?;
        shell.fails("muster top --window-ms 1h", "must be at most 10000")?;
        shell.fails("muster top --window-ms 5s --deadline 2s", "must end before the deadline")?;

        let (screen, mut keyboard) = std::io::pipe()?;
        let top = format!("{} --api {} top --kind replica --window-ms 100", muster_binary()?.display(), node.api);
        let line = format!("stty rows 20 cols 120; {top}; echo status $?; stty -a");
        let mut script = Command::new("script");
        script
            .args(["--quiet", "--flush", "--command", &line, "/dev/null"])
            .env("TERM", "xterm")
            .env("SHELL", "/bin/sh");
        let mut terminal = Process::start_with_input(&mut script, Stdio::from(screen), "terminal", folder.path())?;
        let shows = |text: &str| {
            wait_until(PATIENCE, text, || {
                ensure!(terminal.output().contains(text), "{}", terminal.output());
                Ok(())
            })
        };
        shows("by load; q quits")?;
        shell.run("muster topic create later")?;
        shows("later/0")?;
        keyboard.write_all(b"m")?;
        shows("by memory; q quits")?;
        node.kill()?;
        shows("not up to date: ")?;
        keyboard.write_all(b"q")?;
        let said = terminal.wait(PATIENCE)?.text();
        let (_, after) = said.split_once("\x1b[?1049l").context("the screen was not restored")?;
        ensure!(after.contains("status 0") && after.contains(" icanon") && after.contains(" echo "), "{after}");
        Ok(())
    });
}

#[test]
#[ignore = "part of the long suite"]
fn a_vm_shows_its_use_and_why_it_restarted() {
    Folder::scenario("inside-vm", |folder| {
        let cluster = Cluster::start(folder, 1)?;
        let shell = Shell::new(folder, &cluster.nodes[0]);
        shell.run(&format!("muster image import busybox {}", guest_image::busybox(folder).display()))?;
        let program = "sh -c '[ -e /again ] || { touch /again; sync; exit 7; }; while :; do :; done'";
        let settings = "--image busybox --keep-root --root-size 64M --egress none --restart always";
        shell.run(&format!("muster vm create job {settings} -- {program}"))?;
        shell.soon_says("muster tree job", "restarts 1")?;
        wait_listed(&cluster.nodes[0], "top --kind vm", |it| {
            let ended = it["cause"].as_str().is_some_and(|cause| cause.contains('7'));
            ended && it["state"] == "running" && above(&it["cpu_percent"], 1.0) && above(&it["memory_bytes"], 1e7)
        })?;
        shell.run("muster vm delete job").map(drop)
    });
}
