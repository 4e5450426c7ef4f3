//! Reading the files that people name. Every read has a bound, because a wrong path may be a disk image or a device.

use std::fs::File;
use std::io::{self, ErrorKind, Read};
use std::path::Path;

use crate::limits::TEXT_FILE_BYTES_MAX;

/// Reads to the end.
///
/// # Errors
/// The reader's, or [`ErrorKind::FileTooLarge`].
pub fn read_at_most(reader: impl Read, bytes_max: u64) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    if reader.take(bytes_max + 1).read_to_end(&mut bytes)? as u64 > bytes_max {
        let limit = rpc::human::bytes(bytes_max as usize);
        return Err(io::Error::new(ErrorKind::FileTooLarge, format!("it is larger than {limit}")));
    }
    Ok(bytes)
}

/// Reads a file of settings, which has at most [`TEXT_FILE_BYTES_MAX`].
///
/// # Errors
/// As [`read_at_most`].
pub fn read_small(path: impl AsRef<Path>) -> io::Result<Vec<u8>> {
    read_at_most(File::open(path)?, TEXT_FILE_BYTES_MAX)
}

/// Decodes UTF-8 or UTF-16, without the byte order mark and with `\n` for each `\r\n`.
///
/// # Errors
/// Names the first line in another encoding: its letters could only be guessed.
pub fn text(bytes: &[u8]) -> io::Result<String> {
    let text = rpc::decode_text(bytes).replace("\r\n", "\n");
    match text.split(['\n', '\r']).position(|line| line.contains(['\0', char::REPLACEMENT_CHARACTER])) {
        Some(at) => {
            Err(io::Error::new(ErrorKind::InvalidData, format!("line {} is not text; save the file as UTF-8", at + 1)))
        }
        None => Ok(text),
    }
}
