//! Live migration.

mod faults;
mod guests;
mod refusals;
mod reports;
mod story;
mod systems;

use anyhow::{Context, Result, ensure};
use testkit::{Cluster, Folder, Shell, guest_image, wait_until};

use crate::witness::{PATIENCE, Witness, console_ticks};

/// `guest SCRIPT` runs in the VM `web`, and `field FILTER` reads its description.
const HELPERS: &str = r#"guest() { muster vm exec web -- sh -c "$1" </dev/null; }
field() { muster vm inspect web -o json | jq -r "$1"; }"#;
/// Numbers lines in a file on the root disk and in one on the volume, without end.
const WRITER: &str =
    "guest '(n=0; while n=$((n+1)); do echo $n >>/numbers; echo $n >>/data/numbers; sync; done) >/dev/null 2>&1 &'";
/// Reads both files from their disks, and checks that no number is missing.
const READER: &str = r#"guest 'echo 3 >/proc/sys/vm/drop_caches; awk "\$1 != FNR { exit 1 }" /numbers /data/numbers && wc -l </data/numbers'"#;

fn shell(folder: &Folder, cluster: &Cluster) -> Shell {
    Shell::new(folder, &cluster.nodes[0]).with(HELPERS)
}

/// Starts the VM `web` on node2 with a kept root and a local volume, and has it write to both.
fn start_writer(folder: &Folder, cluster: &Cluster, witness: &Witness) -> Result<Shell> {
    let shell = shell(folder, cluster);
    shell.run(&format!("muster image import box {}", guest_image::busybox(folder).display()))?;
    shell.run("muster volume create data --size 64M --node node2")?;
    witness.create_vm(&cluster.nodes[0], "web", &["--image", "box", "--keep-root", "--volume", "data:/data"])?;
    shell.run(&format!("muster vm wait web; {WRITER}"))?;
    Ok(shell)
}

/// Begins a move that is slow enough to be disturbed, and waits until it copies the memory.
fn begin_slow_move(shell: &Shell, to: &str) -> Result<()> {
    shell
        .run(&format!("muster cluster configure --config vm.move.rate.bytes=4000000; muster vm move web --to {to}"))?;
    shell.soon_says("muster vm progress web --timeout-s 1 || true", "copying memory")
}

/// The guest runs in its first boot, has kept its connection to the witness, and has lost no line of its console.
fn ensure_undisturbed(cluster: &Cluster, witness: &Witness) -> Result<()> {
    let last = witness.wait_for_ticks("web", 3)?;
    let ticks = witness.ticks("web");
    let is_whole = ticks.iter().zip(1..).all(|(tick, counter)| (tick.epoch, tick.counter) == (ticks[0].epoch, counter));
    ensure!(is_whole, "it was interrupted: {ticks:?}");
    wait_until(PATIENCE, "the console has the last tick", || {
        let console = console_ticks(cluster.running().next().context("no node runs")?, "web")?;
        console.contains(&last).then_some(()).with_context(|| format!("{console:?}"))
    })
}

/// Exactly the node `host` has a hypervisor, the VM's directory and the volume's files.
fn ensure_only_on(cluster: &Cluster, shell: &Shell, host: &str) -> Result<()> {
    wait_until(PATIENCE, &format!("only {host} has the VM"), || {
        let running: Vec<_> =
            cluster.nodes.iter().filter(|it| !it.hypervisors().is_empty()).map(|it| &it.name).collect();
        ensure!(running == [host], "hypervisors run on {running:?}");
        let files = shell.run("ls -d node*/vms/*/ node*/volumes/*/ | cut -d/ -f1 | uniq -c | xargs")?;
        ensure!(files.trim() == format!("2 {host}"), "there are files on {files}");
        shell.says(
            "muster volume list -o json | jq -r '[.volumes[].node] | join(\" \")'; field .node",
            &format!("{host}\n{host}\n"),
        )
    })
}
