//! `run`, `vm exec`, `vm cp` and `vm console`, from a shell.

use std::io::{Read, Write};
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, ensure};
use serde_json::json;
use testkit::{Cluster, Folder, Node, Process, Signal, Start, guest_image, muster_binary, wait_until};

use crate::services::wait_vm;

const LIMIT: Duration = Duration::from_secs(300);

struct Shell<'a> {
    folder: &'a Path,
    api: String,
}

impl<'a> Shell<'a> {
    fn new(folder: &'a Folder, node: &Node) -> Self {
        // Scripts know it as ./busybox-root.
        let _ = guest_image::busybox(folder.path());
        Shell { folder: folder.path(), api: node.api.to_string() }
    }

    fn start(&self, script: &str) -> anyhow::Result<Process> {
        let binary = muster_binary()?;
        let path = format!("{}:{}", binary.parent().context("no folder")?.display(), std::env::var("PATH")?);
        let mut command = Command::new("bash");
        command.args(["-c", script]).env("PATH", path).env("MUSTER_API", &self.api).current_dir(self.folder);
        Process::start(&mut command, &format!("shell-{}", std::fs::read_dir(self.folder)?.count()), self.folder)
    }

    /// Returns once the script has printed `started`.
    fn background(&self, script: &str) -> anyhow::Result<Process> {
        let process = self.start(script)?;
        wait_until(LIMIT, script, || {
            ensure!(process.output().contains("started"), "{}", process.last_words());
            Ok(())
        })?;
        Ok(process)
    }

    fn check(&self, script: &str, code: i32, part: &str) -> anyhow::Result<()> {
        ends(self.start(script)?, code, part).with_context(|| script.to_owned())
    }

    fn eventually(&self, script: &str, part: &str) -> anyhow::Result<()> {
        wait_until(LIMIT, script, || self.check(script, 0, part))
    }
}

fn ends(mut process: Process, code: i32, part: &str) -> anyhow::Result<()> {
    let end = process.wait(LIMIT)?;
    ensure!(end.status.code() == Some(code) && end.text().contains(part), "{}: {}", end.status, end.text());
    Ok(())
}

#[test]
#[ignore = "part of the vms suite"]
fn exec_cp_and_console_work_through_another_node() {
    Folder::scenario("exec", |folder| {
        let cluster = Cluster::start(folder, 2)?;
        let shell = Shell::new(folder, &cluster.nodes[0]);
        let create = format!("muster vm create a --egress none --node {} --wait", cluster.nodes[1].name);
        for (script, code, part) in [
            (create.as_str(), 0, "Running"),
            ("muster vm exec a -- sh -c 'echo bad >&2; exit 7' >/dev/null", 7, "bad"),
            ("muster vm exec a -- nothing", 127, "cannot run nothing"),
            ("muster vm exec a -u ghost -- id", 126, "no user"),
            ("muster vm exec b -- id", 125, "no VM"),
            (
                "muster vm exec a -u nobody -w /tmp -e A=b -- sh -c 'echo $A $PWD $(id -u) >/dev/stdout'",
                0,
                "b /tmp 65534",
            ),
            ("echo x | muster vm exec a -t -- sh -c 'cat; stty size'", 0, "24 80\r\n"),
            ("muster vm exec a -- sh -c 'sleep 999 & echo left'", 0, "left"),
            ("muster vm exec a --timeout 1s -- sh -c 'trap \"\" TERM; sleep 999'", 124, "--timeout"),
            ("set -o pipefail; muster vm exec a -- yes | head -1", 141, "y"),
            ("muster vm exec a -o json -- echo hi", 0, r#""stdout":"hi\n""#),
            (
                "muster command start a --id t --tty -- sh -c 'read x; stty size' && muster command resize a t 5 9",
                0,
                "",
            ),
            ("muster command input a t --end", 0, ""),
            ("muster vm cp busybox-root a:/tmp && muster vm cp a:/tmp/busybox-root back", 0, ""),
            ("diff -r --no-dereference busybox-root back", 0, ""),
            ("muster vm cp a:/missing .", 1, "/missing: No such file"),
            ("muster vm cp busybox-root a:/no/where", 1, "No such file"),
            ("printf 'echo $((6*7))x\\n\\035' | script -qec 'muster vm console a' /dev/null >/dev/null", 0, ""),
        ] {
            shell.check(script, code, part)?;
        }
        shell.eventually("muster command output a t", "5 9")?;
        shell.eventually("muster vm console a", "42x")?;
        let answer =
            cluster.nodes[0].api().post("/v1/vms/a/exec", &json!({ "command": ["cat"], "stdin": "hi" }))?.ok()?;
        ensure!(answer["stdout"] == "hi" && answer["exit_code"] == 0, "{answer}");
        shell.check("muster vm exec a -- sh -c 'yes flood >/dev/console &'", 0, "")?;
        shell.eventually("muster vm logs a --tail 5", "flood")?;
        shell.check(
            "muster vm exec a -- echo alive && muster vm stop a && muster vm wait a --until stopped",
            0,
            "alive",
        )
    });
}

#[test]
#[ignore = "part of the vms suite"]
fn commands_outlast_the_daemon_and_the_clock_is_set() {
    Folder::scenario("outlast", |folder| {
        let mut cluster = Cluster::start(folder, 1)?;
        let node = &mut cluster.nodes[0];
        let shell = Shell::new(folder, node);
        shell.check("muster vm create a --egress none --wait && muster vm exec a -- date -s 2001-01-01", 0, "2001")?;
        let echo = shell.start(
            "touch got; until [ -e enough ]; do head -c 99999 /dev/urandom; done | tee sent | muster vm exec a -- cat >got \
             && cmp sent got",
        )?;
        let received = || std::fs::metadata(folder.path().join("got")).map_or(0, |file| file.len());
        for _ in 0..4 {
            let before = received();
            wait_until(LIMIT, "more is echoed", || {
                ensure!(received() > before + 1_000_000, "{}", echo.last_words());
                Ok(())
            })?;
            node.kill()?;
            node.start(&Start::Up)?;
        }
        std::fs::write(folder.path().join("enough"), "")?;
        ends(echo, 0, "")?;
        shell.check("a=$(date +%s); b=$(muster vm exec a -- date +%s); ((a - 2 <= b && b <= $(date +%s) + 2))", 0, "")
    });
}

#[test]
#[ignore = "part of the vms suite"]
fn an_exit_code_waits_for_the_daemon() {
    Folder::scenario("exit-code", |folder| {
        let mut cluster = Cluster::start(folder, 1)?;
        let node = &mut cluster.nodes[0];
        let (shell, port) = (Shell::new(folder, node), testkit::free_port()?);
        // The shell owns the connection, so that ends when the program does.
        let program = "nc -l -p 7 -e sh -c 'echo last words >&2; echo bye; exit 42'";
        shell.check(
            &format!("muster vm create a --egress none --restart never -p {port}:7 --wait -- {program}"),
            0,
            "",
        )?;
        node.kill()?;
        shell.eventually(&format!("cat </dev/tcp/127.0.0.1/{port}"), "bye")?;
        node.start(&Start::Up)?;
        wait_vm(node, "a", "has its exit code", |vm| vm["phase"] == "Failed" && vm["exit_code"] == 42)?;
        shell.eventually("muster vm logs a", "last words")
    });
}

/// The agent measures time in pings, so the test takes the daemon's place and sends those of ten minutes at once.
#[test]
#[ignore = "part of the vms suite"]
fn a_command_that_nobody_asks_about_is_killed() {
    Folder::scenario("abandoned", |folder| {
        let mut cluster = Cluster::start(folder, 1)?;
        let node = &mut cluster.nodes[0];
        let shell = Shell::new(folder, node);
        shell.check("muster vm create a --egress none --wait", 0, "")?;
        shell.check("for id in 1111 2222; do muster command start a --id $id -- sleep $id; done", 0, "")?;
        for _ in 0..2 {
            node.kill()?;
            ping_agent(node, 35)?;
            node.start(&Start::Up)?;
            shell.eventually("muster command signal a 2222 0", "")?;
        }
        shell.eventually("muster vm exec a -- ps >left && ! grep 'sleep 1111' left && cat left", "sleep 2222")?;
        shell.check("! muster command output a 1111", 0, "has expired")
    });
}

/// With garbage before each ping, which the agent must skip.
fn ping_agent(node: &Node, count: usize) -> anyhow::Result<()> {
    // Its pong has the same bytes.
    const PING: &[u8] = b"mag\x01\x05\0\0\0\xd1\x6d\x28\xdd\x01\x82\x01\x81\x07";
    let (directory, _) = node.hypervisors().pop().context("no VM runs")?;
    let mut port = UnixStream::connect(directory.join("agent.sock"))?;
    port.set_read_timeout(Some(LIMIT))?;
    port.write_all(&[b"mag\x01\xff\xff\xff\xffgarbage", PING].concat().repeat(count))?;
    let (mut heard, mut byte) = (Vec::new(), [0]);
    while heard.windows(PING.len()).filter(|frame| *frame == PING).count() < count {
        port.read_exact(&mut byte)?;
        heard.extend(byte);
    }
    Ok(())
}

#[test]
#[ignore = "part of the vms suite"]
fn run_leaves_nothing_behind() {
    Folder::scenario("run", |folder| {
        let cluster = Cluster::start(folder, 1)?;
        let shell = Shell::new(folder, &cluster.nodes[0]);
        let run = |rest: &str| format!("exec muster run ./busybox-root --egress none {rest}");
        let waits = "-- sh -c 'trap \"echo stopped; exit\" USR1; echo started; while :; do sleep 1; done'";
        shell.check(&run("-u app -- sh -c 'cat; id -G; exit 3' <<<in"), 3, "in\n1000 50\n")?;
        shell.check(&run(&format!("--timeout 3s --stop-signal USR1 {waits}")), 124, "stopped")?;
        shell.check(&run("-w /etc/passwd/x -- true"), 125, "working directory")?;
        let boost = "awk '$1 == \"boost\" { pages += $2 } END { print \"boost\", pages }' /proc/zoneinfo";
        let smallest = format!("muster run minimal -m 80 --egress none -- {boost}");
        shell.check(&format!("for boot in 1 2 3 4; do {smallest}; done | xargs"), 0, &["boost 0"; 4].join(" "))?;
        let interrupted = shell.background(&run(waits))?;
        interrupted.signal(Signal::Interrupt)?;
        ends(interrupted, 130, "")?;
        let nothing_left = "muster vm list >left && muster topic list >>left && ! grep run- left";
        shell.check(nothing_left, 0, "")?;
        shell.background(&run(waits))?.kill()?;
        shell.eventually(nothing_left, "")?;
        ensure!(cluster.nodes[0].hypervisors().is_empty(), "a hypervisor is left");
        Ok(())
    });
}

/// Debian with docker.io as the archive `$image`, from this machine's Debian source. It is built once.
const BUILD_DOCKER_IMAGE: &str = r#"
mirror=$(apt-get indextargets --format '$(REPO_URI)' 'Label: Debian' | sed -n 1p)
[ -e "$image" ] || { mmdebstrap --variant=essential --include=docker.io --dpkgopt=force-unsafe-io --format=tar \
    bookworm "$image.partial" "deb ${mirror:-http://deb.debian.org/debian} bookworm main" && mv "$image.partial" "$image"; }
"#;
const USE_DOCKER: &str = r#"
muster run "$image" -m 512 --egress none -- sh -ec '
    dockerd --log-level warn &
    until [ -S /run/docker.sock ]; do kill -0 $!; sleep 1; done
    tar -C /.muster -c bin | docker import - box
    echo $(docker info -f {{.Driver}}) $(docker run --rm --memory 64m box ip route)'
"#;

#[test]
#[ignore = "part of the vms suite"]
fn docker_works_inside() {
    Folder::scenario("docker", |folder| {
        let cluster = Cluster::start(folder, 1)?;
        let shell = Shell::new(folder, &cluster.nodes[0]);
        let image = format!("image='{}/docker.tar'", env!("CARGO_TARGET_TMPDIR"));
        shell.check(&format!("{image}{BUILD_DOCKER_IMAGE}"), 0, "")?;
        shell.check(&format!("{image}{USE_DOCKER}"), 0, "overlay2 default via 172.17.0.1")
    });
}
