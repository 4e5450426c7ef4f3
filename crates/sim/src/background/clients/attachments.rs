//! Attaches an Erlang cluster, and sends messages to it through any node.

use std::collections::BTreeMap;

use base::Millis;
use metadata::{BeamChange, BeamSettings, Command};
use ports::{AskHolder, BeamRequest, Core, Hosts};
use rpc::Clock;

use super::{Client, running_members};
use crate::background::process::ProcessHandle;
use crate::background::twins::sealed;
use crate::check::background::holders::ONE_HOLDER;

const NAME: &str = "erlang";
const SEND_WITHIN: Millis = Millis(300);

pub async fn run(client: Client) {
    while !client.state().attachments.contains_key(NAME) {
        attach(&client).await;
    }
    while !client.is_closing() {
        let attachment = client.state().attachments[NAME].clone();
        client.on_some_node(|node| send(node, attachment.epoch)).await;
        if client.fault("restarts of Erlang nodes", 20) {
            client.lock().erlang.restarts += 1;
        }
        if client.fault("firewalls before Erlang nodes", 5) {
            client.lock().erlang.firewalled = [attachment.holder].into();
        }
        client.pause(10, 100).await;
    }

    // A firewall stays if another node can take over.
    client.with(|outside| {
        if running_members(outside).len() < 2 {
            outside.erlang.firewalled.clear();
        }
    });
    client
        .eventually(ONE_HOLDER, |outside| {
            let attachment = &outside.state.attachments[NAME];
            let connected = outside.erlang.connected();
            let is_held = connected == [attachment.holder] && attachment.nodes.values().any(|answers| *answers);
            (!is_held).then(|| format!("{connected:?} are connected, and the attachment is {attachment:?}"))
        })
        .await;
    let detach = Command::ChangeBeam { name: NAME.into(), change: BeamChange::Detach };
    client.reach(|state| state.attachments.contains_key(NAME).then(|| detach.clone())).await;
    client
        .eventually(ONE_HOLDER, |outside| {
            outside.erlang.connected().first().map(|node| format!("node {node} stays connected after the detach"))
        })
        .await;
}

async fn attach(client: &Client) {
    let settings = BeamSettings {
        seeds: vec!["a@erlang".to_owned()],
        cookie: sealed(b"cookie"),
        interval_ms: 250,
        ..BeamSettings::default()
    };
    if let Some(holder) = client.some_member() {
        let change = BeamChange::Attach { settings: Box::new(settings), holder, nodes: BTreeMap::new() };
        client.command(Command::ChangeBeam { name: NAME.into(), change }).await;
    }
    client.pause(20, 100).await;
}

/// Asks the node that this one takes for the holder, as the operations do.
async fn send(node: ProcessHandle, current_epoch: u64) {
    let Some(attachment) = node.port.metadata().attachments.get(NAME).cloned() else { return };
    let target = beam::Target { node: None, process: "server".to_owned() };
    let request = BeamRequest::Send { target, message: current_epoch.to_string() };
    let ask = AskHolder {
        cluster: NAME.to_owned(),
        epoch: attachment.epoch,
        request: serde_json::to_string(&request).expect("it has only texts"),
        timeout_ms: SEND_WITHIN.0,
        once: None,
        fenced: true,
    };
    let deadline = node.port.now().mono.plus(SEND_WITHIN);
    drop(<dyn Hosts>::call(&node.services, attachment.holder, deadline, ask).await);
}
