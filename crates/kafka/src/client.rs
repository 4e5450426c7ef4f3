//! Who sent a request, and what is remembered of its connection.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use kafka_protocol::protocol::StrBytes;
use parking_lot::Mutex;
use runtime::Counter;
use tokio::time::Instant;

use crate::access::Login;
use crate::api::fetch::read_ahead::ReadAhead;
use crate::api::fetch::sessions::Sessions;
use crate::connection_table::Traffic;
use crate::quotas::Meter;
use crate::slow_checks::SlowChecks;

/// What the requests of one connection share.
pub(crate) struct ConnectionState {
    pub(crate) host: IpAddr,
    pub(crate) login: Login,
    pub(crate) traffic: Traffic,
    pub(crate) read_ahead: ReadAhead,
    pub(crate) slow_checks: SlowChecks,
    /// The group whose offsets it has last set without being a member.
    committed_to: Mutex<String>,
    pub(crate) sessions: Mutex<Sessions>,
    /// The share session that it has opened, which ends with it.
    pub(crate) share_session: Mutex<Option<Arc<crate::api::share::Session>>>,
    muted_until: Mutex<Option<Instant>>,
    throttled: Counter,
}

impl ConnectionState {
    pub(crate) fn new(host: IpAddr, login: Login, throttled: Counter) -> ConnectionState {
        ConnectionState {
            host,
            login,
            traffic: Traffic::default(),
            read_ahead: ReadAhead::default(),
            slow_checks: SlowChecks::default(),
            committed_to: Mutex::default(),
            sessions: Mutex::default(),
            share_session: Mutex::default(),
            muted_until: Mutex::default(),
            throttled,
        }
    }

    /// Whether a commit from outside of a group is the first in a row to this one.
    pub(crate) fn first_commit_to(&self, group: &str) -> bool {
        let mut last = self.committed_to.lock();
        std::mem::replace(&mut *last, group.to_owned()) != group
    }

    /// Until when no further request is started, because of a quota.
    pub(crate) fn muted_until(&self) -> Option<Instant> {
        self.muted_until.lock().filter(|until| *until > Instant::now())
    }
}

/// Who sent a request.
#[derive(Clone)]
pub(crate) struct Client {
    /// What it calls itself.
    pub(crate) id: StrBytes,
    pub(crate) connection: Arc<ConnectionState>,
    /// Its quota of time.
    pub(crate) time: Option<Meter>,
}

impl Client {
    /// As Kafka's tools show it.
    pub(crate) fn host_as_shown(&self) -> String {
        format!("/{}", self.connection.host)
    }

    /// Mutes the connection for `delay`, or longer if the client is over its quota of time. For how many milliseconds.
    pub(crate) fn throttle(&self, delay: Option<Duration>) -> i32 {
        let delay = delay.max(self.time.as_ref().map(|meter| meter.charge(0))).unwrap_or_default();
        if !delay.is_zero() {
            let now = Instant::now();
            let mut until = self.connection.muted_until.lock();
            self.connection.throttled.add(u64::from(*until <= Some(now)));
            *until = (*until).max(Some(now + delay));
        }
        i32::try_from(delay.as_millis()).unwrap_or(i32::MAX)
    }
}
