//! The files of images and volumes on one host. Its disk is slow, fails and fills up.

use std::collections::BTreeMap;

use async_trait::async_trait;
use base::{ErrorCode, NodeId};
use compute::{ImageRef, VolumeChange, VolumeWork};
use workers::ports::{Block, Files, IncomingFile, OutgoingFile, Volumes};
use workers::{Failure, Result};

use crate::background::outside::Shared;
use crate::check::background::images;

/// A machine's files and health. A reinstalled machine joins as a new node, and so is a new host.
#[derive(Default)]
pub struct Host {
    pub images: BTreeMap<String, SparseFile>,
    /// By the id of the volume, and of the snapshot if it is one.
    pub volumes: BTreeMap<(u64, Option<u64>), SparseFile>,
    pub disk_full: bool,
    pub room: Room,
    pub lacks_store: bool,
    /// The files of this replica are out of reach.
    pub unmounted: Option<base::GroupId>,
}

/// What others have left of a host's disk for volumes.
#[derive(Clone, Copy, Default)]
pub enum Room {
    #[default]
    Plenty,
    /// Enough for guests' writes, but not for a copy of a volume.
    Little,
    /// Only the part of the reserve that is lent.
    Reserve,
    None,
}

impl Room {
    pub fn free_bytes(self) -> u64 {
        match self {
            Room::Plenty => 1 << 40,
            Room::Little => volume::limits::RESERVE_BYTES + (8 << 20),
            Room::Reserve => volume::limits::RESERVE_BYTES - 1,
            Room::None => volume::limits::RESERVE_BYTES_MIN - 1,
        }
    }
}

#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct SparseFile {
    pub length: u64,
    /// By offset, without the zeros at their ends.
    blocks: BTreeMap<u64, Vec<u8>>,
}

impl SparseFile {
    /// A file with `number` in its first and last block, and zeros between them.
    pub fn numbered(number: u64, length: u64) -> SparseFile {
        let mut file = SparseFile { length, blocks: BTreeMap::new() };
        for offset in [0, (length - 1) / workers::ports::BLOCK_BYTES * workers::ports::BLOCK_BYTES] {
            file.write(Block { offset, data: number.to_string().into_bytes() });
        }
        file
    }

    /// The number of a file that [`SparseFile::numbered`] has made; 0 for one with only zeros.
    pub fn number(&self) -> Option<u64> {
        let Some(first) = self.blocks.get(&0) else { return self.blocks.is_empty().then_some(0) };
        let number = std::str::from_utf8(first).ok()?.parse().ok()?;
        (*self == SparseFile::numbered(number, self.length)).then_some(number)
    }

    pub fn digest(&self) -> String {
        self.number().map_or_else(|| "damaged".to_owned(), |number| format!("file:{number}"))
    }

    pub fn damage(&mut self) {
        self.write(Block { offset: 0, data: b"?".to_vec() });
    }

    fn write(&mut self, mut block: Block) {
        // The search by whole sectors is much faster.
        let sectors = block.data.chunks(512).rposition(|sector| sector != [0; 512]).map_or(0, |last| last + 1);
        block.data.truncate(sectors * 512);
        block.data.truncate(block.data.iter().rposition(|byte| *byte != 0).map_or(0, |last| last + 1));
        if !block.data.is_empty() {
            self.blocks.insert(block.offset, block.data);
        }
    }
}

#[derive(Clone)]
pub struct HostFiles {
    pub node: NodeId,
    pub outside: Shared,
}

fn missing() -> Failure {
    Failure::new(ErrorCode::FailedPrecondition, "no such file")
}

impl HostFiles {
    async fn disk<T>(&self, act: impl FnOnce(&mut Host) -> Result<T>) -> Result<T> {
        self.outside.pause(0, if self.outside.fault("slow files", 10) { 1_500 } else { 5 }).await;
        if self.outside.fault("errors of files", 5) {
            return Err(Failure::new(ErrorCode::FailedPrecondition, "input/output error"));
        }
        self.outside.with(|outside| act(outside.host(self.node)))
    }

    fn outgoing(&self, file: Option<&SparseFile>) -> Result<Box<dyn OutgoingFile>> {
        Ok(Box::new(Outgoing { host: self.clone(), file: file.ok_or_else(missing)?.clone() }))
    }

    async fn incoming(&self, name: FileName, length: u64) -> Result<Box<dyn IncomingFile>> {
        let file = SparseFile { length, ..SparseFile::default() };
        let incoming: Box<dyn IncomingFile> = Box::new(Incoming { host: self.clone(), name, file });
        let is_full = self.outside.fault("hosts without room for a file", 20);
        let full = || Failure::new(ErrorCode::DiskFull, "the node's disk is too full");
        self.disk(move |_| if is_full { Err(full()) } else { Ok(incoming) }).await
    }
}

#[async_trait]
impl Files for HostFiles {
    fn list_images(&self) -> Result<BTreeMap<String, u64>> {
        let mut outside = self.outside.lock();
        Ok(outside.host(self.node).images.iter().map(|(digest, file)| (digest.clone(), file.length)).collect())
    }

    fn has_image(&self, image: &ImageRef) -> bool {
        self.outside.lock().host(self.node).images.get(&image.digest).is_some_and(|file| file.length == image.bytes)
    }

    async fn is_image_sound(&self, digest: String) -> Result<bool> {
        self.disk(move |host| Ok(host.images.get(&digest).ok_or_else(missing)?.digest() == digest)).await
    }

    async fn remove_image(&self, digest: String) -> Result<()> {
        let file = self.disk(|host| host.images.remove(&digest).ok_or_else(missing)).await?;
        if file.digest() == digest {
            self.outside.count("image files removed");
            self.outside.with(|outside| {
                let verdict = outside.images.removed(self.node, &digest);
                outside.check(images::KEPT, verdict);
            });
        }
        Ok(())
    }

    async fn open_image(&self, image: ImageRef) -> Result<Box<dyn OutgoingFile>> {
        self.disk(move |host| self.outgoing(host.images.get(&image.digest))).await
    }

    async fn open_volume(&self, volume: u64, snapshot: Option<u64>) -> Result<Box<dyn OutgoingFile>> {
        self.disk(move |host| self.outgoing(host.volumes.get(&(volume, snapshot)))).await
    }

    async fn create_image(&self, image: ImageRef, _: u64) -> Result<Box<dyn IncomingFile>> {
        self.incoming(FileName::Image(image.digest), image.bytes).await
    }

    async fn create_volume(&self, id: u64, snapshot: Option<u64>, bytes: u64, _: u64) -> Result<Box<dyn IncomingFile>> {
        self.incoming(FileName::Volume(id, snapshot), bytes).await
    }
}

#[async_trait]
impl Volumes for HostFiles {
    async fn change(&self, work: VolumeWork) -> Result<()> {
        let id = work.volume.id;
        let deleted = (work.task.change == VolumeChange::Delete).then(|| (self.node, work.volume.clone()));
        let snapshot_id = move |name: &str| work.volume.snapshot(name).map(|snapshot| snapshot.id);
        let change = move |host: &mut Host| {
            match &work.task.change {
                VolumeChange::Create { size_mib, .. } => {
                    let empty = SparseFile { length: size_mib << 20, ..SparseFile::default() };
                    host.volumes.entry((id, None)).or_insert(empty);
                }
                VolumeChange::Snapshot(_) => {
                    let copy = host.volumes.get(&(id, None)).ok_or_else(missing)?.clone();
                    host.volumes.entry((id, Some(work.task.id))).or_insert(copy);
                }
                VolumeChange::DeleteSnapshot(name) => {
                    host.volumes.remove(&(id, Some(snapshot_id(name).ok_or_else(missing)?)));
                }
                VolumeChange::Delete => host.volumes.retain(|(volume, _), _| *volume != id),
                VolumeChange::Clone { .. }
                | VolumeChange::Grow(_)
                | VolumeChange::Restore(_)
                | VolumeChange::Convert { .. } => {
                    unreachable!("no simulated client asks for that")
                }
            }
            Ok(())
        };
        self.disk(change).await?;
        self.outside.lock().deleted_volumes.extend(deleted);
        Ok(())
    }

    async fn format(&self, _: u64, bytes: u64) -> Result<Box<dyn OutgoingFile>> {
        self.disk(|_| self.outgoing(Some(&SparseFile { length: bytes, ..SparseFile::default() }))).await
    }

    /// Simulated guests do not cooperate.
    async fn set_frozen(&self, _: &VolumeWork, _: bool) {}

    async fn announce_size(&self, _: &[base::VmId], _: u64, _: u64) -> bool {
        true
    }

    fn note_progress(&self, _: u64, _: u64, _: u64) {}

    fn list(&self) -> BTreeMap<u64, String> {
        self.outside.lock().host(self.node).volumes.keys().map(|(id, _)| (*id, id.to_string())).collect()
    }
}

struct Outgoing {
    host: HostFiles,
    file: SparseFile,
}

#[async_trait]
impl OutgoingFile for Outgoing {
    fn length(&self) -> u64 {
        self.file.length
    }

    async fn next_block(&self, offset: u64) -> Result<Option<Block>> {
        let next = self.file.blocks.range(offset..).next();
        let block = next.map(|(offset, data)| Block { offset: *offset, data: data.clone() });
        self.host.disk(|_| Ok(block)).await
    }
}

enum FileName {
    Image(String),
    Volume(u64, Option<u64>),
}

struct Incoming {
    host: HostFiles,
    name: FileName,
    file: SparseFile,
}

#[async_trait]
impl IncomingFile for Incoming {
    async fn write(mut self: Box<Self>, block: Block) -> Result<Box<dyn IncomingFile>> {
        self.host.disk(|_| Ok(())).await?;
        self.file.write(block);
        Ok(self as Box<dyn IncomingFile>)
    }

    async fn finish(self: Box<Self>) -> Result<()> {
        let Incoming { host, name, file } = *self;
        let keep = move |host: &mut Host| {
            match name {
                FileName::Image(digest) if file.digest() != digest => {
                    return Err(Failure::new(ErrorCode::InvalidArgument, "its copy is damaged"));
                }
                FileName::Image(digest) => host.images.insert(digest, file),
                FileName::Volume(id, snapshot) => host.volumes.insert((id, snapshot), file),
            };
            Ok(())
        };
        host.disk(keep).await
    }
}
