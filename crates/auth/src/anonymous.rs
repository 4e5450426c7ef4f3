//! The clients of a node that have not logged in: those that enforcing logins would cut off.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;

use base::Mono;
use minicbor::{Decode, Encode};
use parking_lot::Mutex;

use crate::limits::{ANONYMOUS_CLIENTS_MAX, ANONYMOUS_REMEMBERED, NAME_BYTES_MAX};

/// One such client, with any number of connections.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Encode, Decode)]
pub struct AnonymousClient {
    /// `kafka`, `api` or `schema-registry`.
    #[n(0)]
    pub interface: String,
    #[n(1)]
    pub address: IpAddr,
    /// What it calls itself: its client id or user agent. Unchecked.
    #[n(2)]
    pub name: String,
}

#[derive(Default)]
struct Activity {
    connections: u32,
    entered: Mono,
}

impl Activity {
    fn is_current(&self, now: Mono) -> bool {
        self.connections > 0 || now.since(self.entered) < ANONYMOUS_REMEMBERED
    }
}

/// All of them. Clones share the table.
#[derive(Clone, Default)]
pub struct AnonymousClients(Arc<Mutex<BTreeMap<AnonymousClient, Activity>>>);

/// Keeps a client listed until it is dropped.
pub struct AnonymousConnection {
    clients: AnonymousClients,
    /// `None` if the table was full.
    client: Option<AnonymousClient>,
}

impl AnonymousClients {
    /// Lists a client for as long as the result lives, and for at least [`ANONYMOUS_REMEMBERED`].
    pub fn enter(&self, interface: &str, address: IpAddr, name: &str, now: Mono) -> AnonymousConnection {
        let name = name.chars().filter(|c| !c.is_control()).take(NAME_BYTES_MAX).collect();
        let client = AnonymousClient { interface: interface.into(), address: address.to_canonical(), name };
        let mut table = self.0.lock();
        if table.len() >= ANONYMOUS_CLIENTS_MAX {
            table.retain(|_, activity| activity.connections > 0);
        }
        let fits = table.len() < ANONYMOUS_CLIENTS_MAX || table.contains_key(&client);
        if fits {
            let activity = table.entry(client.clone()).or_default();
            *activity = Activity { connections: activity.connections + 1, entered: now };
        }
        AnonymousConnection { clients: self.clone(), client: fits.then_some(client) }
    }

    /// Each client, with the number of its open connections.
    #[must_use]
    pub fn list(&self, now: Mono) -> Vec<(AnonymousClient, u32)> {
        let mut table = self.0.lock();
        table.retain(|_, activity| activity.is_current(now));
        table.iter().map(|(client, activity)| (client.clone(), activity.connections)).collect()
    }
}

impl Drop for AnonymousConnection {
    fn drop(&mut self) {
        if let Some(client) = &self.client
            && let Some(activity) = self.clients.0.lock().get_mut(client)
        {
            activity.connections -= 1;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn connected_clients_outlast_time_and_floods() {
        let (clients, address) = (AnonymousClients::default(), [10, 0, 0, 1].into());
        let connection = clients.enter("kafka", address, "billing", Mono(0));
        for name in 0..2 * ANONYMOUS_CLIENTS_MAX {
            clients.enter("api", address, &name.to_string(), Mono(0));
        }
        assert!((2..=ANONYMOUS_CLIENTS_MAX).contains(&clients.list(Mono(0)).len()));
        let later = Mono(0).plus(ANONYMOUS_REMEMBERED);
        assert!(matches!(&clients.list(later)[..], [(client, 1)] if client.name == "billing"));
        drop(connection);
        assert_eq!(clients.list(later), []);
    }
}
