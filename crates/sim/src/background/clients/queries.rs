//! Turns on columns for the topics of the other clients, and has them compared with the log.

use futures::StreamExt;
use metadata::{Command, Metadata, TopicRecord};
use ports::{Hosts, RunQuery, keeper, wanted_kinds};
use query_protocol::{Job, Output, Summary};
use stream::topic::QUERY_COLUMNS;

use super::Client;

const CAUGHT_UP: &str = "columns catch up with the log, and lose its deleted records";
const REMOVED: &str = "unwanted columns are removed";

fn topics(state: &Metadata) -> impl Iterator<Item = &TopicRecord> {
    state.topics.values().filter(|topic| state.own_topic(&topic.name).is_none())
}

fn switch(state: &Metadata, on: bool) -> Option<Command> {
    let topic = topics(state).find(|topic| wanted_kinds(topic).next().is_some() != on)?;
    Some(Command::ConfigureTopic {
        name: topic.name.clone(),
        changes: vec![(QUERY_COLUMNS.into(), Some(on.to_string()))],
        replace: false,
    })
}

pub async fn run(client: Client) {
    let names = || topics(&client.state()).map(|topic| topic.name.clone()).collect::<Vec<_>>();
    while !client.is_closing() {
        client.reach(|state| switch(state, true)).await;
        for topic in names() {
            compare(&client, &topic).await;
        }
        client.pause(50, 300).await;
    }
    for topic in names() {
        while names().contains(&topic) {
            client.reach(|state| switch(state, true)).await;
            let summary = compare(&client, &topic).await;
            if summary.as_ref().is_some_and(|it| it.read.from_log == 0 && it.warnings.is_empty()) {
                break;
            }
            client.with(|outside| outside.awaited.insert(CAUGHT_UP, format!("{topic}: {summary:?}")));
            client.pause(200, 400).await;
        }
    }
    client.with(|outside| outside.awaited.remove(CAUGHT_UP));
    client.reach(|state| switch(state, false)).await;
    client
        .eventually(REMOVED, |outside| {
            let members = super::running_members(outside);
            outside.columns.as_ref()?.keys().find(|(node, ..)| members.contains(node)).map(|left| format!("{left:?}"))
        })
        .await;
}

async fn compare(client: &Client, topic: &str) -> Option<Summary> {
    let state = client.state();
    let node = keeper(&state, state.topics.get(topic)?)?;
    let auth::Principal { name: user, grants, .. } = auth::Principal::local();
    let request = RunQuery {
        job: serde_json::to_string(&Job::Export { topic: topic.into() }).ok()?,
        user,
        grants,
        time_ms: 30_000,
    };
    let answer =
        client.on_some_node(|process| <dyn Hosts>::follow(&process.services, node, &request).into_future()).await?.0?;
    let Output::Done(summary) = serde_json::from_str(&answer.ok()?).ok()? else { return None };
    Some(summary)
}
