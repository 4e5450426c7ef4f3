//! The files of the replicas of volumes, in `volumes/replica-N`. Each operation has a thread, so a stuck one holds up no other.

use std::collections::BTreeMap;
use std::fs::{self, DirBuilder};
use std::io::{self, ErrorKind, IoSliceMut};
use std::ops::Range;
use std::os::unix::fs::{DirBuilderExt, FileExt};
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};

use base::GroupId;
use engine::Event;
use rustix::fs::{Advice, FallocateFlags, fadvise, fallocate};
use rustix::io::{Errno, ReadWriteFlags, preadv2};
use tokio::sync::mpsc;
use volume::image::{Done, Error, File, Files, Op, Result};

/// The core reads so many blocks itself if they are cached, which takes less time than waking a thread.
const INLINE_BLOCKS_MAX: u64 = 16;

pub(crate) fn directory(data_dir: &Path, group: GroupId) -> PathBuf {
    data_dir.join("volumes").join(format!("replica-{}", group.serial()))
}

/// The space that each image takes.
pub(crate) fn sizes(data_dir: &Path) -> std::collections::BTreeMap<GroupId, u64> {
    let size = |entry: std::fs::DirEntry| {
        let serial = entry.file_name().to_str()?.strip_prefix("replica-")?.parse().ok()?;
        Some((GroupId::of_volume(serial), vmm::directory_bytes(&entry.path())))
    };
    std::fs::read_dir(data_dir.join("volumes")).into_iter().flatten().flatten().filter_map(size).collect()
}

/// Whether a stopped node's image and its log up to `last_index` give the volume as it was at one moment.
/// A log that has lost its end may lack writes that the image has.
pub(crate) fn is_consistent(data_dir: &Path, group: GroupId, last_index: u64, is_shortened: bool) -> bool {
    let image = &mut &Image::new(data_dir, group);
    let is_covered = |index: Result<u64>| index.is_ok_and(|index| index <= last_index);
    is_covered(volume::image::ahead(image)) && (!is_shortened || is_covered(volume::image::newest(image)))
}

pub(crate) struct Images {
    data_dir: PathBuf,
    open: BTreeMap<GroupId, Arc<Image>>,
    done: mpsc::Sender<Event>,
}

impl Images {
    pub fn new(data_dir: PathBuf, done: mpsc::Sender<Event>) -> Images {
        Images { data_dir, open: BTreeMap::new(), done }
    }

    pub fn submit(&mut self, group: GroupId, token: u64, op: Op) {
        let image = self.open.entry(group).or_insert_with(|| Arc::new(Image::new(&self.data_dir, group))).clone();
        if op == Op::Remove {
            self.open.remove(&group);
        }
        if let Op::Read(blocks) = &op
            && blocks.end - blocks.start <= INLINE_BLOCKS_MAX
            && let Some(done) = image.read_cached(blocks)
            && let Ok(place) = self.done.try_reserve()
        {
            return place.send(Event::Image { group, token, result: Ok(done) });
        }
        let done = self.done.clone();
        tokio::task::spawn_blocking(move || {
            let event = Event::Image { group, token, result: op.carry_out(&mut &*image) };
            match done.try_reserve() {
                Ok(place) => runtime::roaming::host_after(|| place.send(event)),
                // Only a core that has ended takes no events.
                Err(_) => drop(done.blocking_send(event)),
            }
        });
    }
}

struct Image {
    directory: PathBuf,
    /// They stay open, because a descriptor that is opened later may not learn of a failed write.
    files: [OnceLock<fs::File>; 3],
}

fn failure(error: io::Error) -> Error {
    match Errno::from_io_error(&error) {
        Some(Errno::NOSPC | Errno::DQUOT | Errno::MFILE | Errno::NFILE | Errno::NOMEM) => Error::Full,
        _ => Error::Io(error.to_string()),
    }
}

impl Image {
    fn new(data_dir: &Path, group: GroupId) -> Image {
        Image { directory: directory(data_dir, group), files: Default::default() }
    }

    /// Never waits for the disk.
    fn read_cached(&self, blocks: &Range<u64>) -> Option<Done> {
        let read = |file: File| {
            let mut buffer = vec![0; file.offset(blocks.end - blocks.start) as usize];
            let count = preadv2(
                self.files[file as usize].get()?,
                &mut [IoSliceMut::new(&mut buffer)],
                file.offset(blocks.start),
                ReadWriteFlags::NOWAIT,
            );
            (count == Ok(buffer.len())).then_some(buffer)
        };
        Some(Done::of_read(blocks.start, &read(File::Stamps)?, read(File::Disk)?.into()))
    }

    fn file(&self, file: File) -> Result<&fs::File> {
        let place = &self.files[file as usize];
        if let Some(open) = place.get() {
            return Ok(open);
        }
        let open =
            fs::File::options().read(true).write(true).open(self.directory.join(file.name())).map_err(failure)?;
        Ok(place.get_or_init(|| open))
    }
}

impl Files for &Image {
    fn create(&mut self) -> Result {
        let create = || {
            DirBuilder::new().recursive(true).mode(0o700).create(&self.directory)?;
            File::ALL
                .into_iter()
                .try_for_each(|file| fs::File::create(self.directory.join(file.name()))?.sync_all())?;
            self.directory.ancestors().take(3).try_for_each(|directory| fs::File::open(directory)?.sync_all())
        };
        create().map_err(failure)
    }

    fn remove(&mut self) -> Result {
        let parent = self.directory.parent().expect("it is in the data directory");
        match fs::remove_dir_all(&self.directory).and_then(|()| fs::File::open(parent)?.sync_all()) {
            Err(error) if error.kind() != ErrorKind::NotFound => Err(failure(error)),
            _ => Ok(()),
        }
    }

    fn length(&mut self, file: File) -> Result<u64> {
        Ok(self.file(file)?.metadata().map_err(failure)?.len())
    }

    fn set_length(&mut self, file: File, bytes: u64) -> Result {
        self.file(file)?.set_len(bytes).map_err(failure)
    }

    fn read(&mut self, file: File, offset: u64, buffer: &mut [u8]) -> Result {
        match self.file(file)?.read_exact_at(buffer, offset) {
            Err(error) if error.kind() != ErrorKind::UnexpectedEof => Err(failure(error)),
            _ => Ok(()),
        }
    }

    fn write(&mut self, file: File, offset: u64, bytes: &[u8]) -> Result {
        self.file(file)?.write_all_at(bytes, offset).map_err(failure)
    }

    fn punch(&mut self, file: File, bytes: Range<u64>) -> Result {
        const ZEROS: [u8; 4096] = [0; 4096];
        let open = self.file(file)?;
        let flags = FallocateFlags::PUNCH_HOLE | FallocateFlags::KEEP_SIZE;
        match rustix::io::retry_on_intr(|| fallocate(open, flags, bytes.start, bytes.end - bytes.start)) {
            Err(Errno::OPNOTSUPP | Errno::NOSYS) => bytes.clone().step_by(ZEROS.len()).try_for_each(|offset| {
                let zeros = &ZEROS[..ZEROS.len().min((bytes.end - offset) as usize)];
                let mut stored = zeros.to_vec();
                self.read(file, offset, &mut stored)?;
                if stored == zeros { Ok(()) } else { self.write(file, offset, zeros) }
            }),
            punched => punched.map_err(|error| failure(error.into())),
        }
    }

    /// A sync is never repeated: the kernel may have dropped the pages, and would then report success.
    fn sync(&mut self, file: File) -> Result {
        let open = self.file(file)?;
        // Writes to a deleted file succeed, but the next start would not find them.
        let synced = open.sync_data().and_then(|()| fs::metadata(self.directory.join(file.name())));
        synced.map(drop).map_err(|error| Error::Io(error.to_string()))
    }

    fn uncache(&mut self, file: File, bytes: Range<u64>) {
        if let Ok(open) = self.file(file) {
            // It is only advice.
            let _ = fadvise(open, bytes.start, (bytes.end - bytes.start).try_into().ok(), Advice::DontNeed);
        }
    }

    fn free_bytes(&mut self) -> u64 {
        rustix::fs::statvfs(&self.directory).map_or(u64::MAX, |space| space.f_bavail.saturating_mul(space.f_frsize))
    }
}

#[cfg(test)]
mod tests {
    use volume::image::Change;
    use volume::{Content, Run};

    use super::*;

    #[test]
    fn damage_that_is_copied_spares_a_sound_block_of_the_same_write() {
        let dir = tempfile::tempdir().unwrap();
        let image = Image::new(dir.path(), GroupId::of_volume(1));
        let written = |block: u64, index| Run {
            blocks: block..block + 1,
            content: Content::Data { index, bytes: vec![7; 4_096].into() },
        };
        let damaged = |blocks, index| Run { blocks, content: Content::Damaged { index } };
        let runs = [written(0, 5), written(1, 4), damaged(0..3, Some(5))];
        let changes = [Change::Create, Change::Grow(3)].into_iter().chain(runs.map(Change::Put)).collect();
        Op::Write { changes, reserve_bytes: 0 }.carry_out(&mut &image).unwrap();
        assert_eq!(Op::Read(0..3).carry_out(&mut &image), Ok(Done::Runs(vec![written(0, 5), damaged(1..3, None)])));
    }
}
