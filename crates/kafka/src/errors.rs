//! Converts muster's error codes to Kafka's. Every match is exhaustive: a new code does not compile until somebody decides
//! what clients get, and none becomes a success.

use base::ErrorCode;
use coordinator::{GroupError, TransactionError};
use kafka_protocol::ResponseError;
use stream::BatchError;

/// For a partition in a produce request.
pub(crate) fn produce(code: ErrorCode) -> ResponseError {
    match code {
        ErrorCode::Internal | ErrorCode::UnknownSession => ResponseError::UnknownServerError,
        ErrorCode::InvalidArgument | ErrorCode::AlreadyExists => ResponseError::InvalidRecord,
        // Only transactions have preconditions.
        ErrorCode::FailedPrecondition => ResponseError::InvalidTxnState,
        ErrorCode::NotFound => ResponseError::UnknownTopicOrPartition,
        ErrorCode::Unauthenticated | ErrorCode::PermissionDenied => ResponseError::TopicAuthorizationFailed,
        // Kafka, too, says "not leader" when leadership changes under a produce: the client looks for the new leader.
        ErrorCode::NotLeader | ErrorCode::ShuttingDown | ErrorCode::Expelled | ErrorCode::LeaderChanged => {
            ResponseError::NotLeaderOrFollower
        }
        ErrorCode::NoLeader => ResponseError::LeaderNotAvailable,
        // The only error that every producer understands as "nothing was written, try again later".
        ErrorCode::Busy => ResponseError::NotEnoughReplicas,
        ErrorCode::DeadlineExceeded => ResponseError::RequestTimedOut,
        ErrorCode::DiskFull => ResponseError::KafkaStorageError,
        ErrorCode::Unreachable => ResponseError::NetworkException,
        ErrorCode::Corrupt => ResponseError::CorruptMessage,
        ErrorCode::OffsetOutOfRange | ErrorCode::Compacted => ResponseError::OffsetOutOfRange,
        ErrorCode::StaleEpoch => ResponseError::InvalidProducerEpoch,
        ErrorCode::TooLarge => ResponseError::MessageTooLarge,
        ErrorCode::UnsupportedVersion => ResponseError::UnsupportedVersion,
        ErrorCode::OutOfOrder => ResponseError::OutOfOrderSequenceNumber,
    }
}

/// For a batch that is refused before it reaches the engine.
pub(crate) fn batch(error: &BatchError) -> ResponseError {
    match error {
        BatchError::Truncated { .. } | BatchError::Trailing { .. } | BatchError::Length(_) | BatchError::Crc { .. } => {
            ResponseError::CorruptMessage
        }
        BatchError::Magic(_) => ResponseError::UnsupportedForMessageFormat,
        BatchError::TooLarge { .. } => ResponseError::MessageTooLarge,
        BatchError::Compression(_) => ResponseError::UnsupportedCompressionType,
        BatchError::Attributes(_) | BatchError::TimestampAhead { .. } | BatchError::TimestampBehind { .. } => {
            ResponseError::InvalidTimestamp
        }
        BatchError::Count { .. }
        | BatchError::BaseOffset(_)
        | BatchError::Control
        | BatchError::TransactionWithoutProducer
        | BatchError::Marker
        | BatchError::Producer { .. }
        | BatchError::Compressed
        | BatchError::LinkedBlocks
        | BatchError::Records
        | BatchError::KeyMissing
        | BatchError::Several(_)
        | BatchError::Empty => ResponseError::InvalidRecord,
    }
}

/// For a partition in a fetch or an offset lookup. After temporary errors consumers try again.
pub(crate) fn read(code: ErrorCode) -> ResponseError {
    match code {
        ErrorCode::Internal
        | ErrorCode::InvalidArgument
        | ErrorCode::FailedPrecondition
        | ErrorCode::AlreadyExists
        | ErrorCode::UnknownSession
        | ErrorCode::TooLarge
        | ErrorCode::OutOfOrder => ResponseError::UnknownServerError,
        ErrorCode::NotFound => ResponseError::UnknownTopicOrPartition,
        ErrorCode::Unauthenticated | ErrorCode::PermissionDenied => ResponseError::TopicAuthorizationFailed,
        // A read that was planned does not find its place in the log any more. That is no reason to send a consumer elsewhere
        // in the partition, which "offset out of range" does: it asks again, and what it asks for is planned anew.
        ErrorCode::OffsetOutOfRange | ErrorCode::Compacted => ResponseError::NotLeaderOrFollower,
        ErrorCode::NotLeader | ErrorCode::ShuttingDown | ErrorCode::Expelled | ErrorCode::LeaderChanged => {
            ResponseError::NotLeaderOrFollower
        }
        ErrorCode::NoLeader => ResponseError::LeaderNotAvailable,
        ErrorCode::Busy | ErrorCode::DeadlineExceeded | ErrorCode::Unreachable | ErrorCode::DiskFull => {
            ResponseError::KafkaStorageError
        }
        ErrorCode::Corrupt => ResponseError::CorruptMessage,
        ErrorCode::StaleEpoch => ResponseError::FencedLeaderEpoch,
        ErrorCode::UnsupportedVersion => ResponseError::UnsupportedVersion,
    }
}

/// For a request about a consumer group that its coordinator did not get, or did not answer.
pub(crate) fn coordinator(code: ErrorCode) -> ResponseError {
    match code {
        ErrorCode::Internal
        | ErrorCode::InvalidArgument
        | ErrorCode::FailedPrecondition
        | ErrorCode::AlreadyExists
        | ErrorCode::NotFound
        | ErrorCode::UnknownSession
        | ErrorCode::TooLarge
        | ErrorCode::OutOfOrder
        | ErrorCode::StaleEpoch
        | ErrorCode::Corrupt
        | ErrorCode::OffsetOutOfRange
        | ErrorCode::Compacted => ResponseError::UnknownServerError,
        ErrorCode::Unauthenticated | ErrorCode::PermissionDenied => ResponseError::GroupAuthorizationFailed,
        ErrorCode::NotLeader | ErrorCode::ShuttingDown | ErrorCode::Expelled | ErrorCode::LeaderChanged => {
            ResponseError::NotCoordinator
        }
        // Clients look for the coordinator again, find the same one, and repeat what they asked.
        ErrorCode::NoLeader
        | ErrorCode::Busy
        | ErrorCode::DeadlineExceeded
        | ErrorCode::Unreachable
        | ErrorCode::DiskFull => ResponseError::CoordinatorNotAvailable,
        ErrorCode::UnsupportedVersion => ResponseError::UnsupportedVersion,
    }
}

/// For what the coordinator of a consumer group refuses.
pub(crate) fn refused_by_coordinator(refusal: &GroupError) -> ResponseError {
    match refusal {
        GroupError::NotCoordinator => ResponseError::NotCoordinator,
        GroupError::UnknownMemberId => ResponseError::UnknownMemberId,
        GroupError::IllegalGeneration => ResponseError::IllegalGeneration,
        GroupError::RebalanceInProgress => ResponseError::RebalanceInProgress,
        GroupError::InconsistentGroupProtocol => ResponseError::InconsistentGroupProtocol,
        GroupError::InvalidSessionTimeout => ResponseError::InvalidSessionTimeout,
        GroupError::InvalidGroupId => ResponseError::InvalidGroupId,
        GroupError::MemberIdRequired { .. } => ResponseError::MemberIdRequired,
        GroupError::FencedInstanceId => ResponseError::FencedInstanceId,
        GroupError::GroupIdNotFound => ResponseError::GroupIdNotFound,
        GroupError::NonEmptyGroup => ResponseError::NonEmptyGroup,
        GroupError::GroupMaxSizeReached => ResponseError::GroupMaxSizeReached,
        GroupError::Busy => ResponseError::CoordinatorNotAvailable,
        GroupError::TransactionOver => ResponseError::InvalidTxnState,
        GroupError::FencedMemberEpoch => ResponseError::FencedMemberEpoch,
        GroupError::StaleMemberEpoch => ResponseError::StaleMemberEpoch,
        GroupError::UnreleasedInstanceId => ResponseError::UnreleasedInstanceId,
        GroupError::UnsupportedAssignor => ResponseError::UnsupportedAssignor,
        GroupError::InvalidRegularExpression => ResponseError::InvalidRegularExpression,
        GroupError::InvalidRequest { .. } => ResponseError::InvalidRequest,
    }
}

/// For what the coordinator of a transaction refuses.
pub(crate) fn transaction(refusal: TransactionError) -> ResponseError {
    match refusal {
        TransactionError::NotCoordinator => ResponseError::NotCoordinator,
        TransactionError::InvalidTransactionalId => ResponseError::InvalidRequest,
        TransactionError::InvalidTransactionTimeout => ResponseError::InvalidTransactionTimeout,
        TransactionError::ProducerFenced => ResponseError::ProducerFenced,
        TransactionError::InvalidProducerIdMapping => ResponseError::InvalidProducerIdMapping,
        TransactionError::ConcurrentTransactions => ResponseError::ConcurrentTransactions,
        TransactionError::InvalidTxnState | TransactionError::TransactionAbortable => ResponseError::InvalidTxnState,
        TransactionError::Busy => ResponseError::CoordinatorNotAvailable,
        TransactionError::PartitionsMax => ResponseError::PolicyViolation,
    }
}

/// For a topic that is to be created or deleted.
pub(crate) fn admin(code: ErrorCode) -> ResponseError {
    match code {
        ErrorCode::Internal | ErrorCode::Corrupt | ErrorCode::OffsetOutOfRange | ErrorCode::Compacted => {
            ResponseError::UnknownServerError
        }
        ErrorCode::InvalidArgument | ErrorCode::StaleEpoch | ErrorCode::OutOfOrder | ErrorCode::TooLarge => {
            ResponseError::InvalidRequest
        }
        ErrorCode::NotFound => ResponseError::UnknownTopicOrPartition,
        ErrorCode::AlreadyExists => ResponseError::TopicAlreadyExists,
        ErrorCode::FailedPrecondition => ResponseError::PolicyViolation,
        ErrorCode::Unauthenticated | ErrorCode::PermissionDenied => ResponseError::TopicAuthorizationFailed,
        ErrorCode::NotLeader | ErrorCode::ShuttingDown | ErrorCode::Expelled => ResponseError::NotController,
        ErrorCode::NoLeader
        | ErrorCode::Busy
        | ErrorCode::DeadlineExceeded
        | ErrorCode::Unreachable
        | ErrorCode::UnknownSession
        | ErrorCode::LeaderChanged => ResponseError::RequestTimedOut,
        ErrorCode::DiskFull => ResponseError::KafkaStorageError,
        ErrorCode::UnsupportedVersion => ResponseError::UnsupportedVersion,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Consumers then continue at the partition's end or beginning: only the reader of the partition may say so.
    #[test]
    fn no_failure_inside_muster_makes_consumers_jump() {
        assert!(ErrorCode::ALL.iter().all(|code| read(*code) != ResponseError::OffsetOutOfRange));
    }

    #[test]
    fn no_failure_is_told_as_success() {
        for code in ErrorCode::ALL {
            for map in [produce, read, coordinator, admin] {
                assert_ne!(map(*code).code(), 0, "{code}");
            }
        }
    }
}
