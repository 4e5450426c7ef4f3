//! What has to be true once all producers are gone, and every timeout has passed.

use std::collections::{BTreeMap, BTreeSet};

use coordinator::Phase;
use stream::BatchHeader;

use super::client::Outcome;
use super::coordinators::{GROUP, TOPIC};
use super::partition::{PartitionNode, read, value};
use super::world::World;

/// Says what is wrong, or how many transactions were committed.
pub fn check(world: &World) -> Result<usize, String> {
    for (id, record) in world.transactions.transactions.iter() {
        if !matches!(record.phase, Phase::Empty | Phase::Ended { .. }) {
            return Err(format!("the transaction of {id} does not end: {record:?}"));
        }
    }
    if world.groups.groups.has_undecided(GROUP) {
        return Err("there are undecided offsets".into());
    }
    let mut seen = BTreeSet::new();
    for (at, node) in world.partitions.iter().enumerate() {
        check_partition(node, &mut seen).map_err(|wrong| format!("partition {at}: {wrong}"))?;
    }
    check_transactions(world, &seen)
}

fn check_partition(node: &PartitionNode, seen: &mut BTreeSet<String>) -> Result<(), String> {
    let (stable, end) = (node.partition.last_stable_offset(), node.partition.next_offset());
    if stable != end {
        return Err(format!("the last stable offset stands still at {stable} of {end}"));
    }
    if read(&node.reader, 0).0 != node.seen {
        return Err("committed records are not the same if they are read again".into());
    }
    for value in &node.seen {
        if !seen.insert(value.clone()) {
            return Err(format!("{value} is there twice"));
        }
    }
    // Transactions are over with their markers.
    let mut open: BTreeMap<i64, String> = BTreeMap::new();
    let mut over = BTreeSet::new();
    for batch in &node.log {
        let header = BatchHeader::parse(batch).unwrap();
        if header.is_control() {
            over.extend(open.remove(&header.producer_id));
            continue;
        }
        if !header.is_transactional() {
            if !seen.contains(&value(batch)) {
                return Err(format!("{} belongs to no transaction, and is not seen", value(batch)));
            }
            continue;
        }
        let transaction = value(batch).rsplit_once('.').unwrap().0.to_owned();
        if over.contains(&transaction) {
            return Err(format!("a record of transaction {transaction} comes after its marker"));
        }
        let known = open.entry(header.producer_id).or_insert_with(|| transaction.clone());
        if *known != transaction {
            return Err(format!("records of {transaction} are in transaction {known}"));
        }
    }
    Ok(())
}

fn check_transactions(world: &World, seen: &BTreeSet<String>) -> Result<usize, String> {
    let mut count = 0;
    let mut offsets: BTreeMap<i32, i64> = BTreeMap::new();
    for client in &world.clients {
        for transaction in &client.transactions {
            let visible = transaction.values.iter().filter(|value| seen.contains(*value)).count();
            let whole = visible == transaction.values.len();
            let right = match transaction.outcome {
                Outcome::Committed => whole,
                Outcome::Unknown => whole || visible == 0,
                Outcome::Open => visible == 0,
            };
            if !right {
                return Err(format!("{visible} records are visible of {transaction:?}"));
            }
            if visible > 0 {
                count += 1;
                let last = offsets.entry(client.slot).or_insert(-1);
                *last = (*last).max(transaction.offset.unwrap_or(-1));
            }
        }
    }
    for (slot, last) in offsets {
        let known = world.groups.groups.topic_offsets(GROUP, TOPIC).and_then(|topic| topic.partitions.get(&slot));
        let known = known.map_or(-1, |committed| committed.offset);
        if known != last {
            return Err(format!("the offset of slot {slot} is {known}, and the last one committed was {last}"));
        }
    }
    Ok(count)
}
