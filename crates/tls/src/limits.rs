//! Limits of certificates and handshakes.

use base::Millis;

const DAY: u64 = 86_400_000;

/// Time that a client has for the TLS handshake.
pub const TLS_HANDSHAKE_TIMEOUT: Millis = Millis(10_000);
/// Lifetime of the cluster's certificate authority.
pub const AUTHORITY_LIFETIME: Millis = Millis(3_650 * DAY);
/// Default lifetime of a node's certificate.
pub const NODE_CERTIFICATE_LIFETIME: Millis = Millis(30 * DAY);
/// Default lifetime of a user's certificate.
pub const USER_CERTIFICATE_LIFETIME: Millis = Millis(365 * DAY);
/// Shortest lifetime of a certificate.
pub const CERTIFICATE_LIFETIME_MIN: Millis = Millis(10_000);
/// Longest lifetime of a certificate.
pub const CERTIFICATE_LIFETIME_MAX: Millis = Millis(730 * DAY);
/// How far a client's clock may be behind: certificates are valid from this long before they are issued.
pub const CERTIFICATE_BACKDATING: Millis = Millis(DAY);
/// How long before a certificate expires `status` warns, at most.
pub const CERTIFICATE_WARNING: Millis = Millis(30 * DAY);
/// Size of a file with certificates or a key.
pub const PEM_BYTES_MAX: usize = 1 << 20;
/// Servers that a node could not reach, and that the doctor tries again.
pub const FAILED_SERVERS_MAX: usize = 32;
/// How long after its last failure the doctor tries such a server.
pub const FAILED_SERVERS_KEPT_FOR: Millis = Millis(3_600_000);
