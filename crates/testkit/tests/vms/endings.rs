//! Every way in which a VM ends, with every kind of writable disk. No guest ever calls `sync`.

use std::fs;
use std::path::Path;
use std::process::Stdio;

use anyhow::{Context, Result, ensure};
use testkit::{Cluster, Folder, Node, Signal, Start, guest_image, run, wait_until};

use crate::disks::{LIMIT, ensure_clean, file_of, muster, prints, refused, shell};
use crate::systems::with_debian;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Ending {
    RunExits,
    RunFails,
    RunTimesOut,
    RunInterruptedTwice,
    RunTerminated,
    RunKilled,
    Exits,
    Unhealthy,
    Stop,
    StopWithoutGrace,
    StopWithSlowDisks,
    Update,
    Delete,
    DeleteWhileStopping,
    LeaseEnds,
    Absent,
    DrainAndStop,
    NodeInterrupted,
    NodeInterruptedTwice,
    DeleteAfterAdoption,
}

/// Each ending with the flags of its VM, and what the program does after it has written.
const ENDINGS: &[(Ending, &str, &str)] = &[
    (Ending::RunExits, "", "exit 0"),
    (Ending::RunFails, "", "exit 3"),
    (Ending::RunTimesOut, "--timeout 15s", STAY),
    (Ending::RunInterruptedTwice, "", "while :; do sleep 1 || :; done"),
    (Ending::RunTerminated, "", STAY),
    (Ending::RunKilled, "--stop-grace 1s", STAY),
    (Ending::Exits, "", "exit 0"),
    (Ending::Unhealthy, "--stop-grace 1s --health-cmd /check --health-interval 1s --health-timeout 60s", STAY),
    (Ending::Stop, "--stop-grace 1s", STAY),
    (Ending::StopWithoutGrace, "--stop-grace 0s", STAY),
    (Ending::StopWithSlowDisks, "--stop-grace 1s --io-rate 1M --memory-mib 512", STAY),
    (Ending::Update, "--stop-grace 1s", STAY),
    (Ending::Delete, "--stop-grace 1s", STAY),
    (Ending::DeleteWhileStopping, "--stop-grace 5s", STAY),
    (Ending::LeaseEnds, "--stop-grace 1s", STAY),
    (Ending::Absent, "--stop-grace 1s", STAY),
    (Ending::DrainAndStop, "--stop-grace 1s", STAY),
    (Ending::NodeInterrupted, "", STAY),
    (Ending::NodeInterruptedTwice, "", STAY),
    (Ending::DeleteAfterAdoption, "--stop-grace 1s", STAY),
];
const STAY: &str = "sleep 1000";
/// A new volume, and a clone that is mounted inside it. The third kind of disk is the kept root.
const VOLUMES: &[(&str, &str)] = &[("new", "/new"), ("clone", "/new/clone")];

impl Ending {
    fn is_run(self) -> bool {
        format!("{self:?}").starts_with("Run")
    }

    /// Whether the VM goes, and its kept root with it.
    fn deletes(self) -> bool {
        self.is_run() || format!("{self:?}").starts_with("Delete") || matches!(self, Ending::LeaseEnds | Ending::Absent)
    }

    /// The slow disks need far longer than the grace time for their share.
    fn bytes(self) -> usize {
        if self == Ending::StopWithSlowDisks { 6 << 20 } else { 200_000 }
    }
}

#[test]
#[ignore = "part of the vms suite"]
fn every_ending_keeps_what_was_written_to_every_disk() {
    Folder::scenario("endings", |folder| {
        let mut cluster = Cluster::start(folder, 2)?;
        let node = &mut cluster.nodes[0];
        let tree = guest_image::busybox(folder);
        fs::write(tree.join("check"), "#!/bin/sh\ntest ! -e /written\n")?;
        fs::set_permissions(tree.join("check"), std::os::unix::fs::PermissionsExt::from_mode(0o755))?;
        let data: Vec<u8> = (0..2u32 << 20).flat_map(u32::to_le_bytes).collect();
        fs::write(tree.join("data"), &data)?;
        muster(node, &format!("image import box {}", tree.display()))?;
        muster(node, "volume create new --size 64M --node node1")?;
        muster(node, "volume clone new clone")?;
        // The disks are read on this node, so a drain must not move them away with their guest.
        muster(node, "cluster configure --config vm.move.on.drain=false")?;
        let with_volumes = ENDINGS.iter().map(|row| (row, VOLUMES));
        let without = ENDINGS.iter().filter(|(ending, ..)| ROOT_ENDINGS.contains(ending)).map(|row| (row, &[][..]));
        for (&(ending, flags, then), volumes) in with_volumes.chain(without) {
            let paths: String = volumes.iter().map(|(_, path)| format!("{path} ")).collect();
            let script = format!(
                "trap '' TERM; trap 'echo interrupted' INT
                 for to in {paths}/; do dd if=/data of=$to/{ending:?} bs={} count=1; done
                 touch /written; echo written; {then}",
                ending.bytes()
            );
            let mounts: String = volumes.iter().map(|(name, path)| format!("--volume {name}:{path} ")).collect();
            let flags = format!("{mounts}--root-size 64M {flags}");
            let end = if ending.is_run() { end_run } else { end_service };
            end(node, ending, flags.trim(), &script)
                .and_then(|()| compare(node, ending, volumes, &data[..ending.bytes()]))
                .with_context(|| format!("{ending:?} with {volumes:?}"))?;
            println!("{ending:?} has lost nothing, with {} volumes", volumes.len());
        }
        Ok(())
    });
}

/// The endings in which only its kept root can make a node wait for a guest.
const ROOT_ENDINGS: [Ending; 4] =
    [Ending::StopWithoutGrace, Ending::StopWithSlowDisks, Ending::Update, Ending::NodeInterruptedTwice];

/// The endings of one whole system, in turn, each with its commands.
const SYSTEM_ENDINGS: &[(Ending, &str)] = &[
    (Ending::Stop, "vm stop vm;vm wait vm --until stopped --timeout-s 500;vm start vm"),
    (Ending::Update, "vm update vm --iops 100000"),
    (Ending::Delete, "vm delete vm;vm wait vm --until gone --timeout-s 500"),
];

#[test]
#[ignore = "part of the vms suite"]
fn a_whole_system_keeps_what_was_written() -> Result<()> {
    with_debian("system-endings", "trixie", |_, node| {
        muster(node, "volume create new --size 64M")?;
        muster(node, "vm create vm --image debian --keep-root --volume new:/new --egress none")?;
        let mut written = String::new();
        for &(ending, commands) in SYSTEM_ENDINGS {
            muster(node, "vm wait vm --timeout-s 500")?;
            wait_until(LIMIT, "the volume is mounted", || shell(node, "vm exec vm", "mountpoint /new"))?;
            prints(node, "vm", "touch /log /new/log; cat /log /new/log", &written.repeat(2))?;
            shell(node, "vm exec vm", &format!("printf {ending:?} | tee -a /log /new/log"))?;
            written += &format!("{ending:?}");
            for command in commands.split(';') {
                muster(node, command)?;
            }
            println!("{ending:?} is done");
        }
        let arguments = ["-R", "cat /log", &file_of(node, "new")?.display().to_string()];
        let found = run("/sbin/debugfs", &arguments, Stdio::null(), LIMIT)?;
        ensure!(found.stdout == written.as_bytes(), "{}", found.text());
        ensure_clean(node, "new")
    })
}

/// The endings that a command waits for.
const AWAITED_ENDINGS: [Ending; 5] =
    [Ending::RunInterruptedTwice, Ending::Stop, Ending::Update, Ending::Delete, Ending::Absent];
/// A program that halts its kernel, without syncing, when it is asked to end.
const HANG: &str = "trap 'halt -fn' INT TERM; echo written | tee /new/file; while :; do sleep 1 || :; done";
const NO_POWER_OFF: &str = "did not power off";

#[test]
#[ignore = "part of the vms suite"]
fn a_guest_that_fails_to_power_off_is_reported() {
    Folder::scenario("hung-endings", |folder| {
        let cluster = Cluster::start(folder, 1)?;
        let node = &cluster.nodes[0];
        muster(node, &format!("image import box {}", guest_image::busybox(folder).display()))?;
        // The node waits more than half a minute for each guest, so they all hang at the same time.
        std::thread::scope(|scope| {
            let end = |ending| end_hung(node, ending).with_context(|| format!("{ending:?}"));
            let threads = AWAITED_ENDINGS.map(|ending| scope.spawn(move || end(ending)));
            threads.into_iter().try_for_each(|thread| thread.join().expect("an ending does not panic"))
        })
    });
}

fn end_hung(node: &Node, ending: Ending) -> Result<()> {
    let name = format!("{ending:?}").to_lowercase();
    let flags = format!("--volume {name}:/new --root-size 64M --egress none");
    let console = || muster(node, &format!("vm logs {name}"));
    muster(node, &format!("volume create {name} --size 64M"))?;
    if ending.is_run() {
        let mut client = start_run(node, ending, &format!("--name {name} {flags}"), HANG)?;
        client.signal(Signal::Interrupt)?;
        wait_for_text("System halted", console)?;
        client.signal(Signal::Interrupt)?;
        let ended = client.wait(LIMIT)?;
        ensure!(
            ended.status.code() == Some(125) && ended.text().contains(NO_POWER_OFF),
            "{}: {}",
            ended.status,
            ended.text()
        );
    } else {
        shell(node, &format!("vm create {name} --image box --wait {flags}"), HANG)?;
        wait_for_text("written", console)?;
        if ending == Ending::Update {
            // The next start clears the reason on the volume.
            return refused(muster(node, &format!("vm update {name} --env A=b --wait")), NO_POWER_OFF);
        }
        let wait = if ending == Ending::Absent {
            let manifest = node.data_dir.with_file_name("absent.yaml");
            fs::write(&manifest, format!("vms: [{{name: {name}, state: absent}}]"))?;
            format!("apply --yes -f {}", manifest.display())
        } else {
            let (verb, until) = if ending.deletes() { ("delete", "gone") } else { ("stop", "stopped") };
            muster(node, &format!("vm {verb} {name}"))?;
            format!("vm wait {name} --until {until}")
        };
        refused(muster(node, &wait), NO_POWER_OFF)?;
    }
    let volume = muster(node, &format!("volume inspect {name}"))?;
    ensure!(volume.contains(NO_POWER_OFF), "{volume}");
    Ok(())
}

fn wait_for_text(text: &str, mut read: impl FnMut() -> Result<String>) -> Result<()> {
    wait_until(LIMIT, text, || {
        let seen = read()?;
        ensure!(seen.contains(text), "{seen}");
        Ok(())
    })
}

/// Starts `muster run`, and waits until its program has written.
fn start_run(node: &Node, ending: Ending, flags: &str, script: &str) -> Result<testkit::Process> {
    let line = format!("--api {} run box -n {flags} -- sh -ec", node.api);
    let mut command = std::process::Command::new(testkit::muster_binary()?);
    command.args(line.split(' ')).arg(script);
    let client = testkit::Process::start(&mut command, &format!("{ending:?}"), &node.data_dir.with_file_name(""))?;
    wait_for_text("written", || Ok(client.output()))?;
    Ok(client)
}

fn end_run(node: &mut Node, ending: Ending, flags: &str, script: &str) -> Result<()> {
    let mut client = start_run(node, ending, &format!("--name vm {flags}"), script)?;
    let code = match ending {
        Ending::RunFails => 3,
        Ending::RunTimesOut => 124,
        Ending::RunInterruptedTwice => {
            client.signal(Signal::Interrupt)?;
            wait_for_text("interrupted", || Ok(client.output()))?;
            client.signal(Signal::Interrupt).map(|()| 130)?
        }
        Ending::RunTerminated => client.signal(Signal::Terminate).map(|()| 143)?,
        Ending::RunKilled => return client.kill().and_then(|()| muster(node, "vm wait vm --until gone")).map(drop),
        _ => 0,
    };
    let ended = client.wait(LIMIT)?;
    ensure!(ended.status.code() == Some(code), "{}: {}", ended.status, ended.text());
    Ok(())
}

fn end_service(node: &mut Node, ending: Ending, flags: &str, script: &str) -> Result<()> {
    let lease = node.api().post("/v1/leases", &serde_json::json!({ "ttl_s": 600 }))?.ok()?["lease"].to_string();
    let owner = if ending == Ending::LeaseEnds { format!(" --owner {lease}") } else { String::new() };
    shell(node, &format!("vm create vm --image box --keep-root --restart never {flags}{owner}"), script)?;
    wait_for_text("written", || muster(node, "vm logs vm"))?;
    let commands = match ending {
        Ending::Exits | Ending::Unhealthy => String::new(),
        Ending::Update => return shell(node, "vm update vm", "true").and_then(|_| wait_for_end(node)),
        Ending::Delete => "vm delete vm".to_owned(),
        Ending::DeleteWhileStopping => "vm stop vm;vm delete vm".to_owned(),
        Ending::LeaseEnds => format!("lease revoke {lease}"),
        Ending::Absent => {
            let manifest = node.data_dir.with_file_name("absent.yaml");
            fs::write(&manifest, "vms: [{name: vm, state: absent}]")?;
            format!("apply --yes --allow-data-loss -f {}", manifest.display())
        }
        Ending::DrainAndStop => "node drain node1;vm stop vm;node resume node1".to_owned(),
        Ending::NodeInterrupted | Ending::NodeInterruptedTwice => {
            node.signal(Signal::Interrupt)?;
            if ending == Ending::NodeInterruptedTwice {
                wait_until(LIMIT, "the node is stopping", || muster(node, "vm list").err().context("it answers"))?;
                node.signal(Signal::Interrupt)?;
            }
            node.wait_for_end(LIMIT)?;
            ensure!(node.hypervisors().is_empty(), "the guest has outlived its node");
            restart(node).map(|()| String::new())?
        }
        Ending::DeleteAfterAdoption => node.kill().and_then(|()| restart(node)).map(|()| "vm delete vm".to_owned())?,
        _ => "vm stop vm".to_owned(),
    };
    for command in commands.split_terminator(';') {
        muster(node, command)?;
    }
    if ending.deletes() { muster(node, "vm wait vm --until gone").map(drop) } else { wait_for_end(node) }
}

fn restart(node: &mut Node) -> Result<()> {
    node.start(&Start::Up)?;
    node.wait_ready(LIMIT)
}

fn wait_for_end(node: &Node) -> Result<()> {
    wait_until(LIMIT, "the VM has ended", || {
        let vm = node.api().get("/v1/vms/vm")?.ok()?;
        ensure!(vm["phase"] == "Stopped" || vm["phase"] == "Failed", "{vm}");
        Ok(())
    })
}

/// Reads the disks from outside, and then deletes the VM if it is left.
fn compare(node: &Node, ending: Ending, volumes: &[(&str, &str)], expected: &[u8]) -> Result<()> {
    let holds = |disk: &Path, folder: &str| {
        let arguments = ["-R", &format!("cat {folder}/{ending:?}"), &disk.to_string_lossy()];
        let found = run("/sbin/debugfs", &arguments, Stdio::null(), LIMIT)?.stdout;
        ensure!(found == expected, "{} has other data: {} of {} bytes", disk.display(), found.len(), expected.len());
        Ok(())
    };
    for (volume, _) in volumes {
        holds(&file_of(node, volume)?, "")?;
        ensure_clean(node, volume)?;
    }
    if ending.deletes() {
        return Ok(());
    }
    let id = node.cli_json(&["vm", "inspect", "vm"])?["id"].to_string();
    let mut files = fs::read_dir(node.data_dir.join("vms").join(id))?.flatten();
    let root = files.find(|file| file.file_name().to_string_lossy().starts_with("kept-root-"));
    holds(&root.context("the VM has no kept root")?.path(), "/upper")?;
    muster(node, "vm delete vm")?;
    muster(node, "vm wait vm --until gone").map(drop)
}
