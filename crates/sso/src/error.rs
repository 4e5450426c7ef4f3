//! Why a login or a token is not accepted.

use base::ErrorCode;

/// See the module.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum SsoError {
    /// The settings do not fit the issuer.
    #[error("{0}")]
    Settings(String),
    #[error("no usable answer from the issuer at {url}: {reason}")]
    Unreachable { url: String, reason: String },
    /// The text continues "the token".
    #[error("the token {0}")]
    Token(String),
    #[error("the token is signed with a key that the issuer does not publish")]
    UnknownKey,
    #[error("the login failed: {0}")]
    Login(String),
    /// The issuer's error code.
    #[error("the login failed: the issuer answers {}: {}", quoted(.0), auth::sso::remedy(.0))]
    Refused(String),
    /// Device flow: the user has not finished yet.
    #[error("the login is not confirmed yet")]
    Pending,
    /// Device flow: the same, and the issuer wants longer pauses.
    #[error("the issuer asks for fewer requests")]
    SlowDown,
}

impl SsoError {
    pub(crate) fn is_refusal(&self, code: &str) -> bool {
        matches!(self, SsoError::Refused(found) if found == code)
    }

    /// The code under which interfaces report it.
    #[must_use]
    pub fn code(&self) -> ErrorCode {
        match self {
            SsoError::Settings(_) => ErrorCode::InvalidArgument,
            SsoError::Unreachable { .. } => ErrorCode::Unreachable,
            SsoError::Token(_) | SsoError::UnknownKey | SsoError::Login(_) | SsoError::Refused(_) => {
                ErrorCode::Unauthenticated
            }
            SsoError::Pending => ErrorCode::NotFound,
            SsoError::SlowDown => ErrorCode::Busy,
        }
    }
}

/// Text from outside, fit for a message.
pub(crate) fn quoted(text: &str) -> String {
    format!("{:?}", &text[..text.floor_char_boundary(200)])
}
