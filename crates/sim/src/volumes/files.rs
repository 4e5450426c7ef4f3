//! The files of a replica's image. A power loss keeps or loses each unsynced version of each sector.

use std::collections::BTreeMap;
use std::ops::Range;

use base::SplitMix64;
use volume::image::{Error, File, Files, Result};

use crate::disk::{BROKEN, DiskMood};

const SECTOR: u64 = 512;
const ZEROS: Sector = [0; SECTOR as usize];
type Sector = [u8; SECTOR as usize];

#[derive(Clone, Default, PartialEq, Eq)]
struct Content {
    length: u64,
    sectors: BTreeMap<u64, Box<Sector>>,
}

impl Content {
    fn put(&mut self, number: u64, sector: &Sector) {
        if *sector == ZEROS {
            self.sectors.remove(&number)
        } else {
            self.sectors.insert(number, Box::new(*sector))
        };
    }
}

#[derive(Clone, Default)]
struct CachedFile {
    cached: Content,
    durable: Content,
    unsynced: Vec<(u64, Sector)>,
}

/// The part of `bytes` in a sector: within that sector, and within `bytes`.
fn overlap(number: u64, bytes: &Range<u64>) -> [Range<usize>; 2] {
    let start = bytes.start.max(number * SECTOR);
    let end = bytes.end.min((number + 1) * SECTOR);
    [number * SECTOR, bytes.start].map(|base| (start - base) as usize..(end - base) as usize)
}

fn sectors(bytes: &Range<u64>) -> Range<u64> {
    bytes.start / SECTOR..bytes.end.div_ceil(SECTOR)
}

impl CachedFile {
    fn change(&mut self, number: u64, change: impl FnOnce(&mut Sector)) {
        let mut sector = self.cached.sectors.get(&number).map_or(ZEROS, |it| **it);
        change(&mut sector);
        self.cached.put(number, &sector);
        self.unsynced.push((number, sector));
    }

    fn write_back(&mut self, mut lands: impl FnMut() -> bool) {
        for (number, sector) in self.unsynced.drain(..).filter(|_| lands()) {
            self.durable.put(number, &sector);
        }
        if lands() {
            self.durable.length = self.cached.length;
        }
    }
}

/// `None` while its files do not exist.
#[derive(Clone, Default)]
pub struct Image(Option<[CachedFile; 3]>);

impl Image {
    pub fn exists(&self) -> bool {
        self.0.is_some()
    }

    pub fn lose_power(&mut self, random: &mut SplitMix64) {
        for file in self.0.iter_mut().flatten() {
            file.write_back(|| random.chance(500_000));
            file.cached = file.durable.clone();
        }
    }

    /// Flips a bit in a block or a stamp.
    pub fn rot(&mut self, random: &mut SplitMix64) -> Option<()> {
        let file = &mut self.0.as_mut()?[random.below(2) as usize];
        let number = *file.cached.sectors.keys().nth(random.below(file.cached.sectors.len().max(1) as u64) as usize)?;
        file.change(number, |sector| sector[random.below(SECTOR / 4) as usize] ^= 4);
        Some(())
    }

    /// The index of its sync point, which is the start of the second sector of `ahead`.
    pub fn synced_index(&self) -> u64 {
        let sector = self.0.as_ref().and_then(|files| files[File::Ahead as usize].cached.sectors.get(&1));
        sector.and_then(|it| it.first_chunk()).map_or(0, |bytes| u64::from_le_bytes(*bytes))
    }

    pub fn has_same_blocks(&self, other: &Image) -> bool {
        let (Some(own), Some(other)) = (&self.0, &other.0) else { return false };
        [File::Disk, File::Stamps].iter().all(|file| own[*file as usize].cached == other[*file as usize].cached)
    }
}

/// An image during one operation.
pub struct Access<'a> {
    pub image: &'a mut Image,
    pub mood: DiskMood,
    /// A mood makes the disk full whatever this says, which is the harder case.
    pub free_bytes: u64,
    /// The process dies after so many changes.
    pub changes_left: u64,
}

impl Access<'_> {
    fn file(&mut self, file: File) -> Result<&mut CachedFile> {
        Ok(&mut self.image.0.as_mut().ok_or_else(|| Error::Io("no such file".into()))?[file as usize])
    }

    fn begin_change(&mut self) -> Result<&mut Self> {
        self.changes_left =
            self.changes_left.checked_sub(1).filter(|_| !self.mood.broken).ok_or_else(|| Error::Io(BROKEN.into()))?;
        Ok(self)
    }
}

impl Files for Access<'_> {
    fn create(&mut self) -> Result {
        if self.mood.full {
            return Err(Error::Full);
        }
        self.begin_change()?.image.0 = Some(Default::default());
        Ok(())
    }

    fn remove(&mut self) -> Result {
        self.image.0 = None;
        Ok(())
    }

    fn length(&mut self, file: File) -> Result<u64> {
        Ok(self.file(file)?.cached.length)
    }

    fn set_length(&mut self, file: File, bytes: u64) -> Result {
        self.begin_change()?.file(file)?.cached.length = bytes;
        Ok(())
    }

    fn read(&mut self, file: File, offset: u64, buffer: &mut [u8]) -> Result {
        let bytes = offset..offset + buffer.len() as u64;
        for (number, sector) in self.file(file)?.cached.sectors.range(sectors(&bytes)) {
            let [inner, outer] = overlap(*number, &bytes);
            buffer[outer].copy_from_slice(&sector[inner]);
        }
        Ok(())
    }

    fn write(&mut self, file: File, offset: u64, data: &[u8]) -> Result {
        let bytes = offset..offset + data.len() as u64;
        let is_full = self.mood.full;
        let file = self.begin_change()?.file(file)?;
        for number in sectors(&bytes) {
            if is_full && !file.cached.sectors.contains_key(&number) {
                return Err(Error::Full);
            }
            let [inner, outer] = overlap(number, &bytes);
            file.change(number, |sector| sector[inner].copy_from_slice(&data[outer]));
        }
        file.cached.length = file.cached.length.max(bytes.end);
        Ok(())
    }

    fn punch(&mut self, file: File, bytes: Range<u64>) -> Result {
        let file = self.begin_change()?.file(file)?;
        for number in Vec::from_iter(file.cached.sectors.range(sectors(&bytes)).map(|(number, _)| *number)) {
            let [inner, _] = overlap(number, &bytes);
            file.change(number, |sector| sector[inner].fill(0));
        }
        Ok(())
    }

    fn sync(&mut self, file: File) -> Result {
        self.begin_change()?.file(file)?.write_back(|| true);
        Ok(())
    }

    fn free_bytes(&mut self) -> u64 {
        self.free_bytes
    }
}
