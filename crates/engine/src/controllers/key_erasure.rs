//! The leader of `__meta` takes the values of deleted keys out of the history that watchers read.

use base::{ClusterVersion, Mono};
use metadata::Command;

use crate::limits::{DELETED_VALUES_CHECK, DELETED_VALUES_KEPT};
use crate::view::{Action, View};

/// When that is done next.
#[derive(Debug, Default)]
pub(crate) struct KeyErasure {
    next: Mono,
    /// The revision at the last look. Nothing that was deleted later is erased at the next one.
    seen: u64,
    /// The last look found values.
    found: bool,
}

impl KeyErasure {
    pub fn drive(&mut self, view: &View<'_>) -> Option<Action> {
        if view.now.mono < self.next {
            return None;
        }
        let metadata = view.metadata;
        let through = std::mem::replace(&mut self.seen, metadata.revision());
        let has_changed = self.found || through != self.seen;
        // Followers keep the time too, so that a change of leaders does not start it again.
        let is_due = self.found && view.leads_meta() && metadata.kv.has_deleted_values(through);
        self.found =
            has_changed && metadata.cluster_version >= ClusterVersion::V4 && metadata.kv.has_deleted_values(self.seen);
        self.next = view.now.mono.plus(if self.found { DELETED_VALUES_KEPT } else { DELETED_VALUES_CHECK });
        is_due.then_some(Action::Propose(Command::EraseDeletedValues { through }))
    }
}
