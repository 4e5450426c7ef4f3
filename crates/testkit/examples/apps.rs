//! `make bench WHAT=apps`: what the clients of an app notice, and what it costs. The replicas run nginx. Takes about ten minutes.
//!
//! `ARGS="idle throughput updates kill"` selects parts.

use std::net::SocketAddr;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};

use testkit::web_load::{Tally, during, get};
use testkit::{Cluster, Folder, Node, Shell, cpu_time, free_port, guest_image};

const PATIENCE: Duration = Duration::from_secs(120);
const HOST: &str = "shop.test";
const SERVER: &str = "--image nginx --memory-mib 128 --wait -- nginx -p / -c nginx.conf";
const UPDATES: usize = 20;
const DRAINS: usize = 5;
const ROUNDS: usize = 5;
const IDLE: Duration = Duration::from_secs(12);

struct Bench {
    cluster: Cluster,
    shell: Shell,
    entrances: Vec<SocketAddr>,
    published: SocketAddr,
}

fn main() {
    let chosen: Vec<_> = std::env::args().skip(1).collect();
    let parts = [
        ("idle", 3, idle as fn(&mut Bench) -> Result<()>),
        ("throughput", 1, throughput),
        ("updates", 3, updates),
        ("kill", 3, kill),
    ];
    for (name, nodes, part) in parts {
        if chosen.is_empty() || chosen.iter().any(|it| it == name) {
            Folder::scenario("bench-apps", |folder| part(&mut Bench::start(folder, nodes)?));
        }
    }
}

fn free_address() -> Result<SocketAddr> {
    Ok(SocketAddr::from(([127, 0, 0, 1], free_port()?)))
}

/// The configuration of an nginx with one process.
fn nginx_config(http: &str) -> String {
    let temporary =
        ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"].map(|kind| format!("{kind}_temp_path tmp;")).concat();
    format!("daemon off; master_process off; pid nginx.pid; events {{}} http {{ access_log off; {temporary} {http} }}")
}

impl Bench {
    fn start(folder: &Folder, nodes: usize) -> Result<Bench> {
        let mut cluster = Cluster::prepare(folder, nodes)?;
        let entrances = (0..nodes).map(|_| free_address()).collect::<Result<Vec<_>>>()?;
        for (node, address) in cluster.nodes.iter_mut().zip(&entrances) {
            node.arguments.push(format!("--http-listen={address}"));
        }
        cluster.form()?;
        cluster.wait_ready(PATIENCE)?;
        let shell = Shell::new(folder, &cluster.nodes[0]);
        let root = guest_image::busybox(folder);
        std::fs::write(root.join("nginx.conf"), nginx_config("server { listen 80; return 200 $hostname; }"))?;
        let root = root.display();
        shell.run(&format!("cp -L --parents /usr/sbin/nginx $(ldd /usr/sbin/nginx | grep -o '/[^ ]*') {root}"))?;
        shell.run(&format!("muster image import nginx {root}"))?;
        Ok(Bench { cluster, shell, entrances, published: free_address()? })
    }

    fn deploy(&self, replicas: usize) -> Result<()> {
        let flags = format!("--replicas {replicas} --host {HOST} -p {}:80", self.published);
        self.shell.run(&format!("muster app deploy web {flags} {SERVER}")).map(drop)
    }

    /// Of one core, for all daemons together.
    fn idle_percent(&self) -> Result<f64> {
        let used = || cpu_time(self.cluster.nodes.iter().filter_map(Node::pid));
        let before = used()?;
        testkit::holds_for(IDLE, || used().map(drop))?;
        Ok(used()?.saturating_sub(before).div_duration_f64(IDLE) * 100.0)
    }

    fn requests_per_second(&self, address: SocketAddr) -> Result<f64> {
        let said = self.shell.run(&format!("wrk -t1 -c16 -d4s -H 'Host: {HOST}' http://{address}/"))?;
        ensure!(!said.contains("Non-2xx") && !said.contains("Socket errors"), "{said}");
        Ok(said
            .lines()
            .find_map(|line| line.strip_prefix("Requests/sec:"))
            .context("wrk names no rate")?
            .trim()
            .parse()?)
    }
}

fn in_turn(addresses: &[SocketAddr]) -> impl FnMut() -> Result<String> {
    let mut next = addresses.iter().cycle();
    move || get(*next.next().context("there is no address")?, HOST, "/")
}

fn report(what: &str, tally: &Tally) {
    let answered: u64 = tally.answers.values().sum();
    println!(
        "{what}: {} requests failed, {answered} were answered by {} replicas; slowest {:.2?}",
        tally.failures.len(),
        tally.answers.len(),
        tally.slowest
    );
    tally.failures.iter().take(3).for_each(|(_, reason)| println!("  {reason}"));
}

/// The cases take turns, because a machine's speed drifts by more than they differ.
fn idle(bench: &mut Bench) -> Result<()> {
    let [mut empty, mut vms, mut app] = [const { Vec::new() }; 3];
    let for_vms = |script: &str| bench.shell.run(&format!("for vm in a b c; do {script}; done"));
    for _ in 0..ROUNDS {
        for_vms(&format!("muster vm create $vm {SERVER}"))?;
        vms.push(bench.idle_percent()?);
        for_vms("muster vm delete $vm; muster vm wait $vm --until gone; muster topic delete vm.$vm.console")?;
        empty.push(bench.idle_percent()?);
        bench.deploy(3)?;
        app.push(bench.idle_percent()?);
        bench.shell.run("muster app delete web --wait")?;
    }
    for (what, mut percents) in [("nothing", empty), ("three VMs", vms), ("three replicas", app)] {
        percents.sort_by(f64::total_cmp);
        println!("three idle daemons with {what}, in % of a core: {percents:.1?}");
    }
    Ok(())
}

/// nginx cannot reach a replica except through its published port.
fn throughput(bench: &mut Bench) -> Result<()> {
    bench.deploy(1)?;
    let proxy = free_address()?;
    let upstream = format!("upstream app {{ server {}; keepalive 32; }}", bench.published);
    let location = "location / { proxy_pass http://app; proxy_http_version 1.1; proxy_set_header Connection \"\"; }";
    let config = nginx_config(&format!("{upstream} server {{ listen {proxy}; {location} }}"));
    let _nginx = bench
        .shell
        .start("nginx", &format!("echo '{config}' >proxy.conf; exec /usr/sbin/nginx -p $PWD -c proxy.conf"))?;
    testkit::wait_until(PATIENCE, "nginx answers", || get(proxy, HOST, "/"))?;
    let mut rates = [const { Vec::new() }; 3];
    for _ in 0..ROUNDS {
        for (rates, address) in rates.iter_mut().zip([bench.entrances[0], proxy, bench.published]) {
            rates.push(bench.requests_per_second(address)?);
        }
    }
    let [entrance, nginx, port] = rates.map(|mut rates| {
        rates.sort_by(f64::total_cmp);
        rates[ROUNDS / 2]
    });
    println!(
        "requests/s: entrance {entrance:.0}, nginx {nginx:.0} (ratio {:.2}), the port alone {port:.0}",
        entrance / nginx
    );
    Ok(())
}

fn updates(bench: &mut Bench) -> Result<()> {
    bench.deploy(2)?;
    let addresses = [&bench.entrances[..], &[bench.published]].concat();
    let repeat = |times: usize, script: &str| {
        during(in_turn(&addresses), || {
            (0..times).try_for_each(|round| bench.shell.run(&format!("round={round}; {script}")).map(drop))
        })
    };
    report(&format!("{UPDATES} updates"), &repeat(UPDATES, "muster app deploy web -e ROUND=$round --wait")?);
    let drain = "node=$(muster app inspect web | awk '$3 == \"ready\" { print $4; exit }')
        muster node drain $node --wait; muster node resume $node; muster app wait web";
    report(&format!("{DRAINS} drains with live moves"), &repeat(DRAINS, drain)?);
    bench.shell.run("muster cluster configure --config vm.move.on.drain=false")?;
    report(&format!("{DRAINS} drains with new replicas"), &repeat(DRAINS, drain)?);
    Ok(())
}

/// Kills the leader with its VMs.
fn kill(bench: &mut Bench) -> Result<()> {
    bench.deploy(3)?;
    let leader = bench.cluster.meta_leader(PATIENCE)?;
    bench.entrances.remove(leader);
    let shell = bench.shell.with(&format!("MUSTER_API={}", bench.cluster.nodes[(leader + 1) % 3].api));
    // The entrances then have open connections to every replica.
    std::iter::repeat_with(in_turn(&bench.entrances)).take(50).collect::<Result<Vec<_>>>()?;
    let killed = Instant::now();
    let tally = during(in_turn(&bench.entrances), || {
        bench.cluster.nodes[leader].kill_machine()?;
        shell.soon_says("muster app list", "degraded")?;
        shell.run("muster app wait web").map(drop)
    })?;
    report("the leader's death", &tally);
    if let Some((at, _)) = tally.failures.last() {
        println!("  the last one failed after {:.2?}", *at - killed);
    }
    Ok(())
}
