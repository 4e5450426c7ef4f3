//! Adds keys that only one member has, as if all others had joined later.

use metadata::{ClusterKey, Command, SecretChange};

use super::{Client, running_members};
use crate::check::background::cluster_keys::{SHARED, unshared};

pub async fn run(client: Client) {
    while !client.is_closing() {
        let state = client.state();
        if let Some(node) = client.some_member() {
            let number = state.cluster_keys.len() as u32;
            let copies = [(state.nodes[&node].member.address.endpoint, number.to_be_bytes().to_vec().into())].into();
            let change = SecretChange::AddKey(number, ClusterKey { copies, file_check: None });
            client.command(Command::ChangeSecrets { change }).await;
        }
        client.pause(10, 1_500).await;
    }
    client.eventually(SHARED, |outside| unshared(&outside.state, &running_members(outside))).await;
    if client.state().cluster_keys.values().any(|key| key.copies.len() > 1) {
        client.count("runs with shared keys");
    }
}
