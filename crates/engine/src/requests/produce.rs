//! Produce requests on the leader: the checks before a partition takes the records, and the refusals.

use base::simulation::{Mark, Plant, mark, planted};
use base::{ErrorCode, GroupId};
use compute::{CONSOLE_PRODUCER_EPOCH, VmPhase, console_epoch};
use metadata::OwnTopic;
use multiraft::ProposeError;
use stream::BatchHeader;
use stream::mirror::MirrorRequest;

use crate::core::NodeCore;
use crate::errors::error;
use crate::origin::Origin;
use crate::replicas::NotTaken;
use crate::{Produce, Reply, RequestError};

impl NodeCore {
    /// Proposes the records to their partition, or answers with a refusal.
    pub(super) fn produce(&mut self, origin: Origin, produce: &mut Produce) {
        if let Err(reason) = self.try_produce(origin, produce) {
            self.not_taken(origin, produce, reason);
        }
    }

    pub(super) fn ask_mirror(&mut self, origin: Origin, group: GroupId, request: MirrorRequest) {
        let taken = match self.lacks_space(group).filter(|_| matches!(request, MirrorRequest::Append(_))) {
            Some(refusal) => Err(refusal),
            None => self.with_replicas(|replicas, now| replicas.ask_mirror(origin, group, request, now)),
        };
        self.answer_if_refused(origin, group, taken);
    }

    pub(super) fn ask_tier(&mut self, origin: Origin, group: GroupId, request: stream::tier::TierRequest) {
        let taken = self.with_replicas(|replicas, now| replicas.ask_tier(origin, group, request, now));
        self.answer_if_refused(origin, group, taken);
    }

    pub(super) fn list_producers(&mut self, origin: Origin, group: GroupId) {
        let producers = self.replicas.active_producers(group).map(Reply::Producers);
        let outcome = producers.ok_or_else(|| self.not_leader(group));
        self.answer(origin, outcome);
    }

    pub(super) fn try_produce(&mut self, origin: Origin, produce: &mut Produce) -> Result<(), NotTaken> {
        let group = produce.group;
        if !self.replicas.is_active(group) {
            return Err(NotTaken::Refused(ProposeError::NotLeader));
        }
        if let Some(refusal) = self.lacks_space(group) {
            mark(Mark::WriteRefusedDiskFull);
            return Err(NotTaken::ForNow(refusal));
        }
        if let Some(refusal) = self.stale_console(produce) {
            return Err(NotTaken::ForGood(refusal));
        }
        self.expect_in_sync(origin, produce).map_err(NotTaken::ForNow)?;
        let taken = self.with_replicas(|replicas, now| replicas.produce(origin, produce, now));
        if taken.is_err() {
            self.requests.in_sync.forget(origin);
        }
        taken
    }

    /// Refuses console lines from a node that has lost the VM. The partition's own producers decide, because this node's
    /// tables may be behind; the tables cover a successor that has been silent for so long that it was forgotten.
    fn stale_console(&mut self, produce: &Produce) -> Option<RequestError> {
        let header = BatchHeader::read(produce.batches.first()?).ok()?;
        if header.producer_epoch != CONSOLE_PRODUCER_EPOCH || planted(Plant::StaleConsoleAccepted) {
            return None;
        }
        let tables = &self.replicas.metadata;
        let OwnTopic::Console { vm } = OwnTopic::of(&tables.partitions.get(&produce.group)?.topic)? else {
            return None;
        };
        let running = tables.vm(vm).filter(|vm| vm.phase == VmPhase::Running).map(|vm| vm.epoch);
        let written =
            self.replicas.partition_state(produce.group).and_then(|it| it.highest_producer(CONSOLE_PRODUCER_EPOCH));
        let newest = running.max(written.map(console_epoch))?;
        let epoch = console_epoch(header.producer_id);
        if epoch >= newest {
            return None;
        }
        let message = format!("the lines are of epoch {epoch}, but the VM has run under epoch {newest}");
        Some(error(ErrorCode::StaleEpoch, message))
    }

    pub(super) fn not_taken(&mut self, origin: Origin, produce: &Produce, reason: NotTaken) {
        let group = produce.group;
        let refusal = match reason {
            NotTaken::ForGood(refusal) if refusal.code == ErrorCode::OutOfOrder => {
                match self.answer_once_confirmed(origin, group, Err(refusal)) {
                    Ok(()) => return,
                    Err(reason) => self.refused(group, reason),
                }
            }
            NotTaken::ForGood(refusal) => return self.answer(origin, Err(refusal)),
            NotTaken::Unverified { .. } => {
                let message = "records of a transaction are written under its transactional id";
                return self.answer(origin, Err(error(ErrorCode::FailedPrecondition, message)));
            }
            NotTaken::ForNow(refusal) => refusal,
            NotTaken::Refused(reason) => self.refused(group, reason),
        };
        self.replicas.expect_retry(produce, self.now.wall);
        self.answer(origin, Err(refusal));
    }
}
