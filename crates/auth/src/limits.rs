//! Limits of access control.

use base::Millis;

/// Users of a cluster.
pub const USERS_MAX: usize = 10_000;
/// Length of the name of a user or an API token.
pub const NAME_BYTES_MAX: usize = 128;
/// Roles of one user or API token.
pub const GRANTS_MAX: usize = 32;
/// Length of a role's prefix.
pub const PREFIX_BYTES_MAX: usize = 128;
/// Shortest password that the API sets.
pub const PASSWORD_BYTES_MIN: usize = 8;
/// Longest password that the API sets.
pub const PASSWORD_BYTES_MAX: usize = 1_024;
/// Client certificates of one user that have not expired.
pub const USER_CERTIFICATES_MAX: usize = 32;
/// ACLs of a cluster.
pub const ACLS_MAX: usize = 20_000;
/// Length of the user or the resource name in an ACL.
pub const ACL_NAME_BYTES_MAX: usize = 256;
/// ACLs that are created or deleted in one step. A larger request takes several.
pub const ACL_CHANGES_MAX: usize = 100;
/// API tokens of a cluster.
pub const API_TOKENS_MAX: usize = 2_000;
/// API tokens, logins and invitations together.
pub const TOKENS_MAX: usize = 20_000;
/// Logins of one user. One more ends the oldest.
pub const USER_LOGINS_MAX: usize = 32;
/// How long `muster login` lasts.
pub const LOGIN_LIFETIME: Millis = Millis(90 * 24 * 3_600_000);
/// Longest life of an invitation.
pub const INVITATION_LIFETIME_MAX: Millis = Millis(30 * 24 * 3_600_000);
/// Longest life of an API token.
pub const API_TOKEN_LIFETIME_MAX: Millis = Millis(3_660 * 24 * 3_600_000);
/// How long before an API token expires `status` warns of it.
pub const API_TOKEN_WARNING: Millis = Millis(7 * 24 * 3_600_000);
/// Wrong passwords for one user from one address before attempts are slowed down.
pub const GUESSES_FREE: u64 = 10;
/// Time between further attempts.
pub const GUESS_INTERVAL: Millis = Millis(5_000);
/// Wrong passwords from one address, for any users, before its logins are delayed.
pub const ADDRESS_GUESSES_FREE: u64 = 100;
/// That delay.
pub const ADDRESS_GUESS_DELAY: Millis = Millis(1_000);
/// Addresses and user names whose wrong passwords a node remembers.
pub const GUESSES_TRACKED_MAX: usize = 16_384;
/// Passwords that a node hashes at the same time.
pub const PASSWORD_CHECKS_MAX: usize = 2;
/// Clients without a login that a node lists.
pub const ANONYMOUS_CLIENTS_MAX: usize = 1_000;
/// How long such a client is listed after a short connection.
pub const ANONYMOUS_REMEMBERED: Millis = Millis(60_000);
/// How long audit entries are kept at least, unless their partition is full.
pub const AUDIT_RETENTION: Millis = Millis(365 * 24 * 3_600_000);
/// Size of each of the audit trail's three partitions, unless it is raised.
pub const AUDIT_RETENTION_BYTES: usize = 256 << 20;
/// Time within which repeated refusals and writes of data are counted instead of listed.
pub const AUDIT_WINDOW: Millis = Millis(10_000);
/// Different refusals that a node lists in that time. Further ones are counted.
pub const AUDIT_REFUSALS_MAX: usize = 1_000;
/// The same for one caller.
pub const AUDIT_CALLER_REFUSALS_MAX: usize = 100;
/// Length of a name or reason in an audit entry.
pub const AUDIT_TEXT_BYTES_MAX: usize = 512;
/// Objects in one audit entry. A request about more gets several entries.
pub const AUDIT_OBJECTS_MAX: usize = 16;
/// Audit entries that wait in a node's memory for one partition. Further ones are counted as lost.
pub const AUDIT_WAITING_BYTES_MAX: usize = 8 << 20;
/// Roles of all of the issuer's groups together.
pub const SSO_GRANTS_MAX: usize = 1_000;
/// How long a login with a password lasts in a browser.
pub const BROWSER_LOGIN_LIFETIME: Millis = Millis(12 * 3_600_000);
