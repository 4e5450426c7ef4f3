//! gzip and Zstandard, recognized by their first bytes, because media types and file names are often wrong.

use std::io::{self, BufRead, BufReader, Read};

use flate2::bufread::MultiGzDecoder;
use ruzstd::decoding::errors::{FrameDecoderError, ReadFrameHeaderError};
use ruzstd::decoding::{FrameDecoder, StreamingDecoder};

use crate::error::{Error, Result, invalid};
use crate::job::Job;
use crate::limits::{EXPANSION_FREE_BYTES, EXPANSION_MAX};
use crate::scratch::{CHUNK_BYTES, Scratch, Section};

/// How much the input of one import may still grow. Nested compression draws on the same budget.
pub(crate) struct Budget(pub u64);

impl Budget {
    pub fn for_input(bytes: u64) -> Budget {
        Budget(bytes.saturating_mul(EXPANSION_MAX).saturating_add(EXPANSION_FREE_BYTES))
    }

    pub fn spend(&mut self, bytes: u64) -> Result<()> {
        self.0 = self.0.checked_sub(bytes).ok_or_else(|| {
            Error::TooLarge(format!(
                "it unpacks to more than {EXPANSION_MAX} times its size; if that is intended, import it uncompressed"
            ))
        })?;
        Ok(())
    }
}

/// Appends what `packed` unpacks to. None if it is not compressed.
pub(crate) fn unpack(packed: &Section, to: &mut Scratch, budget: &mut Budget, job: &Job) -> Result<Option<Section>> {
    let begin = to.bytes;
    let mut chunk = Vec::new();
    let mut drain = |decoder: &mut dyn Read| loop {
        chunk.resize(CHUNK_BYTES, 0);
        let count = decoder.read(&mut chunk).map_err(damaged)?;
        job.advance(count as u64)?;
        if count == 0 {
            return Ok(());
        }
        budget.spend(count as u64)?;
        to.append(&chunk[..count])?;
    };
    let source = || BufReader::with_capacity(CHUNK_BYTES, packed.clone());
    match packed.head(6)?[..] {
        [0x1f, 0x8b, ..] => drain(&mut MultiGzDecoder::new(source()))?,
        [0x28, 0xb5, 0x2f, 0xfd, ..] | [0x50..=0x5f, 0x2a, 0x4d, 0x18, ..] => zstd_frames(source(), drain)?,
        [0xfd, b'7', b'z', b'X', b'Z', 0] => return Err(invalid("xz is not supported; unpack it with `xz -d` first")),
        [b'B', b'Z', b'h', _, b'1', b'A'] => return Err(invalid("bzip2 is not supported; use `bzip2 -d` first")),
        _ => return Ok(None),
    }
    Ok(Some(to.since(begin)))
}

/// A layer may have many frames, and skippable ones between them (`zstd:chunked`).
fn zstd_frames(mut source: impl BufRead, mut drain: impl FnMut(&mut dyn Read) -> Result<()>) -> Result<()> {
    let mut decoder = FrameDecoder::new();
    while !source.fill_buf()?.is_empty() {
        match StreamingDecoder::new_with_decoder(&mut source, &mut decoder) {
            Ok(mut frame) => drain(&mut frame)?,
            Err(FrameDecoderError::ReadFrameHeaderError(ReadFrameHeaderError::SkipFrame { length, .. })) => {
                io::copy(&mut source.by_ref().take(length.into()), &mut io::sink())?;
            }
            Err(error) => return Err(damaged(error)),
        }
    }
    Ok(())
}

fn damaged(error: impl std::fmt::Display) -> Error {
    invalid(format!("its compressed data is damaged or truncated ({error})"))
}
