//! Puts a topic on three nodes and leaves it to the balancer, again and again.

use base::TopicId;
use metadata::{Command, Metadata, Reassignment};

use super::Client;
use crate::check::background::balance::{SETTLES, TOPIC};

const PARTITIONS: usize = 12;

pub async fn run(client: Client) {
    loop {
        // The cluster may have been upgraded.
        let changes = vec![(metadata::cluster_settings::BALANCE_ENABLE.to_owned(), Some(true.to_string()))];
        client.reach(|state| (!state.balances()).then(|| Command::ConfigureCluster { changes: changes.clone() })).await;
        client.reach(create).await;
        client.with(|outside| outside.surveyed = outside.state.clone());
        client.reach(release).await;
        for _ in 0..client.below(40) {
            client.append(TOPIC, vec!["x".repeat(500)]).await;
            client.pause(0, 300).await;
        }
        if client.is_closing() {
            client
                .eventually(SETTLES, |outside| outside.balance.as_ref()?.unsettled(outside.now, &outside.state))
                .await;
            return client.count("balances awaited");
        }
        client
            .reach(|state| state.topics.contains_key(TOPIC).then(|| Command::DeleteTopic { name: TOPIC.into() }))
            .await;
    }
}

fn create(state: &Metadata) -> Option<Command> {
    let nodes = Vec::from_iter(state.nodes.keys().copied().filter(|node| state.takes_replicas(*node)).take(3));
    let assignments = vec![nodes; PARTITIONS];
    let create = Command::CreateAssignedTopic {
        name: TOPIC.into(),
        topic_id: TopicId([67; 16]),
        assignments,
        config: Vec::new(),
    };
    (!state.topics.contains_key(TOPIC)).then_some(create)
}

/// The last partition stays assigned.
fn release(state: &Metadata) -> Option<Command> {
    let is_assigned = |group| state.partitions[group].assignment.as_ref().is_some_and(|it| !it.was_automatic);
    let group = *state.topics[TOPIC].partitions[..PARTITIONS - 1].iter().find(|group| is_assigned(*group))?;
    Some(Command::Reassign { group, wanted: Reassignment::Automatic })
}
