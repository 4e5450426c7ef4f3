//! The supervisor's part in a move. Its work is a future that the supervisor polls itself, so a decision ends it at once.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use base::{NodeId, StartId};
use compute::migration::MigrationReport;
use runtime::error_chain;
use tokio::net::UnixStream;
use tokio::sync::oneshot;

use super::{Phase, Purpose, Supervisor};
use crate::error::VmmError;
use crate::event::{ExitReason, StartVm, VmEventKind};
use crate::launch::LaunchError;
use crate::migration::source::{self, Departure};
use crate::migration::{HALTED_FILE, Relay, is_halted, target};
use crate::shim::if_present;

/// See [`compute::migration::MigrationAction`].
#[derive(Clone)]
pub(crate) enum MoveRequest {
    Send { id: u64, guest: StartId, to: NodeId },
    Receive { id: u64, spec: StartVm, from: NodeId },
    Resume { guest: StartId },
    Continue { id: u64, guest: StartId },
}

pub(super) enum WorkEnd {
    Done,
    /// The network of the guest that the move with this id has taken away is a relay now, or has failed.
    Released(u64, io::Result<UnixStream>),
}

#[derive(Default)]
pub(super) struct Moving {
    work: Option<Pin<Box<dyn Future<Output = WorkEnd> + Send>>>,
    departure: Option<(u64, Departure)>,
    arrival: Option<Arrival>,
}

struct Arrival {
    id: u64,
    /// Until the move is committed.
    commit: Option<oneshot::Sender<()>>,
}

impl Moving {
    /// Dropping the future loses nothing.
    pub(super) async fn next(&mut self) -> WorkEnd {
        let end = if_present(self.work.as_mut()).await;
        self.work = None;
        end
    }
}

impl Supervisor {
    pub(super) fn on_move_request(&mut self, request: MoveRequest) -> Result<(), VmmError> {
        match request {
            MoveRequest::Send { id, guest, to } => self.send_guest(id, guest, to),
            MoveRequest::Receive { id, spec, from } => self.receive_guest(id, spec, from),
            MoveRequest::Resume { guest } if self.runs(guest) => self.stay(),
            MoveRequest::Resume { .. } => Ok(()),
            MoveRequest::Continue { id, guest } => {
                let arrival = self.moving.arrival.as_mut().filter(|arrival| arrival.id == id);
                let continued = arrival.and_then(|arrival| arrival.commit.take()?.send(()).ok());
                continued.ok_or(VmmError::NotFound(guest.vm))
            }
        }
    }

    fn runs(&self, guest: StartId) -> bool {
        let is_current = (self.record.epoch(), self.record.incarnation()) == (guest.epoch, guest.incarnation);
        is_current && matches!(self.phase, Phase::Running(_))
    }

    /// The guest is this host's again, whatever an earlier move has done to it.
    fn stay(&mut self) -> Result<(), VmmError> {
        self.moving = Moving::default();
        let path = self.host.directory(self.record.id()).join(HALTED_FILE);
        crate::disks::unless_missing(std::fs::remove_file(&path)).map_err(|source| VmmError::Io { path, source })?;
        self.restore();
        Ok(())
    }

    fn restore(&mut self) {
        let host = Arc::clone(&self.host);
        let vm = self.record.id();
        self.moving.work = Some(Box::pin(async move {
            source::restore(&host, vm).await;
            WorkEnd::Done
        }));
    }

    fn send_guest(&mut self, id: u64, guest: StartId, target: NodeId) -> Result<(), VmmError> {
        let session = match &self.phase {
            Phase::Running(running) if self.runs(guest) && self.ending.is_none() => running.session.guest.clone(),
            _ => return Err(VmmError::NotFound(guest.vm)),
        };
        self.stay()?;
        let departure = Departure::default();
        self.moving.departure = Some((id, departure.clone()));
        let order = source::Order { id, vm: guest.vm, target, guest: session, departure };
        let host = Arc::clone(&self.host);
        let events = self.events_to.clone();
        let report = move |reason| async move {
            // The supervisor has the receiver.
            let _ = events.send(VmEventKind::Migration { id, report: MigrationReport::Failed { reason } }).await;
        };
        self.moving.work = Some(Box::pin(async move {
            source::send_guest(&host, order, report).await;
            WorkEnd::Done
        }));
        Ok(())
    }

    fn receive_guest(&mut self, id: u64, spec: StartVm, source: NodeId) -> Result<(), VmmError> {
        self.fence(spec.epoch, spec.incarnation)?;
        if !matches!(self.phase, Phase::Idle) {
            return Err(VmmError::Busy(spec.id));
        }
        let (commit, committed) = oneshot::channel();
        let order = target::Order { id, source, events: self.events_to.clone(), committed };
        let host = Arc::clone(&self.host);
        let progress = self.begin_start(&spec);
        self.moving.arrival = Some(Arrival { id, commit: Some(commit) });
        self.phase = Phase::Launching(Box::pin(async move {
            let (mut running, pause) = target::receive_guest(&host, &spec, order, progress).await?;
            running.arrived_after = Some(pause);
            Ok(Box::new(running))
        }));
        Ok(())
    }

    pub(super) fn report_arrival(&mut self, pause: Option<Duration>) {
        if let Some(Arrival { id, commit }) = self.moving.arrival.take() {
            assert!(commit.is_none(), "the guest of move {id} runs here, and may still run on its source");
            let report = MigrationReport::Arrived { pause_ms: pause.map(|pause| pause.as_millis() as u64) };
            self.report(VmEventKind::Migration { id, report });
        }
    }

    /// A guest that fails before its move is committed is still the source's, so only the move has failed.
    pub(super) fn launch_failed(&mut self, error: &LaunchError) {
        let reason = error_chain(error);
        match self.moving.arrival.take() {
            None => self.report_end(VmEventKind::Failed { reason }),
            Some(Arrival { commit: None, .. }) => self.exited(ExitReason::HypervisorFailed, reason),
            Some(Arrival { id, .. }) => {
                let reason = format!("on {}: {reason}", self.host.node);
                self.report_end(VmEventKind::Migration { id, report: MigrationReport::Failed { reason } });
            }
        }
    }

    /// Turns the network of a guest that was handed over into a relay, and then removes the guest. False for any other guest.
    pub(super) fn release(&mut self) -> bool {
        let Some((id, departure)) = self.moving.departure.take() else { return false };
        let Some(link) = departure.lock().take() else {
            self.restore();
            return false;
        };
        self.moving.work = Some(Box::pin(async move { WorkEnd::Released(id, source::release(link).await) }));
        true
    }

    pub(super) fn on_work_end(&mut self, end: WorkEnd) {
        let WorkEnd::Released(id, link) = end else { return };
        let Phase::Running(running) = &mut self.phase else { return self.removed() };
        let guest =
            StartId { vm: self.record.id(), epoch: self.record.epoch(), incarnation: self.record.incarnation() };
        match link.and_then(|link| Ok((self.host.migrations.peers()?, link))) {
            Ok((peers, link)) => {
                running.process.shim.take().into_iter().for_each(|shim| shim.let_go());
                peers.keep(Relay { id, guest, link });
            }
            Err(error) => tracing::warn!(vm = %guest.vm, %error, "the connections of a guest that has moved are lost"),
        }
        self.discard(Purpose::Remove);
    }

    /// A guest that is to end moves no more. Returns whether it was handed over, and so must not run even to power off.
    pub(super) fn stop_moving(&mut self) -> bool {
        let is_halted = is_halted(&self.host.directory(self.record.id()));
        if !is_halted && self.moving.departure.take().is_some() {
            self.restore();
        }
        is_halted
    }

    /// Ends the guest with `end`. If it may belong to another host, the next daemon finds it lost, and so looks after its files.
    pub(super) fn keep_undecided(&mut self, end: impl FnOnce(&mut Self)) {
        end(self);
        if self.moving.arrival.is_some() || is_halted(&self.host.directory(self.record.id())) {
            self.record.live = true;
            self.save();
        }
    }

    /// The hypervisor has ended.
    pub(super) fn forget_move(&mut self) {
        let is_releasing = self.moving.departure.is_none() && is_halted(&self.host.directory(self.record.id()));
        // A removal waits for that work.
        if !is_releasing {
            self.moving = Moving::default();
        }
    }
}
