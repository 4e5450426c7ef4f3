//! Clones of templates, and suspended VMs.

use anyhow::ensure;
use testkit::{Cluster, Folder, Shell, Start, guest_image};

/// Counts in memory, and shows the count on its root disk.
const COUNTER: &str = "sh -c 'echo booted >>/boots; while sleep 0.2; do n=$((n+1)); echo $n >/count; done'";

#[test]
#[ignore = "part of the vms suite"]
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
#[ignore = "part of the vms suite"]
fn a_suspended_vm_continues_on_another_node() {
    Folder::scenario("suspend", |folder| {
        let cluster = Cluster::start(folder, 3)?;
        let shell = Shell::new(folder, &cluster.nodes[0]);
        let root = guest_image::busybox(folder.path()).display().to_string();
        shell.run(&format!(
            "muster vm create book --image {root} --wait -- {COUNTER}; muster vm exec book -- sh -c 'echo kept >/note'"
        ))?;
        shell.run(
            "muster command start book --id reader -- sh -c 'until [ -e /end ]; do sleep 0.1; done; echo still here'",
        )?;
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
        shell.soon_says("muster vm exec book -- touch /end; muster command output book reader", "still here")?;
        shell.run("muster vm suspend book; muster vm stop book; muster vm start book; muster vm wait book")?;
        shell.fails("muster vm exec book -- cat /note", "No such file")
    });
}

#[test]
#[ignore = "part of the vms suite"]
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

#[test]
#[ignore = "part of the vms suite"]
fn a_sandbox_is_closed_while_it_runs_and_its_clones_are_called_open() {
    Folder::scenario("closed-later", |folder| {
        let cluster = Cluster::start(folder, 1)?;
        let shell = Shell::new(folder, &cluster.nodes[0]);
        let talk = "while echo x; do sleep 0.2; done | nc server 7 >/tmp/echoes; touch /tmp/ended";
        shell.run("muster vm create server --wait -- nc -ll -p 7 -e cat; muster vm create box --wait")?;
        shell.soon_says("muster vm exec box -- sh -c 'echo hello | nc server 7'", "hello")?;
        shell.run(&format!("muster command start box -- sh -c '{talk}'"))?;
        shell.soon_says("muster vm exec box -- cat /tmp/echoes", "x")?;
        ensure!(!shell.run("muster vm update box --egress none")?.contains("warning"));
        shell.soon_says("muster vm exec box -- ls /tmp/ended", "ended")?;
        shell.fails("muster vm exec box -- nc server 7", "bad address")?;

        shell.run("muster template create base --from box; muster vm update box --egress server.muster:7")?;
        shell.says("muster vm exec box -- sh -c 'ls /tmp/ended | nc server 7'", "ended")?;
        shell.says("muster vm create clone --template base", "its clones may connect anywhere")?;

        let slow = r#"{"command": ["sh", "-c", "echo begun; sleep 99"], "timeout_s": 5}"#;
        shell.says(
            &format!("curl -s $MUSTER_API/v1/vms/box/exec -H content-type:application/json -d '{slow}'"),
            "ends with \\\"begun",
        )
    });
}
