//! Machines ask the founder to be admitted, as `transport` and `node` do it.

use std::collections::BTreeMap;

use base::{GroupId, Millis, RequestId};
use dialling::JoinRetries;
use engine::{Reply, Request, Target};
use metadata::{Command, CommandResult};

use super::cluster::{Cluster, Happening};
use super::cpu::{BACKLOG_MAX, HANDSHAKE};
use super::turnstile::Handshake;
use crate::formation::accepted;
use crate::node::Stage;
use crate::queue::NodeIx;
use crate::time::{Nanos, ms};

pub const SECRET: [u8; 32] = [7; 32];
const FOUNDER: NodeIx = 0;
/// A member talks to so many strangers at once.
const STRANGERS_MAX: usize = 32;

#[derive(Default)]
pub struct Joins {
    token_id: u64,
    began: Nanos,
    retries: BTreeMap<NodeIx, JoinRetries>,
    /// The joiners whose admission the founder has proposed.
    pending: BTreeMap<RequestId, NodeIx>,
}

impl Cluster<'_> {
    /// All other machines start at once.
    pub fn join_all(&mut self, token_id: u64) {
        (self.joins.token_id, self.joins.began) = (token_id, self.queue.now);
        for ix in 1..self.machines.len() {
            self.joins.retries.insert(ix, JoinRetries::new(self.random.next_u64()));
            let at = self.queue.now + self.random.below(ms(100));
            self.schedule(at, ix, Happening::Join);
        }
    }

    pub fn try_to_join(&mut self, ix: NodeIx) {
        self.line_up(FOUNDER, Handshake::Join { joiner: ix });
    }

    pub fn answer_joiner(&mut self, ix: NodeIx, called: Nanos) {
        let now = self.queue.now;
        let given_up = called + ms(self.joins.retries[&ix].patience().handshake.0);
        if self.machines[FOUNDER].cpu.backlog(now) >= BACKLOG_MAX {
            return self.join_again(ix, false, given_up);
        }
        self.handshakes += 1;
        let answered = self.spend(FOUNDER, HANDSHAKE);
        if answered > given_up || self.joins.pending.len() >= STRANGERS_MAX {
            return self.join_again(ix, answered <= given_up, answered.min(given_up));
        }
        let member = self.machines[ix].node.member.clone();
        let command = Command::AdmitNode { token_id: self.joins.token_id, secret: SECRET, member };
        let id = self.ask(FOUNDER, Target::Leader(GroupId::META), Request::Command(command));
        self.joins.pending.insert(id, ix);
    }

    pub fn join_again(&mut self, ix: NodeIx, was_answered: bool, at: Nanos) {
        let elapsed = Millis((at - self.joins.began) / ms(1));
        match self.joins.retries.get_mut(&ix).and_then(|retries| retries.undecided(was_answered, elapsed)) {
            Some(pause) => self.schedule(self.queue.now.max(at + ms(pause.0)), ix, Happening::Join),
            None => self.fail(super::CONVERGES, format!("n{ix} has given up joining")),
        }
    }

    /// Goes on with a join, if that is what the founder has a reply to.
    pub fn finish_join(&mut self, id: RequestId) {
        let Some(ix) = self.joins.pending.remove(&id) else { return };
        let (
            Some(Ok(Reply::Command { result: CommandResult::NodeAdmitted { node, meta_replica }, .. })),
            Some(founder),
        ) = (self.replies.remove(&id), &self.machines[FOUNDER].node.core)
        else {
            return self.join_again(ix, true, self.queue.now);
        };
        let accepted = accepted(founder.metadata(), node, meta_replica);
        let joiner = &mut self.machines[ix].node;
        (joiner.member.node, joiner.members) = (node, accepted.members.clone());
        joiner.stage = Stage::Admitted(Box::new(accepted));
        self.places.insert(node, ix);
        self.start(ix);
    }
}
