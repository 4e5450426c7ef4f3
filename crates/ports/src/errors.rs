//! Turns the core's refusals into errors for callers.

use base::ErrorCode;
use engine::RequestError;
use rpc::OpError;

/// A core's refusal as an operation's failure.
pub fn failure(error: RequestError) -> OpError {
    let general = matches!(
        error.code,
        ErrorCode::NoLeader
            | ErrorCode::NotLeader
            | ErrorCode::Busy
            | ErrorCode::DeadlineExceeded
            | ErrorCode::LeaderChanged
            | ErrorCode::DiskFull
            | ErrorCode::Unreachable
    );
    let failed = OpError::new(error.code, error.message);
    if general { failed.hint(rpc::remedy(error.code)) } else { failed }
}

pub fn unexpected() -> OpError {
    OpError::new(ErrorCode::Internal, "the node's core sent an unexpected answer")
        .hint("this is a bug in muster: please report it")
}
