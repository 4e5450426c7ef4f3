//! Error codes: the stable, documented names under which every frontend reports a failure.

use std::fmt;

macro_rules! codes {
    ($($(#[doc = $doc:literal])+ $name:ident = $number:literal $text:literal),* $(,)?) => {
        /// What went wrong, in one word that programs can match on. The text is stable across releases.
        #[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, minicbor::Encode, minicbor::Decode, minicbor::CborLen)]
        #[cbor(index_only)]
        pub enum ErrorCode { $($(#[doc = $doc])+ #[n($number)] $name),* }

        impl ErrorCode {
            /// Every code, in order.
            pub const ALL: &[ErrorCode] = &[$(ErrorCode::$name),*];

            /// The stable text: lower case, words joined by `_`.
            #[must_use]
            pub fn as_str(self) -> &'static str {
                match self { $(ErrorCode::$name => $text),* }
            }

            /// What the code means, in a sentence or two for its users.
            #[must_use]
            pub fn meaning(self) -> &'static str {
                match self { $(ErrorCode::$name => concat!($($doc),+).trim_ascii()),* }
            }
        }
    };
}

codes! {
    /// A bug in muster, never the caller's fault.
    Internal = 0 "internal",
    /// The request is wrong. Sending it again does not help.
    InvalidArgument = 1 "invalid_argument",
    /// What the request names does not exist.
    NotFound = 2 "not_found",
    /// The name is already in use.
    AlreadyExists = 3 "already_exists",
    /// The request is valid, but not in the current state of what it names.
    FailedPrecondition = 4 "failed_precondition",
    /// The caller could not be authenticated.
    Unauthenticated = 5 "unauthenticated",
    /// The caller is not allowed to do this.
    PermissionDenied = 6 "permission_denied",
    /// The request reached a node that is not the leader, and could not be passed on.
    NotLeader = 7 "not_leader",
    /// No leader was found before the deadline. Nothing was changed.
    NoLeader = 8 "no_leader",
    /// A limit on requests or connections is reached. Nothing was changed.
    Busy = 9 "busy",
    /// The deadline passed. A change may or may not have been made.
    DeadlineExceeded = 10 "deadline_exceeded",
    /// A node's disk is full. Writes are refused, reads still work.
    DiskFull = 11 "disk_full",
    /// A node that is needed for this does not answer.
    Unreachable = 12 "unreachable",
    /// The cluster no longer knows the process of the node that was asked. Nothing was changed.
    UnknownSession = 13 "unknown_session",
    /// Data is damaged.
    Corrupt = 14 "corrupt",
    /// The partition has no such offset.
    OffsetOutOfRange = 15 "offset_out_of_range",
    /// The request refers to an older state: its epoch has been replaced by a newer one.
    StaleEpoch = 16 "stale_epoch",
    /// The request, or what it would store, is larger than allowed.
    TooLarge = 17 "too_large",
    /// Another node, or the active cluster version, does not support this yet.
    UnsupportedVersion = 18 "unsupported_version",
    /// The node is shutting down.
    ShuttingDown = 19 "shutting_down",
    /// The leader changed during the request. A change may or may not have been made.
    LeaderChanged = 20 "leader_changed",
    /// A producer's records are out of order: some before them are missing.
    OutOfOrder = 21 "out_of_order",
    /// The node was removed from the cluster.
    Expelled = 22 "expelled",
    /// The requested history is no longer available.
    Compacted = 23 "compacted",
}

impl ErrorCode {
    /// Like [`ErrorCode::is_transient`], for a caller that also waits for a new leader or a restarting node.
    #[must_use]
    pub fn is_outage(self) -> bool {
        use ErrorCode::{LeaderChanged, NoLeader, NotLeader, ShuttingDown};
        self.is_transient() || matches!(self, LeaderChanged | NoLeader | NotLeader | ShuttingDown)
    }

    /// Whether the same request can succeed after a pause, without anybody changing anything.
    ///
    /// The first attempt may have taken effect, so only a request that is harmless to repeat may be sent again.
    #[must_use]
    pub fn is_transient(self) -> bool {
        match self {
            ErrorCode::Unreachable | ErrorCode::Busy | ErrorCode::DeadlineExceeded => true,
            ErrorCode::Internal
            | ErrorCode::InvalidArgument
            | ErrorCode::NotFound
            | ErrorCode::AlreadyExists
            | ErrorCode::FailedPrecondition
            | ErrorCode::Unauthenticated
            | ErrorCode::PermissionDenied
            | ErrorCode::NotLeader
            | ErrorCode::NoLeader
            | ErrorCode::DiskFull
            | ErrorCode::UnknownSession
            | ErrorCode::Corrupt
            | ErrorCode::OffsetOutOfRange
            | ErrorCode::StaleEpoch
            | ErrorCode::TooLarge
            | ErrorCode::UnsupportedVersion
            | ErrorCode::ShuttingDown
            | ErrorCode::LeaderChanged
            | ErrorCode::OutOfOrder
            | ErrorCode::Expelled
            | ErrorCode::Compacted => false,
        }
    }
}

impl fmt::Display for ErrorCode {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn texts_are_unique_snake_case() {
        let texts: std::collections::BTreeSet<_> = ErrorCode::ALL.iter().map(|c| c.as_str()).collect();
        assert_eq!(texts.len(), ErrorCode::ALL.len());
        assert!(texts.iter().all(|t| t.chars().all(|c| c.is_ascii_lowercase() || c == '_')));
    }
}
