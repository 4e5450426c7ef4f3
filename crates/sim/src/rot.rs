//! Damages all nodes at once, each at other places, and checks that nothing is lost of which one copy was sound.
//!
//! The fault `bit-rot` flips any bit, so its node may stop, and it strikes only while the others are enough. Here bits flip only
//! in record batches and, outside the WAL, in their records' heads. No node may stop for that. Once no node restarts any
//! more, bits also flip in all that would keep a node from starting.

use std::collections::{BTreeMap, BTreeSet};

use base::{GroupId, hash64};
use journal::{BLOCK_BYTES, FileId, Found, RecordContent};
use stream::BatchHeader;

use crate::disk::VirtualDisk;
use crate::node::segment_bytes;
use crate::recovery::{Direct, hands};
use crate::schedule::End;
use crate::time::{Nanos, ms};
use crate::world::World;

pub(crate) const REPAIRED: &str = "damage with a sound copy is repaired";
/// One batch in so many is damaged.
const RARITY: u64 = 12;
const RECORD_HEAD_BYTES: usize = 44;
/// What has been on a disk for this long lies below a durable mark.
const AT_REST: Nanos = ms(500);
/// The scrubbers rest for at most six minutes.
const HEALED_WITHIN: Nanos = ms(450_000);

/// The bytes of each sound batch on a disk, by its file and offset.
type Batches = BTreeMap<(FileId, usize), Vec<u8>>;

fn batches_on(disk: &VirtualDisk) -> Batches {
    let files =
        disk.contents().filter(|(id, _)| matches!(id, FileId::Wal(_) | FileId::Pinned(_) | FileId::Archive { .. }));
    let mut batches = Batches::new();
    for (file, bytes) in files {
        for at in 0..bytes.len() {
            if let Ok(header) = BatchHeader::read(&bytes[at..])
                && let Some(batch) = bytes.get(at..at + header.bytes)
                && stream::batch::check_crc(batch, &header).is_ok()
            {
                batches.insert((file, at), batch.to_vec());
            }
        }
    }
    batches
}

/// The entries in a disk's WAL by group, index and term, each with its file and offset. Other records have the index 0.
fn wal_records(disk: &VirtualDisk) -> BTreeMap<(GroupId, u64, u64), (FileId, usize)> {
    let mut records = BTreeMap::new();
    for (file, bytes) in disk.contents() {
        let FileId::Wal(number) = file else { continue };
        let take = |found| {
            let Found::Record(record) = found else { return };
            let key = match record.content {
                RecordContent::Entry { index, term, .. } => (record.group, index, term),
                _ => (record.group, 0, record.lsn),
            };
            records.insert(key, (file, record.offset as usize));
        };
        let segment = (crate::engines::untagged(number).0, bytes.len() as u64);
        journal::read_segment(segment, |offset, len| disk.read(file, offset, len), take).expect("the file is there");
    }
    records
}

impl World {
    /// Damages the checkpoints and state records of all nodes, and records of every kind in their WALs.
    pub(crate) fn rot_bookkeeping(&mut self) {
        let of_present_replicas = |node: &crate::node::SimNode| {
            let mut records = wal_records(&node.disk);
            records.retain(|(group, ..), _| node.core.as_ref().is_some_and(|core| core.raft_status(*group).is_some()));
            records
        };
        let records: Vec<_> = self.nodes.iter().map(of_present_replicas).collect();
        let nodes = self.nodes.len() as u64;
        for (node, own) in self.nodes.iter_mut().zip(&records).filter(|(node, _)| node.runs()) {
            let mut places = Vec::new();
            for (key @ (group, index, term), (file, at)) in own {
                let draw = |purpose| hash64(&[self.cfg.seed, purpose, group.0, *index, *term]);
                let has_copy = records.iter().all(|other| other.contains_key(key)) && draw(2) % nodes == node.ix as u64;
                if draw(1).is_multiple_of(RARITY) && (has_copy || *index == 0 || *group == GroupId::META) {
                    places.push((*file, at + draw(3) as usize % RECORD_HEAD_BYTES));
                }
            }
            for (file, bytes) in node.disk.contents() {
                match file {
                    FileId::Checkpoint { .. } | FileId::Archive { .. } => places.push((file, bytes.len() - 1)),
                    FileId::Wal(_) if self.cfg.seed.is_multiple_of(3) => places.push((file, BLOCK_BYTES as usize)),
                    _ => {}
                }
            }
            for (file, at) in places {
                node.disk.spoil(file, at);
                self.stats.fault("rot-in-bookkeeping");
            }
        }
    }

    /// Runs half of the load, and then flips the bits. With every second seed, all nodes also lose power.
    pub(crate) fn rot_everywhere(&mut self) {
        self.run_until(ms(self.cfg.seconds * 500));
        let before: Vec<Batches> = self.nodes.iter().map(|node| batches_on(&node.disk)).collect();
        let boots: Vec<_> = self.nodes.iter().map(|node| node.recovered.then_some(node.boot)).collect();
        self.run_until(self.queue.now + AT_REST);
        let held: Vec<BTreeSet<&Vec<u8>>> = before.iter().map(|batches| batches.values().collect()).collect();
        let nodes = self.nodes.len() as u64;
        for (node, before) in self.nodes.iter_mut().zip(&before) {
            // Damage above the last durable mark cannot be told from a torn write.
            if boots[node.ix] != Some(node.boot) || !node.runs() || !node.disk.quiet(self.queue.now) {
                continue;
            }
            let wal = node.disk.journal_files();
            for ((file, at), batch) in batches_on(&node.disk) {
                let draw = |purpose| hash64(&[self.cfg.seed, purpose, crc32c::crc32c(&batch).into()]);
                let is_everywhere =
                    before.get(&(file, at)) == Some(&batch) && held.iter().all(|it| it.contains(&batch));
                if !is_everywhere || !draw(1).is_multiple_of(RARITY) || draw(2) % nodes != node.ix as u64 {
                    continue;
                }
                let is_in_wal =
                    matches!(file, FileId::Wal(number) | FileId::Pinned(number) if wal.contains(&FileId::Wal(number)));
                // A batch's own checksum covers it from byte 21 on.
                let first = if is_in_wal { at + 21 } else { at - 32 };
                node.disk.spoil(file, first + draw(3) as usize % (at + batch.len() - first));
                self.stats.fault("rot-everywhere");
            }
            node.disk.read_fails_every = 97;
        }
        if self.cfg.seed.is_multiple_of(2) {
            for node in 0..self.nodes.len() {
                self.crash(node, End { killed: false, back_in: ms(200), again: 0 });
                self.rot_checkpoints(node);
            }
        }
    }

    /// Damages each checkpoint of a stopped node that has a complete duplicate.
    fn rot_checkpoints(&mut self, node: usize) {
        let disk = &mut self.nodes[node].disk;
        let files: BTreeMap<_, _> = disk.contents().collect();
        let has_duplicate = |file: &FileId| file.duplicate().and_then(|it| files.get(&it)) == files.get(file);
        for file in files.keys().copied().filter(has_duplicate).collect::<Vec<_>>() {
            disk.spoil(file, 0);
            self.stats.fault("rot-in-checkpoint");
        }
    }

    /// Waits until every disk can be read as a whole, although nobody but the scrubbers reads any more.
    pub(crate) fn await_healing(&mut self) {
        let deadline = self.queue.now + HEALED_WITHIN;
        while self.violation.is_none()
            && let Some(problem) = (0..self.nodes.len()).find_map(|node| self.problem_on_disk(node))
        {
            if self.queue.now > deadline {
                return self.fail(REPAIRED, problem);
            }
            self.run_until(self.queue.now + ms(5_000));
        }
    }

    fn problem_on_disk(&self, node: usize) -> Option<String> {
        let mut copy = self.nodes[node].disk.snapshot();
        // A duplicate must not hide that its checkpoint is still damaged.
        for file in copy.journal_files().into_iter().filter_map(FileId::duplicate) {
            copy.lose(copy.copy(file), crate::lost_files::Loss::Vanishes);
        }
        let disk = Direct::to(&mut copy);
        let hands = hands(&disk, self.cfg.engines_of(node), Direct::only_read);
        let problem = match engine::offline::contents(segment_bytes(self.cfg.seed), hands) {
            Ok(contents) => contents.replicas.into_iter().find_map(|replica| replica.problem)?,
            Err(error) => error.to_string(),
        };
        Some(format!("n{node}: {problem}"))
    }
}
