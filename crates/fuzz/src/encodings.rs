//! muster's own encodings: between nodes, from guests, and on disk.

use std::path::{Path, PathBuf};

use base::VersionRange;
use bytes::Bytes;
use metadata::{CommandEnvelope, Metadata};
use wire::agent::FrameReader;

pub(crate) fn peer(input: &[u8]) -> bool {
    wire::PeerFrame::decode(input).is_ok()
        | wire::decode::<wire::Hello>(input).is_ok()
        | wire::decode::<wire::HelloAck>(input).is_ok()
        | wire::decode::<engine::Request>(input).is_ok()
        | wire::decode::<engine::Reply>(input).is_ok()
}

pub(crate) fn state(input: &[u8]) -> bool {
    Metadata::decode(input).is_ok()
        | CommandEnvelope::read(input, VersionRange::BINARY).is_ok()
        | wire::decode::<stream::PartitionCommand>(input).is_ok()
        | wire::decode::<stream::PartitionSnapshot>(input).is_ok()
}

pub(crate) fn agent(input: &[u8]) -> bool {
    let mut reader = FrameReader::new();
    reader.push(input);
    matches!(reader.next_message::<guest_protocol::FromGuest>(), Ok(Some(_)))
}

pub(crate) fn token(input: &[u8]) -> bool {
    String::from_utf8_lossy(input).parse::<wire::JoinToken>().is_ok()
}

pub(crate) fn log(input: &[u8]) -> bool {
    let file = Bytes::copy_from_slice(input);
    let within = |at: usize| at.min(file.len());
    let read = |offset: u64, length| Ok(file.slice(within(offset as usize)..within(offset as usize + length)));
    matches!(journal::read_segment((1, file.len() as u64), read, drop), Ok(Some(_)))
}

fn crates() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("..")
}

pub(crate) fn logs() -> Vec<Vec<u8>> {
    std::fs::read(crates().join("journal/tests/fixtures/v1/wal-00000000000000000001")).into_iter().collect()
}

/// The committed examples of all encodings of some crates: lines of a name and hexadecimal digits.
pub(crate) fn fixtures(of: &[&str]) -> Vec<Vec<u8>> {
    let inside = |folder: PathBuf| std::fs::read_dir(folder).into_iter().flatten().flatten().map(|entry| entry.path());
    let files = of.iter().flat_map(|name| inside(crates().join(name).join("fixtures"))).flat_map(inside);
    let text: String = files.flat_map(std::fs::read_to_string).collect();
    let example = |line: &str| data_encoding::HEXLOWER.decode(line.rsplit_once(' ')?.1.as_bytes()).ok();
    let mut all: Vec<Vec<u8>> = text.lines().filter_map(example).collect();
    all.sort();
    all
}
