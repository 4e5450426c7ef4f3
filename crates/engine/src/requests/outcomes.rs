//! What an outcome says of a request that may be tried again, or was.

use base::ErrorCode;
use base::simulation::{Plant, planted};
use bytes::Bytes;
use metadata::{CommandResult, Metadata};

use super::{Client, Pending};
use crate::controllers::outbox;
use crate::errors::error;
use crate::{Outcome, Produce, Reply, Request, RequestError, Target};

/// Whether a failed request can be tried again without a risk of doing it twice.
pub(super) fn may_retry(pending: &Pending, failure: &RequestError, metadata: &Metadata) -> bool {
    if !matches!(pending.target, Target::Leader(_)) {
        return false;
    }
    match failure.code {
        // Refused before anything was done.
        ErrorCode::NotLeader => true,
        // May have been done: only what is applied once all the same.
        ErrorCode::LeaderChanged => may_repeat(&pending.request),
        ErrorCode::Busy => !matches!(pending.request.unfenced(), Request::Produce(_)) && may_repeat(&pending.request),
        // The outbox's earlier batch is not there yet. That of a former producer id was lost in a revival, and never comes.
        ErrorCode::OutOfOrder => {
            let is_current = |batch: &Bytes| {
                let header = stream::batch::BatchHeader::read(batch);
                header.is_ok_and(|header| header.producer_id == outbox::producer_id(metadata))
            };
            matches!(&pending.request, Request::Produce(produce) if produce.batches.iter().all(is_current))
                && matches!(pending.client, Client::Internal(_))
        }
        _ => false,
    }
}

/// Whether doing it twice is the same as doing it once.
pub(super) fn may_repeat(request: &Request) -> bool {
    match request.unfenced() {
        Request::Command(_) | Request::ReadPoint | Request::KeepLease { .. } | Request::ReadPartition(_) => true,
        Request::Quorum | Request::RenewVms(_) | Request::Volume { .. } | Request::Mirror { .. } => true,
        Request::Groups { .. } | Request::Transactions { .. } | Request::EndTransaction { .. } => true,
        Request::Status | Request::Tasks | Request::ConsensusStats { .. } => true,
        // All records, and then all that came meanwhile, are not the same.
        Request::DeleteRecords { offset, .. } => *offset >= 0,
        Request::Produce(produce) => stamped(produce) || planted(Plant::PlainProduceRepeated),
        _ => false,
    }
}

/// Whether every batch carries a producer id and sequence, so that a repeat is recognised.
pub(super) fn stamped(produce: &Produce) -> bool {
    produce
        .batches
        .iter()
        .all(|batch| stream::batch::BatchHeader::read(batch).is_ok_and(|header| header.has_producer()))
}

/// What the last try was refused for says nothing of a change whose earlier try may have been carried out.
pub(super) fn no_certain_refusal(request: &Request, outcome: Outcome) -> Outcome {
    let changes = matches!(request.unfenced(), Request::Command(_) | Request::Produce(_));
    let open = |code, last: &str| {
        Err(error(
            code,
            format!("the request may have been carried out by an earlier attempt; the last attempt failed: {last}"),
        ))
    };
    match &outcome {
        Err(last) if changes && last.code == ErrorCode::NoLeader => open(ErrorCode::DeadlineExceeded, &last.message),
        Err(last) if changes && matches!(last.code, ErrorCode::DiskFull | ErrorCode::Busy | ErrorCode::TooLarge) => {
            open(ErrorCode::LeaderChanged, &last.message)
        }
        // A full session remembers nothing of what it refuses: the earlier try may still find room in it.
        Ok(Reply::Command { result: CommandResult::Refused { code: ErrorCode::Busy, message }, .. }) => {
            open(ErrorCode::LeaderChanged, message)
        }
        _ => outcome,
    }
}

/// To the outside, a command that was refused is an error.
pub(super) fn refusal_as_error(outcome: Outcome) -> Outcome {
    match outcome {
        Ok(Reply::Command { result: CommandResult::Refused { code, message }, .. }) => Err(error(code, message)),
        other => other,
    }
}
