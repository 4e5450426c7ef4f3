//! `#[cbor(with = "wire::blob")]`: a [`bytes::Bytes`] field as a CBOR byte string.

use bytes::Bytes;
use minicbor::decode::{Decoder, Error as DecodeError};
use minicbor::encode::{Encoder, Error as EncodeError, Write};

/// Writes the bytes as one definite byte string.
///
/// # Errors
/// Those of the writer.
pub fn encode<C, W: Write>(value: &Bytes, e: &mut Encoder<W>, _: &mut C) -> Result<(), EncodeError<W::Error>> {
    e.bytes(value)?;
    Ok(())
}

/// Reads one definite byte string, copying it.
///
/// # Errors
/// If there is none.
pub fn decode<C>(d: &mut Decoder<'_>, _: &mut C) -> Result<Bytes, DecodeError> {
    d.bytes().map(Bytes::copy_from_slice)
}

/// Smaller byte strings are copied: that is cheaper than sharing them.
pub(crate) const SHARED_BYTES_MIN: usize = 4 << 10;

/// What is being decoded, as a context of the decoder.
pub trait Source {
    /// `part` lies in what is being decoded.
    fn take(&self, part: &[u8]) -> Bytes;
}

impl Source for () {
    fn take(&self, part: &[u8]) -> Bytes {
        Bytes::copy_from_slice(part)
    }
}

impl Source for Bytes {
    fn take(&self, part: &[u8]) -> Bytes {
        if part.len() < SHARED_BYTES_MIN { Bytes::copy_from_slice(part) } else { self.slice_ref(part) }
    }
}

/// Reads one definite byte string, without copying it if the source can share its memory.
pub(crate) fn decode_shared<C: Source>(d: &mut Decoder<'_>, source: &mut C) -> Result<Bytes, DecodeError> {
    d.bytes().map(|part| source.take(part))
}

/// `#[cbor(with = "wire::blob::list")]`: a `Vec<Bytes>` field as an array of byte strings.
pub mod list {
    use super::{Bytes, DecodeError, Decoder, EncodeError, Encoder, Write};

    /// Writes the array.
    ///
    /// # Errors
    /// Those of the writer.
    pub fn encode<C, W: Write>(value: &[Bytes], e: &mut Encoder<W>, _: &mut C) -> Result<(), EncodeError<W::Error>> {
        e.array(value.len() as u64)?;
        for bytes in value {
            e.bytes(bytes)?;
        }
        Ok(())
    }

    /// Reads the array; memory grows with what is really there, not with the count it claims.
    ///
    /// # Errors
    /// If it is not an array of definite length, holding byte strings.
    pub fn decode<C>(d: &mut Decoder<'_>, _: &mut C) -> Result<Vec<Bytes>, DecodeError> {
        let count = d.array()?.ok_or_else(|| DecodeError::message("array of indefinite length"))?;
        let mut out = Vec::new();
        for _ in 0..count {
            out.push(Bytes::copy_from_slice(d.bytes()?));
        }
        Ok(out)
    }
}
