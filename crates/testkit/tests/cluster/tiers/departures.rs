//! A node does not leave its records to others that cannot keep or read them.

use std::fs::Permissions;
use std::os::unix::fs::PermissionsExt;

use testkit::{Cluster, Folder, SmallDisk, muster_binary};

use super::{LIMIT, shell};

#[test]
#[ignore = "part of the long suite, needs root"]
fn no_node_leaves_its_partitions_to_a_disk_that_is_too_small() {
    Folder::scenario("no-room", |folder| {
        let disk = SmallDisk::mount(&folder.path().join("small"), 170)?;
        let mut cluster = Cluster::prepare(folder, 2)?;
        cluster.nodes[1].data_dir = disk.path().join("data");
        cluster.form()?;
        cluster.wait_ready(LIMIT)?;
        let shell = shell(folder, &cluster)?;
        shell.run("muster topic create big --replication-factor 1; muster topic reassign big --partition 0 --to node1 --wait; fill big 180")?;
        shell.fails("muster node leave node1", "do not fit: node2 would need")?;
        shell.fails("muster node replace node1 --with node2", "do not fit: node2 would need")?;
        shell.run("muster topic delete big")?;
        shell.soon_says("muster node leave node1", "is leaving")
    });
}

/// Each node finds the store in its own working directory, where only some have a link to it.
#[test]
#[ignore = "part of the long suite"]
fn a_node_without_the_store_neither_leads_nor_stays_alone() {
    Folder::scenario("no-store", |folder| {
        let mut cluster = Cluster::prepare(folder, 2)?;
        for node in &mut cluster.nodes {
            let host = folder.path().join(format!("host-{}", node.name));
            std::fs::create_dir(&host)?;
            let program = host.join("muster");
            std::fs::write(
                &program,
                format!("#!/bin/sh\ncd {host:?} && exec {:?} \"$@\"\n", muster_binary()?.canonicalize()?),
            )?;
            std::fs::set_permissions(&program, Permissions::from_mode(0o755))?;
            node.program = Some(program);
        }
        cluster.form()?;
        cluster.wait_ready(LIMIT)?;
        let shell = shell(folder, &cluster)?;
        shell.run(
            "mkdir store; ln -s ../store host-node1; ln -s ../store host-node2; muster tier configure /proc/self/cwd/store
            muster topic create orders --partitions 4 $TIERED; fill orders 1 -K '\t'; dump orders > expected",
        )?;
        shell.soon_says("offloaded orders", "true")?;
        shell.run("rm host-node2/store")?;
        super::restart(&mut cluster.nodes[1])?;
        shell.soon_says("muster status || true", "tiered storage fails on node2")?;
        shell.run("muster topic reassign orders --partition 0 --to node2 --to node1 --wait")?;
        shell.soon_says("timeout 10 kcat -b $BROKERS -C -q -e -t orders | wc -l", "1000")?;
        shell.run("muster topic reassign orders --partition 0 --automatic")?;
        shell.fails("muster node leave node1", "only node1 can use the store")?;
        shell.fails("muster node replace node1 --with node2", "only node1 can use the store")
    });
}
