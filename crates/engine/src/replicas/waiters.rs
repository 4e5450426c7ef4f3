//! A request waits until its entry is applied. If this node will not see that happen, the request must fail instead of hanging.

use base::simulation::{Mark, Plant, mark, planted};
use base::{ErrorCode, GroupId};
use multiraft::{Proposed, Role};

use super::Replicas;
use super::group::{Awaited, Group, Waiter};
use crate::RequestError;
use crate::errors::error;
use crate::origin::Origin;

pub(super) fn replica_removed() -> RequestError {
    error(ErrorCode::NotFound, "the partition was deleted")
}

impl Replicas {
    /// Registers a request that waits for a command which this node has proposed to `__meta`.
    pub fn await_command(&mut self, origin: Origin, proposed: Proposed) {
        if let Some(meta) = self.groups.get_mut(&GroupId::META) {
            let what = Awaited::Command(origin);
            meta.waiters.insert(proposed.index, Waiter { term: proposed.term, what });
        }
    }

    /// Fails the waiting requests after a checkpoint has replaced the log. This node will never see their entries.
    pub(super) fn fail_replaced(&mut self, group: GroupId) {
        let why = "the leader changed, and this node cannot tell whether the request was carried out";
        self.fail_waiting(group, Mark::WaiterLostToSnapshot, why);
    }

    /// While the disk is stuck, fails the waiting requests of groups that this node no longer leads. It cannot learn
    /// their outcome until the disk responds, but the new leader knows it.
    pub fn fail_led_elsewhere(&mut self) {
        if planted(Plant::StuckWaitersKept) {
            return;
        }
        let waited_for = |group: &Group| group.role != Role::Leader && !group.waiters.is_empty();
        let groups = self.groups.iter().filter(|(_, group)| waited_for(group));
        for group in groups.map(|(id, _)| *id).collect::<Vec<_>>() {
            let why = "the leader changed, and this node's disk does not respond: it cannot tell whether the \
                 request was carried out";
            self.fail_waiting(group, Mark::WaiterLostToStuckDisk, why);
        }
    }

    /// Tells all requests that wait for entries of a group that their outcome is unknown here.
    fn fail_waiting(&mut self, group: GroupId, reached: Mark, why: &str) {
        let waiters = self.groups.get_mut(&group).map(|g| std::mem::take(&mut g.waiters)).unwrap_or_default();
        for waiter in waiters.into_values() {
            mark(reached);
            self.answer(waiter.what.origin(), Err(error(ErrorCode::LeaderChanged, why)));
        }
    }
}
