//! Checkpoints that are appended to the file of an earlier one.

use base::GroupId;
use base::limits::CHECKPOINT_CHUNK_BYTES;
use journal::{BLOCK_BYTES, FileId};

use crate::behaviour::{checkpoint, run_of};
use crate::support::{Host, entries};

const FILE: FileId = FileId::Checkpoint { group: GroupId(1), index: 3 };
/// The first amendment reaches into a second chunk.
static WHOLE: [u8; CHECKPOINT_CHUNK_BYTES - 5_000] = [1; _];

fn with_checkpoint(seed: u64) -> Host {
    let mut host = Host::new(64 << 10, seed);
    host.recover().expect("it is new");
    host.journal.duplicate_checkpoints();
    host.birth(1, 1);
    host.append(vec![entries(1, run_of(2, 9, 100))]);
    host.journal.checkpoint(checkpoint(1, 3, &WHOLE, false));
    assert!(!host.journal.can_amend(GroupId(1), 3));
    host.idle();
    assert!(host.journal.can_amend(GroupId(1), 3));
    host
}

fn in_blocks(parts: &[&[u8]]) -> Vec<u8> {
    parts.iter().fold(Vec::new(), |mut file, part| {
        file.extend_from_slice(part);
        file.resize(file.len().next_multiple_of(BLOCK_BYTES as usize), 0);
        file
    })
}

#[test]
fn an_amendment_counts_whole_or_not_at_all_and_leaves_nothing_in_the_next() {
    for (seed, steps) in (0..8).flat_map(|seed| (0..3).map(move |steps| (seed, steps))) {
        let mut host = with_checkpoint(seed);
        host.journal.amend_checkpoint(checkpoint(1, 4, &[2; 9_000], false));
        host.collect();
        (0..steps).for_each(|_| _ = host.step());
        host = host.crash(seed % 2 == 0);
        let counts = host.recover().unwrap()[0].checkpoint.index == 4;
        assert!(counts || steps < 2);
        host.journal.amend_checkpoint(checkpoint(1, 5, b"next", false));
        host.settle();
        let expected = in_blocks(&[&WHOLE, if counts { &[2; 9_000] } else { &[] }, b"next"]);
        assert!(host.read_checkpoint(1) == expected);
        // Afterwards only the head of a segment names the file.
        host.journal.renew_files();
        (0..5).for_each(|_| host.idle());
        assert!(!host.disk.names().contains(&FileId::Wal(1)));
        assert!(host.restart().0.read_checkpoint(1) == expected);
    }
}

#[test]
fn the_duplicate_gets_only_the_amendments_and_goes_with_its_file() {
    let mut host = with_checkpoint(1);
    host.writes.clear();
    for index in 4..7 {
        host.journal.amend_checkpoint(checkpoint(1, index, b"more", false));
        host.settle();
    }
    host.idle();
    assert!(host.writes.iter().all(|(.., bytes)| *bytes < 20_000), "{:?}", host.writes);
    host.disk.delete(FILE);
    let (mut host, _) = host.restart();
    assert!(host.read_checkpoint(1) == in_blocks(&[&WHOLE, b"more", b"more", b"more"]));
    host.journal.checkpoint(checkpoint(1, 7, b"whole", false));
    host.idle();
    assert!(!host.disk.names().contains(&FILE));
}
