//! Fills the disks of hosts and frees them again, as far as their health reports go.

use std::collections::BTreeSet;

use base::NodeId;

use super::Client;
use crate::background::outside::Outside;
use crate::check::background::alerts::{DISK, ONCE};

pub async fn run(client: Client) {
    if client.chance(40) {
        keep_all_full(&client).await;
    }
    while !client.is_closing() {
        let Some(node) = client.some_member() else {
            client.pause(50, 100).await;
            continue;
        };
        set_full(&client, node, true);
        // Some of these are over before an alert is due.
        client.pause(200, 10_000).await;
        set_full(&client, node, false);
        client.pause(200, 2_000).await;
    }
    let Some(node) = client.some_member() else { return };
    // A node takes over the alert of a removed one of the same name, if its own disk is full before that is cleared.
    let is_raised = move |outside: &Outside| {
        outside.state.alerts.keys().any(|key| key.kind == DISK && key.subject == outside.state.member_name(node))
    };
    let uncleared =
        |outside: &mut Outside| is_raised(outside).then(|| format!("the alert of node {node} is not cleared"));
    let unraised =
        |outside: &mut Outside| (!is_raised(outside)).then(|| format!("the disk of node {node} raises no alert"));
    client.eventually(ONCE, uncleared).await;
    set_full(&client, node, true);
    client.eventually(ONCE, unraised).await;
    set_full(&client, node, false);
    client.eventually(ONCE, uncleared).await;
    client.count("alerts awaited");
}

/// Whichever node falls silent then has an alert, and still a full disk when it returns.
async fn keep_all_full(client: &Client) {
    let mut full = BTreeSet::new();
    while !client.is_closing() {
        if let Some(node) = client.some_member()
            && full.insert(node)
        {
            set_full(client, node, true);
        }
        client.pause(100, 300).await;
    }
    full.into_iter().for_each(|node| set_full(client, node, false));
}

fn set_full(client: &Client, node: NodeId, is_full: bool) {
    let mut outside = client.lock();
    outside.host(node).disk_full = is_full;
    if is_full {
        outside.alerts.disk_filled(node);
    }
}
