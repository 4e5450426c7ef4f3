//! What a hypervisor sends over NBD, and the entries of a volume's log.

use bytes::{Bytes, BytesMut};
use nbd::{Command, Export, Handshake, Progress};

const BLOCKS: u64 = 1_024;
const BLOCK: u64 = nbd::BLOCK_BYTES as u64;

pub(crate) fn conversation(input: &[u8]) -> bool {
    let mut input = BytesMut::from(input);
    let mut output = Vec::new();
    let is_read_only = input.len() % 2 == 1;
    let mut handshake = Handshake::begin(Export { bytes: BLOCKS * BLOCK, is_read_only }, &mut output);
    let Ok(Progress::Done(session)) = handshake.advance(&mut input, &mut output) else { return false };
    while let Ok(Some(request)) = session.decode(&mut input) {
        let (Command::Read(blocks) | Command::Write(blocks, _) | Command::Zero(blocks) | Command::BlockStatus(blocks)) =
            &request.command
        else {
            continue;
        };
        assert!(!blocks.is_empty() && blocks.end <= BLOCKS, "{blocks:?} is passed on");
        let count = blocks.end - blocks.start;
        match &request.command {
            Command::Write(_, data) => assert!(!is_read_only && data.len() as u64 == count * BLOCK),
            Command::Zero(_) => assert!(!is_read_only),
            Command::Read(_) => assert!(count * BLOCK <= nbd::PAYLOAD_BYTES_MAX.into()),
            _ => drop(session.block_status(request.cookie, count, true)),
        }
    }
    input.is_empty()
}

pub(crate) fn conversations() -> Vec<Vec<u8>> {
    let option = |number: u32, data: &[u8]| {
        [b"IHAVEOPT", &number.to_be_bytes()[..], &(data.len() as u32).to_be_bytes(), data].concat()
    };
    let request = |kind| {
        [&[0x25, 0x60, 0x95, 0x13, 0, 0, 0, kind][..], &[7; 8], &BLOCK.to_be_bytes(), &nbd::BLOCK_BYTES.to_be_bytes()]
            .concat()
    };
    let flags = vec![0, 0, 0, 3];
    let context = option(10, b"\0\0\0\0\0\0\0\x01\0\0\0\x0fbase:allocation");
    vec![
        [
            flags.clone(),
            option(3, b""),
            option(8, b""),
            context,
            option(7, &[0; 6]),
            [0, 3, 4, 6, 7, 2].map(request).concat(),
        ]
        .concat(),
        [flags, option(1, b""), request(1), vec![1; BLOCK as usize], request(4)].concat(),
    ]
}

pub(crate) fn entry(input: &[u8]) -> bool {
    let mut state = volume::State::default();
    state.apply(1, &volume::Command::Grow(BLOCKS).to_entry(&[])).expect("it grows");
    let before = state.clone();
    let outcome = state.apply(2, &Bytes::copy_from_slice(input));
    assert!(outcome.is_ok() || state == before, "a refused entry has changed the state");
    if let Ok(Some(volume::image::Change::Put(run))) = &outcome {
        assert!(run.blocks.end <= BLOCKS);
    }
    outcome.is_ok()
}

pub(crate) fn entries() -> Vec<Vec<u8>> {
    let by = volume::Attachment::default();
    let all = [
        volume::Command::Attach { by, writes: true },
        volume::Command::Write { by, sequence: 3, blocks: 7..700 },
        volume::Command::Grow(2 * BLOCKS),
    ];
    all.map(|command| command.to_entry(&[]).to_vec()).into()
}
