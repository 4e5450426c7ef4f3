//! Works out the changes for a manifest, and tries each on a copy of the cluster's state.

use std::collections::{BTreeMap, BTreeSet};

use auth::acl::Acl;
use base::NodeId;
use metadata::{Command, CommandEnvelope, CommandResult, Metadata};
use rpc::{Call, OpError, human};
use serde_json::Value;

use super::yaml::Node;
use super::{Change, KINDS, Kind, name_of};
use crate::Ports;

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
        let result = self.state.apply(self.state.applied + 1, &envelope);
        self.state.partitions = partitions;
        match result {
            CommandResult::Refused { code, message } => Err(OpError::new(code, message)),
            _ => Ok(()),
        }
    }

    /// A change for each entry, in the order in which they can be made. One without steps changes nothing.
    pub(super) fn plan(mut self, file: &Node) -> Result<Vec<Change>, OpError> {
        let manifest = self.manifest;
        let of_kind = |kind: &'static Kind| kind.entries(manifest).enumerate().map(move |entry| (kind, entry));
        let mut entries: Vec<_> = KINDS.into_iter().flat_map(of_kind).collect();
        entries.sort_by_key(|(kind, (_, entry))| self.phase(kind, entry));
        let (mut changes, mut seen) = (Vec::new(), BTreeMap::new());
        for (kind, (index, entry)) in entries {
            let (path, name) = if kind.is_single() {
                (kind.list.to_owned(), "settings")
            } else {
                (format!("{}[{index}]", kind.list), name_of(entry))
            };
            let mut change =
                Change { kind: kind.noun.into(), name: name.into(), line: file.line_of(&path), ..Change::default() };
            let planned = match entry.get("name").and_then(|_| seen.insert((kind.list, name), change.line)) {
                Some(line) => Err(OpError::invalid_argument(format!("it is also declared in line {line}"))),
                None => self.plan_entry(kind, &mut change, entry),
            };
            planned.map_err(|error| {
                let line = file.line_of(&format!("{path}.{}", error.field.as_deref().unwrap_or_default()));
                let message = format!("line {line}: {} {}: {}", kind.noun, human::shorten(name, 80), error.message);
                OpError { message, field: None, ..error }
            })?;
            changes.push(change);
        }
        Ok(changes)
    }

    fn plan_entry(&mut self, kind: &Kind, change: &mut Change, entry: &Value) -> Result<(), OpError> {
        if entry["state"] == "absent" {
            (kind.absent)(self, change, entry)?;
            change.action = "delete".into();
        } else {
            (kind.present)(self, change, entry)?;
        }
        crate::revocation::check(self.call, &self.state).map_err(|_| {
            OpError::failed_precondition("you would lose your own role before the file is applied")
                .hint("let another administrator apply it, or use `muster user revoke`")
        })
    }

    /// What others need comes first. Records and volumes are deleted only after all else has worked.
    fn phase(&self, kind: &Kind, entry: &Value) -> u8 {
        match (kind.noun, entry["state"] == "absent") {
            ("cluster" | "topic" | "volume" | "secret", false) | ("user", _) => 0,
            ("acl", false) | ("group", _) => 1,
            ("acl" | "vm" | "app" | "job", true) => 2,
            // It may give up a volume that a new VM gets.
            ("vm", false) if self.state.vm(name_of(entry)).is_some() => 3,
            ("vm" | "app" | "job", false) => 4,
            _ => 5,
        }
    }
}
