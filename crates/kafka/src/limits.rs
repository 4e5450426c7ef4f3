//! Limits of logins and ACL requests. The listener's other limits are in [`base::limits`].

use base::Millis;

/// Time in which a new connection has to log in, once logins are enforced.
pub const KAFKA_LOGIN_TIMEOUT: Millis = Millis(30_000);
/// Connections that have yet to log in. One more closes the oldest of the host that has the most.
pub const KAFKA_PENDING_LOGINS_MAX: usize = 4_096;
/// Size of a request before the login, and of a SASL message.
pub const KAFKA_LOGIN_BYTES_MAX: usize = 20 << 10;
/// Delay before a failed login is answered.
pub const KAFKA_LOGIN_FAILURE_DELAY: Millis = Millis(100);
/// Refused resources of one request that are logged and audited.
pub const KAFKA_REQUEST_REFUSALS_MAX: usize = 32;
/// Time within which the same refusal is logged only once.
pub const KAFKA_REFUSAL_LOG_WINDOW: Millis = Millis(10_000);
/// Different refusals that are logged in that time.
pub const KAFKA_LOGGED_REFUSALS_MAX: usize = 200;
