//! How an operation fails.

use base::ErrorCode;
use serde::Serialize;

/// What any change to the cluster's state may fail with.
pub const WRITE_ERRORS: &[ErrorCode] = &[
    ErrorCode::NotFound,
    ErrorCode::AlreadyExists,
    ErrorCode::FailedPrecondition,
    ErrorCode::NoLeader,
    ErrorCode::NotLeader,
    ErrorCode::LeaderChanged,
    ErrorCode::Unreachable,
    ErrorCode::UnknownSession,
    ErrorCode::DiskFull,
    ErrorCode::TooLarge,
    ErrorCode::StaleEpoch,
    ErrorCode::UnsupportedVersion,
    ErrorCode::ShuttingDown,
];

/// What any read of the cluster's state may fail with.
pub const READ_ERRORS: &[ErrorCode] = &[
    ErrorCode::NotFound,
    ErrorCode::NoLeader,
    ErrorCode::NotLeader,
    ErrorCode::LeaderChanged,
    ErrorCode::Unreachable,
    ErrorCode::ShuttingDown,
];

/// A failure as every interface shows it: a stable code, what happened to what, and what to do.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, thiserror::Error)]
#[error("{message}")]
pub struct OpError {
    /// Programs match on this.
    #[serde(serialize_with = "serialize_code")]
    pub code: ErrorCode,
    /// What happened, to what.
    pub message: String,
    /// What to do about it, if there is something.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub hint: Option<String>,
    /// With `invalid_argument`: the field, as a path such as `labels.zone`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub field: Option<String>,
}

impl OpError {
    /// A failure without a hint.
    pub fn new(code: ErrorCode, message: impl Into<String>) -> Self {
        OpError { code, message: message.into(), hint: None, field: None }
    }

    /// The object that the request names does not exist.
    pub fn not_found(message: impl Into<String>) -> Self {
        Self::new(ErrorCode::NotFound, message)
    }

    /// The request is valid, but not in the current state.
    pub fn failed_precondition(message: impl Into<String>) -> Self {
        Self::new(ErrorCode::FailedPrecondition, message)
    }

    /// The request is wrong. If one field is to blame, use [`OpError::field`].
    pub fn invalid_argument(message: impl Into<String>) -> Self {
        Self::new(ErrorCode::InvalidArgument, message)
    }

    /// An input field that is wrong. `problem` continues a sentence that begins with the field's name.
    pub fn field(field: impl Into<String>, problem: impl AsRef<str>) -> Self {
        let field = field.into();
        let message = format!("`{field}` {}", problem.as_ref());
        OpError { code: ErrorCode::InvalidArgument, message, hint: None, field: Some(field) }
    }

    /// The same failure with what to do about it.
    #[must_use]
    pub fn hint(mut self, hint: impl Into<String>) -> Self {
        self.hint = Some(hint.into());
        self
    }

    /// Sets the hint only if the failure has this code.
    #[must_use]
    pub fn hint_if(self, code: ErrorCode, hint: impl Into<String>) -> Self {
        if self.code == code { self.hint(hint) } else { self }
    }

    /// Replaces the hint with "did you mean", if one of the candidates is near the mistyped word.
    #[must_use]
    pub fn suggest<'a>(self, word: &str, candidates: impl IntoIterator<Item = &'a str>) -> Self {
        match crate::nearest(word, candidates) {
            Some(near) => self.hint(format!("did you mean `{near}`?")),
            None => self,
        }
    }
}

/// What to do about a failure with this code, where the failure itself does not say it better.
#[must_use]
pub fn remedy(code: ErrorCode) -> &'static str {
    match code {
        ErrorCode::Internal => "report it as a bug, with the node's log",
        ErrorCode::InvalidArgument => "correct the request; `field` names the wrong field, if there is one",
        ErrorCode::NotFound => "check the name with the matching `list` command",
        ErrorCode::AlreadyExists => "choose another name, or use what exists",
        ErrorCode::FailedPrecondition => "bring it into the state that the message asks for",
        ErrorCode::Unauthenticated => "log in with `muster login`, or run the command on a node's host",
        ErrorCode::PermissionDenied => "follow the hint in the answer",
        ErrorCode::NotLeader => "try again",
        ErrorCode::NoLeader => "check `muster status`: a majority of the voters must be reachable",
        ErrorCode::Busy => "try again in a moment",
        ErrorCode::DeadlineExceeded | ErrorCode::LeaderChanged => "check whether the change was made before you retry",
        ErrorCode::DiskFull => "free space on the disk of the node's data directory; writes then resume automatically",
        ErrorCode::Unreachable => "see which nodes do not answer with `muster status`",
        ErrorCode::UnknownSession => "try again; if it persists, restart the node that you call",
        ErrorCode::Corrupt => "check the node's log and its disk",
        ErrorCode::OffsetOutOfRange => "continue from an offset that the partition still has",
        ErrorCode::StaleEpoch => "read the current state, then try again",
        ErrorCode::TooLarge => "send or store less at once",
        ErrorCode::UnsupportedVersion => {
            "complete the upgrade of all nodes; `muster cluster version` names those that are missing"
        }
        ErrorCode::ShuttingDown => "use another node, or wait until this one is back",
        ErrorCode::OutOfOrder => "send the missing records first; Kafka clients do so automatically",
        ErrorCode::Expelled => "let its host join again with a token and an empty data directory",
        ErrorCode::Compacted => "read the current state, then continue from its revision",
    }
}

fn serialize_code<S: serde::Serializer>(code: &ErrorCode, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.serialize_str(code.as_str())
}
