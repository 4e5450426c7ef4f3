//! Why a store cannot be used.

use base::ErrorCode;

use crate::file::FORMAT;

/// See [`Error`].
pub type Result<T> = std::result::Result<T, Error>;

/// Each text says what to do.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    #[error("{0}")]
    Invalid(String),
    #[error("{0} holds no backups; check the path and, for a directory, the node (`--node`)")]
    NoStore(String),
    #[error("there is no backup {0:?} in this store; see `muster backup list`")]
    NoBackup(String),
    #[error("the store has backups of several other clusters; name one instead of `latest`. The newest of each: {0}")]
    Ambiguous(String),
    #[error("the store is encrypted; give its passphrase with `--passphrase-file`")]
    PassphraseMissing,
    #[error("the passphrase is wrong")]
    PassphraseWrong,
    #[error("the store is not encrypted; leave out the passphrase, or use another store for encrypted backups")]
    NotEncrypted,
    #[error("{file} has format {format}, and this muster reads up to {FORMAT}; upgrade muster")]
    Newer { file: String, format: u32 },
    #[error(
        "the store is damaged: {file} {problem}; `muster backup verify NAME` tells whether another backup is intact"
    )]
    Damaged { file: String, problem: &'static str },
    #[error("another cluster or node is {0} in this store; try again later")]
    Locked(&'static str),
    #[error("the lock in the store was not renewed in time, because the node or the store stood still; try again")]
    LockLapsed,
    #[error("{0} is full; free some space there, or keep fewer backups")]
    Full(String),
    #[error("cannot {action} {store}: {reason}")]
    Failed { action: &'static str, store: String, reason: String },
}

impl Error {
    /// The code under which it is reported.
    #[must_use]
    pub fn code(&self) -> ErrorCode {
        match self {
            Error::Invalid(_) | Error::Ambiguous(_) => ErrorCode::InvalidArgument,
            Error::NoStore(_) | Error::NoBackup(_) => ErrorCode::NotFound,
            Error::Newer { .. } => ErrorCode::UnsupportedVersion,
            Error::Damaged { .. } => ErrorCode::Corrupt,
            Error::Full(_) => ErrorCode::DiskFull,
            Error::PassphraseMissing
            | Error::PassphraseWrong
            | Error::NotEncrypted
            | Error::Locked(_)
            | Error::LockLapsed
            | Error::Failed { .. } => ErrorCode::FailedPrecondition,
        }
    }

    pub(crate) fn altered(file: &str) -> Error {
        Error::Damaged { file: file.to_owned(), problem: "is cut short or altered" }
    }
}
