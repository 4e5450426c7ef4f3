//! Limits of single sign-on.

use base::Millis;

/// Size of a token of the issuer.
pub const SSO_TOKEN_BYTES_MAX: usize = 64 << 10;
/// Size of a name in such a token.
pub const SSO_NAME_BYTES_MAX: usize = 255;
/// Size of an answer of the issuer.
pub const SSO_ANSWER_BYTES_MAX: usize = 1 << 20;
/// How long the issuer may take for an answer.
pub const SSO_ANSWER_TIMEOUT: Millis = Millis(10_000);
/// How far the issuer's clock may be ahead. Expired tokens get no leeway.
pub const SSO_CLOCK_SKEW_MAX: Millis = Millis(60_000);
/// How often each node fetches the issuer's keys, and so for how long a withdrawn key is still accepted.
pub const SSO_KEYS_REFRESH: Millis = Millis(5 * 60_000);
/// Time between fetches that tokens with unknown keys cause.
pub const SSO_KEYS_REFRESH_MIN: Millis = Millis(1_000);
/// For how long known keys are used while the issuer does not answer.
pub const SSO_KEYS_AGE_MAX: Millis = Millis(24 * 3_600_000);
/// Tokens with unknown keys that wait for a fetch. Further ones are refused at once.
pub const SSO_KEYS_WAITING_MAX: usize = 64;
