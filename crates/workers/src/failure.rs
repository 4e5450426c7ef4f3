//! Why a piece of work ended early.

use std::io;

use base::ErrorCode;
use engine::RequestError;
use rpc::OpError;

/// See [`Failure`].
pub type Result<T> = std::result::Result<T, Failure>;

/// Code decides by `code`. The message is for a person, and is stored in the cluster's state or sent to another node.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct Failure {
    pub code: ErrorCode,
    pub message: String,
}

impl Failure {
    pub fn new(code: ErrorCode, message: impl Into<String>) -> Failure {
        Failure { code, message: message.into() }
    }

    pub(crate) fn unexpected_reply() -> Failure {
        Failure::new(ErrorCode::Internal, "the node's core sent an unexpected answer")
    }

    /// Adds what could not be done, such as `save topic orders`.
    pub(crate) fn during(self, action: &str) -> Failure {
        Failure::new(self.code, format!("cannot {action}: {}", self.message))
    }

    /// Whether the same request may succeed later, or at another leader.
    pub(crate) fn is_transient(&self) -> bool {
        self.code.is_outage()
    }
}

impl From<RequestError> for Failure {
    fn from(error: RequestError) -> Failure {
        Failure::new(error.code, error.message)
    }
}

impl From<Failure> for RequestError {
    fn from(failure: Failure) -> RequestError {
        RequestError { code: failure.code, message: failure.message, leader: None }
    }
}

impl From<Failure> for OpError {
    fn from(failure: Failure) -> OpError {
        OpError::new(failure.code, failure.message)
    }
}

impl From<backup::Error> for Failure {
    fn from(error: backup::Error) -> Failure {
        Failure::new(error.code(), error.to_string())
    }
}

impl From<beam::Error> for Failure {
    fn from(error: beam::Error) -> Failure {
        Failure::new(error.code(), error.to_string())
    }
}

impl From<stream::BatchError> for Failure {
    fn from(error: stream::BatchError) -> Failure {
        Failure::new(ErrorCode::Corrupt, error.to_string())
    }
}

impl From<stream::mirror::source::SourceError> for Failure {
    fn from(error: stream::mirror::source::SourceError) -> Failure {
        Failure::new(ErrorCode::FailedPrecondition, error.0)
    }
}

impl From<stream::EncodeError> for Failure {
    fn from(error: stream::EncodeError) -> Failure {
        Failure::new(ErrorCode::TooLarge, error.to_string())
    }
}

impl From<io::Error> for Failure {
    fn from(error: io::Error) -> Failure {
        match error.kind() {
            io::ErrorKind::StorageFull => Failure::new(ErrorCode::DiskFull, "the node's disk is too full"),
            _ => Failure::new(ErrorCode::FailedPrecondition, error.to_string()),
        }
    }
}
