//! Tests on real nodes. The examples of the guide are run by `manual::unchanged_peer_test_is_partitioned_and_healed`.

use std::fs;
use std::os::unix::fs::chown;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};

use anyhow::{Context, ensure};
use rustix::process::{Pid, Signal, geteuid, kill_process, kill_process_group};
use serde_json::{Value, json};
use testkit::{Api, Folder, Process, copy_muster_binary, muster_binary, rerun_in_own_network, wait_until};

use super::nodes::{LIMIT, Nodes, at_home, beam, finish, succeed};

const NOBODY: u32 = 65_534;

pub fn script(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("clients/beam").join(name)
}

/// Who is connected to whom, such as `a:b b:a c:`.
pub fn links(status: &Value) -> String {
    let letters = |value: &Value| value.to_string().replace(|c: char| !c.is_alphabetic(), "");
    let nodes = status["nodes"].as_array().into_iter().flatten();
    Vec::from_iter(nodes.map(|node| format!("{}:{}", letters(&node["name"]), letters(&node["connected"])))).join(" ")
}

fn files_in(folder: &Path) -> anyhow::Result<Vec<String>> {
    let mut names =
        Vec::from_iter(fs::read_dir(folder)?.flatten().map(|entry| entry.file_name().display().to_string()));
    names.sort();
    Ok(names)
}

fn ensure_no_process_in(folder: &Path) -> anyhow::Result<()> {
    let folder = folder.canonicalize()?;
    for process in fs::read_dir("/proc")?.flatten().map(|entry| entry.path()) {
        let is_here = fs::read_link(process.join("cwd")).is_ok_and(|cwd| cwd == folder);
        ensure!(!is_here, "{process:?} is left: {:?}", fs::read_to_string(process.join("comm")));
    }
    Ok(())
}

#[test]
#[ignore = "part of the long suite"]
fn real_nodes_start_100_times_of_100() {
    Folder::scenario("beam-starts", |folder| {
        let home = folder.path();
        for round in 1..=100 {
            let started = succeed(&mut beam(home, &["cluster", "start", "--size", "3", "-o", "json"])?);
            succeed(&mut beam(home, &["cluster", "stop"])?)?;
            let status = serde_json::from_str(&started.with_context(|| format!("start {round}"))?)?;
            ensure!(links(&status) == "a:bc b:ac c:ab", "start {round}: {status}");
        }
        ensure!(files_in(&home.join("muster-beam/cluster"))? == ["a.log", "b.log", "c.log", "network.log"]);
        wait_until(LIMIT, "all processes have ended", || ensure_no_process_in(home))
    });
}

/// Without root, and without a home directory.
#[test]
fn libcluster_epmd_strategy_forms_a_cluster() {
    Folder::scenario("beam-libcluster", |folder| {
        // The originals may be where only root can go.
        let (original, muster) = (muster_binary()?.canonicalize()?, folder.path().join("muster"));
        if fs::hard_link(&original, &muster).is_err() {
            copy_muster_binary(&muster)?;
        }
        let mut command = at_home(&muster, folder.path());
        command.args(["beam", "test", "--", "elixir", "-e", &fs::read_to_string(script("epmd_strategy.exs"))?]);
        if geteuid().is_root() {
            chown(folder, Some(NOBODY), Some(NOBODY))?;
            command.uid(NOBODY).gid(NOBODY);
        }
        let printed = succeed(command.env("HOME", folder.path().join("missing/home")))?;
        ensure!(printed.contains("formed again"), "{printed}");
        ensure_no_process_in(folder.path())
    });
}

#[test]
fn nodes_as_of_local_cluster_are_delayed_and_cut() -> anyhow::Result<()> {
    // The boot server has a fixed port.
    if rerun_in_own_network()? {
        return Ok(());
    }
    Folder::scenario("beam-faults", |folder| {
        succeed(beam(folder.path(), &["test", "elixir"])?.arg(script("faults.exs")))?;
        for (log, line) in [("output.log", "all faults seen"), ("network.log", "closed by the partition")] {
            let text = fs::read_to_string(folder.path().join("muster-beam/test-1").join(log))?;
            ensure!(text.contains(line), "{log}: {text}");
        }
        Ok(())
    });
    Ok(())
}

#[test]
fn only_logs_are_left_however_a_test_ends() {
    let test = r#"erl -detached -name a@127.0.0.1 -eval 'file:write_file("up", "")'; echo $PPID; read line; exit 7"#;
    for (end, code) in
        [("itself", Some(7)), ("ctrl-c", Some(130)), ("guard", None), ("group", None), ("lab", Some(125))]
    {
        Folder::scenario(&format!("beam-ended-by-{end}"), |folder| {
            let home = folder.path();
            let (input, keyboard) = std::io::pipe()?;
            let mut command = beam(home, &["test", "--", "sh", "-c", test])?;
            let mut muster = Process::start_with_input(command.process_group(0), input.into(), "test", home)?;
            wait_until(LIMIT, "the node is up", || Ok(fs::remove_file(home.join("up"))?))?;
            let lab = wait_until(LIMIT, "the lab is named", || {
                Pid::from_raw(muster.output().trim().parse()?).context("no pid")
            })?;
            let guard = Pid::from_raw(muster.pid().try_into()?).context("no pid")?;
            match end {
                "itself" => drop(keyboard),
                "ctrl-c" => kill_process_group(guard, Signal::INT)?,
                "guard" => kill_process(guard, Signal::KILL)?,
                "group" => kill_process_group(guard, Signal::KILL)?,
                _ => kill_process(lab, Signal::KILL)?,
            }
            let finished = muster.wait(LIMIT)?;
            ensure!(finished.status.code() == code, "{}: {}", finished.status, finished.text());
            wait_until(LIMIT, "all processes have ended", || ensure_no_process_in(home))?;
            ensure!(files_in(home)? == ["muster-beam", "test.err", "test.out"]);
            ensure!(files_in(&home.join("muster-beam/test-1"))? == ["network.log", "output.log"]);
            Ok(())
        });
    }
}

#[test]
fn a_cluster_is_controlled_and_mistakes_are_refused() {
    Folder::scenario("beam-cluster", |folder| {
        let home = &folder.path().join("my project");
        let mut nodes = Nodes::start(home, &["--elixir", "1", "--app", "runtime_tools"])?;
        let seen =
            nodes.eval("c", "{lists:sort(nodes()), [is_pid(whereis(S)) || S <- [elixir_sup, runtime_tools_sup]]}")?;
        ensure!(seen == "{['a@127.0.0.1','b@127.0.0.1'],[true,true]}", "{seen}");
        let first = nodes.pid("a")?;
        for (line, expect) in [
            ("partition a,b c", "a:b b:a c:"),
            ("cluster restart a", "a:b b:a c:"),
            ("heal", "a:bc b:ac c:ab"),
            ("cluster kill b", "a:c c:a"),
        ] {
            nodes.control(line)?;
            wait_until(LIMIT, line, || {
                let links = links(&nodes.control("cluster status")?);
                ensure!(links == expect, "{links}");
                Ok(())
            })?;
        }
        ensure!(nodes.pid("a")? != first);
        ensure_mistakes_are_refused(home)?;

        let status = nodes.control("cluster status")?;
        let url = status["environment"]["MUSTER_BEAM_URL"].as_str().context("no URL")?;
        let (address, secret) = url.trim_start_matches("http://").split_once('/').context("no path")?;
        let api = Api::at(address.parse()?);
        ensure!(api.post("/stop", &json!({}))?.status == 404);
        ensure!(api.post(&format!("/{secret}/delay"), &json!({ "ms": 5 }))?.status == 400);

        nodes.process.kill()?;
        wait_until(LIMIT, "all processes have ended", || ensure_no_process_in(home))?;
        ensure!(!Path::new(&nodes.cookie_file).exists());
        Ok(())
    });
}

fn ensure_mistakes_are_refused(home: &Path) -> anyhow::Result<()> {
    for (line, code, message) in [
        ("partition a,b", 2, "at least two groups"),
        ("partition a x", 1, "the nodes are a, b, c"),
        ("delay 200", 2, "with its unit"),
        ("delay 2h", 2, "longest delay"),
        ("cluster kill x", 1, "there is no node"),
        ("cluster start", 1, "already runs"),
        ("cluster start --size 0", 2, "--size"),
        ("cluster start --elixir 4", 2, "more than --size"),
        ("cluster start --dir other --size 1 --app shop", 1, "cannot start application shop"),
        ("heal --dir other", 1, "no cluster runs"),
        ("test -- no-such-program", 125, "on the PATH"),
        ("test --dir /dev/null -- true", 125, "--dir"),
    ] {
        let finished = finish(beam(home, &[])?.args(line.split(' ')))?;
        ensure!(
            finished.status.code() == Some(code) && finished.text().contains(message),
            "{line}: {}",
            finished.text()
        );
    }
    Ok(())
}
