//! Between the clients and the nodes: which node a request goes to, and the Kafka listener's part of a fetch.

use base::GroupId;
use bytes::Bytes;
use engine::{ReadLog, Reply, Request, Target};
use futures::channel::oneshot::Sender;
use stream::{FetchPlan, Isolation};

use super::Step;
use super::port::{Call, Fetched, PATIENCE};
use crate::queue::{Ev, NodeIx};
use crate::requests::{Outcome, Owner, What};
use crate::time::{Nanos, ms, us};
use crate::world::World;

/// Who waits for the answer to a request.
pub enum Waiting {
    Nobody,
    Answer { client: usize, answer: Sender<Outcome> },
    Batches { client: usize, group: GroupId, from: i64, answer: Sender<Fetched> },
}

impl World {
    pub(super) fn carry_call(&mut self, client: usize, call: Call) {
        match call {
            Call::WakeAt(at) => self.queue.at(at, Ev::Applications(Step::Wake(client))),
            Call::Ask { group, request, patience, answer } => {
                let node = self.supposed_leader(group);
                self.ask_for(Waiting::Answer { client, answer }, node, *request, patience);
            }
            Call::AskLate { group, request } => self.ask_late(group, request),
            Call::Fetch { group, offset, answer } => self.fetch_committed(client, group, offset, answer),
        }
    }

    /// The leader according to any one node. Clients reach all nodes, so they also meet leaders that are cut off and replaced.
    pub(super) fn supposed_leader(&mut self, group: GroupId) -> NodeIx {
        let asked = self.some_running().unwrap_or(0);
        let leader = self.nodes[asked].leaders.get(&group).and_then(|info| info.leader);
        leader.and_then(|id| self.places.get(&id).copied()).unwrap_or(asked)
    }

    pub(super) fn ask_late(&mut self, group: GroupId, request: Box<Request>) {
        let longest = if self.random.chance(700_000) { 100 } else { 1_000 };
        self.applications.late += 1;
        self.queue.after(ms(self.random.between(1, longest)), Ev::Applications(Step::Arrive(group, request)));
    }

    pub(super) fn ask_for(&mut self, waiting: Waiting, node: NodeIx, request: Request, patience: Nanos) {
        self.applications.tickets += 1;
        let ticket = self.applications.tickets;
        self.applications.waiting.insert(ticket, waiting);
        self.ask(Owner::Application(ticket), node, Target::Here, request, What::Other, patience);
    }

    /// A node answered, or will not.
    pub fn application_answered(&mut self, ticket: u64, node: NodeIx, outcome: Outcome) {
        match self.applications.waiting.remove(&ticket) {
            Some(Waiting::Answer { client, answer }) => {
                // Its client may have given up.
                drop(answer.send(outcome));
                self.wake_client(client);
            }
            Some(Waiting::Batches { client, group, from, answer }) => {
                if let Outcome::Ok(Reply::Batches { batches, .. }) = outcome {
                    self.hand_out((node, group), from, batches, answer);
                }
                self.wake_client(client);
            }
            Some(Waiting::Nobody) | None => {}
        }
    }

    pub(super) fn wake_client(&mut self, client: usize) {
        self.queue.after(us(self.random.between(100, 1_000)), Ev::Applications(Step::Wake(client)));
    }

    fn fetch_committed(&mut self, client: usize, group: GroupId, offset: i64, answer: Sender<Fetched>) {
        self.wake_client(client);
        let node = self.supposed_leader(group);
        let Some(reader) = self.consumers.reader(node, group).filter(|_| self.nodes[node].runs()) else { return };
        let (from, bytes_max) = (offset.max(reader.log_start_offset()), self.random.between(50, 3_000) as usize);
        match reader.plan_fetch(Isolation::ReadCommitted, from, bytes_max, None, true) {
            FetchPlan::Tail(batches) => self.hand_out((node, group), from, batches, answer),
            FetchPlan::Wait => self.hand_out((node, group), from, Vec::new(), answer),
            FetchPlan::ReadLog { low, high, bytes_max, seek, .. } => {
                let request = Request::ReadLog(ReadLog { group, low, high, bytes_max, seek });
                self.ask_for(Waiting::Batches { client, group, from, answer }, node, request, PATIENCE);
            }
            FetchPlan::ReadTier { .. }
            | FetchPlan::OutOfRange
            | FetchPlan::NotLeader
            | FetchPlan::FencedEpoch
            | FetchPlan::UnknownEpoch => {}
        }
    }

    fn hand_out(&self, (node, group): (NodeIx, GroupId), from: i64, batches: Vec<Bytes>, answer: Sender<Fetched>) {
        if let Some(reader) = self.consumers.reader(node, group) {
            let (batches, aborted) = reader.decided(from, batches);
            drop(answer.send(Fetched { from, batches, aborted }));
        }
    }
}
