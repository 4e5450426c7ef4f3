//! A host's part in live migration, as far as it needs no second host. [`crate::moves`] carries out the copy.

use base::{NodeId, StartId, VmId};
use compute::migration::{MigrationAction, MigrationReport};
use compute::{VmReport, VmReportEvent, VmStart};

use super::{VmHost, report};
use crate::check::moves::Data;
use crate::time::{Nanos, ms};

/// The end of a guest that was to be continued here, and never ran.
pub(super) const COPY_GONE: &str = "its copy is gone";

/// What a host remembers of the settings of a guest.
pub(super) struct Guest {
    data: Vec<Data>,
    ends_by_itself: bool,
}

impl Guest {
    pub(super) fn of(start: &VmStart) -> Guest {
        let options = start.spec.options.as_deref();
        let memory = Data::Memory(StartId { vm: start.vm, epoch: start.epoch, incarnation: start.incarnation });
        let root = start.spec.keeps_root().then_some(Data::Root(start.vm, start.epoch));
        let mounts = options.into_iter().flat_map(|options| &options.disks.volumes);
        let local = mounts.filter(|mount| start.volumes.iter().all(|grant| grant.volume != mount.id));
        Guest {
            data: [memory].into_iter().chain(root).chain(local.map(|mount| Data::Volume(mount.id))).collect(),
            ends_by_itself: options.is_some_and(|it| it.policy.attempt.is_some() && !it.program.attached),
        }
    }
}

/// One end of a copy. It ends with the node's process.
#[derive(Clone, Copy, Debug)]
pub struct Transfer {
    pub id: u64,
    pub guest: StartId,
    pub peer: NodeId,
    pub progress: Progress,
}

/// A `session` is that of the connection which carries the stream.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Progress {
    /// The source waits for the target.
    Offering,
    /// The source copies the running guest.
    Sending {
        session: u64,
        halts_at: Nanos,
    },
    /// The source has halted the guest, and sends the rest.
    Finishing {
        session: u64,
        halted_at: Nanos,
    },
    /// The source waits for the decision.
    Sent {
        halted_at: Nanos,
    },
    /// The target waits for the source.
    Listening,
    Receiving {
        session: u64,
    },
    /// The target has everything, and syncs its files.
    Syncing,
    /// The target waits for the decision.
    Received,
}

impl Progress {
    #[must_use]
    pub fn is_of_target(self) -> bool {
        matches!(self, Progress::Listening | Progress::Receiving { .. } | Progress::Syncing | Progress::Received)
    }
}

impl VmHost {
    pub(super) fn migrate(&mut self, action: &MigrationAction) -> Result<Vec<(Nanos, VmReport)>, String> {
        match *action {
            MigrationAction::Send { id, guest, to } => {
                let reports = self.resume(guest);
                self.transfers.insert(guest.vm, Transfer { id, guest, peer: to, progress: Progress::Offering });
                Ok(reports)
            }
            MigrationAction::Receive { id, ref start, from } => {
                let guest = StartId { vm: start.vm, epoch: start.epoch, incarnation: start.incarnation };
                self.fence(guest.vm, guest.epoch)?;
                if self.running.contains_key(&guest.vm) {
                    return Err(format!("{guest:?} is to be received, and an earlier guest is still there"));
                }
                self.newest.insert(guest.vm, (guest.epoch, guest.incarnation));
                self.lost.remove(&guest.vm);
                self.guests.insert(guest.vm, Guest::of(start));
                self.watched.insert(guest.vm);
                self.transfers.insert(guest.vm, Transfer { id, guest, peer: from, progress: Progress::Listening });
                Ok(Vec::new())
            }
            MigrationAction::Resume { guest } => Ok(self.resume(guest)),
            MigrationAction::Continue { id, guest, lease } => {
                let copy = self.transfers.remove(&guest.vm);
                if !copy.is_some_and(|it| it.id == id && it.progress == Progress::Received) {
                    let reason = COPY_GONE.into();
                    return Ok(vec![(ms(1), report_of(guest, VmReportEvent::Exited { reason }))]);
                }
                self.running.insert(guest.vm, (guest.epoch, guest.incarnation));
                self.halted.remove(&guest.vm);
                self.renew(guest.vm, guest.epoch, lease);
                let started = ms(self.random.between(1, 30));
                let ready = started + ms(self.random.between(2, 300));
                let arrived = VmReportEvent::Migration(id, MigrationReport::Arrived { pause_ms: Some(50) });
                let events =
                    [(started, VmReportEvent::Started), (started + ms(1), arrived), (ready, VmReportEvent::Ready)];
                let reports = events.map(|(delay, event)| (delay, report_of(guest, event)));
                Ok(reports.into_iter().chain(self.end_of_program(guest, ready)).collect())
            }
        }
    }

    fn resume(&mut self, guest: StartId) -> Vec<(Nanos, VmReport)> {
        self.transfers.remove(&guest.vm);
        if self.halted_by(guest).is_none() {
            return Vec::new();
        }
        self.halted.remove(&guest.vm);
        self.end_of_program(guest, 0).into_iter().collect()
    }

    /// The report of a job's program that runs from `begin` on.
    pub(super) fn end_of_program(&mut self, guest: StartId, begin: Nanos) -> Option<(Nanos, VmReport)> {
        self.guests.get(&guest.vm).filter(|it| it.ends_by_itself)?;
        let event = VmReportEvent::Finished { code: self.random.chance(300_000).into(), reason: String::new() };
        Some((begin + ms(self.random.between(1, 2_500)), report_of(guest, event)))
    }

    /// Whether it has a hypervisor with this guest, which may be halted or paused.
    #[must_use]
    pub fn has(&self, guest: StartId) -> bool {
        self.running.get(&guest.vm) == Some(&(guest.epoch, guest.incarnation))
    }

    /// The move that has halted this guest.
    #[must_use]
    pub fn halted_by(&self, guest: StartId) -> Option<u64> {
        self.halted.get(&guest.vm).copied().filter(|_| self.has(guest))
    }

    pub fn halt(&mut self, vm: VmId, id: u64) {
        self.halted.insert(vm, id);
    }

    /// What the latest guest of this VM changes while it runs.
    #[must_use]
    pub fn data(&self, vm: VmId) -> Vec<Data> {
        self.guests.get(&vm).map(|guest| guest.data.clone()).unwrap_or_default()
    }

    /// Whether the present process has heard of the VM's directory. It cannot remove any other.
    #[must_use]
    pub fn is_watched(&self, vm: VmId) -> bool {
        self.watched.contains(&vm)
    }

    /// The node's process has ended, and with it its copies and the guests that it was receiving.
    pub fn lose_process(&mut self) {
        let incoming = std::mem::take(&mut self.transfers).into_values().filter(|it| it.progress.is_of_target());
        self.lost.extend(incoming.map(|it| (it.guest.vm, (it.guest.epoch, it.guest.incarnation))));
        self.watched.clear();
    }
}

pub fn report_of(guest: StartId, event: VmReportEvent) -> VmReport {
    report(guest.vm, guest.epoch, guest.incarnation, event)
}
