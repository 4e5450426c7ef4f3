//! Guests move with a kernel that the target does not have.

use anyhow::Result;
use testkit::{Cluster, Folder, guest_image, rounds};

use super::shell;
use crate::disks::LIMIT;
use crate::kernels::give_stock_kernel;
use crate::witness::{PATIENCE, isolated};

/// The target copies the kernel with which the guest has booted, and hands it on (incus#3818).
#[test]
#[ignore = "part of the vms suite"]
fn a_guest_keeps_the_kernel_of_its_first_host() {
    Folder::scenario("move-kernel", |folder| {
        let mut cluster = Cluster::prepare(folder, 3)?;
        give_stock_kernel(folder, &mut cluster.nodes[1])?;
        cluster.form()?;
        cluster.wait_ready(PATIENCE)?;
        let shell = shell(folder, &cluster).with_patience(LIMIT);
        shell.run(&format!(
            "muster image import box {}; muster volume create data --size 16M --node node2
             muster vm create web --image box -m 192 -v data:/data --wait -- sleep 999",
            guest_image::busybox(folder).display()
        ))?;
        let describe = r#"guest 'echo 3 >/proc/sys/vm/drop_caches; uname -r; cat /proc/sys/kernel/random/boot_id
            for disk in /sys/block/vd*; do [ $(cat $disk/ro) = 0 ] || md5sum /dev/${disk##*/}; done'"#;
        let before = shell.run(describe)?;
        for node in ["node1", "node3"] {
            shell.says(&format!("muster vm move web --to {node} --wait; {describe}"), &before)?;
        }
        // The next boot has the kernel of its own host.
        let kernel = before.lines().next().unwrap_or_default();
        shell.run("muster vm stop web; muster vm wait web --until stopped; muster vm start web; muster vm wait web")?;
        shell.says(&format!("test $(guest 'uname -r') != {kernel} && echo differs"), "differs")
    });
}

#[test]
#[ignore = "part of the vms suite"]
fn debian_moves_with_its_memory_and_reboots_on_the_new_host() -> Result<()> {
    let image = crate::systems::image("bookworm")?;
    isolated("move-debian", |folder| {
        let cluster = Cluster::start(folder, 2)?;
        let shell = shell(folder, &cluster).with_patience(3 * LIMIT);
        shell.run(&format!(
            "muster image import debian {}
             muster vm create web --image debian -m 2048 --keep-root --root-size 3G --egress none
             muster vm wait web --timeout-s 500",
            image.display()
        ))?;
        shell.soon_says("guest 'cloud-init status --wait'", "status: done")?;
        shell.run(
            "guest 'head -c 1M /dev/urandom >/noise; mount -o remount,size=1200M /dev/shm
                for n in $(seq 1000); do echo /noise; done | xargs cat >/dev/shm/noise; head -c 300M /dev/shm/noise >/noise'",
        )?;
        let on_disk = "guest 'sync; echo 3 >/proc/sys/vm/drop_caches; cksum /noise'";
        let in_memory = "guest 'cksum /dev/shm/noise; cat /proc/sys/kernel/random/boot_id'";
        let describe = format!("{on_disk}; {in_memory}");
        let before = shell.run(&describe)?;
        // After an even number of moves, the guest would be on its first host again.
        for _ in 0..rounds(1, 3)? | 1 {
            println!("{}", shell.run("muster vm move web --wait 2>&1 | tail -n 1")?.trim());
        }
        shell.says(&format!("field .last_move.stage; {describe}"), &format!("moved\n{before}"))?;

        shell.run("guest 'systemd-run --quiet --on-active=2 --timer-property=AccuracySec=1 reboot'")?;
        shell.soon_says("muster vm logs web | grep -c ' finished at ' | sed 's/$/ boots/'", "2 boots")?;
        shell.soon_says(on_disk, before.lines().next().unwrap_or_default())
    })
}
