//! Shims: what VMs survive, when they pause, and what confines them.

use std::io::{Read, Write};
use std::net::{TcpStream, UdpSocket};
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use anyhow::{Context, ensure};
use serde_json::Value;
use testkit::{Cluster, Node, Signal, Start, VmProcess, copy_muster_binary, holds_for, wait_until};

use crate::witness::{PATIENCE, Tick, Witness, console_ticks, scenario, succeed};

const PUBLISH: [&str; 4] = ["--publish", "7007:7", "--publish", "7007:7/udp"];
const PUBLISHED: &str = "127.0.0.1:7007";

#[test]
#[ignore = "part of the vms suite"]
fn a_vm_outlives_its_daemon_but_not_its_shim() -> anyhow::Result<()> {
    scenario("shim", |folder, witness| {
        let mut node = Node::new("node1", folder.path())?;
        let installed = folder.path().join("muster");
        copy_muster_binary(&installed)?;
        node.program = Some(installed.clone());
        start(&mut node)?;
        // As in the middle of an upgrade.
        std::fs::remove_file(installed)?;
        node.program = None;
        witness.create_vm(&node, "web", &[&PUBLISH[..], &["--iops", "500"]].concat())?;
        let first = processes(&node)?;
        ensure_confined(&node, &first)?;

        let mut connection = TcpStream::connect(PUBLISHED)?;
        for end in [Node::stop, Node::kill] {
            end(&mut node)?;
            let unseen = witness.wait_for_ticks("web", 3)?;
            echo(&mut connection)?;
            echo(&mut TcpStream::connect(PUBLISHED)?)?;
            start(&mut node)?;
            wait_in_console(&node, unseen)?;
        }
        ensure_one_boot(witness)?;

        first[1].signal(Signal::Kill)?;
        wait_ended(&first)?;
        witness.wait_for_ticks("web", 3)?;
        echo(&mut TcpStream::connect(PUBLISHED)?)?;

        // What a guest wrote to its serial port is kept, even if it ends while no daemon runs.
        succeed(&node, &["vm", "exec", "web", "--", "sh", "-c", ">/serial"])?;
        let second = processes(&node)?;
        node.kill()?;
        let unseen = witness.wait_for_ticks("web", witness.ticks("web").len())?;
        witness.wait_for_ticks("web", 2)?;
        second[0].signal(Signal::Kill)?;
        wait_ended(&second)?;
        start(&mut node)?;
        witness.wait_for_ticks("web", 1)?;
        ensure!(console_ticks(&node, "web")?.contains(&unseen), "{unseen:?} is lost");

        let third = processes(&node)?;
        interrupt(&mut node)?;
        ensure!(third.iter().all(VmProcess::has_ended), "Ctrl-C left {third:?}");
        Ok(())
    })
}

#[test]
#[ignore = "part of the vms suite"]
fn a_guest_without_a_lease_is_paused_and_continued() -> anyhow::Result<()> {
    scenario("pause", |folder, witness| {
        let mut cluster = Cluster::start(folder, 3)?;
        witness.create_vm(&cluster.nodes[0], "web", &PUBLISH)?;
        cluster.nodes.sort_by_key(|node| node.hypervisors().is_empty());
        let [host, second, third] = &mut cluster.nodes[..] else { unreachable!("it has three nodes") };
        let pair = processes(host)?;
        let mut connection = TcpStream::connect(PUBLISHED)?;
        echo(&mut connection)?;

        // The limits of a VM on a silent node are unknown, and the rest is shown.
        host.kill()?;
        third.kill()?;
        let view = inspect(second)?;
        ensure!(view["host"].is_null() && view["host_error"].is_string(), "{view}");
        second.kill()?;

        let is_paused = || (pair[0].status("State").as_deref() == Some("T")).then_some(()).context("it is not paused");
        wait_until(PATIENCE, "the lease expires", is_paused)?;
        host.start(&Start::Up)?;
        wait_until(PATIENCE, "the guest is adopted as paused", || {
            let view = inspect(host)?;
            view["host"]["paused"].as_str().map(drop).with_context(|| view.to_string())
        })?;
        let before = witness.ticks("web");
        holds_for(Duration::from_secs(5), is_paused)?;
        ensure!(witness.ticks("web") == before, "a paused guest has written");
        std::net::TcpListener::bind(PUBLISHED).context("a paused guest keeps its port")?;
        UdpSocket::bind(PUBLISHED).context("a paused guest keeps its UDP port")?;

        start(second)?;
        wait_in_console(host, witness.wait_for_ticks("web", 3)?)?;
        echo(&mut connection)?;
        echo(&mut TcpStream::connect(PUBLISHED)?)?;
        ensure_one_boot(witness)?;
        ensure!(UdpSocket::bind(PUBLISHED).is_err(), "its UDP port is not published again");
        let earliest = SystemTime::UNIX_EPOCH.elapsed()?.as_secs() - 2;
        let clock: u64 = succeed(host, &["vm", "exec", "web", "--", "date", "+%s"])?.trim().parse()?;
        let right = earliest..=SystemTime::UNIX_EPOCH.elapsed()?.as_secs() + 2;
        ensure!(right.contains(&clock), "the guest's clock shows {clock}, not {right:?}");

        // A paused guest does not run again to be stopped.
        second.kill()?;
        wait_until(PATIENCE, "the lease expires again", is_paused)?;
        holds_for(Duration::from_secs(1), is_paused)?;
        let before = witness.ticks("web");
        interrupt(host)?;
        ensure!(pair.iter().all(VmProcess::has_ended) && witness.ticks("web") == before, "it ran again");
        Ok(())
    })
}

/// systemd stops a service by killing every process in its cgroup.
#[test]
#[ignore = "part of the vms suite, needs root"]
fn a_vm_leaves_the_cgroup_of_its_daemon() -> anyhow::Result<()> {
    scenario("cgroup", |folder, witness| {
        let mut cluster = Cluster::start(folder, 1)?;
        let node = &mut cluster.nodes[0];
        let service = ServiceCgroup::create(folder.path()).context("cannot create a cgroup of version 2")?;
        std::fs::write(service.0.join("cgroup.procs"), node.process()?.pid().to_string())?;
        witness.create_vm(node, "web", &[])?;
        let own = PathBuf::from(limits(node)?["cgroup"]["detail"].as_str().unwrap_or_default());
        ensure!(own.is_dir(), "{}", own.display());
        std::fs::write(service.0.join("cgroup.kill"), "1")?;
        node.wait_for_end(PATIENCE)?;
        start(node)?;
        wait_in_console(node, witness.wait_for_ticks("web", 3)?)?;
        ensure_one_boot(witness)?;
        succeed(node, &["vm", "delete", "web"])?;
        wait_until(PATIENCE, "its cgroup is removed", || (!own.exists()).then_some(()).context("it exists"))
    })
}

#[test]
#[ignore = "part of the vms suite"]
fn inspect_says_whether_a_vm_has_a_cgroup() -> anyhow::Result<()> {
    scenario("cgroup-in-force", |folder, witness| {
        let cluster = Cluster::start(folder, 1)?;
        let is_possible = ServiceCgroup::create(folder.path()).is_some();
        witness.create_vm(&cluster.nodes[0], "web", &[])?;
        let cgroup = &limits(&cluster.nodes[0])?["cgroup"];
        let detail = cgroup["detail"].as_str().context("inspect has no detail")?;
        // A user who can create cgroups still gets none on a host without controllers.
        if cgroup["in_force"] == true {
            ensure!(is_possible && Path::new(detail).is_dir(), "there is no such cgroup: {cgroup}");
        } else {
            ensure!(cgroup["in_force"] == false && detail.starts_with("not in force: "), "no reason: {cgroup}");
        }
        Ok(())
    })
}

struct ServiceCgroup(PathBuf);

impl ServiceCgroup {
    fn create(folder: &Path) -> Option<ServiceCgroup> {
        let mut mounts = ["/sys/fs/cgroup", "/sys/fs/cgroup/unified"].map(Path::new).into_iter();
        let path = mounts.find(|mount| mount.join("cgroup.controllers").exists())?.join(folder.file_name()?);
        std::fs::create_dir(&path).ok().map(|()| ServiceCgroup(path))
    }
}

impl Drop for ServiceCgroup {
    fn drop(&mut self) {
        let _ = std::fs::write(self.0.join("cgroup.kill"), "1");
        let _ = wait_until(PATIENCE, "the cgroup is empty", || Ok(std::fs::remove_dir(&self.0)?));
    }
}

/// What `inspect` says is what the kernel says.
fn ensure_confined(node: &Node, [hypervisor, shim]: &[VmProcess; 2]) -> anyhow::Result<()> {
    let limits = limits(node)?;
    let status = |process: &VmProcess, field| process.status(field).unwrap_or_default();
    println!("{limits:#}\nthe shim has {} KiB of its own", status(shim, "RssAnon"));
    ensure!(limits["sandbox"]["in_force"] == true && status(hypervisor, "Seccomp") == "2", "{limits}");
    ensure!(limits["io"]["in_force"] == true, "{limits}");
    ensure!(status(shim, "CapPrm") == "0".repeat(16), "the shim has capabilities");
    for process in [hypervisor, shim] {
        let user = status(process, "Uid");
        ensure!(status(process, "NoNewPrivs") == "1");
        ensure!(limits["user"]["in_force"] == (user != "0"), "user {user}: {limits}");
    }
    let cgroup = Path::new(limits["cgroup"]["detail"].as_str().unwrap_or_default()).join("guest");
    for name in ["cpu", "memory"] {
        let set = std::fs::read_to_string(cgroup.join(format!("{name}.max"))).is_ok_and(|max| !max.starts_with("max"));
        ensure!(limits[name]["in_force"] == set, "{limits}");
    }
    Ok(())
}

fn start(node: &mut Node) -> anyhow::Result<()> {
    node.start(&Start::Up)?;
    node.wait_ready(PATIENCE)
}

fn interrupt(node: &mut Node) -> anyhow::Result<()> {
    node.signal(Signal::Interrupt)?;
    node.wait_for_end(PATIENCE).map(drop)
}

fn inspect(node: &Node) -> anyhow::Result<Value> {
    node.api().get("/v1/vms/web?stale=true")?.ok()
}

fn limits(node: &Node) -> anyhow::Result<Value> {
    wait_until(PATIENCE, "the host names the limits", || {
        let view = inspect(node)?;
        view["host"].get("limits").cloned().with_context(|| view.to_string())
    })
}

fn processes(node: &Node) -> anyhow::Result<[VmProcess; 2]> {
    VmProcess::pairs(node).pop().context("no hypervisor with a shim")
}

fn wait_ended(pair: &[VmProcess; 2]) -> anyhow::Result<()> {
    wait_until(PATIENCE, "both have ended", || pair.iter().all(VmProcess::has_ended).then_some(()).context("one runs"))
}

fn wait_in_console(node: &Node, tick: Tick) -> anyhow::Result<()> {
    wait_until(PATIENCE, &format!("the console has {tick:?}"), || {
        let ticks = console_ticks(node, "web")?;
        ensure!(ticks.contains(&tick), "{ticks:?}");
        Ok(())
    })
}

fn ensure_one_boot(witness: &Witness) -> anyhow::Result<()> {
    let ticks = witness.ticks("web");
    ensure!(ticks.iter().zip(1..).all(|(tick, counter)| tick.counter == counter), "it was interrupted: {ticks:?}");
    Ok(())
}

fn echo(connection: &mut TcpStream) -> anyhow::Result<()> {
    let mut answer = [0; 4];
    connection.set_read_timeout(Some(PATIENCE))?;
    connection.write_all(b"ping")?;
    connection.read_exact(&mut answer).context("the published port does not answer")?;
    ensure!(&answer == b"ping", "{answer:?}");
    Ok(())
}
