//! The secrets of API tokens, logins and invitations.

use data_encoding::HEXLOWER;
use minicbor::{Decode, Encode};
use ring::digest::{SHA256, digest};

/// How every token begins, so that secret scanners can find it.
pub const TOKEN_PREFIX: &str = "muster_";

/// What the cluster keeps of a token. A token has 256 random bits, so one round of SHA-256 is enough.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, derive_more::Debug, Encode, Decode)]
#[debug("TokenHash(..)")]
#[cbor(transparent)]
pub struct TokenHash(#[cbor(n(0), with = "minicbor::bytes")] pub [u8; 32]);

impl TokenHash {
    #[must_use]
    pub fn of(token: &str) -> TokenHash {
        TokenHash(digest(&SHA256, token.as_bytes()).as_ref().try_into().expect("SHA-256 has 32 bytes"))
    }
}

/// A token as its holder sees it.
#[must_use]
pub fn token_text(random: &[u8; 32]) -> String {
    format!("{TOKEN_PREFIX}{}", HEXLOWER.encode(random))
}
