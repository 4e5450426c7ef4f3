//! In a large cluster, a machine's handshakes take turns, as they do in `transport`.

use std::collections::VecDeque;

use base::{Mesh, Millis};
use dialling::CALL_WAIT_MAX;

use super::cluster::{Cluster, Happening};
use crate::queue::NodeIx;
use crate::time::{Nanos, ms};

/// The resolution of a real timer.
const TURN_MIN: Nanos = ms(2);
/// QUIC repeats a call that was dropped for about this long.
const REPEATED_FOR: Nanos = ms(2_000);

pub enum Handshake {
    Dial { peer: NodeIx },
    Call { peer: NodeIx, caller_boot: u64, epoch: u64 },
    Join { joiner: NodeIx },
}

#[derive(Clone, Copy)]
pub enum Direction {
    In,
    Out,
}

#[derive(Default)]
pub struct Turnstile {
    /// Each with the time of its arrival.
    waiting: VecDeque<(Nanos, Handshake)>,
    is_held: bool,
}

impl Cluster<'_> {
    /// Begins the handshake when it has its turn.
    pub fn line_up(&mut self, ix: NodeIx, handshake: Handshake) {
        let now = self.queue.now;
        if self.mesh(ix) == Mesh::Full {
            self.begin_handshake(ix, now, handshake);
            return;
        }
        let direction = if matches!(handshake, Handshake::Dial { .. }) { Direction::Out } else { Direction::In };
        let turnstile = &mut self.machines[ix].turnstiles[direction as usize];
        turnstile.waiting.push_back((now, handshake));
        if !std::mem::replace(&mut turnstile.is_held, true) {
            self.next_turn(ix, direction);
        }
    }

    pub fn next_turn(&mut self, ix: NodeIx, direction: Direction) {
        let now = self.queue.now;
        while let Some((arrived, handshake)) = self.machines[ix].turnstiles[direction as usize].waiting.pop_front() {
            if self.begin_handshake(ix, arrived, handshake) {
                let machine = &self.machines[ix];
                let turn = dialling::turn(Millis(machine.cpu.backlog(now) / ms(1)), machine.node.members.len());
                return self.schedule(now + ms(turn.0).max(TURN_MIN), ix, Happening::TurnOver(direction));
            }
        }
        self.machines[ix].turnstiles[direction as usize].is_held = false;
    }

    /// Returns whether it has taken a turn.
    fn begin_handshake(&mut self, ix: NodeIx, arrived: Nanos, handshake: Handshake) -> bool {
        let turned_away = arrived + ms(CALL_WAIT_MAX.0);
        match handshake {
            Handshake::Dial { peer } => self.dial_in_turn(ix, peer),
            Handshake::Call { .. } if self.queue.now > turned_away + REPEATED_FOR => return false,
            Handshake::Call { peer, caller_boot, epoch } => self.answer_call(ix, peer, caller_boot, epoch),
            Handshake::Join { joiner } if self.queue.now > turned_away => {
                self.join_again(joiner, true, turned_away);
                return false;
            }
            Handshake::Join { joiner } => self.answer_joiner(joiner, arrived),
        }
        true
    }
}
