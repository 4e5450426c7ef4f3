//! Debian systems with their own boot loader, kernel and cloud-init.

use std::path::PathBuf;
use std::process::Stdio;

use anyhow::{Result, ensure};
use testkit::{Cluster, Folder, Node, run, wait_until};

use crate::disks::{LIMIT, ensure_clean, muster, prints, shell, stop};
use crate::witness::isolated;

/// Has each key that would replace the same key of vendor data.
const USER_DATA: &str = "#cloud-config
bootcmd: ['echo boot >>/steps']
write_files: [{path: /steps, content: \"file\\n\", append: true}]
runcmd: ['echo run >>/steps', 'echo mounted >/data/file']
";

/// In place of the agent: noise, frames that are too long or damaged, pongs that nobody asked for, and half a frame.
const GARBAGE: &str = r"systemctl stop muster-agent
{
    head -c 2M /dev/urandom
    for _ in {1..500}; do
        printf 'mag\x01\xff\xff\xff\xffsum.mag\x01\x01\0\0\0sum.x'
        printf 'mag\x01\x05\0\0\0\xd1\x6d\x28\xdd\x01\x82\x01\x81\x07'
    done
    printf 'mag\x01\0\0\x01\0sum.'
} >/dev/virtio-ports/org.muster.agent
systemctl start muster-agent
echo garbage was sent >/dev/console
";

/// Builds the image once; it is kept in the target directory.
pub fn image(suite: &str) -> Result<PathBuf> {
    let cache = testkit::target_directory()?.join("system-image").join(suite);
    let script = concat!(env!("CARGO_MANIFEST_DIR"), "/../../scripts/system-image");
    let built = run(script, &[suite, &cache.to_string_lossy()], Stdio::null(), 3 * LIMIT)?;
    ensure!(built.status.success(), "{}", built.text());
    Ok(cache.join("system.qcow2"))
}

/// Runs the current test in a network of its own, with a node that has the image `debian`.
pub fn with_debian(name: &str, suite: &str, body: impl FnOnce(&Folder, &Node) -> Result<()>) -> Result<()> {
    let image = image(suite)?;
    isolated(name, |folder| {
        let cluster = Cluster::start(folder, 1)?;
        muster(&cluster.nodes[0], &format!("image import debian {}", image.display()))?;
        body(folder, &cluster.nodes[0])
    })
}

#[test]
#[ignore = "part of the vms suite"]
fn debian_12_boots_reboots_and_powers_off() -> Result<()> {
    boots_reboots_and_powers_off("bookworm")
}

/// Its cloud-init has the renamed services that current Ubuntu releases have too.
#[test]
#[ignore = "part of the vms suite"]
fn debian_13_boots_reboots_and_powers_off() -> Result<()> {
    boots_reboots_and_powers_off("trixie")
}

fn boots_reboots_and_powers_off(suite: &str) -> Result<()> {
    with_debian(suite, suite, |folder, node| {
        let user_data = folder.path().join("user-data");
        std::fs::write(&user_data, USER_DATA)?;
        muster(node, "volume create data --size 64M")?;
        let settings = "--image debian --keep-root --root-size 3G --volume data:/data --egress none --stop-grace 100s";
        muster(node, &format!("vm create box {settings} --cloud-init {}", user_data.display()))?;
        println!("{}", muster(node, "vm wait box --timeout-s 500")?);
        let boot_id = || shell(node, "vm exec box", "cat /proc/sys/kernel/random/boot_id");
        let first = wait_until(LIMIT, "the agent answers", boot_id)?;
        prints(node, "box", "cloud-init status --wait | tail -n 1", "status: done")?;
        prints(
            node,
            "box",
            "hostname; hostname -I; cat /steps /data/file",
            "box\n10.0.2.15 \nboot\nfile\nrun\nmounted",
        )?;
        prints(node, "box", "df -m / | awk 'END { print ($2 > 2800) }'", "1")?;
        muster(node, "volume clone data live")?;
        ensure_clean(node, "live")?;
        prints(node, "box", "cloud-id; ls /etc/netplan", "nocloud\n50-cloud-init.yaml")?;
        survives_garbage(node)?;

        // The agent on the root disk is not the one that runs after the next boot.
        prints(node, "box", "cd /usr/local/sbin; rm muster-agent; cp /bin/false muster-agent", "")?;
        prints(node, "box", "systemd-run --quiet --on-active=2 --timer-property=AccuracySec=1 reboot", "")?;
        let mut console = node.cli_start("console", &["vm", "logs", "box", "-f"])?;
        wait_until(LIMIT, "it has booted again", || {
            console.ensure_running()?;
            ensure!(console.output().matches(" finished at ").count() > 1 && boot_id()? != first);
            Ok(())
        })?;
        prints(node, "box", "cat /steps /data/file", "boot\nfile\nrun\nboot\nmounted")?;
        ensure!(node.cli_json(&["vm", "inspect", "box"])?["incarnation"] == 1);

        stop(node, "box")?;
        ensure_clean(node, "data")?;
        wait_until(LIMIT / 20, "it has powered off by itself", || {
            ensure!(console.output().contains("reboot: Power down"));
            Ok(())
        })
    })
}

fn survives_garbage(node: &Node) -> Result<()> {
    shell(
        node,
        "vm exec box",
        &format!(
            "cat >/garbage <<'END'\n{GARBAGE}END\nsystemd-run --on-active=3 --timer-property=AccuracySec=1 bash -e /garbage"
        ),
    )?;
    wait_until(LIMIT, "the guest has sent its garbage", || {
        ensure!(muster(node, "vm logs box --tail 50")?.contains("garbage was sent"));
        Ok(())
    })?;
    wait_until(LIMIT, "the agent answers again", || prints(node, "box", "cat /data/file", "mounted"))
}
