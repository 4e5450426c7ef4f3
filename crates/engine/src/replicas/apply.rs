//! Applies committed entries to their state machines in order, and answers the requests that wait for them.

use std::collections::BTreeMap;

use base::simulation::{Mark, Plant, mark, planted};
use base::{ErrorCode, GroupId, Now};
use metadata::CommandResult;
use multiraft::Role;
use wire::{Entry, EntryKind, MembershipChange};

use super::group::{Awaited, PendingProduce, Waiter};
use super::{Answer, Applied, AppliedCommand, News, Replicas};
use crate::errors::error;
use crate::{Outcome, Reply};

impl Replicas {
    /// Applies one committed entry. An error is fatal: an entry is never skipped.
    pub(super) fn apply_entry(&mut self, group: GroupId, entry: Entry, now: Now) {
        let Some(replica) = self.groups.get_mut(&group) else { return };
        if entry.index != replica.applied + 1 {
            let index = entry.index;
            let applied = replica.applied;
            return self.fatal(format!("group {group}: entry {index} is to be applied behind entry {applied}"));
        }
        if entry.kind == EntryKind::Membership {
            match wire::decode::<MembershipChange>(&entry.data) {
                Ok(change) => replica.basis = replica.basis.max(change.basis),
                Err(error) => return self.fatal(format!("group {group}: membership entry unreadable: {error}")),
            }
        }
        let machine = replica.machine.kind();
        let command = match machine.apply(self, group, &entry, now) {
            Ok(command) => command,
            Err(reason) => return self.fatal(reason),
        };
        let index = entry.index;
        self.applied(group, entry, command);
        machine.on_applied(self, group, index, now);
    }

    /// Advances the applied index, and answers the requests whose outcome this entry decides.
    fn applied(&mut self, group: GroupId, entry: Entry, command: Option<AppliedCommand>) {
        let Some(replica) = self.groups.get_mut(&group) else { return };
        replica.applied = entry.index;
        replica.applied_term = entry.term;
        let result = command.as_ref().map(|command| &command.result);
        let log_start_offset = replica.as_partition().map_or(0, |partition| partition.state.log_start_offset());
        let mut answers: Vec<Answer> = Vec::new();
        if let Some(waiter) = replica.waiters.remove(&entry.index) {
            answers.push(settle(entry.index, &entry, &waiter, result, log_start_offset));
        }
        // An entry of a newer term at or below a waiter's place means that the waiter's entry is gone.
        if replica.waiters.first_key_value().is_some_and(|(_, waiter)| waiter.term < entry.term) {
            let (lost, waiting): (BTreeMap<_, _>, _) =
                std::mem::take(&mut replica.waiters).into_iter().partition(|(_, waiter)| waiter.term < entry.term);
            mark(Mark::WaiterLostToNewerTerm);
            replica.waiters = waiting;
            answers.extend(lost.iter().map(|(index, waiter)| settle(*index, &entry, waiter, result, log_start_offset)));
        }
        let begins_term = entry.kind == EntryKind::Noop && replica.role == Role::Leader && replica.term == entry.term;
        self.tell(News::Applied(Applied { group, entry, command, answers, begins_term }));
    }
}

/// The answer for the request that waits for the entry at `index`, now that `entry` is applied.
fn settle(index: u64, entry: &Entry, waiter: &Waiter, result: Option<&CommandResult>, log_start_offset: i64) -> Answer {
    let is_same_entry = index == entry.index && waiter.term == entry.term || planted(Plant::ReplacedEntryAnswered);
    let lost = |what: &str| -> Outcome {
        Err(error(ErrorCode::LeaderChanged, format!("leadership changed before the {what} committed")))
    };
    match waiter.what {
        Awaited::Command(origin) => match result {
            Some(result) if is_same_entry => (origin, Ok(Reply::Command { index, result: result.clone() })),
            _ => (origin, lost("command was")),
        },
        Awaited::Produced(PendingProduce { origin, base_offset }) if is_same_entry => {
            (origin, Ok(Reply::Produced { base_offset, log_start_offset }))
        }
        Awaited::Deleted(origin) if is_same_entry => (origin, Ok(Reply::RecordsDeleted { log_start_offset })),
        Awaited::Deleted(origin) => (origin, lost("deletion was")),
        Awaited::Applied(origin) if is_same_entry => (origin, Ok(Reply::Done)),
        Awaited::Applied(origin) => (origin, lost("command was")),
        // The volume has answered it if its entry was applied.
        Awaited::Blocks(origin) => (origin, lost("write was")),
        Awaited::Produced(produce) => (produce.origin, lost("records were")),
    }
}

#[cfg(test)]
mod tests {
    use base::ReplicaId;
    use bytes::Bytes;

    use super::*;
    use crate::core::NodeCore;
    use crate::replicas::partition::PartitionReplica;
    use crate::replicas::{Group, GroupStage, Machine};
    use crate::requests::tests::{at, core};

    const PARTITION: GroupId = GroupId(7);

    /// A core that has applied `__meta` and a partition up to index 4.
    fn core_at_4() -> NodeCore {
        let mut core = core();
        core.replicas.metadata.skip(4);
        let partition = Machine::Partition(Box::new(PartitionReplica::new(0, Default::default())));
        for (group, machine) in [(GroupId::META, Machine::Meta), (PARTITION, partition)] {
            let mut replica = Group::new(ReplicaId(1), machine, GroupStage::Running);
            replica.applied = 4;
            core.replicas.groups.insert(group, replica);
        }
        core
    }

    #[test]
    fn an_entry_is_applied_right_behind_the_one_before_it_or_the_node_ends() {
        for group in [GroupId::META, PARTITION] {
            for index in 1..=8 {
                let mut core = core_at_4();
                let entry = Entry { index, term: 1, kind: EntryKind::Noop, data: Bytes::new() };
                core.replicas.apply_entry(group, entry, at(0));
                let fatal = core.replicas.take_news().into_iter().find_map(|news| match news {
                    News::Fatal(reason) => Some(reason),
                    _ => None,
                });
                let out_of_order = format!("group {group}: entry {index} is to be applied behind entry 4");
                let expected = (index != 5).then_some(out_of_order);
                assert_eq!(fatal, expected, "entry {index}");
                let applied = if index == 5 { 5 } else { 4 };
                assert_eq!(core.replicas.groups[&group].applied, applied, "entry {index}");
                assert_eq!(
                    core.replicas.metadata.applied,
                    if group == GroupId::META { applied } else { 4 },
                    "entry {index}"
                );
            }
        }
    }
}
