//! Apps under load: updates, rollbacks, drains and dead nodes.

use std::net::{SocketAddr, UdpSocket};
use std::time::{Duration, Instant};

use anyhow::ensure;
use testkit::web_load::{during, get};
use testkit::{Cluster, Folder, Shell, free_port, guest_image};

use crate::witness::PATIENCE;

/// `/` answers with the version and the node, and `/cgi-bin/slow` with the version after a second.
pub const SERVER: &str = r##"-- sh -c 'cd /tmp; [ $V != broken ] || { echo no database; exit 3; }; mkdir cgi-bin; touch ok
    printf "#!/bin/sh\nsleep 1; echo Content-Type: text/plain; echo; echo $V" >cgi-bin/slow; chmod +x cgi-bin/slow
    echo $V $MUSTER_NODE >index.html; echo serving $V; exec httpd -f'"##;
const READY_REPLICAS: &str = "muster app inspect web | awk '$3 == \"ready\" { print $1 }' | sort";
/// Drains the node of a replica, and takes it back.
const DRAIN: &str = "node=$(muster app inspect web | awk '$3 == \"ready\" { print $4; exit }')
    muster node drain $node --wait; muster node resume $node";

#[test]
#[ignore = "part of the vms suite"]
fn updates_and_drains_lose_no_request() {
    Folder::scenario("app-updates", |folder| {
        let mut cluster = Cluster::start(folder, 3)?;
        let shell = Shell::new(folder, &cluster.nodes[0]);
        let address = SocketAddr::from(([127, 0, 0, 1], free_port()?));
        shell.run(&format!("muster app deploy web --replicas 2 --spread required -p {address}:80 --ready-path /ok -e V=one --wait {SERVER}"))?;
        let pages = "for i in $(seq 10); do wget -qO- web; wget -qO- web.muster; done | sort | uniq | grep -c one";
        shell.says(&format!("muster run -n minimal -- sh -c '{pages}'"), "2\n")?;

        let tally = during(
            || get(address, "web", "/cgi-bin/slow"),
            || {
                shell.run("muster app deploy web -e V=two --wait")?;
                let failed = shell.run("! muster app deploy web -e V=broken --wait")?;
                ensure!(failed.contains("| no database") && failed.contains("rolled back to revision 2"), "{failed}");
                shell.soon_says(&format!("{READY_REPLICAS} | wc -l"), "2")?;
                let before = shell.run(READY_REPLICAS)?;
                shell.run(DRAIN)?;
                let moved = shell.run(READY_REPLICAS)?;
                ensure!(moved == before, "a live drain has replaced {before} with {moved}");
                shell.run(&format!("muster cluster configure --config vm.move.on.drain=false; {DRAIN}"))?;
                ensure!(shell.run(READY_REPLICAS)? != before, "no replica of {before} was replaced");
                Ok(())
            },
        )?;
        ensure!(tally.failures.is_empty() && tally.answers.keys().eq(["one", "two"]), "{tally:?}");

        // A replica that is not ready gets no traffic, and is not restarted.
        let replica = shell.run("muster app inspect web | awk '$3 == \"ready\" { printf $1; exit }'")?;
        shell.run(&format!("muster vm exec {replica} -- rm /tmp/ok /tmp/index.html"))?;
        shell.soon_says("muster app inspect web", "status 404")?;
        (0..20).try_for_each(|_| get(address, "web", "/").map(drop))?;
        shell.fails(&format!("muster vm stop {replica}"), "is a replica of app web")?;

        shell.run("muster app rollback web")?;
        let leader = cluster.meta_leader(PATIENCE)?;
        cluster.nodes[leader].kill_machine()?;
        let shell = Shell::new(folder, &cluster.nodes[(leader + 1) % 3]);
        shell.run("muster app wait web")?;
        ensure!(get(address, "web", "/")?.starts_with("one"));
        shell.says("muster app logs web", "| serving one")?;
        shell.run("muster app delete web --wait; ! muster topic list | grep web").map(drop)
    });
}

#[test]
#[ignore = "part of the vms suite"]
fn requests_avoid_a_dead_node_within_two_seconds() {
    Folder::scenario("app-failover", |folder| {
        let mut cluster = Cluster::start(folder, 3)?;
        let shell = Shell::new(folder, &cluster.nodes[0]);
        let address = SocketAddr::from(([127, 0, 0, 1], free_port()?));
        shell.run(&format!("muster app deploy web --replicas 3 -p {address}:80 -e V=one --wait {SERVER}"))?;
        let killed = Instant::now();
        let tally = during(
            || get(address, "web", "/"),
            || {
                cluster.nodes[2].kill_machine()?;
                shell.soon_says("muster app list", "degraded")?;
                shell.run("muster app wait web").map(drop)
            },
        )?;
        let in_time = tally.failures.iter().all(|(at, _)| *at < killed + Duration::from_secs(2));
        ensure!(in_time && tally.answers.len() >= 2, "{tally:?}");
        Ok(())
    });
}

#[test]
#[ignore = "part of the vms suite"]
fn an_app_with_a_volume_is_updated_and_restored() {
    Folder::scenario("app-volume", |folder| {
        let mut cluster = Cluster::start(folder, 1)?;
        let shell = Shell::new(folder, &cluster.nodes[0]);
        let address = SocketAddr::from(([127, 0, 0, 1], free_port()?));
        let root = guest_image::busybox(folder);
        shell.run(&format!(
            "cp -L --parents /usr/bin/socat $(ldd /usr/bin/socat | grep -o '/[^ ]*') {0}; muster image import box {0}",
            root.display()
        ))?;
        let program = "echo $V >>/srv/index.html; socat UDP-RECVFROM:7,fork PIPE & sleep 1; exec httpd -f -h /srv";
        shell.run("muster volume create data --size 32M")?;
        let ipv6 = format!("[::1]:{}", free_port()?);
        shell.run(&format!("muster app deploy db --image box -v data:/srv -p {address}:80 -p {address}:7/udp -p '{ipv6}:80' -p '{ipv6}:7/udp' -e V=a --wait -- sh -c '{program}'"))?;
        shell.fails("muster app scale db 2", "only one replica")?;
        shell.run("muster app deploy db -e V=b --wait")?;

        let socket = UdpSocket::bind("127.0.0.1:0")?;
        socket.set_read_timeout(Some(PATIENCE))?;
        socket.send_to(b"ping", address)?;
        let mut echo = [0; 4];
        socket.recv(&mut echo)?;
        ensure!(&echo == b"ping");
        shell.says(
            &format!("echo ping | socat -t3 - 'UDP6:{ipv6}'; curl -fsS --noproxy '*' 'http://{ipv6}'"),
            "ping\na\nb",
        )?;
        shell.says("muster run -n box -- sh -c 'echo pong | socat -t3 - UDP:db:7'", "pong")?;

        shell.run("muster app scale db 0 --wait; muster image delete box")?;
        shell.fails("muster volume delete data", "attached to app db")?;
        shell.run("mkdir store; muster backup create --store $PWD/store")?;
        cluster.nodes[0].stop()?;
        let fresh = cluster.add()?;
        fresh.start(&testkit::Start::Up)?;
        fresh.wait_ready(PATIENCE)?;
        Shell::new(folder, fresh)
            .run("muster backup restore latest --store $PWD/store; muster app scale db 1 --wait")?;
        let page = get(address, "db", "/")?;
        ensure!(page == "a\nb\nb", "{page:?}");
        Ok(())
    });
}

#[test]
#[ignore = "part of the vms suite"]
fn connections_to_an_app_with_a_volume_outlast_the_daemons_but_not_the_replica() {
    Folder::scenario("app-direct", |folder| {
        let mut cluster = Cluster::start(folder, 3)?;
        let shell = Shell::new(folder, &cluster.nodes[0]);
        let talk =
            "while echo $((i=i+1)); do sleep 0.2; done | nc db 7 >/tmp/echoes; echo ended >/tmp/echoes; sleep 999";
        shell.run(&format!(
            "muster volume create data --size 32M --node node2
             muster app deploy db -v data:/data --ready-port 7 --drain-timeout 5s --wait -- nc -ll -p 7 -e cat
             muster vm create client --node node3 --wait -- sh -c '{talk}'"
        ))?;
        let goes_on =
            "muster vm exec client -- sh -c 'a=$(tail -1 /tmp/echoes); sleep 1; [ $(tail -1 /tmp/echoes) -gt $a ]'";
        for node in &mut cluster.nodes[1..] {
            shell.soon_says(goes_on, "")?;
            node.kill()?;
            node.start(&testkit::Start::Up)?;
        }
        shell.soon_says(goes_on, "")?;
        shell
            .says("muster vm exec client -- awk '$1 != NR { exit 1 } END { print \"whole\" }' /tmp/echoes", "whole")?;
        shell.says("muster vm exec client -- sh -c 'head -c 4000000 /dev/zero | nc db 7 | wc -c'", "4000000")?;
        shell.fails("muster vm exec client -- nc db 8", "refused")?;
        shell.run("muster app restart db --wait")?;
        shell.soon_says("muster vm exec client -- cat /tmp/echoes", "ended")
    });
}

#[test]
#[ignore = "part of the vms suite"]
fn one_app_is_restored_beside_its_original_and_can_roll_back() {
    Folder::scenario("app-restored", |folder| {
        let cluster = Cluster::start(folder, 1)?;
        let shell = Shell::new(folder, &cluster.nodes[0]);
        shell.run(&format!(
            "muster volume create data --size 32M
             muster app deploy db -v data:/srv -p {}:80 --wait -- sh -c 'echo start >>/srv/index.html; sync; exec httpd -f -h /srv'
             muster app scale db 0 --wait; muster backup create --store $PWD/store",
            free_port()?
        ))?;
        let restore = "muster backup restore latest --store $PWD/store --app db";
        shell.fails(restore, "choose another name with `--as`")?;
        shell.says(&format!("{restore} --as copy"), "does not get the host names, published ports")?;
        shell.run("muster app deploy copy --replicas 1 -- /no-such-program; muster app rollback copy --wait")?;
        shell.says("muster run -n minimal -- wget -qO- copy", "start\nstart")
    });
}
