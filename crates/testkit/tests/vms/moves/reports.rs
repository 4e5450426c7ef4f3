//! What users of other systems have reported about live migration.

use anyhow::{Result, ensure};
use testkit::Cluster;

use super::{READER, begin_slow_move, ensure_only_on, ensure_undisturbed, shell, start_writer};
use crate::witness::{isolated, scenario};

#[test]
#[ignore = "part of the vms suite"]
fn disks_stay_sparse_and_changeable_and_a_reboot_ends_a_move() -> Result<()> {
    scenario("move-disks", |folder, witness| {
        let cluster = Cluster::start(folder, 3)?;
        let shell = start_writer(folder, &cluster, witness)?;
        let used_mib = |node: &str| -> Result<u64> {
            Ok(shell.run(&format!("du -cm {node}/vms {node}/volumes | tail -n 1 | cut -f 1"))?.trim().parse()?)
        };
        // The volume has another size than at the start of the guest (linstor-proxmox#54).
        shell.run("muster volume snapshot data small; muster volume grow data --size 256M; muster volume wait data")?;
        let before = used_mib("node2")?;

        // The guest goes back at once (incus#3487), and its holes stay holes (kubevirt#12876).
        shell.run("for node in node3 node2 node3; do muster vm move web --to $node --wait; done")?;
        ensure_only_on(&cluster, &shell, "node3")?;
        ensure_undisturbed(&cluster, witness)?;
        let after = used_mib("node3")?;
        ensure!(after < before + 64, "the disks took {before} MiB, and now take {after} MiB");

        // The new host can grow the volume (kubevirt#17872), and take snapshots of it (OpenNebula/one#5922).
        shell.run("muster volume grow data --size 512M; muster volume snapshot data big; muster volume wait data")?;
        shell.says("guest 'df -m /data' | awk 'END { if ($2 > 400) print \"has grown\" }'", "has grown")?;

        // The guest reboots in the middle of a move (cloud-hypervisor#8835).
        let written: u64 = shell.run(READER)?.trim().parse()?;
        shell.run("guest sync")?;
        begin_slow_move(&shell, "node1")?;
        shell.run("guest '(sleep 1; reboot -f) >/dev/null 2>&1 &'")?;
        shell.soon_says("field '[.last_move.stage, .incarnation, .phase] | join(\" \")'", "aborted 2 Running")?;
        ensure_only_on(&cluster, &shell, "node3")?;
        let kept: u64 = shell.run("guest 'wc -l </data/numbers'")?.trim().parse()?;
        ensure!(kept >= written, "{kept} of {written} lines are left");
        // Its network works after a move and a reboot (kubevirt#16696).
        witness.wait_for_ticks("web", 3).map(drop)
    })
}

/// Prints what a move must not change.
const DESCRIBE: &str = "echo 3 >/proc/sys/vm/drop_caches
    md5sum $(grep ' /fixed ' /proc/mounts | cut -d ' ' -f 1) /run/secrets/token
    cat /proc/sys/kernel/random/boot_id /sys/class/net/eth0/address /etc/resolv.conf
    hostname";

#[test]
#[ignore = "part of the vms suite"]
fn two_guests_swap_hosts_with_their_clocks_secrets_checks_and_metrics() -> Result<()> {
    isolated("move-swap", |folder| {
        let cluster = Cluster::start(folder, 3)?;
        let shell = shell(folder, &cluster).with(
            r#"free_mib() { muster vm explain web -o json | jq --arg it $1 '.nodes[] | select(.node == $it).free_mib'; }
               measured() { curl -s $1/metrics | grep '^muster_vm_memory_bytes' | cut -d '"' -f 2 | xargs; }"#,
        );
        std::fs::write(folder.path().join("describe"), DESCRIBE)?;
        // A single failed check would restart `web` (kubevirt#17235), and its volume is read-only (kubevirt#3920).
        shell.run(
            "echo old | muster secret put token -
             muster volume create fixed --size 16M --node node2; muster volume create data --size 16M --node node3
             muster vm create peer -m 160 -v data:/data -- nc -ll -p 7 -e cat
             muster vm create web -v fixed:/fixed:ro --secret token --file describe:/describe \
                 --health-cmd 'test ! -e /tmp/sick' --health-interval 500ms --health-retries 1 --health-timeout 20s \
                 --stop-grace 1s -- sleep 999
             muster vm wait peer; muster vm wait web --until healthy",
        )?;
        let described = shell.run("guest 'sh -e /describe'")?;
        let free = shell.run("free_mib node2; free_mib node3")?;
        // The target finds a secret of another length than the guest has (kubevirt#2521).
        shell.run("echo much longer | muster secret put token -")?;

        // The clock is as wrong as after a long pause, and is right for the first command (kubevirt#3667).
        shell.run(
            "guest 'date -s @1000000000'
             muster vm move peer --to node2 --wait & muster vm move web --to node3 --wait; wait $!",
        )?;
        let times = shell.run("date +%s; guest 'date +%s'; date +%s")?;
        let times = times.lines().map(str::parse).collect::<Result<Vec<u64>, _>>()?;
        ensure!((times[0] - 1..=times[2] + 1).contains(&times[1]), "host, guest and host say {times:?}");
        shell.says("guest 'sh -e /describe'", &described)?;

        // The guest gets its address again (kubevirt#18621), and reaches the other one (harvester#1944).
        shell.says("guest 'udhcpc -nqf -s /bin/true'", "lease of 10.0.2.15 obtained from 10.0.2.2")?;
        shell.soon_says("guest 'echo echoed | nc -w 5 peer.muster 7'", "echoed")?;

        // Each host counts and measures only the guest that it has now (harvester#2026).
        shell.says("free_mib node3; free_mib node2", &free)?;
        let [node2, node3] = [1, 2].map(|place| &cluster.nodes[place].api);
        shell.soon_says(&format!("echo \"$(measured {node2}) and $(measured {node3}).\""), "peer and web.")?;
        shell.soon_says("muster vm metrics web -o json | jq 'any(.samples[]; .memory_bytes > 0)'", "true")?;

        // The check has not ended the guest, and still can. The next start gets the new secret.
        shell.says("field '[.node, .incarnation, .health] | join(\" \")'", "node3 1 healthy")?;
        shell.run("guest 'touch /tmp/sick' || true")?;
        shell.soon_says("field '[.node, .incarnation, .health] | join(\" \")'", "node3 2 healthy")?;
        shell.says("guest 'cat /run/secrets/token'", "much longer")
    })
}

/// The target must not give the guest a set-up of its own making (kubevirt#6598).
#[test]
#[ignore = "part of the vms suite"]
fn a_clone_is_not_set_up_again_when_it_moves() -> Result<()> {
    isolated("move-clone", |folder| {
        let cluster = Cluster::start(folder, 2)?;
        let shell = shell(folder, &cluster);
        shell.run(
            "muster vm create warm --wait; muster template create base --from warm; muster vm delete warm
             echo given >note
             muster vm create web --template base --file note:/tmp/note --wait -- \
                 sh -c 'echo started >>/tmp/starts; exec sleep 999'",
        )?;
        shell.soon_says("guest 'cat /tmp/starts'", "started")?;
        let describe = "guest 'cat /tmp/note /tmp/starts /proc/sys/kernel/random/boot_id; pidof sleep'";
        let before = shell.run(&format!("guest 'echo changed >/tmp/note'; {describe}"))?;
        shell.run("muster vm move web --wait")?;
        let after = shell.run(describe)?;
        ensure!(after == before, "the guest had {before:?}, and now has {after:?}");
        Ok(())
    })
}
