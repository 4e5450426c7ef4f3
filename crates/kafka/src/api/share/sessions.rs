//! Share sessions: the partitions that a member reads from this node. When one ends, the member's locks there end too.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Weak};

use coordinator::limits::SHARE_PARTITIONS_MAX;
use coordinator::share::{Exchange, ShareCall, SharePartition};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::ApiKey;
use parking_lot::Mutex;

use super::codec::ShareFetch;
use crate::call::Call;
use crate::client::ConnectionState;
use crate::memory::Lease;

const OPEN: i32 = 0;
pub(super) const CLOSE: i32 = -1;
/// About the memory for one partition of a session.
const PARTITION_BYTES: usize = 128;

/// Group and member.
type Key = (String, String);

/// The sessions of a listener. A client may continue one on another connection.
#[derive(Default)]
pub(crate) struct Sessions(Mutex<BTreeMap<Key, Weak<Session>>>);

pub(crate) struct Session {
    key: Key,
    opened_by: Arc<Call>,
    pub(super) state: Mutex<State>,
}

pub(super) struct State {
    next_epoch: i32,
    /// Each with the offset at which a new group would begin, if that had to be looked up by time.
    pub partitions: BTreeMap<SharePartition, Option<i64>>,
    /// The ends of partitions when they were first asked for, as long as the group waits to begin in them.
    pub first_ends: BTreeMap<SharePartition, i64>,
    /// The partitions in which the member may have locks, unless it has gone on to read them from another node.
    pub locked: BTreeSet<SharePartition>,
    /// The fetches of this session so far. Its epoch will not do, because acknowledgements raise that too.
    pub fetches: usize,
    memory: Lease,
}

impl Sessions {
    /// Opens, continues or closes the request's session.
    pub(super) fn enter(
        &self,
        call: &Arc<Call>,
        connection: &ConnectionState,
        request: &ShareFetch,
    ) -> Result<Arc<Session>, ResponseError> {
        let key = (request.group.clone(), request.member.clone());
        let is_fetch = call.caller.api == ApiKey::ShareFetch;
        let known = self.0.lock().get(&key).and_then(Weak::upgrade);
        let session = match request.session_epoch {
            OPEN if !is_fetch => return Err(ResponseError::InvalidShareSessionEpoch),
            OPEN if request.partitions.values().flatten().any(|all| !all.is_empty()) => {
                return Err(ResponseError::InvalidRequest);
            }
            OPEN => {
                let locked = known.map(|old| std::mem::take(&mut old.state.lock().locked)).unwrap_or_default();
                let state = State {
                    next_epoch: OPEN,
                    partitions: BTreeMap::new(),
                    first_ends: BTreeMap::new(),
                    locked,
                    fetches: 0,
                    memory: call.sessions.lease(connection.host),
                };
                let session = Arc::new(Session { key: key.clone(), opened_by: call.clone(), state: Mutex::new(state) });
                self.0.lock().insert(key, Arc::downgrade(&session));
                *connection.share_session.lock() = Some(session.clone());
                session
            }
            CLOSE => {
                self.0.lock().remove(&key);
                return known.ok_or(ResponseError::ShareSessionNotFound);
            }
            _ => known.ok_or(ResponseError::ShareSessionNotFound)?,
        };
        session.state.lock().advance(request, is_fetch)?;
        Ok(session)
    }
}

impl State {
    fn advance(&mut self, request: &ShareFetch, is_fetch: bool) -> Result<(), ResponseError> {
        if request.session_epoch != self.next_epoch {
            return Err(ResponseError::InvalidShareSessionEpoch);
        }
        let count =
            self.partitions.len() + request.partitions.keys().filter(|key| !self.partitions.contains_key(key)).count();
        if count > SHARE_PARTITIONS_MAX || !self.memory.try_resize(count * PARTITION_BYTES) {
            return Err(ResponseError::ShareSessionLimitReached);
        }
        self.next_epoch = self.next_epoch.checked_add(1).unwrap_or(1);
        for key in request.partitions.keys().filter(|_| is_fetch) {
            self.partitions.entry(*key).or_default();
        }
        for key in &request.forgotten {
            self.partitions.remove(key);
            self.first_ends.remove(key);
            self.locked.remove(key);
        }
        Ok(())
    }
}

impl Drop for Session {
    fn drop(&mut self) {
        let call = &self.opened_by;
        call.share_sessions
            .0
            .lock()
            .extract_if(&self.key..=&self.key, |_, session| session.strong_count() == 0)
            .for_each(drop);
        let (group, member) = &self.key;
        let released: Vec<_> = self.state.get_mut().locked.iter().copied().collect();
        if !released.is_empty() {
            // If this fails, the locks expire.
            drop(super::forward(
                call,
                group,
                ShareCall::Exchange(Exchange { member: member.clone(), released, ..Exchange::default() }),
            ));
        }
    }
}
