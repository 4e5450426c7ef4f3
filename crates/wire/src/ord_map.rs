//! Encodes an [`OrdMap`] like a `BTreeMap`: `#[cbor(with = "wire::ord_map")]`.

use imbl::OrdMap;
use minicbor::decode::{Decoder, Error as DecodeError};
use minicbor::encode::{Encoder, Error as EncodeError, Write};
use minicbor::{Decode, Encode};

/// # Errors
/// Those of the writer.
pub fn encode<C, W: Write, K: Ord + Encode<C>, V: Encode<C>>(
    map: &OrdMap<K, V>,
    encoder: &mut Encoder<W>,
    context: &mut C,
) -> Result<(), EncodeError<W::Error>> {
    encoder.map(map.len() as u64)?;
    for (key, value) in map {
        key.encode(encoder, context)?;
        value.encode(encoder, context)?;
    }
    Ok(())
}

/// # Errors
/// The bytes hold no such map.
pub fn decode<'b, C, K: Ord + Clone + Decode<'b, C>, V: Clone + Decode<'b, C>>(
    decoder: &mut Decoder<'b>,
    context: &mut C,
) -> Result<OrdMap<K, V>, DecodeError> {
    decoder.map_iter_with::<C, K, V>(context)?.collect()
}
