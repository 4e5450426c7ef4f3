//! A secret as the cluster stores it.

use minicbor::{Decode, Encode};

/// Bytes that only members of the cluster can decrypt, and only for the purpose that they were encrypted for.
#[derive(Clone, PartialEq, Eq, Debug, Default, Encode, Decode)]
pub struct Sealed {
    /// Which of the cluster's keys, from 0.
    #[n(0)]
    pub key: u32,
    /// Nonce, ciphertext and tag.
    #[cbor(n(1), with = "minicbor::bytes")]
    pub bytes: Vec<u8>,
}
