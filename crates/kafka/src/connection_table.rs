//! The open connections and what each has done, for `muster top`.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::{Arc, OnceLock};

use base::Mono;
use kafka_protocol::messages::ApiKey;
use parking_lot::Mutex;
use runtime::{Clock, Counter, Gauge};

use crate::client::ConnectionState;

/// How much of a client id is kept.
const CLIENT_ID_CHARS_MAX: usize = 64;

/// What one connection counts.
#[derive(Default)]
pub(crate) struct Traffic {
    pub bytes_in: Counter,
    pub bytes_out: Counter,
    pub under_way: Gauge,
    client_id: OnceLock<String>,
    last_request: Mutex<Option<ApiKey>>,
}

impl Traffic {
    pub fn started(&self, api: ApiKey, client_id: &str) {
        self.client_id.get_or_init(|| client_id.chars().take(CLIENT_ID_CHARS_MAX).collect());
        *self.last_request.lock() = Some(api);
    }
}

/// One connection at one moment.
pub struct ConnectionView {
    pub peer: SocketAddr,
    pub opened: Mono,
    /// From its first request.
    pub client_id: Option<String>,
    /// None without a login.
    pub user: Option<String>,
    /// The kind, such as `Fetch`.
    pub last_request: Option<String>,
    pub bytes_in: u64,
    pub bytes_out: u64,
    /// Requests that have not been answered.
    pub under_way: u64,
    /// Whether it is paused for exceeding a quota.
    pub throttled: bool,
}

/// The address alone is not unique: a client may use one port towards several addresses of this host.
type Key = (SocketAddr, Mono);

/// The open connections of a listener. Clones share them.
#[derive(Clone, Default)]
pub struct ConnectionTable(Arc<Mutex<BTreeMap<Key, Arc<ConnectionState>>>>);

/// Keeps a connection in the table.
pub(crate) struct Listed(ConnectionTable, Key);

impl ConnectionTable {
    pub(crate) fn add(&self, peer: SocketAddr, state: Arc<ConnectionState>) -> Listed {
        let key = (peer, Clock.now().mono);
        self.0.lock().insert(key, state);
        Listed(self.clone(), key)
    }

    /// Every connection on which the client has sent something.
    #[must_use]
    pub fn list(&self) -> Vec<ConnectionView> {
        let open = self.0.lock().clone();
        let view = |((peer, opened), state): (Key, Arc<ConnectionState>)| {
            let last_request = *state.traffic.last_request.lock();
            ConnectionView {
                peer,
                opened,
                client_id: state.traffic.client_id.get().cloned(),
                user: state.login.user(),
                last_request: last_request.map(|api| format!("{api:?}")),
                bytes_in: state.traffic.bytes_in.get(),
                bytes_out: state.traffic.bytes_out.get(),
                under_way: state.traffic.under_way.get() as u64,
                throttled: state.muted_until().is_some(),
            }
        };
        open.into_iter().map(view).collect()
    }
}

impl Drop for Listed {
    fn drop(&mut self) {
        self.0.0.lock().remove(&self.1);
    }
}
