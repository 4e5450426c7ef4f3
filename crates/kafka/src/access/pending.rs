//! Connections that have not logged in. Once logins are enforced, they have a bounded time and number.
//!
//! Refusing new connections at the bound would let idle strangers lock everybody out. The oldest connection of the host that
//! has the most is closed instead: a real client needs its place only for milliseconds.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;

use base::{Millis, Mono};
use parking_lot::Mutex;
use runtime::CancellationToken;

#[derive(Default)]
struct Table {
    /// In the order of their arrival.
    by_host: BTreeMap<IpAddr, BTreeMap<u64, (Mono, CancellationToken)>>,
    count: usize,
    next_id: u64,
}

impl Table {
    fn remove(&mut self, host: IpAddr, id: u64) -> Option<CancellationToken> {
        let of_host = self.by_host.get_mut(&host)?;
        let (_, close) = of_host.remove(&id)?;
        self.count -= 1;
        if of_host.is_empty() {
            self.by_host.remove(&host);
        }
        Some(close)
    }
}

#[derive(Clone, Default)]
pub(crate) struct PendingLogins(Arc<Mutex<Table>>);

/// A connection's place among them, until it is dropped.
pub(crate) struct PendingLogin {
    all: PendingLogins,
    host: IpAddr,
    id: u64,
    /// Cancelled if the connection has to be closed.
    pub(crate) close: CancellationToken,
}

impl PendingLogins {
    pub(crate) fn enter(&self, host: IpAddr, now: Mono) -> PendingLogin {
        let (mut table, host, close) = (self.0.lock(), auth::network_of(host), CancellationToken::new());
        let id = table.next_id;
        table.by_host.entry(host).or_default().insert(id, (now, close.clone()));
        table.next_id += 1;
        table.count += 1;
        PendingLogin { all: self.clone(), host, id, close }
    }

    /// Closes one connection if there are more than `max`.
    pub(crate) fn make_room(&self, max: usize) {
        let mut table = self.0.lock();
        let oldest = table.by_host.iter().filter_map(|(host, all)| Some((all.len(), *all.keys().next()?, *host)));
        if table.count > max
            && let Some((_, id, host)) = oldest.max_by_key(|(count, id, _)| (*count, std::cmp::Reverse(*id)))
            && let Some(close) = table.remove(host, id)
        {
            close.cancel();
        }
    }

    pub(crate) fn close_older_than(&self, timeout: Millis, now: Mono) {
        for all in self.0.lock().by_host.values() {
            all.values().take_while(|(since, _)| now.since(*since) > timeout).for_each(|(_, close)| close.cancel());
        }
    }
}

impl Drop for PendingLogin {
    fn drop(&mut self) {
        self.all.0.lock().remove(self.host, self.id);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_flood_closes_only_its_own_connections() {
        let all = PendingLogins::default();
        let logins = [1, 2, 2, 2, 2].map(|host| {
            let login = all.enter([127, 0, 0, host].into(), Mono(0));
            all.make_room(3);
            login
        });
        assert_eq!(logins.map(|login| login.close.is_cancelled()), [false, true, true, false, false]);
        assert_eq!(all.0.lock().count, 0);
    }
}
