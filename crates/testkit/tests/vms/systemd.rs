//! muster under systemd, with cgroup v2. The host is a Debian guest, so that any machine can run this and reboot it.
//! The steps are in systemd.sh; the unit is that of the packages, and its commands are taken from the manual.

use std::process::Stdio;
use std::time::Instant;

use anyhow::{Context, Result, ensure};
use testkit::{Node, muster_binary, run, wait_until};

use crate::disks::{LIMIT, muster, shell};
use crate::systems::with_debian;

const PACKAGED_UNIT: &str = include_str!("../../../../packaging/systemd/muster.service");
const VM_HOSTS: &str = include_str!("../../../../docs/operate/vm-hosts.md");
const STOCK_UNIT: &str = "[Service]
ExecStart=/usr/local/bin/muster node --config /etc/muster/node.toml
[Install]
WantedBy=multi-user.target
";

#[test]
#[ignore = "part of the vms suite"]
fn vms_are_limited_and_outlive_a_stock_unit() -> Result<()> {
    with_host("systemd-stock", STOCK_UNIT, |node| {
        step(node, "install_unit unit")?;
        step(node, "limited 'cgroup cpu io memory sandbox user'; limited_in_io; leaves_kvm_alone")?;
        step(node, "survives")?;
        reboot(node)?;
        step(node, "uninstall")
    })
}

#[test]
#[ignore = "part of the vms suite"]
fn vms_are_limited_and_outlive_the_packaged_unit() -> Result<()> {
    with_host("systemd-packaged", &PACKAGED_UNIT.replace("=/usr/bin/", "=/usr/local/bin/"), |node| {
        step(node, "useradd --system --home-dir /var/lib/muster --groups kvm muster")?;
        step(node, "install_unit unit")?;
        step(node, r#"same 'in force' "$(in_force)" 'io sandbox'; has_the_attributes_of_its_image"#)?;
        step(node, "survives")?;

        step(node, &block(VM_HOSTS, "enable-linger")?.replace("apt install", "dpkg -s"))?;
        step(node, "restart_vm; limited 'cgroup cpu io memory sandbox'")?;
        step(node, "survives")?;
        reboot(node)?;
        step(node, "limited 'cgroup cpu io memory sandbox'")
    })
}

/// Boots the host, with muster installed and `unit` in a file of that name.
fn with_host(name: &str, unit: &str, steps: impl FnOnce(&Node) -> Result<()>) -> Result<()> {
    with_debian(name, "bookworm", |folder, node| {
        let files = folder.path().join("files");
        std::fs::create_dir(&files)?;
        std::fs::write(files.join("steps"), include_str!("systemd.sh"))?;
        std::fs::write(files.join("unit"), unit)?;
        let [from, to] = [muster_binary()?, files.join("muster")].map(|path| path.display().to_string());
        ensure!(run("strip", &["-o", &to, &from], Stdio::null(), LIMIT)?.status.success(), "cannot strip {from}");
        muster(node, "vm create box --image debian -m 2048 --egress none --keep-root --stop-grace 200s")?;
        muster(node, "vm wait box --timeout-s 500")?;
        wait_until(LIMIT, "the agent answers", || shell(node, "vm exec box", "cloud-init status --wait"))?;
        muster(node, &format!("vm cp {}/. box:/root", files.display()))?;
        step(node, "mv muster /usr/local/bin; prepare")?;
        steps(node)
    })
}

/// The code block of a page that contains `part`, for root.
fn block(page: &str, part: &str) -> Result<String> {
    let block = page.split("```").skip(1).step_by(2).find(|block| block.contains(part));
    let (_language, text) = block.and_then(|block| block.split_once('\n')).with_context(|| format!("no {part}"))?;
    Ok(text.replace("sudo ", ""))
}

fn step(node: &Node, script: &str) -> Result<()> {
    let began = Instant::now();
    shell(node, "vm exec box", &format!(". /root/steps; {script}"))?;
    println!("{:.0?}: {}", began.elapsed(), script.trim());
    Ok(())
}

fn reboot(node: &Node) -> Result<()> {
    muster(node, "vm stop box")?;
    muster(node, "vm wait box --until stopped --timeout-s 500")?;
    muster(node, "vm start box")?;
    muster(node, "vm wait box --timeout-s 500")?;
    step(node, "was_stopped_gracefully")
}
