//! Root disks and volumes under real guests.

use std::io::Read;
use std::path::PathBuf;
use std::process::{Command, Stdio};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use testkit::{Cluster, Folder, Node, SmallDisk, Start, guest_image, muster_binary, run, wait_until};

/// A whole system may boot in it, emulated on a busy machine.
pub const LIMIT: Duration = Duration::from_secs(600);

/// Runs `muster WORDS`, followed by `-- sh -ec SCRIPT` if there is a script. Returns its output if it succeeds.
pub fn shell(node: &Node, words: &str, script: &str) -> Result<String> {
    let line = format!("{words} --api {}", node.api);
    let mut arguments: Vec<&str> = line.split(' ').collect();
    if !script.is_empty() {
        arguments.extend(["--", "sh", "-ec", script]);
    }
    let finished = run(muster_binary()?, &arguments, Stdio::null(), LIMIT)?;
    ensure!(finished.status.success(), "`muster {words}` {script}: {}: {}", finished.status, finished.text());
    Ok(String::from_utf8_lossy(&finished.stdout).trim().to_owned())
}

pub fn muster(node: &Node, words: &str) -> Result<String> {
    shell(node, words, "")
}

pub fn prints(node: &Node, vm: &str, script: &str, expected: &str) -> Result<()> {
    let printed = shell(node, &format!("vm exec {vm}"), script)?;
    ensure!(printed == expected, "`{script}` printed {printed:?} instead of {expected:?}");
    Ok(())
}

pub fn stop(node: &Node, vm: &str) -> Result<()> {
    muster(node, &format!("vm stop {vm}"))?;
    muster(node, &format!("vm wait {vm} --until stopped")).map(drop)
}

fn start(node: &Node, vm: &str) -> Result<String> {
    muster(node, &format!("vm start {vm}"))?;
    muster(node, &format!("vm wait {vm}"))
}

pub fn refused(outcome: Result<String>, why: &str) -> Result<()> {
    ensure!(outcome.as_ref().is_err_and(|error| error.to_string().contains(why)), "not {why:?}, but {outcome:?}");
    Ok(())
}

pub fn file_of(node: &Node, volume: &str) -> Result<PathBuf> {
    Ok(node.cli_json(&["volume", "inspect", volume])?["file"].as_str().context("it has no file")?.into())
}

/// The file system is sound without its journal, as it is only if it was frozen or unmounted.
pub fn ensure_clean(node: &Node, volume: &str) -> Result<()> {
    let checked = run("/sbin/e2fsck", &["-fn", &file_of(node, volume)?.to_string_lossy()], Stdio::null(), LIMIT)?;
    ensure!(checked.status.success() && !checked.text().contains("journal"), "{volume}: {}", checked.text());
    Ok(())
}

/// Stops `db` while commands keep arriving. None may run without the volume.
fn stop_among_commands(node: &Node) -> Result<()> {
    // After unmounting, the guest waits a moment for the client of this command.
    let mut lost = Command::new(muster_binary()?)
        .args(["--api", &node.api.to_string(), "exec", "db", "--", "sh", "-c", "echo; tail -f /dev/null"])
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .spawn()?;
    lost.stdout.as_mut().expect("it is piped").read_exact(&mut [0])?;
    lost.kill()?;
    lost.wait()?;
    let is_stopped = AtomicBool::new(false);
    let ask = || {
        while !is_stopped.load(Ordering::Relaxed) {
            let printed = shell(node, "vm exec db", "[ -e /data/file ] || echo unmounted").unwrap_or_default();
            ensure!(printed.is_empty(), "a command found the volume {printed}");
        }
        Ok(())
    };
    std::thread::scope(|scope| {
        let clients = [(); 4].map(|()| scope.spawn(ask));
        let stopped = stop(node, "db");
        is_stopped.store(true, Ordering::Relaxed);
        clients.into_iter().try_for_each(|client| client.join().expect("a client does not panic")).and(stopped)
    })
}

const IDLE: &str = "trap exit TERM; tail -f /dev/null & wait";

#[test]
#[ignore = "part of the vms suite"]
fn a_volume_is_copied_and_grown_under_its_writer() {
    Folder::scenario("volumes", |folder| {
        let cluster = Cluster::start(folder, 2)?;
        let node = &cluster.nodes[0];
        muster(node, &format!("image import box {}", guest_image::busybox(folder).display()))?;
        muster(node, "volume create data --size 64M --node node2")?;
        shell(node, "vm create db --image box --user app --volume data:/data --wait", IDLE)?;
        ensure!(node.cli_json(&["vm", "inspect", "db"])?["node"] == "node2");
        prints(node, "db", "ls -A /data; id -u; echo one >/data/file; touch /tmp/mark", "1000")?;

        // Nothing is synced: the snapshot has the file only if the guest was frozen.
        muster(node, "volume snapshot data first")?;
        muster(node, "volume grow data --size 20G")?;
        prints(node, "db", "echo two >/data/file; df -m /data | awk 'END { print ($2 > 19000) }'", "1")?;
        let churn = "while [ ! -e /tmp/end ]; do dd if=/dev/zero of=/data/churn bs=64k count=8 conv=fsync; done";
        std::thread::scope(|scope| {
            let writer = scope.spawn(|| shell(node, "vm exec db", churn));
            let cloned = prints(node, "db", "until [ -e /data/churn ]; do :; done", "")
                .and_then(|()| muster(node, "volume clone data busy"));
            prints(node, "db", "touch /tmp/end", "")?;
            cloned.and(writer.join().expect("the writer does not panic"))
        })?;
        ensure_clean(node, "busy")?;
        let used = node.cli_json(&["volume", "inspect", "busy"])?["used_mib"].as_u64();
        ensure!(used.is_some_and(|mib| mib < 512), "the clone is not sparse: {used:?} MiB");
        refused(muster(node, "volume restore data first"), "stop VM db first")?;

        stop_among_commands(node)?;
        ensure_clean(node, "data")?;
        std::fs::remove_file(file_of(node, "data")?)?;
        refused(start(node, "db"), "is missing")?;
        muster(node, "volume restore data first")?;
        // As many as a VM can have.
        let mut update = "vm update db --volume data:/data --volume busy:/busy:ro".to_owned();
        for number in 0..6 {
            muster(node, &format!("volume clone data c{number} --snapshot first"))?;
            update += &format!(" --volume c{number}:/c{number}");
        }
        muster(node, &update)?;
        start(node, "db")?;
        prints(node, "db", "cat /data/file /busy/file /c5/file; ls /tmp; ! touch /busy/new", "one\ntwo\none")?;
        prints(node, "db", "df -m /data | awk 'END { print ($2 > 19000) }'", "1")?;
        muster(node, "volume snapshot busy read-only")?;

        let file = file_of(node, "data")?;
        muster(node, "vm delete db")?;
        muster(node, "vm wait db --until gone")?;
        ensure!(file.exists(), "the volume went with its VM");
        muster(node, "volume delete data")?;
        ensure!(file.parent().is_some_and(|directory| !directory.exists()));
        Ok(())
    });
}

#[test]
#[ignore = "part of the vms suite"]
fn a_kept_root_survives_grows_and_is_throttled() {
    Folder::scenario("kept-root", |folder| {
        let cluster = Cluster::start(folder, 1)?;
        let (node, tree) = (&cluster.nodes[0], guest_image::busybox(folder));
        muster(node, &format!("image import box {}", tree.display()))?;
        std::fs::write(tree.join("new"), "")?;
        muster(node, &format!("image import newer {}", tree.display()))?;
        shell(node, "vm create pet --image box --keep-root --root-size 64M --wait", IDLE)?;
        prints(node, "pet", "echo kept >/file", "")?;
        refused(muster(node, "vm update pet --image newer"), "fits no other image")?;
        muster(node, "vm update pet --root-size 256M --io-rate 4M --wait")?;
        prints(node, "pet", "cat /file; df -m / | awk 'END { print ($2 > 200) }'", "kept\n1")?;
        let began = Instant::now();
        prints(node, "pet", "dd if=/dev/zero of=/large bs=256k count=96 oflag=direct", "")?;
        ensure!(began.elapsed() > Duration::from_secs(5), "24 MiB at 4 MiB/s took {:?}", began.elapsed());
        muster(node, "vm update pet --image newer --unset keep-root --wait")?;
        prints(node, "pet", "ls /new; ! ls /file", "/new")
    });
}

#[test]
#[ignore = "part of the vms suite, needs root"]
fn a_killed_node_and_a_full_disk_lose_nothing() {
    Folder::scenario("volume-faults", |folder| {
        let mut cluster = Cluster::start(folder, 1)?;
        let node = &mut cluster.nodes[0];
        let disk = SmallDisk::mount(&node.data_dir.join("volumes"), 256)?;
        // Large, so that copying it takes long enough to be interrupted.
        muster(node, "volume create data --size 100G")?;
        muster(node, "vm create db --volume data:/data --restart never --wait")?;
        prints(node, "db", "echo safe >/data/file", "")?;

        let file = file_of(node, "data")?;
        let _caller = node.cli_start("snapshot", &["volume", "snapshot", "data", "first"])?;
        wait_until(LIMIT, "the copy has begun", || {
            ensure!(std::fs::read_dir(file.with_file_name(""))?.count() > 2);
            Ok(())
        })?;
        node.kill()?;
        let unknown = disk.path().join("999999/disk");
        std::fs::create_dir(disk.path().join("999999"))?;
        std::fs::write(&unknown, "of a volume that the tables lack")?;
        node.start(&Start::Up)?;
        node.wait_ready(LIMIT)?;
        muster(node, "volume wait data")?;
        muster(node, "volume clone data copy --snapshot first")?;
        ensure_clean(node, "copy")?;
        ensure!(unknown.exists() && node.log().contains("no record of this volume"));

        disk.fill()?;
        refused(muster(node, "volume snapshot data second"), "disk is full")?;
        ensure!(shell(node, "vm exec db", "dd if=/dev/urandom of=/data/more bs=1M count=2 conv=fsync").is_err());
        wait_until(LIMIT, "the VM has ended and says why", || {
            let shown = muster(node, "vm inspect db")?;
            ensure!(shown.contains("host-disk-full"), "{shown}");
            Ok(())
        })?;
        refused(start(node, "db"), "disk is full")?;
        muster(node, "volume delete-snapshot data first")?;
        disk.free()?;
        muster(node, "vm update db --volume data:/data --volume copy:/copy")?;
        start(node, "db")?;
        prints(node, "db", "cat /data/file /copy/file", "safe\nsafe")
    });
}
