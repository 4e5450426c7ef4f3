//! The types with which a noun's `declared.rs` plans its entries of a manifest.

pub(crate) mod change;

use std::collections::{BTreeMap, BTreeSet};

use auth::acl::Acl;
use base::NodeId;
use metadata::{Command, CommandEnvelope, CommandResult, Metadata};
use ports::Ports;
use rpc::{Call, OpError};
use serde::de::DeserializeOwned;
use serde_json::Value;

use crate::declaration::change::Change;

/// Stands for a value that may be a secret. In a manifest it means the value that the VM has.
pub(crate) const HIDDEN: &str = "(hidden)";

type PlanEntry = fn(&mut Planner<'_>, &mut Change, &Value) -> Result<(), OpError>;

/// One list of a manifest.
pub(crate) struct Kind {
    pub list: &'static str,
    pub noun: &'static str,
    /// Of an entry. `state` is added, unless it has its own.
    pub schema: fn() -> Value,
    pub present: PlanEntry,
    pub absent: PlanEntry,
    /// The entries that the caller may see.
    pub export: fn(&Call<Ports>, &Metadata) -> Vec<Value>,
}

impl Kind {
    /// Whether a manifest has one entry of this kind in place of a list.
    pub fn is_single(&self) -> bool {
        self.list == self.noun
    }

    pub fn entries<'a>(&self, manifest: &'a Value) -> impl Iterator<Item = &'a Value> + use<'a> {
        let value = &manifest[self.list];
        items(value).chain(value.is_object().then_some(value))
    }
}

/// An entry as the type whose schema it was checked against.
pub(crate) fn typed<T: DeserializeOwned>(entry: &Value) -> Result<T, OpError> {
    T::deserialize(entry).map_err(|error| OpError::invalid_argument(error.to_string()))
}

/// Drops the fields that say nothing: null, false and empty collections.
pub(crate) fn concise(mut entry: Value) -> Value {
    if let Value::Object(fields) = &mut entry {
        fields.retain(|_, value| match value {
            Value::Null | Value::Bool(false) => false,
            Value::Array(items) => !items.is_empty(),
            Value::Object(fields) => !fields.is_empty(),
            _ => true,
        });
    }
    entry
}

/// Unlike `human::bytes()`, it never rounds.
pub(crate) fn exact_size(bytes: u64) -> String {
    in_largest_unit(bytes, &[(1 << 40, "T"), (1 << 30, "G"), (1 << 20, "M"), (1 << 10, "K")], "B")
}

pub(crate) fn exact_time(ms: u64) -> String {
    in_largest_unit(ms, &[(3_600_000, "h"), (60_000, "m"), (1_000, "s")], "ms")
}

fn in_largest_unit(amount: u64, units: &[(u64, &str)], smallest: &str) -> String {
    let fitting = units.iter().find(|(one, _)| amount >= *one && amount.is_multiple_of(*one));
    let (one, unit) = fitting.copied().unwrap_or((1, smallest));
    format!("{}{unit}", amount / one)
}

/// An ACL goes by its user.
pub(crate) fn name_of(entry: &Value) -> &str {
    entry["name"].as_str().or(entry["user"].as_str()).unwrap_or_default()
}

pub(crate) fn items(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}

pub(crate) struct Planner<'a> {
    pub call: &'a Call<Ports>,
    pub manifest: &'a Value,
    /// The cluster after the changes so far.
    pub state: Metadata,
    /// Where a volume goes if nothing ties it to a node.
    pub volume_node: Option<NodeId>,
    /// The ACLs that the file declares as present.
    pub acls: BTreeSet<Acl>,
    /// The old defaults that each topic has as its own settings until its entry is applied.
    pub held_defaults: BTreeMap<String, BTreeMap<String, String>>,
}

impl Planner<'_> {
    /// Fails as the cluster would.
    pub fn rehearse(&mut self, command: Command) -> Result<(), OpError> {
        let envelope = CommandEnvelope::new(None, self.call.clock.now().wall, command);
        // Placing a partition looks at all others, and where it goes does not matter here.
        let partitions = std::mem::take(&mut self.state.partitions);
        // A volume without its group would count as lost.
        for (group, record) in partitions.range(base::GroupId::of_volume(0)..) {
            self.state.partitions.insert(*group, record.clone());
        }
        let result = self.state.apply(self.state.applied + 1, &envelope);
        self.state.partitions = partitions;
        match result {
            CommandResult::Refused { code, message } => Err(OpError::new(code, message)),
            _ => Ok(()),
        }
    }
}
