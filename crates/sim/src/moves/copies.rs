//! The copy of a guest between two hosts. Each host looks at its own end now and then. The stream is part of the connection
//! between their processes, so it stalls and breaks with that.

use base::VmId;
use compute::VmReportEvent;
use compute::migration::{MigrationAction, MigrationReport};
use engine::Event;

use super::MoveEvent;
use super::strikes::Moment;
use crate::check::moves::Data;
use crate::queue::{Ev, NodeIx};
use crate::time::{Nanos, ms};
use crate::vmhost::{Progress, Transfer, report_of};
use crate::world::World;

/// How long a host waits for the other one, and a source for the decision about its halted guest.
const PATIENCE: Nanos = ms(10_000);

enum Stream {
    /// To the machine at this place.
    Flows(NodeIx),
    Stalls,
    Broken,
}

impl World {
    pub(super) fn begin_copy(&mut self, node: NodeIx, action: &MigrationAction) {
        match *action {
            MigrationAction::Send { id, guest, .. } => self.look_soon(node, guest.vm, id, self.queue.now),
            MigrationAction::Receive { id, ref start, .. } => self.look_soon(node, start.vm, id, self.queue.now),
            MigrationAction::Resume { .. } | MigrationAction::Continue { .. } => {}
        }
    }

    fn look_soon(&mut self, node: NodeIx, vm: VmId, id: u64, began: Nanos) {
        let delay = ms(self.random.between(2, 60));
        self.queue.after(delay, Ev::Moves(MoveEvent::Look { node, vm, id, began }));
    }

    pub(super) fn look_at_copy(&mut self, node: NodeIx, vm: VmId, id: u64, began: Nanos) {
        let Some(own) = self.transfer_on(node, vm, id).filter(|_| self.nodes[node].core.is_some()) else { return };
        self.look_soon(node, vm, id, began);
        if !self.nodes[node].runs() {
            return;
        }
        // The chance is that of a start, spread over the looks of a copy.
        let outcome = if self.random.chance(self.nodes[node].host.failures / 20) {
            Err("the simulated hypervisor has failed")
        } else if own.progress.is_of_target() {
            self.receive(node, own, began)
        } else {
            self.send_guest(node, own, began)
        };
        if let Err(reason) = outcome {
            self.give_up_copy(node, own, reason);
        }
    }

    pub(super) fn transfer_on(&self, node: NodeIx, vm: VmId, id: u64) -> Option<Transfer> {
        self.nodes[node].host.transfers.get(&vm).copied().filter(|it| it.id == id)
    }

    /// A target's hypervisor ends with its copy, and a source's guest stays as it is.
    pub(super) fn give_up_copy(&mut self, node: NodeIx, own: Transfer, reason: &str) {
        self.nodes[node].host.transfers.remove(&own.guest.vm);
        self.report_move(node, own, MigrationReport::Failed { reason: reason.into() });
    }

    fn report_move(&mut self, node: NodeIx, own: Transfer, report: MigrationReport) {
        self.tell(node, Event::Vm(report_of(own.guest, VmReportEvent::Migration(own.id, report))));
    }

    fn advance(&mut self, node: NodeIx, own: Transfer, progress: Progress) {
        self.trace.node(self.queue.now, node, || format!("move {} of VM {}: {progress:?}", own.id, own.guest.vm));
        self.nodes[node].host.transfers.entry(own.guest.vm).and_modify(|it| it.progress = progress);
    }

    fn send_guest(&mut self, node: NodeIx, own: Transfer, began: Nanos) -> Result<(), &'static str> {
        let now = self.queue.now;
        let vm = own.guest.vm;
        let session = match own.progress {
            _ if !self.nodes[node].host.has(own.guest) => return Err("the guest has ended"),
            Progress::Offering if now > began + PATIENCE => return Err("the target has not shown up"),
            Progress::Finishing { halted_at, .. } | Progress::Sent { halted_at } if now > halted_at + PATIENCE => {
                return Err("no decision has come");
            }
            Progress::Offering => {
                self.open_stream(node, own);
                return Ok(());
            }
            Progress::Sending { session, .. } | Progress::Finishing { session, .. } => session,
            _ => return Ok(()),
        };
        match (self.stream(node, own, session), own.progress) {
            (Stream::Broken, _) => return Err("the stream to the target has broken"),
            (Stream::Flows(_), Progress::Sending { halts_at, .. }) if now >= halts_at => {
                self.nodes[node].host.halt(vm, own.id);
                self.advance(node, own, Progress::Finishing { session, halted_at: now });
                self.move_reaches(Moment::Halted, vm, own.id);
            }
            (Stream::Flows(target), Progress::Finishing { halted_at, .. }) => {
                for data in self.nodes[node].host.data(vm) {
                    self.checks.moves.copied(self.nodes[node].id(), own.peer, data);
                    if let Data::Volume(id) = data {
                        self.copy_volume_file(id, Some(self.nodes[node].id()), own.peer);
                    }
                }
                self.advance(node, own, Progress::Sent { halted_at });
                self.advance(target, own, Progress::Syncing);
                self.move_reaches(Moment::Loaded, vm, own.id);
            }
            _ => {}
        }
        Ok(())
    }

    fn open_stream(&mut self, node: NodeIx, own: Transfer) {
        let Some(target) = self.machine_of(own.peer).map(|it| it.ix) else { return };
        let vm = own.guest.vm;
        let session = self.net.link(node, target).session;
        let listens = self.transfer_on(target, vm, own.id).is_some_and(|it| it.progress == Progress::Listening);
        if !listens || !matches!(self.stream(node, own, session), Stream::Flows(_)) {
            return;
        }
        for data in self.nodes[target].host.data(vm) {
            self.checks.moves.copy_begun(own.peer, data);
            if let Data::Volume(id) = data {
                self.copy_volume_file(id, None, own.peer);
            }
        }
        let halts_at = self.queue.now + ms(self.random.between(10, 800));
        self.advance(node, own, Progress::Sending { session, halts_at });
        self.advance(target, own, Progress::Receiving { session });
        self.move_reaches(Moment::Copying, vm, own.id);
    }

    fn receive(&mut self, node: NodeIx, own: Transfer, began: Nanos) -> Result<(), &'static str> {
        match own.progress {
            Progress::Listening if self.queue.now > began + PATIENCE => return Err("the source has not shown up"),
            Progress::Receiving { session } => {
                if matches!(self.stream(node, own, session), Stream::Broken) {
                    return Err("the stream from the source has broken");
                }
            }
            Progress::Syncing if self.nodes[node].disk.mood.stuck_until <= self.queue.now => {
                self.advance(node, own, Progress::Received);
                self.moves.received.insert(own.guest.vm, own.id);
                self.report_move(node, own, MigrationReport::Received);
                self.move_reaches(Moment::Received, own.guest.vm, own.id);
            }
            _ => {}
        }
        Ok(())
    }

    /// The stream as `node` sees it. It stalls until the node has noticed that the connection is dead.
    fn stream(&mut self, node: NodeIx, own: Transfer, session: u64) -> Stream {
        let Some(peer) = self.machine_of(own.peer).map(|it| it.ix) else { return Stream::Broken };
        let is_open = self.net.open(node, peer) && self.net.open(peer, node) && self.nodes[peer].runs();
        let link = self.net.link(node, peer);
        if link.session != session || !link.believed[usize::from(node > peer)] {
            Stream::Broken
        } else if !link.alive || !is_open {
            Stream::Stalls
        } else if self.transfer_on(peer, own.guest.vm, own.id).is_some() {
            Stream::Flows(peer)
        } else {
            Stream::Broken
        }
    }
}
