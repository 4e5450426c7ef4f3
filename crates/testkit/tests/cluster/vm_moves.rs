//! A guest moves live. `make test WHAT=vms` has the disks, the failures and the drains.

use std::io::{BufRead, BufReader, Write};
use std::net::TcpStream;
use std::os::unix::fs::PermissionsExt;
use std::path::PathBuf;

use anyhow::{Context, Result, ensure};
use testkit::{Cluster, Folder, Shell, free_port, muster_binary};

use crate::support::PATIENCE;

/// Numbers the lines of each connection, so a connection that began again would show.
const SERVER: &str = "nc -ll -p 7 -e sh -c 'while read line; do echo $((count += 1)); done'";

struct Client {
    connection: BufReader<TcpStream>,
    count: u64,
}

impl Client {
    /// Starts the app `counter`, and connects to it through the first node.
    fn of_new_app(shell: &Shell) -> Result<Client> {
        let address = format!("127.0.0.1:{}", free_port()?);
        shell.run(&format!("muster app deploy counter --publish {address}:7 --wait -- {SERVER}"))?;
        let connection = TcpStream::connect(address)?;
        connection.set_read_timeout(Some(PATIENCE))?;
        let mut client = Client { connection: BufReader::new(connection), count: 0 };
        client.ensure_connected()?;
        Ok(client)
    }

    fn ensure_connected(&mut self) -> Result<()> {
        self.connection.get_mut().write_all(b"next\n")?;
        let mut answer = String::new();
        self.connection.read_line(&mut answer)?;
        self.count += 1;
        ensure!(answer.trim() == self.count.to_string(), "line {} is answered with {answer:?}", self.count);
        Ok(())
    }
}

fn shell(folder: &Folder, cluster: &Cluster) -> Shell {
    Shell::new(folder, &cluster.nodes[0]).with("replica() { muster vm list -o json | jq -r \".vms[0].$1\"; }")
}

#[test]
fn a_connection_outlasts_moves_there_and_back() {
    Folder::scenario("vm-move", |folder| {
        let cluster = Cluster::start(folder, 2)?;
        let shell = shell(folder, &cluster);
        let mut client = Client::of_new_app(&shell)?;
        for _ in 0..2 {
            let source = shell.run("replica node")?;
            shell.says("muster vm move $(replica name) --wait", &format!("has moved from {} to", source.trim()))?;
            client.ensure_connected()?;
        }
        let moves = "muster vm history $(replica name) -o json | jq -c '[.changes[:4][].event]'";
        shell.soon_says(moves, r#"["vm.moved","vm.moving","vm.moved","vm.moving"]"#)
    });
}

/// A program that runs muster with the `/usr` of the system that `variable` names, and so with its QEMU.
fn on_system(folder: &Folder, variable: &str) -> Result<PathBuf> {
    let system = std::env::var(variable).with_context(|| format!("{variable} must name the folder of a system"))?;
    let (program, muster) = (folder.path().join(variable), muster_binary()?);
    let mount = format!("mount --bind \"{system}/usr\" /usr && exec \"$0\" \"$@\"");
    std::fs::write(
        &program,
        format!("#!/bin/sh\nexec unshare --mount sh -c '{mount}' '{}' \"$@\"\n", muster.display()),
    )?;
    std::fs::set_permissions(&program, std::fs::Permissions::from_mode(0o755))?;
    Ok(program)
}

#[test]
#[ignore = "part of the hosts suite, needs root"]
fn a_guest_moves_from_qemu_7_to_qemu_10_but_not_back() {
    Folder::scenario("vm-move-qemu", |folder| {
        let mut cluster = Cluster::prepare(folder, 3)?;
        let [older, newer] = [on_system(folder, "OLDER_SYSTEM")?, on_system(folder, "NEWER_SYSTEM")?];
        for (node, program) in cluster.nodes.iter_mut().zip([&older, &newer, &newer]) {
            node.program = Some(program.clone());
        }
        cluster.form()?;
        cluster.wait_ready(PATIENCE)?;
        let shell = shell(folder, &cluster);
        shell.run("muster node drain node2; muster node drain node3")?;
        let mut client = Client::of_new_app(&shell)?;
        shell.run(
            "muster volume create data --size 64M --node node1; muster vm create db -v data:/data --wait
             muster vm exec db -- sh -c 'head -c 9000000 /dev/urandom | tee /data/noise | md5sum >/tmp/sum'
             muster node resume node2; muster node resume node3",
        )?;
        for target in ["node2", "node3"] {
            shell.run(&format!(
                "for vm in db $(muster vm list -o json | jq -r '.vms[].name' | grep -v '^db$'); do
                muster vm move $vm --to {target} --wait; done"
            ))?;
            client.ensure_connected()?;
            shell.run("muster vm exec db -- sh -c 'sync; echo 3 >/proc/sys/vm/drop_caches; md5sum </data/noise | cmp - /tmp/sum'")?;
            shell.fails("muster vm move db --to node1", "has QEMU 7.2, which cannot continue a guest of QEMU 10.")?;
        }
        // A guest that boots on QEMU 10 has no padding in its memory.
        shell.run("muster vm restart db --wait; muster vm move db --to node2 --wait; muster vm exec db -- test -s /data/noise")?;
        Ok(())
    });
}
