//! Reads compressed records, for the few who have to look behind a batch's header, and compresses what compaction keeps.
//!
//! A batch of 1 MiB can hold 32 GiB, so everything here is a stream: nobody has to take more than they want, and what a codec
//! keeps in memory is bounded by [`BLOCK_BYTES_MAX`].

use std::io::{self, BufRead, BufReader, Read, Write};

use flate2::bufread::MultiGzDecoder;
use flate2::write::GzEncoder;
use lz4_flex::frame::{BlockSize, FrameDecoder, FrameEncoder, FrameInfo};
use ruzstd::decoding::StreamingDecoder;
use ruzstd::encoding::{CompressionLevel, compress_to_vec};

use crate::Compression;

/// What a codec may keep in memory: a block of Snappy's, or the window of a Zstandard frame. RFC 8878 recommends that nobody
/// need more than 8 MiB for the latter.
const BLOCK_BYTES_MAX: u64 = 16 << 20;
/// Java's Snappy streams begin so, two version numbers follow (`org.xerial.snappy.SnappyCodec`). librdkafka writes one block
/// without any of it.
const SNAPPY_JAVA_MAGIC: &[u8] = b"\x82SNAPPY\0";
const SNAPPY_JAVA_HEADER_BYTES: usize = 16;
const SNAPPY_JAVA_BLOCK_BYTES: usize = 32 << 10;
/// At best, three bytes of Snappy stand for 64.
const SNAPPY_RATIO_MAX: usize = 22;
const LZ4_END_MARK_BYTES: usize = 4;
const ZSTD_MAGIC: &[u8] = b"\x28\xb5\x2f\xfd";

/// The records behind a header, uncompressed.
pub(crate) fn reader<'a>(compression: Compression, records: &'a [u8]) -> io::Result<Box<dyn BufRead + 'a>> {
    Ok(match compression {
        Compression::None => Box::new(records),
        Compression::Gzip => Box::new(BufReader::new(MultiGzDecoder::new(records))),
        Compression::Snappy => Box::new(BufReader::new(Snappy::new(records))),
        Compression::Lz4 => Box::new(BufReader::new(Lz4(FrameDecoder::new(records)))),
        Compression::Zstd => {
            check_zstd_window(records)?;
            Box::new(BufReader::new(StreamingDecoder::new(records).map_err(io::Error::other)?))
        }
    })
}

/// All that [`reader`] gives; `None` if the records are damaged or exceed `bytes_max`.
pub(crate) fn decompress(compression: Compression, records: &[u8], bytes_max: u64) -> Option<Vec<u8>> {
    let mut out = Vec::new();
    reader(compression, records).ok()?.take(bytes_max + 1).read_to_end(&mut out).ok()?;
    (out.len() as u64 <= bytes_max).then_some(out)
}

/// The records, framed as Java's producer does it, which all clients read.
pub fn compress(compression: Compression, records: Vec<u8>) -> io::Result<Vec<u8>> {
    let packed = match compression {
        Compression::None => return Ok(records),
        Compression::Gzip => {
            let mut encoder = GzEncoder::new(Vec::new(), flate2::Compression::default());
            encoder.write_all(&records)?;
            encoder.finish()?
        }
        Compression::Snappy => {
            let mut packed = [SNAPPY_JAVA_MAGIC, &1u32.to_be_bytes(), &1u32.to_be_bytes()].concat();
            for block in records.chunks(SNAPPY_JAVA_BLOCK_BYTES) {
                let block = snap::raw::Encoder::new().compress_vec(block)?;
                packed.extend((block.len() as u32).to_be_bytes());
                packed.extend(block);
            }
            packed
        }
        Compression::Lz4 => {
            let mut encoder =
                FrameEncoder::with_frame_info(FrameInfo::new().block_size(BlockSize::Max64KB), Vec::new());
            encoder.write_all(&records)?;
            encoder.finish()?
        }
        Compression::Zstd => compress_to_vec(&records[..], CompressionLevel::Fastest),
    };
    // It replaces the original, under a new checksum and on every replica: no fault of an encoder may get through.
    let mut unpacked = Vec::with_capacity(records.len());
    reader(compression, &packed)?.read_to_end(&mut unpacked)?;
    if unpacked == records { Ok(packed) } else { Err(damaged()) }
}

/// Whether an LZ4 frame lacks the flag "block independence", which is in the byte after its magic number.
pub(crate) fn has_linked_blocks(frame: &[u8]) -> bool {
    matches!(frame, [0x04, 0x22, 0x4d, 0x18, flags, ..] if flags & 0x20 == 0)
}

pub(crate) fn damaged() -> io::Error {
    io::ErrorKind::InvalidData.into()
}

/// It may be sound, and would take too much memory.
pub(crate) fn too_large() -> io::Error {
    io::ErrorKind::FileTooLarge.into()
}

/// An LZ4 frame. It may lack its end mark, because muster 0.4 accepted and stored such records.
struct Lz4<'a>(FrameDecoder<&'a [u8]>);

impl Read for Lz4<'_> {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        let is_last_block = self.0.get_ref().len() < LZ4_END_MARK_BYTES;
        match self.0.read(out) {
            Err(error) if is_last_block && error.kind() == io::ErrorKind::UnexpectedEof => Ok(0),
            read => read,
        }
    }
}

/// Snappy blocks, one after the other.
struct Snappy<'a> {
    rest: &'a [u8],
    /// Each block comes behind its length.
    framed: bool,
    block: io::Cursor<Vec<u8>>,
}

impl Snappy<'_> {
    fn new(records: &[u8]) -> Snappy<'_> {
        let framed = records.starts_with(SNAPPY_JAVA_MAGIC) && records.len() >= SNAPPY_JAVA_HEADER_BYTES;
        let rest = if framed { &records[SNAPPY_JAVA_HEADER_BYTES..] } else { records };
        Snappy { rest, framed, block: io::Cursor::default() }
    }

    fn next_block(&mut self) -> io::Result<()> {
        let (block, rest) = if self.framed {
            let (length, rest) = self.rest.split_first_chunk::<4>().ok_or_else(damaged)?;
            rest.split_at_checked(u32::from_be_bytes(*length) as usize).ok_or_else(damaged)?
        } else {
            (self.rest, &[][..])
        };
        self.rest = rest;
        let claimed = snap::raw::decompress_len(block).map_err(io::Error::other)?;
        if claimed > SNAPPY_RATIO_MAX * block.len() {
            return Err(damaged());
        }
        if claimed as u64 > BLOCK_BYTES_MAX {
            return Err(too_large());
        }
        self.block = io::Cursor::new(snap::raw::Decoder::new().decompress_vec(block).map_err(io::Error::other)?);
        Ok(())
    }
}

impl Read for Snappy<'_> {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        loop {
            match self.block.read(out)? {
                0 if !self.rest.is_empty() && !out.is_empty() => self.next_block()?,
                bytes => return Ok(bytes),
            }
        }
    }
}

/// Refuses frames for which the decoder would have to keep too much (RFC 8878, 3.1.1.1).
fn check_zstd_window(frame: &[u8]) -> io::Result<()> {
    let descriptor = *frame.strip_prefix(ZSTD_MAGIC).and_then(<[u8]>::first).ok_or_else(damaged)?;
    let single_segment = descriptor & 0x20 != 0;
    let window = if single_segment {
        // The window is the whole content, whose size follows behind the dictionary's id.
        let at = 5 + [0, 1, 2, 4][usize::from(descriptor & 3)];
        let size = |bytes: usize| {
            let field = frame.get(at..at + bytes).ok_or_else(damaged)?;
            Ok::<_, io::Error>(field.iter().rev().fold(0u64, |size, byte| size << 8 | u64::from(*byte)))
        };
        match descriptor >> 6 {
            0 => size(1)?,
            1 => size(2)? + 256,
            2 => size(4)?,
            _ => size(8)?,
        }
    } else {
        let window = *frame.get(5).ok_or_else(damaged)?;
        let base = 1u64 << (10 + (window >> 3));
        base + base / 8 * u64::from(window & 7)
    };
    if window > BLOCK_BYTES_MAX { Err(too_large()) } else { Ok(()) }
}
