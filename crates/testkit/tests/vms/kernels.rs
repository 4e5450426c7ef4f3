//! Guest kernels other than the default one, and what guests say when they cannot go on.

use std::process::Stdio;

use anyhow::{Result, ensure};
use testkit::{Cluster, Folder, Start, guest_image, run};

use crate::disks::{LIMIT, muster, refused, shell};

/// Unpacks Debian's ordinary kernel, in which ext4 and all virtio drivers are modules, behind a link.
const STOCK_KERNEL: &str = r#"cd "$1"
apt-get download $(apt-cache depends linux-image-amd64 | awk '/Depends: linux-image/ { print $2 }')
dpkg-deb --extract linux-image-*.deb .
ln -s boot/vmlinuz-* vmlinuz"#;
const HOG: &str = r#"awk 'BEGIN { s = "x"; for (i = 0; i < 16; i++) s = s s; for (i = 0; ; i++) a[i] = s i }'"#;

fn script(folder: &Folder, text: &str) -> Result<()> {
    let done = run("sh", &["-ec", text, "sh", &folder.path().to_string_lossy()], Stdio::null(), LIMIT)?;
    ensure!(done.status.success(), "{}", done.text());
    Ok(())
}

/// Has a node that is not started yet boot its guests with [`STOCK_KERNEL`], which no other node can find.
pub fn give_stock_kernel(folder: &Folder, node: &mut testkit::Node) -> Result<()> {
    let at = |name| folder.path().join(name).display().to_string();
    node.arguments.extend(["--kernel".to_owned(), at("vmlinuz")]);
    node.environment.push(("XDG_CACHE_HOME".into(), at("cache")));
    script(folder, STOCK_KERNEL)
}

#[test]
#[ignore = "part of the vms suite"]
fn a_stock_kernel_works_and_missing_drivers_are_named() {
    Folder::scenario("stock-kernel", |folder| {
        let mut cluster = Cluster::prepare(folder, 1)?;
        give_stock_kernel(folder, &mut cluster.nodes[0])?;
        cluster.form()?;
        let node = &mut cluster.nodes[0];
        node.wait_ready(LIMIT)?;
        muster(node, &format!("image import box {}", guest_image::busybox(folder).display()))?;
        muster(node, "volume create data --size 64M")?;
        let write =
            |node: &testkit::Node| shell(node, "run box -v data:/data", "echo fine >/data/file; cat /data/file");
        ensure!(write(node)? == "fine");
        for (files, cause) in [
            ("-name 'ext4.ko*'", "(Failed): the guest kernel has no driver for ext4"),
            // Without these files, only the guest can tell what is built in.
            ("-name modules.builtin -o -name 'config-*'", "(Failed): the guest did not boot: cannot mount the disk"),
            ("-name '*.ko*'", "(Failed): the guest did not boot: cannot connect"),
        ] {
            node.stop()?;
            script(folder, &format!(r#"find "$1" -type f \( {files} \) -delete"#))?;
            node.start(&Start::Up)?;
            node.wait_ready(LIMIT)?;
            refused(write(node), cause)?;
        }
        Ok(())
    });
}

#[test]
#[ignore = "part of the vms suite"]
fn a_guest_has_x86_64_v2_and_tells_of_lacking_memory() {
    Folder::scenario("guest-limits", |folder| {
        let cluster = Cluster::start(folder, 1)?;
        let node = &cluster.nodes[0];
        shell(
            node,
            "run minimal",
            "for flag in cx16 lahf_lm popcnt pni ssse3 sse4_1 sse4_2; do grep -w $flag /proc/cpuinfo; done",
        )?;
        refused(shell(node, "run minimal", HOG), "ran out of memory")?;
        refused(shell(node, "run minimal --memory-mib 80", "cat /dev/zero >/tmp/all"), "memory")?;
        shell(node, "vm create hog --restart never", &format!("{HOG} || exit 1"))?;
        refused(muster(node, "vm wait hog --until stopped"), "exited with code 1 after the guest ran out of memory")
    });
}

#[test]
#[ignore = "part of the vms suite"]
fn a_system_without_a_boot_loader_fails() {
    Folder::scenario("no-boot-loader", |folder| {
        let cluster = Cluster::start(folder, 1)?;
        let node = &cluster.nodes[0];
        // Its boot sector hands control back to the firmware, with `int 0x18`.
        let mut disk = vec![0; 1 << 20];
        disk[..2].copy_from_slice(&[0xcd, 0x18]);
        disk[510..512].copy_from_slice(&[0x55, 0xaa]);
        let path = folder.path().join("blank.img");
        std::fs::write(&path, disk)?;
        muster(node, &format!("image import blank {}", path.display()))?;
        refused(muster(node, "vm create box --image blank --wait"), "no boot loader for BIOS")
    });
}

#[test]
#[ignore = "part of the vms suite"]
fn a_crash_shows_while_its_files_are_written_out() {
    Folder::scenario("slow-crash", |folder| {
        let cluster = Cluster::start(folder, 1)?;
        let node = &cluster.nodes[0];
        muster(node, "volume create data --size 64M")?;
        shell(node, "vm create web --volume data:/data --io-rate 1M --memory-mib 512 --wait", "sleep 1000")?;
        let crash = "dd if=/dev/zero of=/data/file bs=1M count=20; exit 3";
        refused(shell(node, "vm update web --wait", crash), "exited with code 3")
    });
}
