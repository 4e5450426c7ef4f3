//! Guests' networks. Each test has a network namespace without a way out, and is itself everything that a guest may meet.

use std::io::{Read, Write};
use std::net::{Shutdown, TcpListener, TcpStream, UdpSocket};
use std::process::{Command, Stdio};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use testkit::{
    Cluster, Folder, Node, Process, Scrape, Start, guest_image, holds_for, in_own_network, muster_binary, run,
    wait_until,
};

use crate::witness::isolated;

const LIMIT: Duration = Duration::from_secs(180);
const MIB: u64 = 1 << 20;
/// Port 7 echoes, port 19 sends 32 MiB, and port 23 is a shell, which needs no daemon.
const SERVERS: &str = "nc -ll -p 7 -e cat & nc -ll -p 19 -e dd if=/dev/zero bs=64k count=512 status=none & \
                       exec nc -ll -p 23 -e sh";

#[test]
#[ignore = "part of the vms suite"]
fn guests_reach_what_they_may_and_nothing_else() -> Result<()> {
    isolated("egress", |folder| {
        let (far, asked) = surroundings(folder)?;
        let mut cluster = Cluster::prepare(folder, 1)?;
        cluster.nodes[0].peer.set_ip([192, 0, 2, 1].into());
        cluster.nodes[0].arguments.extend(["--schema-registry-listen", "0.0.0.0:8081"].map(String::from));
        cluster.form()?;
        import(folder, &cluster.nodes[0])?;
        let open = Guest::create(&cluster.nodes[0], "open", 2301, "")?;
        let listed = Guest::create(&cluster.nodes[0], "listed", 2302, "--egress a.test:80,open.muster:7")?;

        open.check("udhcpc -nqf -s /bin/true", "lease of 10.0.2.15 obtained from 10.0.2.2")?;
        open.check("nc 192.0.2.1 81", "Connection refused")?;
        open.check("nc 198.51.100.1 80", "No route to host")?;
        open.check("nslookup -type=a a.test 192.0.2.1:5353", "Address: 192.0.2.1\n")?;
        open.check("ping -c 1 -s 60000 192.0.2.2", "1 packets received")?;
        open.check("dd if=/dev/zero bs=64k count=64 | nc a.test 80", &format!("{} bytes", 4 * MIB))?;

        listed.check("nc 192.0.2.1 80", "Connection refused")?;
        listed.check("echo hello | nc a.test 80", "6 bytes")?;
        listed.check("nc secret.test 80", "bad address")?;
        listed.check("nslookup -type=a secret.test 192.0.2.1:5353", "Connection refused")?;
        ensure!(asked.lock().is_ok_and(|asked| asked.contains("test") && !asked.contains("secret")), "{asked:?}");
        listed.check("echo hello | nc open.muster 7", "hello")?;
        listed.check("nc open.muster 23", "Connection refused")?;
        open.check("echo hello | nc listed.muster 7", "hello")?;

        let mut idle = open.start("exec nc 192.0.2.2 7")?;
        echo(&mut idle)?;
        wait_until(LIMIT, "idle networks sleep", || {
            let before = wake_ups()?;
            holds_for(Duration::from_secs(3), || (wake_ups()? == before).then_some(()).context("one woke up"))
        })?;

        // A node joins with a listener whose port and second address it advertises to nobody.
        let mut join = Command::new("nsenter");
        join.args(["--net", "--target", &far.pid().to_string()])
            .arg(muster_binary()?)
            .args(["join", &cluster.token(1)?]);
        join.args(
            "--name far --peer-listen 192.0.2.2:7401 --schema-registry-listen 0.0.0.0:8082 --data-dir".split(' '),
        );
        let joined = Process::start(join.arg(folder.path().join("far")), "far", folder.path())?;
        wait_until(LIMIT, "the new node listens", || Ok(TcpStream::connect("192.0.2.3:8082")?))?;
        wait_until(LIMIT, "it is guarded", || open.check("nc 192.0.2.3 8082", "Connection refused"))?;

        // A guest can be made to send out even what is meant for loopback.
        let redirect =
            "ip addr del 127.0.0.1/8 dev lo; sysctl -w net.ipv4.conf.all.route_localnet=1; ip route get 127.0.0.1";
        open.check(redirect, "via 10.0.2.2")?;
        check_guards(&open)?;
        cluster.nodes[0].kill()?;
        echo(&mut idle)?;
        check_guards(&open)?;
        // The next daemon cannot ask the other node. Once it answers for the outside Kafka port, its guard is in force.
        joined.signal(testkit::Signal::Stop)?;
        cluster.nodes[0].start(&Start::Up)?;
        wait_until(LIMIT, "the daemon is back", || open.check("nc -w 2 198.51.100.1 9092", "No route to host"))?;
        check_guards(&open)
    })
}

#[test]
#[ignore = "part of the vms suite"]
fn a_guest_of_a_large_cluster_is_kept_from_the_ports_of_distant_nodes() -> Result<()> {
    const PORTS: std::ops::Range<u16> = 8100..8110;
    isolated("large-egress", |folder| {
        let _surroundings = surroundings(folder)?;
        let mut cluster = Cluster::prepare(folder, PORTS.len())?;
        let listen = |port| vec![format!("--schema-registry-listen=0.0.0.0:{port}")];
        cluster.nodes.iter_mut().zip(PORTS).for_each(|(node, port)| node.arguments = listen(port));
        cluster.form()?;
        let status = cluster.wait_whole(LIMIT)?;
        let learner = |number: usize| {
            let name = &status["meta"]["learners"][number];
            cluster.nodes.iter().position(|node| *name == node.name.as_str()).context("too few learners")
        };
        let host = &cluster.nodes[learner(0)?];
        let distant = learner(1)?;
        import(folder, host)?;
        let guest = Guest::create(host, "open", 2301, &format!("--node {}", host.name))?;
        guest.check("echo hello | nc a.test 80", "6 bytes")?;
        for port in PORTS {
            TcpStream::connect(("192.0.2.1", port))?;
            guest.check(&format!("nc 192.0.2.1 {port}"), "Connection refused")?;
        }

        let node = &mut cluster.nodes[distant];
        node.stop()?;
        node.arguments = listen(PORTS.end);
        node.start(&Start::Up)?;
        wait_until(LIMIT, "it listens elsewhere", || Ok(TcpStream::connect(("192.0.2.1", PORTS.end))?))?;
        wait_until(LIMIT, "its new port is guarded", || {
            guest.check(&format!("nc -w 2 192.0.2.1 {}", PORTS.end), "Connection refused")
        })
    })
}

/// The context switches of the shims' network threads. Only this test's processes are visible.
fn wake_ups() -> Result<String> {
    let script = "grep -h ctxt /dev/null $(grep -lsx 'Name:.guest-network' /proc/[0-9]*/task/*/status)";
    let found = run("sh", &["-c", script], Stdio::null(), LIMIT)?;
    ensure!(found.status.success(), "there is no such thread");
    Ok(found.text())
}

fn check_guards(guest: &Guest) -> Result<()> {
    for guarded in
        ["127.0.0.1:80", "10.0.2.2:80", "169.254.7.7:80", "192.0.2.1:8081", "192.0.2.9:8081", "192.0.2.3:8082"]
    {
        guest.check(&format!("nc {}", guarded.replace(':', " ")), "Connection refused")?;
    }
    guest.check("echo hello | nc a.test 80", "6 bytes from 192.0.2.1")?;
    guest.check("echo hello | nc 192.0.2.3 7", "hello")
}

#[test]
#[ignore = "part of the vms suite"]
fn names_outlast_restarts_and_follow_a_failover() -> Result<()> {
    isolated("names", |folder| {
        let mut cluster = Cluster::start(folder, 3)?;
        let first = &cluster.nodes[0];
        import(folder, first)?;
        let web = Guest::create(first, "web", 2301, &format!("--node {} --failover no --spread all", first.name))?;
        Guest::create(first, "db", 2302, "--egress none --spread all")?;
        let db = first.cli_json(&["vm", "inspect", "db"])?;
        let host = (1..3).find(|index| db["node"] == cluster.nodes[*index].name).context("both are on one node")?;
        let address = format!("240.0.0.{}", db["id"]);

        web.check("ping -c 1 -s 65000 db.muster", &format!("65008 bytes from {address}"))?;
        web.check("nslookup nobody.muster", "NXDOMAIN")?;
        web.check("nc db.muster 81", "Connection refused")?;
        // UDP arrives, and the other guest's ICMP error finds the socket.
        web.check("nslookup -type=a a.test db.muster", "Connection refused")?;
        check_bulk_traffic(&cluster, &web)?;

        let mut connection = web.start("exec nc db.muster 7")?;
        echo(&mut connection)?;
        for index in [0, host] {
            cluster.nodes[index].kill()?;
            cluster.nodes[index].start(&Start::Up)?;
            cluster.wait_ready(LIMIT)?;
            echo(&mut connection).context("after a daemon's restart")?;
        }

        cluster.nodes[host].kill_machine()?;
        wait_until(LIMIT, "db answers from another node", || {
            web.check(&format!("echo hello | nc -w 2 {address} 7"), "hello")
        })?;
        web.check("ping -c 1 db.muster", &format!("bytes from {address}"))
    })
}

fn check_bulk_traffic(cluster: &Cluster, web: &Guest) -> Result<()> {
    let heartbeats = || -> Result<[f64; 3]> {
        let scrapes = cluster.nodes.iter().map(|node| Scrape::parse(&node.api().text("/metrics")?.body));
        let scrapes = scrapes.collect::<Result<Vec<_>>>()?;
        let within =
            |scrape: &Scrape, bound| scrape.sum("muster_raft_heartbeat_receive_gap_seconds_bucket", &[("le", bound)]);
        Ok(["0.2", "0.75", "+Inf"].map(|bound| scrapes.iter().map(|scrape| within(scrape, bound)).sum()))
    };
    let (terms, before) = (cluster.nodes[0].terms()?, heartbeats()?);
    web.measure(
        "between nodes",
        "nc db.muster 19 -e sh -c 'dd of=/dev/null bs=64k iflag=fullblock'",
        "512+0 records in",
    )?;
    let after = heartbeats()?;
    let [punctual, timely, all] = [0, 1, 2].map(|index| after[index] - before[index]);
    println!("{punctual} of {all} heartbeats came within 200 ms of the one before");
    ensure!(all > 0.0 && timely == all, "only {timely} of {all} heartbeats came within 750 ms");
    ensure!(cluster.nodes[0].terms()? == terms, "there was an election");
    Ok(())
}

fn echo(connection: &mut TcpStream) -> Result<()> {
    let mut answer = [0; 6];
    connection.write_all(b"hello\n")?;
    connection.read_exact(&mut answer)?;
    ensure!(&answer == b"hello\n", "it answers {answer:?}");
    Ok(())
}

/// This host has several addresses, a server on port 80 of all, and a name server on loopback. A second host, 192.0.2.2
/// and .3, echoes on port 7. Returns the process of that host, and what the name server has been asked.
fn surroundings(folder: &Folder) -> Result<(Process, Arc<Mutex<String>>)> {
    ensure!(in_own_network(), "the host's network is not to be changed");
    let mut command = Command::new("unshare");
    command.args(["--net", "sh", "-c", "echo apart; exec busybox nc -ll -p 7 -e cat"]);
    let far = Process::start(&mut command, "far-host", folder.path())?;
    wait_until(LIMIT, "the second host exists", || far.output().find("apart").context("it is silent"))?;
    let resolv_conf = folder.path().join("resolv.conf");
    std::fs::write(&resolv_conf, "nameserver 127.0.0.53\n")?;
    let script = r#"
        near="busybox ip"; far="nsenter --net --target $0 busybox ip"
        $near link add type veth; $near link set veth1 netns $0
        for address in 192.0.2.1/24 192.0.2.9/24 10.0.2.2/32 169.254.7.7/32; do $near addr add $address dev veth0; done
        for address in 192.0.2.2/24 192.0.2.3/24; do $far addr add $address dev veth1; done
        $near link set veth0 up; $far link set veth1 up; $far link set lo up
        echo 0 2147483647 > /proc/sys/net/ipv4/ping_group_range || echo 0 0 > /proc/sys/net/ipv4/ping_group_range
        mount --bind "$1" /etc/resolv.conf"#;
    let done =
        run("sh", &["-ec", script, &far.pid().to_string(), &resolv_conf.to_string_lossy()], Stdio::null(), LIMIT)?;
    ensure!(done.status.success(), "{}", done.text());

    let counter = TcpListener::bind("0.0.0.0:80")?;
    std::thread::spawn(move || {
        while let Ok((mut stream, from)) = counter.accept() {
            let (bytes, from) = (std::io::copy(&mut stream, &mut std::io::sink()), from.ip());
            let _ = writeln!(stream, "{} bytes from {from}", bytes.unwrap_or(0));
        }
    });
    let asked = Arc::<Mutex<String>>::default();
    for address in ["127.0.0.53:53", "192.0.2.1:5353"] {
        let (socket, asked) = (UdpSocket::bind(address)?, asked.clone());
        std::thread::spawn(move || serve_names(&socket, &asked));
    }
    Ok((far, asked))
}

/// Every name has the address 192.0.2.1, and no other record.
fn serve_names(socket: &UdpSocket, asked: &Mutex<String>) -> Option<()> {
    loop {
        let mut message = vec![0; 512];
        let (length, from) = socket.recv_from(&mut message).ok()?;
        message.truncate(length);
        asked.lock().ok()?.push_str(&String::from_utf8_lossy(&message));
        message[2..4].copy_from_slice(&[0x81, 0x80]);
        if message.ends_with(&[0, 1, 0, 1]) {
            message[7] = 1;
            message.extend([0xc0, 12, 0, 1, 0, 1, 0, 0, 0, 60, 0, 4, 192, 0, 2, 1]);
        }
        socket.send_to(&message, from).ok()?;
    }
}

fn muster(node: &Node, words: &str, last: &[&str]) -> Result<()> {
    let api = node.api.to_string();
    let arguments: Vec<&str> = words.split_whitespace().chain(["--api", &api]).chain(last.iter().copied()).collect();
    let done = run(muster_binary()?, &arguments, Stdio::null(), LIMIT)?;
    ensure!(done.status.success(), "muster {words}: {}", done.text());
    Ok(())
}

fn import(folder: &Folder, node: &Node) -> Result<()> {
    muster(node, "image import busybox", &[&guest_image::busybox(folder).to_string_lossy()])
}

/// A VM that runs [`SERVERS`], by the port at which its shell is published.
struct Guest(u16);

impl Guest {
    fn create(node: &Node, name: &str, port: u16, options: &str) -> Result<Guest> {
        muster(
            node,
            &format!("vm create {name} --image busybox --wait --publish {port}:23 {options}"),
            &["--", "sh", "-c", SERVERS],
        )?;
        wait_until(LIMIT, "its servers listen", || Guest(port).check("netstat -ltn | grep -c LISTEN", "3"))?;
        Ok(Guest(port))
    }

    /// Returns the input and output of `command`, once the shell has read it.
    fn start(&self, command: &str) -> Result<TcpStream> {
        let mut stream = TcpStream::connect(("127.0.0.1", self.0))?;
        stream.set_read_timeout(Some(LIMIT))?;
        writeln!(stream, "exec 2>&1; echo; {command}")?;
        stream.read_exact(&mut [0])?;
        Ok(stream)
    }

    fn check(&self, command: &str, expected: &str) -> Result<()> {
        let stream = self.start(command)?;
        stream.shutdown(Shutdown::Write)?;
        let output = std::io::read_to_string(stream).with_context(|| format!("`{command}`"))?;
        ensure!(output.contains(expected), "`{command}` does not print {expected:?}, but:\n{output}");
        Ok(())
    }

    fn measure(&self, what: &str, command: &str, expected: &str) -> Result<()> {
        let started = Instant::now();
        self.check(command, expected)?;
        println!("{what}: 32 MiB in {:.1?}", started.elapsed());
        Ok(())
    }
}
