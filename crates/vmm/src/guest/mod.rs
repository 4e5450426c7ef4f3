//! What happens inside a guest, as far as the host takes part: set-up, program, clock, commands and console.

mod calls;
mod clock;
mod secrets;
mod session;
pub(crate) mod setup;
mod terminal;

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock, Weak};
use std::time::{Duration, Instant};

use base::{ErrorCode, VmId};
use guest_protocol::{Action, Answer, Refusal, Request};
use parking_lot::Mutex;

pub(crate) use calls::Calls;
pub use secrets::SecretSource;
pub(crate) use secrets::Secrets;
pub(crate) use session::{News, Session};
pub use terminal::Terminal;

/// Calls wait so long for the agent of a guest that has just moved here.
const GREETED_WITHIN: Duration = Duration::from_secs(5);
const GREETING_POLL: Duration = Duration::from_millis(10);

/// A running guest. Each call fails if the guest refuses it, does not answer in time, or has ended.
pub struct Guest {
    pub console: Terminal,
    calls: Calls,
    ready: AtomicBool,
    /// Its agent was started by a release without calls.
    outdated: AtomicBool,
    knows_volume_use: AtomicBool,
    /// It is a whole system that has booted without an agent so far.
    agentless: AtomicBool,
    /// Its program's output has been read up to here.
    log_offset: AtomicU64,
    /// The same for its former host, until this one begins to read.
    inherited_log_offset: AtomicU64,
    /// When it has moved here.
    arrived_at: OnceLock<Instant>,
}

impl Guest {
    pub(crate) fn new(console: Terminal, calls: Calls) -> Arc<Guest> {
        Arc::new(Guest {
            console,
            calls,
            ready: false.into(),
            outdated: false.into(),
            knows_volume_use: false.into(),
            agentless: false.into(),
            log_offset: 0.into(),
            inherited_log_offset: 0.into(),
            arrived_at: OnceLock::new(),
        })
    }

    pub(crate) fn log_offset(&self) -> u64 {
        self.log_offset.load(Ordering::SeqCst)
    }

    /// The guest has moved here. Its former host has stored its output up to `offset`.
    pub(crate) fn on_arrival(&self, offset: u64) {
        self.arrived_at.get_or_init(Instant::now);
        self.log_offset.store(offset, Ordering::SeqCst);
        self.inherited_log_offset.store(offset, Ordering::SeqCst);
    }

    pub async fn command(&self, id: String, action: Action) -> Result<Answer, Refusal> {
        self.call(Request::Command { id, action }).await
    }

    /// See [`Answer::VolumeUse`]. It is empty if the agent does not tell.
    pub async fn volume_use(&self) -> Vec<(String, u8)> {
        if self.knows_volume_use.load(Ordering::SeqCst)
            && let Ok(Answer::VolumeUse(used)) = self.call(Request::VolumeUse).await
        {
            return used;
        }
        Vec::new()
    }

    pub(crate) async fn call(&self, request: Request) -> Result<Answer, Refusal> {
        while !self.ready.load(Ordering::SeqCst)
            && self.arrived_at.get().is_some_and(|at| at.elapsed() < GREETED_WITHIN)
        {
            tokio::time::sleep(GREETING_POLL).await;
        }
        let (code, message) = if self.ready.load(Ordering::SeqCst) {
            return self.calls.call(request).await;
        } else if self.outdated.load(Ordering::SeqCst) {
            (ErrorCode::FailedPrecondition, "an older release of muster started this VM: stop it and start it again")
        } else if self.agentless.load(Ordering::SeqCst) {
            (ErrorCode::FailedPrecondition, "no guest agent runs in this VM: use `muster vm console`")
        } else {
            (ErrorCode::Busy, "the guest agent is not ready yet")
        };
        Err(Refusal::new(code, message))
    }
}

/// The running guests of a host.
#[derive(Default)]
pub(crate) struct Guests(Mutex<BTreeMap<VmId, Weak<Guest>>>);

impl Guests {
    pub(crate) fn insert(&self, id: VmId, guest: &Arc<Guest>) {
        let mut guests = self.0.lock();
        guests.retain(|_, guest| guest.strong_count() > 0);
        guests.insert(id, Arc::downgrade(guest));
    }

    pub(crate) fn ids(&self) -> Vec<VmId> {
        self.0.lock().iter().filter(|(_, guest)| guest.strong_count() > 0).map(|(id, _)| *id).collect()
    }

    pub(crate) fn get(&self, id: VmId) -> Result<Arc<Guest>, Refusal> {
        self.0.lock().get(&id).and_then(Weak::upgrade).ok_or_else(not_here)
    }
}

fn not_here() -> Refusal {
    Refusal::new(ErrorCode::Unreachable, "the VM is not running on its node at the moment")
}

/// Unix time.
fn now_us() -> u64 {
    std::time::UNIX_EPOCH.elapsed().unwrap_or_default().as_micros() as u64
}
