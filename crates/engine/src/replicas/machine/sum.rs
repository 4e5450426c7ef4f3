//! A third kind of group, which adds up the bytes of its entries. It shows that the shared code assumes no partition.

use base::{Millis, ReplicaId, SplitMix64};
use journal::Checkpoint;
use multiraft::Proposal;
use wire::{EntryKind, PeerMessage};

use super::*;
use crate::Effect;
use crate::replicas::News;
use crate::replicas::fake_disk::{FakeDisk, Host};
use crate::requests::tests::core;

const ID: GroupId = GroupId(7);

pub(super) struct SumMachine;

fn sum_of(replicas: &mut Replicas) -> &mut u64 {
    let Machine::Sum(sum) = &mut replicas.groups.get_mut(&ID).unwrap().machine else { panic!("it is another kind") };
    sum
}

impl StateMachine for SumMachine {
    fn no_op(&self, _: GroupId) -> Request {
        unreachable!("the test asks for checkpoints only behind new entries")
    }

    fn apply(
        &self,
        replicas: &mut Replicas,
        _: GroupId,
        entry: &Entry,
        _: Now,
    ) -> Result<Option<AppliedCommand>, String> {
        if entry.kind == EntryKind::Command {
            *sum_of(replicas) += entry.data.len() as u64;
        }
        Ok(None)
    }

    fn load(&self, replicas: &mut Replicas, group: GroupId, checkpoint: Bytes, now: Now) {
        *sum_of(replicas) = wire::decode(&checkpoint).unwrap();
        replicas.replay_next(group, now);
    }

    fn request_checkpoint(&self, replicas: &mut Replicas, id: GroupId) {
        let state = wire::encode(&*sum_of(replicas));
        let group = &replicas.groups[&id];
        let meta =
            SnapshotMeta { index: group.applied, term: group.applied_term, membership: group.membership.clone() };
        let whole = Checkpoint::install(id, group.replica, meta, state, None);
        replicas.journal.checkpoint(Checkpoint { install: false, keep_from: group.applied + 1, ..whole });
    }

    fn on_damage(&self, replicas: &mut Replicas, damage: &Damage) -> Verdict {
        replicas.give_up_replica(damage)
    }

    fn on_checkpoint_durable(&self, replicas: &mut Replicas, group: GroupId, index: u64) {
        replicas.raft.checkpointed(group, replicas.journal.checkpoint_of(group).unwrap().clone(), index + 1);
    }

    fn begin_install(&self, _: &mut Replicas, _: GroupId, snapshot: &Bytes) -> Result<Bytes, WireError> {
        Ok(snapshot.clone())
    }

    fn finish_install(&self, replicas: &mut Replicas, group: GroupId, meta: SnapshotMeta, snapshot: Bytes) {
        *sum_of(replicas) = wire::decode(&snapshot).unwrap();
        replicas.groups.get_mut(&group).unwrap().set_applied(&meta);
        replicas.raft.snapshot_installed(group, meta.index);
    }
}

/// Node `n` has replica `n + 1`.
#[derive(Default)]
struct Cluster {
    nodes: Vec<Replicas>,
    disks: [FakeDisk; 3],
    now: Now,
}

impl Cluster {
    fn start_next(&mut self) {
        let at = self.nodes.len();
        let config = core().config;
        let recovered = Host::on(self.disks[at].clone(), config.segment_bytes, 1).recover().unwrap().pop();
        self.nodes.push(Replicas::new(&config, self.now));
        self.nodes[at].journal.start();
        while self.step(at) {}
        let voters = [1, 2, 3].map(ReplicaId);
        match recovered {
            Some(group) => self.nodes[at].recover_group(group, Machine::Sum(0), self.now),
            None => self.nodes[at].bootstrap_group(ID, voters[at], Machine::Sum(0), voters.into(), Bytes::new()),
        }
    }

    /// Returns whether the node had anything to do.
    fn step(&mut self, at: usize) -> bool {
        let now = self.now;
        let node = &mut self.nodes[at];
        node.raft.let_apply(base::limits::APPLY_BYTES_MAX);
        let is_busy = node.next_step(now) || node.next_from_journal(now) || node.flush_raft(now) || node.has_news();
        let from = NodeId(at as u64);
        for news in node.take_news() {
            match news {
                News::Effect(Effect::Disk(op)) => {
                    let result = self.disks[at].run(&op.kind, &mut SplitMix64::new(1));
                    self.nodes[at].disk_done(op.id, result, now.mono);
                }
                News::Messages(messages) => {
                    for outgoing in messages {
                        if let Some(to) = self.nodes.get_mut(outgoing.message.to.0 as usize - 1) {
                            to.on_message(from, ID, outgoing.message, now);
                        }
                    }
                }
                News::Tell(to, PeerMessage::CheckpointPull(pull)) => {
                    self.nodes[to.0 as usize].on_pull(from, &pull, now.mono)
                }
                News::Tell(to, PeerMessage::CheckpointChunk(chunk)) => {
                    self.nodes[to.0 as usize].on_chunk(from, &chunk, now.mono)
                }
                News::Fatal(reason) => panic!("{reason}"),
                _ => {}
            }
        }
        is_busy
    }

    /// Lets five seconds pass, and returns each replica's sum.
    fn run(&mut self) -> Vec<u64> {
        for _ in 0..100 {
            while (0..self.nodes.len()).any(|at| self.step(at)) {}
            self.now.mono = self.now.mono.plus(Millis(50));
            for node in &mut self.nodes {
                node.raft.tick(self.now);
                node.disk_tick(self.now.mono);
            }
        }
        self.nodes.iter_mut().map(|node| *sum_of(node)).collect()
    }

    fn add(&mut self, bytes: usize) -> Vec<u64> {
        let leader = self.nodes.iter_mut().find(|node| node.groups[&ID].role == multiraft::Role::Leader).unwrap();
        let proposal = Proposal {
            group: ID,
            term: leader.groups[&ID].term,
            kind: EntryKind::Command,
            data: vec![0; bytes].into(),
        };
        leader.propose(proposal, self.now).unwrap();
        self.run()
    }
}

#[test]
fn a_third_kind_replicates_catches_up_and_restarts() {
    let mut cluster = Cluster::default();
    cluster.start_next();
    cluster.start_next();
    cluster.run();
    assert_eq!(cluster.add(5), [5, 5]);
    cluster.nodes.iter_mut().for_each(|node| SumMachine.request_checkpoint(node, ID));
    assert_eq!(cluster.add(7), [12, 12]);

    cluster.start_next();
    assert_eq!(cluster.add(1), [13; 3]);
    assert!(cluster.nodes[2].journal.checkpoint_file(ID).is_some(), "it has pulled no checkpoint");

    cluster.nodes.pop();
    cluster.start_next();
    assert_eq!(cluster.add(2), [15; 3]);
}
