//! The source is lost, and the address of running clients moves to its standby.

use std::collections::BTreeSet;
use std::io;
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::sync::Arc;
use std::thread;

use anyhow::{Result, ensure};
use parking_lot::Mutex;
use testkit::{Cluster, Folder, Signal};

use super::apache_kafka::start_kafka;
use super::shell;
use crate::stock_clients::client::{Client, Clients, Library, wait_for};

/// The producer writes one record to each partition at a time.
const PARTITIONS: usize = 3;
const RECORDS_PER_STAGE: usize = 60;

/// It stands in front of one cluster at a time, as a name in DNS or a load balancer does.
struct Address {
    own: SocketAddr,
    target: Arc<Mutex<SocketAddr>>,
}

impl Address {
    fn to(target: SocketAddr) -> Result<Address> {
        let (listener, target) = (TcpListener::bind("127.0.0.1:0")?, Arc::new(Mutex::new(target)));
        let address = Address { own: listener.local_addr()?, target: target.clone() };
        thread::spawn(move || listener.incoming().flatten().for_each(|client| _ = splice(client, *target.lock())));
        Ok(address)
    }
}

fn splice(client: TcpStream, target: SocketAddr) -> io::Result<()> {
    let broker = TcpStream::connect(target)?;
    for (mut from, mut to) in [(client.try_clone()?, broker.try_clone()?), (broker, client)] {
        thread::spawn(move || (io::copy(&mut from, &mut to), to.shutdown(Shutdown::Both)));
    }
    Ok(())
}

/// The values that a consumer or a share consumer has got.
fn values(client: &Client) -> Vec<usize> {
    client.lines().iter().filter_map(|line| line.split(' ').next()?.parse().ok()).collect()
}

/// Waits until the producer, which comes first, has written a further stage, and the others have read its end.
fn await_stage(what: &str, clients: &mut [Client]) -> Result<()> {
    let end = clients[0].acknowledged() + RECORDS_PER_STAGE;
    wait_for(what, clients, |clients| {
        let reached = Vec::from_iter(clients.iter().map(|client| values(client).into_iter().max()));
        ensure!(reached.iter().all(|last| *last >= Some(end)), "they are at {reached:?} of {end}");
        Ok(())
    })
}

fn fail_over(
    folder: &Folder,
    library: Library,
    old: SocketAddr,
    lose_source: impl FnOnce() -> Result<()>,
) -> Result<()> {
    let mut new = Cluster::start(folder, 1)?;
    let shell = shell(folder, old, &new.nodes[0])?;
    shell.run(&format!("client $OLD create orders {PARTITIONS}; muster link create old --from $OLD"))?;
    shell.soon_says("client $OLD configure_group workers share.auto.offset.reset=earliest", "")?;
    let address = Address::to(old)?;
    let mut starter = Clients::at(library, address.own.to_string(), folder.path());
    let roles = [
        ("produce", "", ""),
        ("consume", "classic", "classic"),
        ("consume", "newer", "consumer"),
        ("work", "workers", ""),
    ];
    let started = roles.map(|(role, group, protocol)| starter.start(role, "orders", group, protocol));
    let mut clients = started.into_iter().collect::<Result<Vec<_>>>()?;
    await_stage("the clients use the source", &mut clients)?;
    for group in ["classic", "newer", "workers"] {
        let copied =
            format!("muster group describe {group} -o json | jq '[.partitions[] | select(.offset > 0)] | length'");
        shell.soon_says(&copied, &PARTITIONS.to_string())?;
    }

    // The consumers get further than the copy.
    new.nodes[0].signal(Signal::Stop)?;
    await_stage("the standby falls behind", &mut clients)?;
    lose_source()?;
    new.nodes[0].signal(Signal::Continue)?;
    shell.run("muster link promote old --force")?;
    let first_new = clients[0].acknowledged() + PARTITIONS;
    *address.target.lock() = new.nodes[0].kafka;
    await_stage("the clients use the standby", &mut clients)?;

    clients[0].stop()?;
    let confirmed = BTreeSet::from_iter(first_new..clients[0].acknowledged());
    let stored = shell.run("kcat -b $NEW -C -q -e -t orders")?;
    let stored = BTreeSet::from_iter(stored.lines().filter_map(|line| line.parse().ok()));
    ensure!(confirmed.is_subset(&stored), "confirmed and lost: {:?}", confirmed.difference(&stored));
    wait_for("all that the standby has confirmed is read", &mut clients[1..], |consumers| {
        consumers.iter().zip(&roles[1..]).try_for_each(|(consumer, role)| {
            let skipped = &confirmed - &BTreeSet::from_iter(values(consumer));
            ensure!(skipped.is_empty(), "{role:?} lacks {skipped:?}");
            Ok(())
        })
    })?;
    for (consumer, role) in clients[1..].iter_mut().zip(&roles[1..]) {
        consumer.stop()?;
        let firsts = values(consumer).into_iter().filter(|value| *value < PARTITIONS).count();
        ensure!(firsts == PARTITIONS, "{role:?} has started over: {:?}", values(consumer));
    }
    Ok(())
}

fn from_muster(library: Library) {
    Folder::scenario("failover-muster", |folder| {
        let mut old = super::standby::source(folder)?;
        fail_over(folder, library, old.kafka, || old.kill())
    });
}

fn from_kafka(library: Library) {
    Folder::scenario("failover-kafka", |folder| {
        let settings = [
            ("share.coordinator.state.topic.replication.factor", "1"),
            ("share.coordinator.state.topic.min.isr", "1"),
            ("share.coordinator.state.topic.num.partitions", "1"),
        ];
        let mut old = start_kafka(folder, &settings)?;
        fail_over(folder, library, old.addresses[0], || old.processes[0].kill())
    });
}

#[test]
#[ignore = "part of the long suite"]
fn javas_clients_outlive_a_muster() {
    from_muster(Library::Java);
}

#[test]
#[ignore = "part of the long suite"]
fn librdkafkas_clients_outlive_a_muster() {
    from_muster(Library::ConfluentKafka);
}

#[test]
#[ignore = "part of the long suite"]
fn javas_clients_outlive_a_kafka() {
    from_kafka(Library::Java);
}

#[test]
#[ignore = "part of the long suite"]
fn librdkafkas_clients_outlive_a_kafka() {
    from_kafka(Library::ConfluentKafka);
}
