//! Requests of guests, which must have no effect once their VM has been replaced.
//!
//! `__meta` checks a command when it applies it. The leader of a partition has only its node's copy of the tables, which may
//! be behind. So a request waits there for a read barrier that begins after its arrival, and is then checked and proposed
//! in one step. Requests share barriers and keep their order.

use base::limits::REQUESTS_PENDING_MAX;
use base::simulation::{Plant, planted};
use base::{ErrorCode, GroupId, Millis, StartId};

use super::Client;
use super::transactions::TransactionalWrite;
use crate::core::NodeCore;
use crate::errors::{busy, error};
use crate::origin::{Internal, Origin};
use crate::{Request, RequestError, Target};

/// How long a barrier may take. It outlasts an election.
const BARRIER_WITHIN: Millis = Millis(3_000);

struct GuestRequest {
    origin: Origin,
    guest: StartId,
    request: Request,
}

#[derive(Default)]
pub(super) struct FencedRequests {
    /// The requests that arrived before the running barrier began. Without any, no barrier runs.
    confirming: Vec<GuestRequest>,
    next: Vec<GuestRequest>,
}

impl Request {
    /// Fences the request if its sender is a guest and it can change anything.
    #[must_use]
    pub fn sent_by(self, guest: Option<StartId>) -> Request {
        let Some(guest) = guest else { return self };
        match self {
            Request::Command(command) => Request::Command(command.sent_by(Some(guest))),
            Request::Produce(_)
            | Request::ProduceInTransaction { .. }
            | Request::EndTransaction { .. }
            | Request::DeleteRecords { .. }
            | Request::Groups { .. }
            | Request::Transactions { .. }
            | Request::KeepLease { .. }
            | Request::RenewVms(_)
            | Request::TransferLeader { .. }
            | Request::Volume { .. }
            | Request::Mirror { .. }
            | Request::Tier { .. }
            | Request::StepDown => Request::Fenced { guest, request: Box::new(self) },
            Request::Fenced { .. }
            | Request::ReadLog(_)
            | Request::ReadPartition(_)
            | Request::Status
            | Request::Barrier
            | Request::ReadPoint
            | Request::Tasks
            | Request::ConsensusStats { .. }
            | Request::ReplicaSizes
            | Request::Quorum
            | Request::Producers { .. } => self,
        }
    }

    pub(super) fn unfenced(&self) -> &Request {
        match self {
            Request::Fenced { request, .. } => request,
            request => request,
        }
    }
}

impl NodeCore {
    pub(super) fn execute_fenced(&mut self, origin: Origin, guest: StartId, request: Request) {
        let request = GuestRequest { origin, guest, request };
        if planted(Plant::GuestsJudgedByOldTables) {
            return self.execute_if_current(request);
        }
        if self.requests.fenced.next.len() >= REQUESTS_PENDING_MAX {
            return self.refuse_for_now(&request, busy(REQUESTS_PENDING_MAX, "requests of guests"));
        }
        self.requests.fenced.next.push(request);
        self.begin_guest_barrier();
    }

    fn begin_guest_barrier(&mut self) {
        let fenced = &mut self.requests.fenced;
        if !fenced.confirming.is_empty() || fenced.next.is_empty() {
            return;
        }
        fenced.confirming = std::mem::take(&mut fenced.next);
        let deadline = self.now.mono.plus(BARRIER_WITHIN);
        let client = Client::Internal(Internal::GuestBarrier);
        self.submit(client, deadline, Target::Leader(GroupId::META), Request::ReadPoint);
    }

    pub(super) fn guest_barrier_done(&mut self, passed: bool) {
        for request in std::mem::take(&mut self.requests.fenced.confirming) {
            let is_awaited = self.deadline_of(request.origin).is_some_and(|deadline| self.now.mono < deadline);
            if passed && is_awaited {
                self.execute_if_current(request);
            } else {
                let message = "the cluster's leader has not confirmed the VM's epoch: try again";
                self.refuse_for_now(&request, error(ErrorCode::Busy, message));
            }
        }
        self.begin_guest_barrier();
    }

    fn execute_if_current(&mut self, GuestRequest { origin, guest, request }: GuestRequest) {
        if let Some(refusal) = self.stale_guest(guest) {
            return self.answer(origin, Err(refusal));
        }
        match request {
            Request::ProduceInTransaction { produce, transaction } => {
                self.produce_in_transaction(TransactionalWrite { origin, produce, transaction, guest: Some(guest) });
            }
            request => self.execute(origin, request, None),
        }
    }

    /// The refusal for a guest that has been replaced, according to this node's tables.
    pub(super) fn stale_guest(&self, guest: StartId) -> Option<RequestError> {
        if planted(Plant::StaleGuestWriteAccepted) {
            return None;
        }
        self.replicas.metadata.vm_of_guest(guest).err().map(|refusal| error(refusal.code, refusal.message))
    }

    fn refuse_for_now(&mut self, waiting: &GuestRequest, refusal: RequestError) {
        if let Request::Produce(produce) | Request::ProduceInTransaction { produce, .. } = &waiting.request {
            self.replicas.expect_retry(produce, self.now.wall);
        }
        self.answer(waiting.origin, Err(refusal));
    }
}
