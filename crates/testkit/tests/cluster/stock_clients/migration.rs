//! A running group moves from the classic protocol to the consumer protocol and back (KIP-848), and loses its coordinator while
//! it has members of both.

use std::collections::BTreeSet;

use anyhow::ensure;
use serde_json::json;
use testkit::{Folder, Node, wait_until};

use super::brokers::Brokers;
use super::client::{Client, Clients, Library, wait_for};
use super::{LIMIT, PARTITIONS};

const TOPIC: &str = "numbers";
const GROUP: &str = "moving";
/// Places among the clients.
const PRODUCER: usize = 0;
const WATCHER: usize = 1;
const MEMBERS: usize = 2;

#[test]
#[ignore = "part of the interop suite"]
fn a_group_changes_its_protocol_both_ways() {
    Folder::scenario("migration", |folder| {
        let mut brokers = Brokers::start(folder, &[TOPIC])?;
        let mut clients = Clients::new(Library::Java, &brokers, folder);
        let mut start = |role, protocol| clients.start(role, TOPIC, GROUP, protocol);
        let mut all = vec![start("produce", "")?, start("watch", "")?, start("consume", "classic")?];
        wait_reading(&mut all, "Classic Stable 1")?;

        all.push(start("consume", "consumer")?);
        wait_reading(&mut all, "Consumer Stable 2")?;
        if let Some(node) = brokers.muster() {
            wait_until(LIMIT, "muster shows the group", || ensure_shown(node))?;
        }
        brokers.without_each_node(|| wait_reading(&mut all, "Consumer Stable 2"))?;

        let mut newer = all.remove(MEMBERS + 1);
        newer.stop()?;
        wait_reading(&mut all, "Classic Stable 1")?;

        ensure!(
            newer.numbers().iter().all(|number| *number >= PARTITIONS),
            "the new member ignored the group's offsets"
        );
        let count = all[PRODUCER].acknowledged();
        wait_for("each record is read", &mut all, |all| {
            let read: BTreeSet<usize> = all[MEMBERS].numbers().into_iter().chain(newer.numbers()).collect();
            let missing: Vec<usize> = (0..count).filter(|number| !read.contains(number)).collect();
            ensure!(missing.is_empty(), "{missing:?} are not");
            Ok(())
        })
    });
}

/// Until the group is described as `expected`, and then its members share new records of all partitions.
fn wait_reading(all: &mut [Client], expected: &str) -> anyhow::Result<()> {
    // The next line may answer a request that was sent earlier.
    let outdated = all[WATCHER].lines().len() + 1;
    wait_for(&format!("the group is {expected}"), all, |all| {
        let seen = all[WATCHER].lines().into_iter().skip(outdated).next_back();
        ensure!(seen.as_deref() == Some(expected), "{seen:?}");
        Ok(())
    })?;
    let first = all[PRODUCER].acknowledged() + PARTITIONS;
    wait_for("the members share new records", all, |all| {
        let share = |member: &Client| (first..first + PARTITIONS).filter(|it| member.numbers().contains(it)).count();
        let shares: Vec<usize> = all[MEMBERS..].iter().map(share).collect();
        ensure!(!shares.contains(&0) && shares.iter().sum::<usize>() == PARTITIONS, "they read {shares:?}");
        Ok(())
    })
}

fn ensure_shown(node: &Node) -> anyhow::Result<()> {
    let listed = &node.cli_json(&["group", "list"])?["groups"][0];
    ensure!(listed["name"] == GROUP && listed["group_protocol"] == "consumer", "{listed}");
    let group = node.cli_json(&["group", "describe", GROUP])?;
    ensure!(group["state"] == "Stable" && group["protocol"] == "uniform", "{group}");
    let members = group["members"].as_array().into_iter().flatten();
    let mut assigned: Vec<_> = members.filter_map(|member| member["assigned"].as_array()).flatten().collect();
    assigned.sort_by_key(|partition| partition.as_str());
    ensure!(json!(assigned) == json!(["numbers/0", "numbers/1", "numbers/2"]), "{group}");
    Ok(())
}
