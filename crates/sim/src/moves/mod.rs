//! Live migration. The hosts of every run copy guests ([`copies`]) and are watched by the checkers ([`checks`]), because every
//! drain moves guests. The workload `moves` adds a [`user`] who moves VMs all the time, their local [`volumes`], and [`strikes`] at each
//! step of a move.

mod checks;
mod copies;
mod strikes;
mod user;
mod volumes;

use std::collections::BTreeMap;

use base::{GroupId, NodeId, VmId};
use compute::migration::Migration;
use engine::{Request, Target};
use metadata::Command;

use self::strikes::{Blow, Trap};
use crate::node::SimNode;
use crate::queue::{Ev, NodeIx};
use crate::requests::{CommandKind, Owner, What};
use crate::time::{Nanos, ms};
use crate::world::World;

const STEP: Nanos = ms(100);

#[derive(Debug)]
pub enum MoveEvent {
    /// The next step of the user, the volumes' hosts and the strikes.
    Step,
    /// A host looks at its end of the copy that it `began` for the move `id`.
    Look {
        node: NodeIx,
        vm: VmId,
        id: u64,
        began: Nanos,
    },
    Strike(Blow, Box<Migration>),
}

/// See the module.
#[derive(Default)]
pub struct Moves {
    trap: Option<Trap>,
    /// When the present strike ends.
    until: Nanos,
    /// The leader of two nodes is drained at this time, while the other restarts.
    drain_at: Option<Nanos>,
    /// The move that has lost only its target, and since when it is aborted.
    spared: Option<(Migration, Option<Nanos>)>,
    /// Since when each open move is waited for.
    waits: BTreeMap<checks::Wait, Nanos>,
    /// The latest move of each VM that a drain has begun.
    of_drains: BTreeMap<VmId, u64>,
    /// The latest move of each VM whose target has reported its copy as complete.
    received: BTreeMap<VmId, u64>,
}

impl World {
    pub fn moves_step(&mut self, event: MoveEvent) {
        match event {
            MoveEvent::Look { node, vm, id, began } => self.look_at_copy(node, vm, id, began),
            MoveEvent::Strike(blow, migration) => self.strike_move(blow, &migration),
            MoveEvent::Step => {
                self.queue.after(STEP, Ev::Moves(MoveEvent::Step));
                let Some(state) = self.checks.commands.last().cloned() else { return };
                self.check_moves_end(&state);
                self.check_spared(&state);
                self.work_on_volumes(&state);
                self.use_vms(&state);
                self.set_trap();
            }
        }
    }

    /// The machine of a node, unless that is gone for good.
    fn machine_of(&self, node: NodeId) -> Option<&SimNode> {
        self.nodes.iter().find(|it| it.id() == node && !it.retired)
    }

    fn command_through(&mut self, node: NodeIx, command: Command) {
        let what = What::Command(CommandKind::Other);
        self.ask(Owner::Operator, node, Target::Leader(GroupId::META), Request::Command(command), what, ms(1_000));
    }

    fn command_as_user(&mut self, command: Command) {
        if let Some(node) = self.some_running() {
            self.command_through(node, command);
        }
    }

    fn pick<T: Copy>(&mut self, choices: &[T]) -> Option<T> {
        choices.get(self.random.below(choices.len() as u64) as usize).copied()
    }
}
