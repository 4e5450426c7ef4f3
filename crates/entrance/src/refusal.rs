//! The answers that the entrance gives itself when it cannot pass a request on.

use base::Millis;
use hyper::StatusCode;

#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub(crate) enum Refusal {
    #[error("the request must name exactly one valid host")]
    BadHost,
    #[error("the path must begin with / and have no segments . or ..")]
    BadPath,
    #[error("the request's body is incomplete or malformed")]
    BadBody,
    #[error("the only transfer coding is chunked")]
    UnknownCoding,
    #[error("no app serves this host and path")]
    NoRoute,
    #[error("the request's body came too slowly")]
    TooSlow,
    #[error("a request's body has at most {0} bytes")]
    TooLarge(u64),
    #[error("the app has too many requests")]
    Busy,
    #[error("too many uploads from this address are unfinished")]
    TooManyUploads,
    #[error("the app has no ready replica")]
    NoReplica,
    #[error("the app did not answer in HTTP")]
    BadAnswer,
    #[error("the app did not answer within {0}")]
    NoAnswer(Millis),
}

impl Refusal {
    pub fn status(self) -> StatusCode {
        match self {
            Refusal::BadHost | Refusal::BadPath | Refusal::BadBody => StatusCode::BAD_REQUEST,
            Refusal::UnknownCoding => StatusCode::NOT_IMPLEMENTED,
            Refusal::NoRoute => StatusCode::NOT_FOUND,
            Refusal::TooSlow => StatusCode::REQUEST_TIMEOUT,
            Refusal::TooLarge(_) => StatusCode::PAYLOAD_TOO_LARGE,
            Refusal::Busy | Refusal::NoReplica => StatusCode::SERVICE_UNAVAILABLE,
            Refusal::TooManyUploads => StatusCode::TOO_MANY_REQUESTS,
            Refusal::BadAnswer => StatusCode::BAD_GATEWAY,
            Refusal::NoAnswer(_) => StatusCode::GATEWAY_TIMEOUT,
        }
    }
}
