//! In a large cluster, a machine's handshakes take turns, as they do in `transport`.

use std::collections::VecDeque;

use base::{Mesh, Millis};
use dialling::{CALL_WAIT_MAX, Patience};

use super::cluster::{Cluster, Happening};
use crate::queue::NodeIx;
use crate::time::{Nanos, ms};

/// The resolution of a real timer.
const TURN_MIN: Nanos = ms(2);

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
                let turn = dialling::turn(Millis(self.machines[ix].cpu.backlog(now) / ms(1)));
                return self.schedule(now + ms(turn.0).max(TURN_MIN), ix, Happening::TurnOver(direction));
            }
        }
        self.machines[ix].turnstiles[direction as usize].is_held = false;
    }

    /// Returns whether it has taken a turn.
    fn begin_handshake(&mut self, ix: NodeIx, arrived: Nanos, handshake: Handshake) -> bool {
        // A dropped call comes again, during the first half of the time that its caller waits.
        let is_dropped = |patience: Nanos| self.queue.now > arrived + patience / 2 + ms(CALL_WAIT_MAX.0);
        let patience_max = ms(Patience::IDLE_MAX.0);
        match handshake {
            Handshake::Dial { peer } => self.dial_in_turn(ix, peer),
            Handshake::Call { .. } if is_dropped(patience_max) => return false,
            Handshake::Call { peer, caller_boot, epoch } => self.answer_call(ix, peer, caller_boot, epoch),
            Handshake::Join { joiner } => {
                let patience = self.patience_of_joiner(joiner).min(patience_max);
                if is_dropped(patience) {
                    self.join_again(joiner, false, self.queue.now.max(arrived + patience));
                    return false;
                }
                self.answer_joiner(joiner, arrived + patience);
            }
        }
        true
    }
}
