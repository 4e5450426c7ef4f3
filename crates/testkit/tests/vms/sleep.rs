//! Apps that sleep, wake and scale.

use anyhow::{Result, ensure};
use testkit::{Cluster, Folder, Shell, Start, free_port, guest_image};

use crate::apps::SERVER;
use crate::witness::{PATIENCE, isolated};

/// A stock consumer with the default that skips old records. It copies each record to the topic `out`.
const WORKER: &str = r#"
    for file in $(command -v kcat) $(ldd $(command -v kcat) | grep -o '/[^ ]*'); do install -D $file busybox-root$file; done
    printf '%s\n' 'mkfifo /tmp/records; B=$KAFKA_BOOTSTRAP_SERVERS' \
        'while read -r record; do until echo $record | kcat -b $B -P -t out; do :; done; done </tmp/records &' \
        'exec kcat -b $B -u -q -X auto.commit.interval.ms=1000 -X session.timeout.ms=6000 -G work in >/tmp/records' >busybox-root/work
    muster topic create in --partitions 3; muster topic create out
    muster app deploy worker --image ./busybox-root --role operator --sleep-after 1s \
        --consumer-group work --consumer-topic in --wait -- sh /work"#;

fn until_asleep(shell: &Shell) -> Result<()> {
    shell.soon_says("muster vm list", "no VMs")
}

/// `MUSTER_ROUNDS=50` gives the figure of docs/performance.md.
#[test]
#[ignore = "part of the vms suite"]
fn no_request_fails_and_no_record_is_skipped_while_leaders_die() -> Result<()> {
    isolated("sleep-cycles", |folder| {
        let cycles = testkit::rounds(2, 5)?;
        let mut cluster = Cluster::prepare(folder, 3)?;
        for (number, node) in cluster.nodes.iter_mut().enumerate() {
            node.arguments.push(format!("--http-listen=127.0.0.1:808{number}"));
        }
        cluster.form()?;
        cluster.wait_ready(PATIENCE)?;
        let _ = guest_image::busybox(folder);
        let shell = Shell::new(folder, &cluster.nodes[0]);
        shell.run(&format!(
            "{WORKER}; muster app deploy web --host 127.0.0.1 --sleep-after 1s -e V=awake --wait {SERVER}"
        ))?;
        for cycle in 0..cycles {
            until_asleep(&shell)?;
            let leader = cluster.meta_leader(PATIENCE)?;
            let other = (leader + 1) % 3;
            let there = Shell::new(folder, &cluster.nodes[other]);
            there.run(&format!("echo {cycle} | kcat -b {} -P -t in -p {}", cluster.nodes[other].kafka, cycle % 3))?;
            let kills_leader = cycle % 5 == 1;
            if kills_leader {
                cluster.nodes[leader].kill()?;
            }
            there.says(&format!("curl -sS 127.0.0.1:808{other}"), "awake")?;
            if kills_leader {
                cluster.nodes[leader].start(&Start::Up)?;
                cluster.wait_ready(PATIENCE)?;
            }
            there.soon_says(
                &format!("kcat -b {} -C -q -e -t out -f '<%s>'", cluster.nodes[other].kafka),
                &format!("<{cycle}>"),
            )?;
        }
        shell.says("muster events", "a record in topic in woke it")
    })
}

#[test]
#[ignore = "part of the vms suite"]
fn connections_wake_an_app_and_load_scales_it() {
    Folder::scenario("scaling", |folder| {
        let cluster = Cluster::start(folder, 1)?;
        let port = free_port()?;
        let shell = Shell::new(folder, &cluster.nodes[0]);
        // Nobody checks this port, and it opens after the replica counts as ready.
        let late = "sh -c 'sleep 3; echo start >>/data/index.html; exec httpd -f -h /data'";
        shell.run(&format!(
            "muster volume create data; muster app deploy db -v data:/data --sleep-after 6s --wait -- {late}"
        ))?;
        until_asleep(&shell)?;
        shell.says("muster run -n minimal -- wget -qO- db; muster app delete db --wait", "start\nstart\n")?;

        let deploy = format!(
            "muster app deploy echo -p {port}:7 --replicas 1 --sleep-after 1s --max-replicas 3 --target-requests 2 --wait -- nc -ll -p 7 -e cat"
        );
        shell.run(&deploy)?;
        until_asleep(&shell)?;
        let clients: Vec<_> =
            (0..5).map(|_| std::net::TcpStream::connect(("127.0.0.1", port))).collect::<Result<_, _>>()?;
        shell.soon_says("muster app inspect echo", "it had 5 running requests, and a replica takes 2")?;
        shell.says(&deploy, "3 of 3 at revision 1")?;
        for mut client in clients {
            let mut echo = [0];
            std::io::Write::write_all(&mut client, b"a")?;
            std::io::Read::read_exact(&mut client, &mut echo)?;
            ensure!(echo == *b"a");
        }
        until_asleep(&shell)?;
        shell.says(&format!("muster app scale echo 0; ! curl -s 127.0.0.1:{port}; muster app list"), "stopped")?;

        shell.run("muster app deploy busy --max-replicas 2 --target-cpu 10 -- sh -c 'while :; do :; done'")?;
        shell.soon_says("muster app inspect busy", "% of CPU, and a replica takes 10")?;
        shell.run("muster app delete busy; muster topic create jobs --partitions 2; muster group reset work --topic jobs --to earliest")?;
        shell.run("muster app deploy slow --max-replicas 5 --target-lag 10 --consumer-group work --consumer-topic jobs -- sleep 9999")?;
        shell.run(&format!("seq 100 | kcat -b {} -P -t jobs", cluster.nodes[0].kafka))?;
        shell.soon_says("muster app inspect slow", "it had 100 unread records")?;
        shell.says("muster app wait slow", "2 of 2")
    });
}

#[test]
#[ignore = "part of the vms suite"]
fn the_udp_flow_of_a_vm_keeps_an_app_awake() {
    Folder::scenario("udp-awake", |folder| {
        let cluster = Cluster::start(folder, 1)?;
        let shell = Shell::new(folder, &cluster.nodes[0]);
        let _ = guest_image::busybox(folder);
        shell.run(
            "cp -L --parents /usr/bin/socat $(ldd /usr/bin/socat | grep -o '/[^ ]*') busybox-root; muster image import box busybox-root
             muster app deploy echo --image box --sleep-after 1s --wait -- socat UDP-RECVFROM:7,fork 'SYSTEM:read line; hostname'",
        )?;
        until_asleep(&shell)?;
        let answers = "while echo; do sleep 1; done | until socat - UDP:echo:7 2>/dev/null; do :; done >/answers &
                       until [ $(wc -l </answers) -ge 15 ]; do sleep 1; done; echo replicas=$(uniq /answers | wc -l)";
        shell.says(&format!("muster run -n box -- sh -c '{answers}'"), "replicas=1\n")
    });
}
