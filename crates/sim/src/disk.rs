//! A virtual disk: what the journal asks of a disk, with latency, completions out of order, and the loss of whatever
//! was not synced when the power goes.
//!
//! An operation takes effect at its completion. At a crash every write that was not synced, and every operation still
//! under way, is kept, lost or torn at sectors of 512 bytes, each independently of the others. `Create`, `Rename`,
//! `Remove` and `Write { sync: true }` are durable at completion: that is what the driver of the real node does with
//! `fdatasync` and an `fsync` of the directory.
//!
//! Where only the process ends, the operating system goes on, and shows the next process what was written, synced or not.
//! A later crash can still take what was not. A write to the WAL can also outlive its process, as with io_uring, and land later.

mod conflicts;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};

use base::SplitMix64;
use bytes::Bytes;
use journal::{DiskDone, DiskError, DiskOp, DiskOpKind, FileId, OpId};

pub use self::conflicts::name;
use crate::disk::conflicts::{conflict, show};
use crate::durable::Durable;
use crate::lost_files::Loss;
use crate::time::{Nanos, ms, us};

const SECTOR: usize = 512;

/// What a broken disk says.
pub const BROKEN: &str = "the disk is broken";

/// How the disk behaves now.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default)]
pub struct DiskMood {
    /// Added to every operation, drawn from `0..=`.
    pub slow: Nanos,
    /// Nothing completes before this moment.
    pub stuck_until: Nanos,
    /// No space is left for new bytes.
    pub full: bool,
    /// Whatever is to be changed fails.
    pub broken: bool,
}

impl DiskMood {
    /// Both at once.
    #[must_use]
    pub fn worse(self, other: DiskMood) -> DiskMood {
        DiskMood {
            slow: self.slow.max(other.slow),
            stuck_until: self.stuck_until.max(other.stuck_until),
            full: self.full || other.full,
            broken: self.broken || other.broken,
        }
    }
}

/// One node's disk.
pub struct VirtualDisk {
    /// A bit of it has flipped at some time.
    pub has_rotted: bool,
    /// Every so many operations, a read fails once for no lasting reason. With 0, none does.
    pub read_fails_every: u64,
    failed_reads: BTreeSet<OpId>,
    files: BTreeMap<FileId, File>,
    /// Pairs of names of one file. Both have a copy, and a write goes to both.
    links: Vec<[FileId; 2]>,
    under_way: BTreeMap<OpId, DiskOpKind>,
    /// Writes of a killed process that have not landed yet.
    late: Vec<DiskOpKind>,
    random: SplitMix64,
    /// How it behaves now.
    pub mood: DiskMood,
    /// Planted: completes syncs without making anything durable.
    pub lies_about_sync: bool,
    /// Planted: a crash takes it back to an earlier state.
    pub goes_back: bool,
    backup: BTreeMap<FileId, File>,
    operations: u64,
    /// Writes that a crash lost, tore, or kept although they were not synced.
    pub torn: u64,
    /// When it last worked again after it had not.
    recovered_at: Nanos,
}

/// A file as it was at some moment.
#[derive(Clone, Debug)]
pub struct FileCopy {
    pub file: FileId,
    content: File,
}

/// A bit on a disk, and what stands around it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Bit {
    pub file: FileId,
    offset: usize,
    mask: u8,
    sector: Vec<u8>,
}

impl std::fmt::Display for Bit {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{:?} at byte {}, mask {:#04x}", self.file, self.offset, self.mask)
    }
}

#[derive(Default, Clone, Debug)]
struct File {
    /// What a crash cannot take.
    durable: Durable,
    /// Completed writes that a crash can take, in order. A read sees them over what is durable.
    unsynced: Vec<(usize, Vec<u8>)>,
}

impl VirtualDisk {
    /// An empty disk.
    #[must_use]
    pub fn new(seed: u64) -> Self {
        VirtualDisk {
            files: BTreeMap::new(),
            links: Vec::new(),
            under_way: BTreeMap::new(),
            late: Vec::new(),
            random: SplitMix64::new(seed),
            mood: DiskMood::default(),
            lies_about_sync: false,
            goes_back: false,
            backup: BTreeMap::new(),
            operations: 0,
            torn: 0,
            has_rotted: false,
            read_fails_every: 0,
            failed_reads: BTreeSet::new(),
            recovered_at: 0,
        }
    }

    /// Takes an operation; the world completes it after the delay returned.
    ///
    /// # Errors
    /// The journal broke its promise to issue dependent operations only after the completion of what they depend on,
    /// or recycles a file that has two names.
    pub fn submit(&mut self, op: DiskOp, now: Nanos) -> Result<Nanos, String> {
        if let Some((other, kind)) = self.under_way.iter().find(|(_, kind)| conflict(kind, &op.kind)) {
            return Err(format!("{:?} depends on {other:?} {}, which is under way", op.id, show(kind)));
        }
        if let DiskOpKind::Rename { from, .. } = &op.kind
            && self
                .links
                .iter()
                .any(|names| names.contains(from) && names.iter().all(|name| self.files.contains_key(name)))
        {
            return Err(format!("{} is recycled while it has a second name", from.name()));
        }
        let size = match &op.kind {
            DiskOpKind::Write { data, .. } => data.iter().map(Bytes::len).sum::<usize>() as u64,
            DiskOpKind::Create { len, .. } => *len,
            DiskOpKind::Read { len, .. } | DiskOpKind::ReadRecords { len, .. } => *len as u64,
            _ => 0,
        };
        let fixed = match &op.kind {
            // Some links are slow, which exposes code that does not wait for them.
            DiskOpKind::Link { .. } if self.random.chance(20_000) => ms(self.random.between(10, 200)),
            DiskOpKind::Read { .. } | DiskOpKind::ReadRecords { .. } => us(self.random.between(20, 100)),
            DiskOpKind::Write { sync: false, .. } => us(self.random.between(5, 60)),
            DiskOpKind::Write { sync: true, .. } => us(self.random.between(90, 400)),
            _ => us(self.random.between(100, 3000)),
        };
        let slow = self.random.between(0, self.mood.slow);
        // About 500 MB/s.
        let delay = self.mood.stuck_until.saturating_sub(now) + fixed + slow + size * 2;
        if self.under_way.insert(op.id, op.kind).is_some() {
            return Err(format!("{:?} was used twice", op.id));
        }
        Ok(delay.min(ms(60_000)))
    }

    /// Compresses the files that have not changed since the last call, so that the disks of hundreds of nodes fit into memory.
    pub fn pack(&mut self) {
        self.files.values_mut().for_each(|file| file.durable.pack_if_unchanged());
    }

    /// The operations under way.
    pub fn under_way(&self) -> impl Iterator<Item = &DiskOpKind> {
        self.under_way.values()
    }

    /// Ends an operation: it takes effect now, unless it fails. `None` if there is no such operation.
    pub fn complete(&mut self, id: OpId) -> Option<Result<DiskDone, DiskError>> {
        let kind = self.under_way.remove(&id)?;
        self.operations += 1;
        if self.goes_back && self.operations.is_multiple_of(40) {
            self.backup.clone_from(&self.files);
        }
        if self.mood.broken && !kind.only_reads() {
            // Nobody knows what became of it, as after a crash.
            self.crash_under_way(kind);
            return Some(Err(DiskError::Io(BROKEN.into())));
        }
        if kind.only_reads() && self.operations.is_multiple_of(self.read_fails_every) && self.failed_reads.insert(id) {
            return Some(Err(DiskError::Io("the controller was reset".into())));
        }
        Some(self.carry_out(kind))
    }

    fn carry_out(&mut self, kind: DiskOpKind) -> Result<DiskDone, DiskError> {
        match kind {
            DiskOpKind::List => {
                Ok(DiskDone::Listed(self.files.iter().map(|(id, file)| (*id, file.len() as u64)).collect()))
            }
            DiskOpKind::Link { .. } | DiskOpKind::Punch { .. } if self.mood.full && self.random.chance(500_000) => {
                // Sometimes the name is made, and only its sync fails.
                if let DiskOpKind::Link { from, to } = kind
                    && self.operations.is_multiple_of(2)
                {
                    self.link(from, to)?;
                }
                Err(DiskError::Full)
            }
            DiskOpKind::Create { file, len } | DiskOpKind::Allocate { file, len } => {
                if self.mood.full {
                    return Err(DiskError::Full);
                }
                let durable = Durable::zeros(usize::try_from(len).map_err(|_| DiskError::Full)?);
                self.files.insert(file, File { durable, unsynced: Vec::new() });
                Ok(DiskDone::Done)
            }
            DiskOpKind::Read { file, offset, len } => self.read(file, offset, len).map(DiskDone::Data),
            DiskOpKind::ReadRecords { file, offset, len, check } => Ok(check.run(self.read(file, offset, len)?)),
            DiskOpKind::Patch { file, offset, data, .. } => {
                self.carry_out(DiskOpKind::Write { file, offset, data: vec![data], sync: true })
            }
            DiskOpKind::Uncache { .. } => Ok(DiskDone::Done),
            // Half of the time the holes are filled, as in a copy of the directory.
            DiskOpKind::Measure { file } => {
                let bytes = self.files.get(&file).ok_or_else(|| missing(file))?.len() as u64;
                Ok(DiskDone::Allocated(bytes * (self.operations % 2)))
            }
            DiskOpKind::Link { from, to } => self.link(from, to),
            DiskOpKind::Punch { file, holes } => {
                zeroing(file, holes).try_fold(DiskDone::Done, |_, write| self.carry_out(write))
            }
            DiskOpKind::Write { file, offset, data, sync } => {
                let full = self.mood.full;
                let target = self.files.get_mut(&file).ok_or_else(|| missing(file))?;
                let data = data.concat();
                let offset = usize::try_from(offset).map_err(|_| DiskError::Full)?;
                if full && offset + data.len() > target.len() {
                    return Err(DiskError::Full);
                }
                target.write(offset, data, sync && !self.lies_about_sync);
                if let Some(names) = self.links.iter().find(|names| names.contains(&file)) {
                    let written = target.clone();
                    // A name that has vanished stays away.
                    for name in names {
                        self.files.entry(*name).and_modify(|it| it.clone_from(&written));
                    }
                }
                Ok(DiskDone::Done)
            }
            DiskOpKind::Rename { from, to } => {
                let file = self.files.remove(&from).ok_or_else(|| missing(from))?;
                self.files.insert(to, file);
                self.links.iter_mut().flatten().filter(|name| **name == from).for_each(|name| *name = to);
                Ok(DiskDone::Done)
            }
            DiskOpKind::Remove { file } => {
                self.files.remove(&file);
                self.links.retain(|names| !names.contains(&file));
                Ok(DiskDone::Done)
            }
        }
    }

    fn link(&mut self, from: FileId, to: FileId) -> Result<DiskDone, DiskError> {
        self.files.insert(to, self.files.get(&from).ok_or_else(|| missing(from))?.clone());
        self.links.push([from, to]);
        Ok(DiskDone::Done)
    }

    /// Up to `len` bytes of a file, as the operating system shows them.
    pub(crate) fn read(&self, file: FileId, offset: u64, len: usize) -> Result<Bytes, DiskError> {
        let file = self.files.get(&file).ok_or_else(|| missing(file))?;
        let start = usize::try_from(offset).unwrap_or(usize::MAX).min(file.len());
        Ok(file.read(start, start.saturating_add(len).min(file.len())))
    }

    /// The process ends: what was not synced is kept, and remains unsynced. With `holds_back`, its writes to the WAL stay under way
    /// until [`VirtualDisk::land_late_writes`].
    pub fn lose_process(&mut self, holds_back: bool) {
        for kind in std::mem::take(&mut self.under_way).into_values() {
            // The operating system may not have been asked yet.
            if !self.random.chance(500_000) {
                continue;
            }
            match kind {
                DiskOpKind::Write { file: FileId::Wal(_), sync: true, .. } if holds_back => self.late.push(kind),
                kind => self.crash_under_way(kind),
            }
        }
    }

    /// Whether a write of a killed process is still under way.
    #[must_use]
    pub fn has_late_writes(&self) -> bool {
        !self.late.is_empty()
    }

    /// The writes of a killed process arrive, over whatever was written since.
    pub fn land_late_writes(&mut self) {
        for kind in std::mem::take(&mut self.late) {
            // No process is left to hear the result.
            let _ = self.carry_out(kind);
        }
    }

    /// The power goes: whatever was not synced is kept, lost or torn.
    pub fn crash(&mut self) {
        for kind in std::mem::take(&mut self.late).into_iter().chain(std::mem::take(&mut self.under_way).into_values())
        {
            self.crash_under_way(kind);
        }
        for file in self.files.values_mut() {
            for (offset, data) in std::mem::take(&mut file.unsynced) {
                self.torn += 1;
                tear(&mut self.random, &mut file.durable, offset, &data);
            }
        }
        if self.goes_back && !self.backup.is_empty() {
            self.files.clone_from(&self.backup);
        }
    }

    fn crash_under_way(&mut self, kind: DiskOpKind) {
        match kind {
            DiskOpKind::Write { file, offset, data, .. } => {
                if let (Some(target), Ok(offset)) = (self.files.get_mut(&file), usize::try_from(offset)) {
                    target.unsynced.push((offset, data.concat()));
                }
            }
            DiskOpKind::Patch { file, offset, data, .. } => {
                self.crash_under_way(DiskOpKind::Write { file, offset, data: vec![data], sync: true });
            }
            DiskOpKind::Punch { file, holes } => zeroing(file, holes).for_each(|write| self.crash_under_way(write)),
            DiskOpKind::Create { file, len } | DiskOpKind::Allocate { file, len } if self.random.chance(500_000) => {
                let durable = Durable::zeros(usize::try_from(self.random.between(0, len)).unwrap_or(0));
                self.files.insert(file, File { durable, unsynced: Vec::new() });
            }
            kind @ (DiskOpKind::Rename { .. } | DiskOpKind::Link { .. } | DiskOpKind::Remove { .. })
                if self.random.chance(500_000) =>
            {
                // Done, though nobody was told.
                let _ = self.carry_out(kind);
            }
            _ => {}
        }
    }

    /// How it behaves from now on.
    pub fn set_mood(&mut self, mood: DiskMood, now: Nanos) {
        if mood == DiskMood::default() && self.mood != mood {
            self.recovered_at = now;
        }
        self.mood = mood;
    }

    /// It has worked for a second.
    #[must_use]
    pub fn quiet(&self, now: Nanos) -> bool {
        self.mood == DiskMood::default() && now >= self.recovered_at + ms(1_000)
    }

    /// Some bit at rest, rather one in a byte that was written than one in the zeros around, and in the archive as often as
    /// elsewhere.
    #[must_use]
    pub fn some_bit(&self, salt: u64) -> Option<Bit> {
        let mut random = SplitMix64::new(salt);
        let mut files: Vec<_> = self.files.iter().filter(|(_, file)| file.durable.len > 0).collect();
        let is_archived =
            |id: &FileId| matches!(id, FileId::Archive { .. } | FileId::Compacted { .. } | FileId::Pinned(_));
        if files.iter().any(|(id, _)| is_archived(id)) && random.chance(500_000) {
            files.retain(|(id, _)| is_archived(id));
        }
        let (id, file) = *files.get(random.below(files.len() as u64) as usize)?;
        let mut offset = 0;
        for _ in 0..64 {
            offset = random.below(file.durable.len as u64) as usize;
            if file.durable.read(offset, offset + 1) != [0] {
                break;
            }
        }
        let mask = 1 << random.below(8);
        Some(Bit { file: *id, offset, mask, sector: file.sector(offset) })
    }

    /// Flips a bit, if what stands around it is what stood there when it was chosen. Whether it did.
    pub fn flip(&mut self, bit: &Bit) -> bool {
        let Some(file) = self.files.get_mut(&bit.file) else { return false };
        let [byte] = file.durable.read(bit.offset, bit.offset + 1)[..] else { return false };
        let covers = |(at, data): &(usize, Vec<u8>)| (*at..at + data.len()).contains(&bit.offset);
        if file.sector(bit.offset) != bit.sector || file.unsynced.iter().any(covers) {
            return false;
        }
        file.durable.put(bit.offset, &[byte ^ bit.mask]);
        file.durable.flipped = Some((bit.offset, bit.mask));
        self.has_rotted = true;
        true
    }

    /// Another disk with the same files.
    pub(crate) fn snapshot(&self) -> VirtualDisk {
        VirtualDisk { files: self.files.clone(), ..VirtualDisk::new(0) }
    }

    /// The durable bytes of each file.
    pub(crate) fn contents(&self) -> impl Iterator<Item = (FileId, Vec<u8>)> {
        self.files.iter().map(|(id, file)| (*id, file.durable.read(0, file.durable.len)))
    }

    /// Flips a bit that the node has to repair. Unlike [`VirtualDisk::flip`], this gives it no right to stop.
    pub(crate) fn spoil(&mut self, file: FileId, offset: usize) {
        let durable = &mut self.files.get_mut(&file).expect("it was listed").durable;
        durable.put(offset, &[durable.read(offset, offset + 1)[0] ^ 0x10]);
        self.has_rotted = true;
    }

    /// Whether a bit has flipped that is still there, in whatever its file is now. In a spare, witness or duplicate it does no harm.
    #[must_use]
    pub fn is_rotten(&self) -> bool {
        self.files.iter().any(|(id, file)| {
            !matches!(id, FileId::Spare(_) | FileId::Witness(_) | FileId::Bookmark(_) | FileId::Duplicate { .. })
                && file.durable.flipped.is_some()
        })
    }

    /// What flipped is again as it was.
    pub fn flip_back(&mut self) {
        for file in self.files.values_mut() {
            if let Some((offset, mask)) = file.durable.flipped {
                let byte = file.durable.read(offset, offset + 1)[0];
                file.durable.put(offset, &[byte ^ mask]);
            }
        }
    }

    /// The files that are not the archive's.
    #[must_use]
    pub fn journal_files(&self) -> Vec<FileId> {
        let is_one = |file: &FileId| {
            matches!(file, FileId::Wal(_) | FileId::Spare(_) | FileId::Witness(_) | FileId::Checkpoint { .. })
        };
        self.files.keys().copied().filter(is_one).collect()
    }

    /// Copies a file. One that is missing gives an empty copy.
    #[must_use]
    pub fn copy(&self, file: FileId) -> FileCopy {
        FileCopy { file, content: self.files.get(&file).cloned().unwrap_or_default() }
    }

    /// Replaces a file by its copy.
    pub fn put_back(&mut self, copy: FileCopy) {
        self.files.insert(copy.file, copy.content);
    }

    /// Loses the file of which `older` is a copy, after all that was written has reached the disk.
    pub(crate) fn lose(&mut self, older: FileCopy, loss: Loss) {
        for file in self.files.values_mut() {
            std::mem::take(&mut file.unsynced).iter().for_each(|(offset, data)| file.durable.put(*offset, data));
        }
        match loss {
            Loss::Vanishes => drop(self.files.remove(&older.file)),
            Loss::IsEmptied => self.put_back(FileCopy { content: File::default(), ..older }),
            Loss::GoesBack => self.put_back(older),
        }
    }

    /// A new disk in place of the old one.
    pub fn wipe(&mut self) {
        self.files.clear();
        self.links.clear();
        self.under_way.clear();
        self.late.clear();
    }
}

impl File {
    /// The durable bytes of the sector around `offset`.
    fn sector(&self, offset: usize) -> Vec<u8> {
        let start = offset / SECTOR * SECTOR;
        self.durable.read(start, start + SECTOR)
    }

    fn len(&self) -> usize {
        let ends = self.unsynced.iter().map(|(offset, data)| offset + data.len());
        ends.fold(self.durable.len, usize::max)
    }

    /// What the operating system shows while it runs.
    fn read(&self, start: usize, end: usize) -> Bytes {
        let mut out = self.durable.read(start, end);
        if self.unsynced.is_empty() {
            return Bytes::from(out);
        }
        out.resize(end - start, 0);
        for (offset, data) in &self.unsynced {
            let (from, to) = (start.max(*offset), end.min(offset + data.len()));
            if from < to {
                out[from - start..to - start].copy_from_slice(&data[from - offset..to - offset]);
            }
        }
        Bytes::from(out)
    }

    fn write(&mut self, offset: usize, data: Vec<u8>, sync: bool) {
        if !sync {
            self.unsynced.push((offset, data));
            return;
        }
        // Older unsynced writes below this one reach the disk with it: a crash must not bring them back over it.
        let end = offset + data.len();
        let (below, rest) =
            std::mem::take(&mut self.unsynced).into_iter().partition(|(at, old)| *at < end && at + old.len() > offset);
        self.unsynced = rest;
        let below: Vec<(usize, Vec<u8>)> = below;
        for (at, old) in below {
            self.durable.put(at, &old);
        }
        self.durable.put(offset, &data);
    }
}

/// Puts none, all, the first or any of the sectors of a write in place.
fn tear(random: &mut SplitMix64, durable: &mut Durable, offset: usize, data: &[u8]) {
    let mode = random.below(4);
    let first = offset / SECTOR;
    let sectors = (offset + data.len()).div_ceil(SECTOR).saturating_sub(first) as u64;
    let prefix = random.below(sectors.max(1));
    for sector in 0..sectors {
        let kept = match mode {
            0 => false,
            1 => true,
            2 => sector < prefix,
            _ => random.chance(500_000),
        };
        if kept {
            let start = ((first + sector as usize) * SECTOR).max(offset);
            let end = ((first + sector as usize + 1) * SECTOR).min(offset + data.len());
            durable.put(start, &data[start - offset..end - offset]);
        }
    }
}

fn missing(file: FileId) -> DiskError {
    DiskError::Io(format!("{file:?}: no such file"))
}

/// The writes that have the same effect as punching holes.
fn zeroing(file: FileId, holes: Vec<std::ops::Range<u64>>) -> impl Iterator<Item = DiskOpKind> {
    holes.into_iter().map(move |hole| {
        let data = vec![vec![0; (hole.end - hole.start) as usize].into()];
        DiskOpKind::Write { file, offset: hole.start, data, sync: true }
    })
}
