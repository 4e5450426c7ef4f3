//! Failures, under the numbers that clients of Confluent's registry know.

use base::ErrorCode;
use serde_json::{Value, json};

use crate::formats::shortened;

/// The first three digits are the HTTP status.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Code {
    BadRequest = 400,
    NoSuchPath = 404,
    NoSuchMethod = 405,
    Incompatible = 409,
    Unsupported = 422,
    Forbidden = 40301,
    SubjectNotFound = 40401,
    VersionNotFound = 40402,
    SchemaNotFound = 40403,
    SubjectSoftDeleted = 40404,
    SubjectNotSoftDeleted = 40405,
    VersionSoftDeleted = 40406,
    VersionNotSoftDeleted = 40407,
    NoSubjectLevel = 40408,
    NoSubjectMode = 40409,
    InvalidSchema = 42201,
    InvalidVersion = 42202,
    InvalidLevel = 42203,
    InvalidMode = 42204,
    NotPermitted = 42205,
    Referenced = 42206,
    InvalidSubject = 42208,
    TooLarge = 42209,
    Store = 50001,
    Timeout = 50002,
    NoLeader = 50004,
}

impl Code {
    pub(crate) fn because(self, message: impl AsRef<str>) -> Error {
        Error { code: self, message: shortened(message.as_ref()) }
    }
}

/// Why a request failed.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Error {
    pub code: Code,
    pub message: String,
}

impl Error {
    /// A failure of the cluster.
    #[must_use]
    pub fn of_cluster(code: ErrorCode, message: &str) -> Error {
        match code {
            ErrorCode::TooLarge | ErrorCode::UnsupportedVersion => Code::NotPermitted,
            ErrorCode::DeadlineExceeded => Code::Timeout,
            ErrorCode::NoLeader | ErrorCode::NotLeader | ErrorCode::LeaderChanged => Code::NoLeader,
            _ => Code::Store,
        }
        .because(message)
    }

    #[must_use]
    pub fn status(&self) -> u16 {
        let number = self.code as u16;
        if number < 1_000 { number } else { number / 100 }
    }

    /// The body of an answer with this error code.
    #[must_use]
    pub fn body(number: u16, message: &str) -> Value {
        json!({ "error_code": number, "message": message })
    }
}
