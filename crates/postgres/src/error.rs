//! Failures with their SQLSTATE.

use base::ErrorCode;
use pgwire::messages::response::{ErrorResponse, NoticeResponse};
use rpc::OpError;

pub(crate) type Result<T> = std::result::Result<T, Error>;

pub(crate) const NOT_SUPPORTED: &str = "0A000";
pub(crate) const PROTOCOL_VIOLATION: &str = "08P01";
pub(crate) const INVALID_VALUE: &str = "22023";
pub(crate) const FAILED_TRANSACTION: &str = "25P02";
pub(crate) const NO_TRANSACTION: &str = "25P01";
pub(crate) const UNKNOWN_SAVEPOINT: &str = "3B001";
pub(crate) const UNKNOWN_STATEMENT: &str = "26000";
pub(crate) const TOO_MANY_CONNECTIONS: &str = "53300";
pub(crate) const LIMIT_EXCEEDED: &str = "54000";
pub(crate) const CANCELED: &str = "57014";
const CONNECTION_FAILURE: &str = "08006";

#[derive(Debug)]
pub(crate) struct Error {
    state: &'static str,
    message: String,
    hint: Option<String>,
    /// The number of a character in the query.
    pub position: Option<usize>,
    routine: Option<&'static str>,
}

impl Error {
    pub fn new(state: &'static str, message: impl Into<String>) -> Error {
        Error { state, message: message.into(), hint: None, position: None, routine: None }
    }

    /// Drivers know this text and routine of PostgreSQL, and prepare the statement again.
    pub fn columns_changed() -> Error {
        let hint = "the columns of a topic follow its records: name and cast those that you select";
        Error {
            routine: Some("RevalidateCachedQuery"),
            hint: Some(hint.into()),
            ..Error::new(NOT_SUPPORTED, "cached plan must not change result type")
        }
    }

    pub fn of_query(error: OpError, query: &str) -> Error {
        let mut error = Error::from(error);
        if let Some((message, position)) = query_protocol::text::split_place(&error.message, query) {
            error.position = Some(position);
            error.message = message.to_owned();
        }
        error
    }

    /// Whether the connection cannot be used any further.
    pub fn is_fatal(&self) -> bool {
        [CONNECTION_FAILURE, PROTOCOL_VIOLATION].contains(&self.state)
    }

    pub fn response(&self, severity: &str) -> ErrorResponse {
        ErrorResponse::new(self.fields(severity))
    }

    fn fields(&self, severity: &str) -> Vec<(u8, String)> {
        let position = self.position.map(|position| position.to_string());
        let fields = [
            (b'S', Some(severity)),
            (b'V', Some(severity)),
            (b'C', Some(self.state)),
            (b'M', Some(&self.message)),
            (b'H', self.hint.as_deref()),
            (b'P', position.as_deref()),
            (b'R', self.routine),
        ];
        // A zero byte would end the field, and clients print the rest unescaped.
        fields.into_iter().filter_map(|(code, text)| Some((code, rpc::human::many_lines(text?)))).collect()
    }
}

pub(crate) fn warning(message: &str) -> NoticeResponse {
    NoticeResponse::new(Error::new("01000", message).fields("WARNING"))
}

impl From<OpError> for Error {
    fn from(error: OpError) -> Error {
        let state = match error.code {
            ErrorCode::InvalidArgument => "42000",
            ErrorCode::NotFound => "42P01",
            ErrorCode::Unauthenticated => "28P01",
            ErrorCode::PermissionDenied => "42501",
            ErrorCode::TooLarge => LIMIT_EXCEEDED,
            ErrorCode::DeadlineExceeded => CANCELED,
            ErrorCode::Busy => "53000",
            ErrorCode::Internal => "XX000",
            _ => "58000",
        };
        Error { hint: error.hint, ..Error::new(state, error.message) }
    }
}

impl From<std::io::Error> for Error {
    fn from(error: std::io::Error) -> Error {
        Error::new(CONNECTION_FAILURE, error.to_string())
    }
}

impl From<pgwire::error::PgWireError> for Error {
    fn from(error: pgwire::error::PgWireError) -> Error {
        Error::new(PROTOCOL_VIOLATION, error.to_string())
    }
}
