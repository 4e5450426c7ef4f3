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

#[test]
#[ignore = "part of make test-vms"]
fn a_stock_kernel_works_and_missing_drivers_are_named() {
    Folder::scenario("stock-kernel", |folder| {
        script(folder, STOCK_KERNEL)?;
        let mut cluster = Cluster::prepare(folder, 1)?;
        let at = |name| folder.path().join(name).display().to_string();
        cluster.nodes[0].arguments.extend(["--kernel".to_owned(), at("vmlinuz")]);
        cluster.nodes[0].environment.push(("XDG_CACHE_HOME".into(), at("cache")));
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
            (
                "-name '*.ko*' -o -name modules.builtin -o -name 'config-*'",
                "(Failed): the guest did not boot: cannot connect",
            ),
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
#[ignore = "part of make test-vms"]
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
        shell(node, "vm create hog --restart never", &format!("{HOG} || exit 1"))?;
        refused(muster(node, "vm wait hog --until stopped"), "exited with code 1 after the guest ran out of memory")
    });
}
