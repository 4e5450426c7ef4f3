//! Guests that write records, offsets and keys, and go on after they were replaced.
//!
//! Each write carries its number. None that was sent after the replacement may appear in a log, and none may appear behind a
//! write of the guest's successor.

use std::collections::{BTreeMap, BTreeSet};

use base::{ClusterVersion, GroupId, StartId, TopicId, VmId};
use coordinator::{Commit, CommittedOffset, GroupsCommand, GroupsRequest, Member, TopicCommit};
use engine::{Acks, Produce, Request, Target};
use metadata::{Command, CoordinatorKind, KeyLife, Metadata};
use stream::{PartitionCommand, Record, encode_batch};
use wire::{Entry, EntryKind};

use crate::queue::{Ev, NodeIx};
use crate::requests::{CommandKind, Owner, What};
use crate::time::ms;
use crate::workloads::Workload;
use crate::world::World;

/// The name of the topic, the consumer group and the key.
const NAME: &str = "of-guests";
const TOPIC_ID: TopicId = TopicId([0x67; 16]);
const CHECKER: &str = "no effect under a stale epoch";

#[derive(Clone, Copy, Debug)]
struct Write {
    guest: StartId,
    was_replaced: bool,
}

#[derive(Default)]
pub(super) struct Guests {
    current: BTreeSet<StartId>,
    last_replaced: Option<StartId>,
    writes: Vec<Write>,
    partition: Option<GroupId>,
    last_writer: BTreeMap<(GroupId, VmId), StartId>,
}

fn number_in(value: &[u8]) -> usize {
    String::from_utf8_lossy(value).parse().expect("guests write numbers")
}

impl World {
    pub(super) fn guests_step(&mut self, state: &Metadata) {
        if state.cluster_version < ClusterVersion::V4 || !self.random.chance(200_000) {
            return;
        }
        let Some(node) = self.some_running() else { return };
        let mut missing = Vec::new();
        if !state.topics.contains_key(NAME) {
            missing.push(Command::CreateTopic {
                name: NAME.into(),
                topic_id: TOPIC_ID,
                partitions: 1,
                replication_factor: None,
                config: Vec::new(),
            });
        }
        if state.coordinator(CoordinatorKind::ConsumerGroups, NAME).is_none() {
            missing.push(Command::CreateCoordinators { kind: CoordinatorKind::ConsumerGroups, partitions: 1 });
        }
        for command in missing {
            let what = What::Command(CommandKind::Other);
            self.ask(Owner::Operator, node, Target::Leader(GroupId::META), Request::Command(command), what, ms(1_000));
        }
        let guests = &self.failover.guests;
        let writers: Vec<StartId> = guests.current.iter().copied().chain(guests.last_replaced).collect();
        if let Some(guest) = writers.get(self.random.below(writers.len() as u64) as usize) {
            self.write_as(*guest, node);
        }
    }

    /// Writes through every node, before the followers of `__meta` have heard of the replacement.
    pub fn write_late(&mut self, guest: StartId) {
        for node in 0..self.nodes.len() {
            if self.nodes[node].runs() {
                self.write_as(guest, node);
            }
        }
    }

    fn write_as(&mut self, guest: StartId, node: NodeIx) {
        let Some(state) = self.checks.commands.last().filter(|_| self.finale.began.is_none()) else { return };
        let Some(partition) = state.topics.get(NAME).map(|topic| topic.partitions[0]) else { return };
        let Some(coordinator) = state.coordinator(CoordinatorKind::ConsumerGroups, NAME) else { return };
        let guests = &mut self.failover.guests;
        let number = guests.writes.len();
        let was_replaced = !guests.current.contains(&guest);
        guests.writes.push(Write { guest, was_replaced });
        guests.partition = Some(partition);
        if was_replaced {
            self.count("writes of replaced guests");
        }

        let timestamp = self.nodes[node].now(self.queue.now).wall.0;
        let record = Record { key: None, value: Some(number.to_string().into()), headers: Vec::new(), timestamp };
        let batches = vec![encode_batch(&[record], None).expect("one short record is a batch")];
        let offset = CommittedOffset {
            offset: number as i64,
            leader_epoch: -1,
            metadata: String::new(),
            committed: timestamp,
            expires: None,
        };
        let topics = vec![TopicCommit { topic: NAME.into(), topic_id: TOPIC_ID, partitions: [(0, offset)].into() }];
        let member = Member { group: NAME.into(), member: String::new(), instance: None, generation: -1 };
        let commit = GroupsRequest::Commit(Commit { member, topics });
        let put = Command::PutKey {
            key: NAME.into(),
            value: number.to_string().into(),
            expect: None,
            life: KeyLife::Lasting,
        };
        for (group, request) in [
            (partition, Request::Produce(Produce { group: partition, acks: Acks::All, batches })),
            (coordinator, Request::Groups { group: coordinator, request: commit }),
            (GroupId::META, Request::Command(put)),
        ] {
            self.ask(
                Owner::Operator,
                node,
                Target::Leader(group),
                request.sent_by(Some(guest)),
                What::Other,
                ms(3_000),
            );
        }
    }

    pub(super) fn guests_see_command(&mut self, index: u64) {
        let Some(state) = self.checks.commands.last().filter(|_| self.cfg.has(Workload::Failover)) else { return };
        let assigned = state.vms.values().filter(|vm| vm.service.is_some() && vm.assignment.is_some());
        let guests = &mut self.failover.guests;
        let before = std::mem::replace(&mut guests.current, assigned.map(|vm| vm.start_id()).collect());
        for replaced in before.difference(&guests.current) {
            guests.last_replaced = Some(*replaced);
            self.queue.after(0, Ev::LateGuest(*replaced));
        }
        if let Some(key) = state.kv.key(NAME).filter(|key| key.modified == index) {
            let number = number_in(&key.value);
            self.judge_guest_write(GroupId::META, number, "keys of guests");
        }
    }

    pub(super) fn guests_see_entry(&mut self, group: GroupId, entry: &Entry) {
        let Some(partition) = self.failover.guests.partition else { return };
        if group == partition && entry.kind == EntryKind::Batch {
            for (_, record) in stream::record::decode_batch(&entry.data).expect("guests write valid batches") {
                self.judge_guest_write(group, number_in(&record.value.unwrap_or_default()), "records of guests");
            }
        } else if entry.kind == EntryKind::Command
            && let Ok(PartitionCommand::Groups(GroupsCommand::Commit { group: name, topics })) =
                wire::decode(&entry.data)
            && name == NAME
        {
            self.judge_guest_write(group, topics[0].partitions[&0].offset as usize, "offsets of guests");
        }
    }

    fn judge_guest_write(&mut self, group: GroupId, number: usize, kind: &'static str) {
        self.count(kind);
        let write = self.failover.guests.writes[number];
        let before = self.failover.guests.last_writer.insert((group, write.guest.vm), write.guest);
        if write.was_replaced || before > Some(write.guest) {
            self.fail(CHECKER, format!("{kind}: {write:?} is in group {group}, behind a write of {before:?}"));
        }
    }
}
