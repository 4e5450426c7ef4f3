//! What can go wrong with a connection, and with a request.

use base::ErrorCode;

/// Why there is no connection to a node.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum ConnectError {
    #[error("the host {host} cannot be resolved: check the node's name, DNS and /etc/hosts")]
    NoHost { host: String },
    #[error("no EPMD answers on {host}:{port} ({reason}): start the node, or give its port if it runs without EPMD")]
    NoEpmd { host: String, port: u16, reason: String },
    #[error("EPMD knows no node named {name}: the node is not running, or has another name")]
    NotRegistered { name: String },
    #[error("cannot connect to {host}:{port} ({reason}): check that the node runs and that no firewall is in the way")]
    NotListening { host: String, port: u16, reason: String },
    #[error("the node on this port is named {actual}: use exactly that name")]
    WrongNode { actual: String },
    #[error("the name {name} is in use: the node has that name, or is connected to a node that has it")]
    NameInUse { name: String },
    #[error("the node does not admit {name}: add it to net_kernel:allow/1")]
    NotAllowed { name: String },
    #[error("wrong cookie: use the one that erlang:get_cookie() returns on the node")]
    WrongCookie,
    #[error("the node expects TLS: give its certificate authority, and a client certificate if it requires one")]
    TlsExpected,
    #[error("TLS failed: {reason}")]
    Tls { reason: String },
    #[error("no answer to the handshake before the deadline: the node is stopped, overloaded or cut off")]
    Timeout,
    #[error("the handshake failed ({reason}): check that this is the distribution port of OTP 25 or newer")]
    Protocol { reason: String },
}

/// Why a request failed.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum Error {
    /// The caller's input is wrong.
    #[error("{0}")]
    Invalid(String),
    /// No such node, process, child or function.
    #[error("{0}")]
    NotFound(String),
    /// Not possible in the present state of the node or process. Also an exception in a called function.
    #[error("{0}")]
    Refused(String),
    #[error("{0}")]
    Busy(String),
    #[error("{node}: {cause}")]
    Connect { node: String, cause: ConnectError },
    #[error("{node}: the connection closed before the node answered")]
    Disconnected { node: String },
    /// The request was not started, and never will be.
    #[error("{node}: no answer before the deadline: the node is stopped, overloaded or cut off")]
    Silent { node: String },
    #[error("{node}: the request did not finish before the deadline, and was ended")]
    Timeout { node: String },
    #[error("{node}: the request was killed, most likely because it needed more memory than muster allows it")]
    TooLarge { node: String },
    #[error("{node}: unexpected answer: {reason}")]
    Unexpected { node: String, reason: String },
}

impl Error {
    /// The code under which the API reports it.
    #[must_use]
    pub fn code(&self) -> ErrorCode {
        match self {
            Self::Invalid(_) => ErrorCode::InvalidArgument,
            Self::NotFound(_) => ErrorCode::NotFound,
            Self::Refused(_) | Self::Unexpected { .. } => ErrorCode::FailedPrecondition,
            Self::Busy(_) => ErrorCode::Busy,
            Self::Connect { .. } | Self::Disconnected { .. } | Self::Silent { .. } => ErrorCode::Unreachable,
            Self::Timeout { .. } => ErrorCode::DeadlineExceeded,
            Self::TooLarge { .. } => ErrorCode::TooLarge,
        }
    }

    pub(crate) fn invalid(text: &str, what: &str, advice: &str) -> Self {
        Self::Invalid(format!("{} is not {what}: {advice}", quoted(text)))
    }
}

/// The start of a user's input, fit for a message.
pub(crate) fn quoted(text: &str) -> String {
    format!("`{:.100}`", printable(text, false))
}

/// Escapes control characters, including those that change the direction of text.
pub(crate) fn printable(text: &str, keep_lines: bool) -> String {
    let mut shown = String::with_capacity(text.len());
    for c in text.chars() {
        let is_control = c.is_control() || matches!(c, '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}');
        if is_control && !(keep_lines && c == '\n') { shown.extend(c.escape_default()) } else { shown.push(c) }
    }
    shown
}
