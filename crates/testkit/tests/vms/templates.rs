//! Clones of templates, and suspended VMs.

use anyhow::ensure;
use testkit::{Cluster, Folder, Shell, Start, guest_image};

/// Counts in memory, and shows the count on its root disk.
const COUNTER: &str = "sh -c 'echo booted >>/boots; while sleep 0.2; do n=$((n+1)); echo $n >/count; done'";

#[test]
#[ignore = "part of make test-vms"]
fn clones_continue_anywhere_and_share_no_identity() {
    Folder::scenario("clones", |folder| {
        let cluster = Cluster::start(folder, 3)?;
        let shell = Shell::new(folder, &cluster.nodes[0]);
        let root = guest_image::busybox(folder.path()).display().to_string();
        shell.run(&format!(
            "muster vm create warm --image {root} --wait -- {COUNTER}; muster template create base --from warm"
        ))?;
        shell.run(
            "muster vm exec warm -- touch /later; muster vm delete warm; printf hush | muster secret put token -",
        )?;
        let mut seen = Vec::new();
        for node in &cluster.nodes {
            let script = "[ ! -e /later ]; touch /later; rm -f /count; until [ -s /count ]; do sleep 0.1; done; \
                          echo $(hostname) $(cat /boots /run/secrets/token /proc/sys/kernel/random/uuid) $(date +%s)";
            let said = shell.run(&format!(
                "muster run --template base -n --name on-{0} --node {0} --secret token -- sh -ec '{script}'",
                node.name
            ))?;
            let words: Vec<_> = said.split_whitespace().collect();
            ensure!(
                said.starts_with(&format!("on-{} booted hush", node.name)) && !seen.contains(&words[2].to_owned()),
                "{said}"
            );
            ensure!(
                std::time::UNIX_EPOCH.elapsed()?.as_secs().abs_diff(words[3].parse()?) <= 3,
                "its clock is off: {said}"
            );
            seen.push(words[2].to_owned());
        }
        shell.run("muster vm create web --template base --secret token --wait -- httpd -f -h /etc")?;
        shell.run("muster app deploy site --template base --wait -- httpd -f -h /etc")?;
        shell.soon_says("muster run --template base -n -- wget -qO- http://web/hostname", "web")?;
        shell.fails("muster template create leak --from web", "holds secrets")?;
        shell.fails("muster run --template base -m 512", "memory and disks of its template")
    });
}

#[test]
#[ignore = "part of make test-vms"]
fn a_suspended_vm_continues_on_another_node() {
    Folder::scenario("suspend", |folder| {
        let cluster = Cluster::start(folder, 3)?;
        let shell = Shell::new(folder, &cluster.nodes[0]);
        let root = guest_image::busybox(folder.path()).display().to_string();
        shell.run(&format!(
            "muster vm create book --image {root} --wait -- {COUNTER}; muster vm exec book -- sh -c 'echo kept >/note'"
        ))?;
        for _ in 0..2 {
            let host = &cluster.nodes.iter().find(|node| !node.hypervisors().is_empty()).expect("it runs").name;
            shell.says("muster vm suspend book; muster vm wait book --until stopped; muster vm list", "Suspended")?;
            ensure!(cluster.nodes.iter().all(|node| node.hypervisors().is_empty()), "its hypervisor is left");
            shell.run(&format!(
                "muster node drain {host} --wait; muster vm resume book --wait; muster node resume {host}"
            ))?;
            shell.run("muster vm exec book -- rm -f /count")?;
            shell.soon_says(
                "muster vm exec book -- sh -ec '[ -s /count ]; echo [$(cat /boots /note)]'",
                "[booted kept]",
            )?;
        }
        shell.run("muster vm suspend book; muster vm stop book; muster vm start book; muster vm wait book")?;
        shell.fails("muster vm exec book -- cat /note", "No such file")
    });
}

#[test]
#[ignore = "part of make test-vms"]
fn another_qemu_refuses_a_template_and_loses_no_suspended_vm() {
    Folder::scenario("other-qemu", |folder| {
        let mut cluster = Cluster::start(folder, 1)?;
        let shell = Shell::new(folder, &cluster.nodes[0]);
        shell.run(r#"muster vm create warm --wait; muster template create base --from warm
                     muster vm exec warm -- sh -c 'echo "10.9.9.9 kept" >>/etc/hosts'; muster vm suspend warm
                     qemu=qemu-system-x86_64; mkdir other
                     printf '#!/bin/sh\n[ "$1" != --version ] || exec echo QEMU emulator version 7.99.0\nexec %s "$@"\n' \
                         "$(command -v $qemu)" >other/$qemu; chmod +x other/$qemu"#)?;
        let node = &mut cluster.nodes[0];
        node.kill()?;
        node.environment.push(("PATH".into(), format!("{}/other:{}", folder.path().display(), std::env::var("PATH")?)));
        node.start(&Start::Up)?;
        shell.soon_says("muster vm list", "warm")?;
        shell.fails("muster run -n --template base -- true", "this node has QEMU 7.99")?;
        shell.fails("muster vm resume warm --wait", "keeps its memory")?;
        node.kill()?;
        node.environment.pop();
        node.start(&Start::Up)?;
        shell.soon_says("muster vm list", "warm")?;
        shell.says("muster vm resume warm --wait; muster vm exec warm -- cat /etc/hosts", "10.9.9.9 kept")
    });
}
