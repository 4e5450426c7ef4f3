//! How followers of a partition learn what is committed.

use wire::RaftMessageKind::{Append, AppendResponse};

use super::cluster::Cluster;
use super::rules::led;

fn settled() -> (Cluster, u64) {
    let (mut cluster, leader) = led(3);
    cluster.faults.delay_ms = 1;
    cluster.nodes.values_mut().for_each(|node| node.disk_ms = 1);
    cluster.run(500).unwrap();
    cluster.delivered.clear();
    (cluster, leader)
}

fn commit(cluster: &mut Cluster, leader: u64) -> u64 {
    assert!(cluster.propose(leader, 10));
    let last = cluster.status(leader).unwrap().last_index;
    cluster.run_until(500, "it is committed", |it| it.status(leader).unwrap().commit == last).unwrap();
    last
}

#[test]
fn successive_writes_cause_one_notice_for_each_tick() {
    let (mut cluster, leader) = settled();
    let (writes, began) = (100, cluster.now_ms);
    (0..writes).for_each(|_| _ = commit(&mut cluster, leader));
    cluster.run(50).unwrap();
    let ticks = (cluster.now_ms - began) / 50;
    assert!(ticks < writes / 2, "{ticks} ticks: notices would not stand out");
    // A heartbeat whose answer overtakes an acknowledgement causes a probe.
    let (appends, answers) = (cluster.delivered[&Append], cluster.delivered[&AppendResponse]);
    assert!(appends <= 2 * (writes + ticks + ticks / 3), "{appends} appends in {ticks} ticks");
    assert!(answers <= 2 * (writes + ticks), "{answers} answers in {ticks} ticks");
}

#[test]
fn followers_apply_the_last_write_without_waiting_for_a_heartbeat() {
    let (mut cluster, leader) = settled();
    for _ in 0..20 {
        let last = commit(&mut cluster, leader);
        let applied = |it: &Cluster| it.nodes.values().all(|node| node.applied == last);
        cluster.run_until(70, "all have applied it", applied).unwrap();
    }
    let answers = cluster.delivered[&AppendResponse];
    assert!(answers < 3 * 20, "{answers} answers: notices are answered");
}

#[test]
fn a_lost_acknowledgement_is_asked_for_again() {
    let (mut cluster, leader) = settled();
    let follower = leader % 3 + 1;
    cluster.cut.insert((follower, leader));
    let last = commit(&mut cluster, leader);
    cluster.run(10).unwrap();
    cluster.cut.clear();
    let matched = |it: &Cluster| it.status(leader).unwrap().progress.iter().all(|known| known.matched == last);
    assert!(!matched(&cluster));
    cluster.run_until(400, "the leader knows that all have it", matched).unwrap();
}
