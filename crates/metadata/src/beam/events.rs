//! What happened in an Erlang cluster, as it is replicated and published.

use minicbor::{Decode, Encode};
use serde_json::{Value, json};

/// One event for `muster.events`. Fields that are `None` are left out there.
#[derive(Clone, PartialEq, Eq, Debug, Default, Encode, Decode)]
pub struct BeamEvent {
    /// One of [`crate::EVENTS`].
    #[n(0)]
    pub name: String,
    #[n(1)]
    pub reason: String,
    #[n(2)]
    pub erlang_node: Option<String>,
    #[n(3)]
    pub groups: Option<Vec<Vec<String>>>,
    #[n(4)]
    pub process: Option<String>,
    #[n(5)]
    pub pid: Option<String>,
    #[n(6)]
    pub old_pid: Option<String>,
    #[n(7)]
    pub queue: Option<u64>,
    /// Requires cluster version 4.
    #[n(8)]
    pub application: Option<String>,
}

impl BeamEvent {
    pub(super) fn json(&self) -> Value {
        let BeamEvent { name, reason, erlang_node, groups, process, pid, old_pid, queue, application } = self;
        let mut event = json!({
            "event": name, "reason": reason, "erlang_node": erlang_node, "groups": groups,
            "process": process, "pid": pid, "old_pid": old_pid, "queue": queue, "application": application,
        });
        if let Value::Object(fields) = &mut event {
            fields.retain(|_, value| !value.is_null());
        }
        event
    }
}
