//! Copies the files that do not change while a guest runs. Holes stay holes.

use std::fs::File;
use std::io;
use std::os::unix::fs::{FileExt, MetadataExt};
use std::sync::Arc;
use std::time::Duration;

use guestnet::protocol::read;
use parking_lot::Mutex;
use rustix::fs::{SeekFrom, seek};
use rustix::io::Errno;
use tokio::task::spawn_blocking;
use tokio::time::Instant;

use super::convergence::STALLED_AFTER;
use super::protocol::{FileName, ToSource, ToTarget, send, unexpected};
use super::{MoveProgress, MoveStep, PeerStream};
use crate::disks::IncomingVolume;
use crate::launch::LaunchError;

const CHUNK_BYTES: u64 = 256 << 10;

/// Sends `file` with at most `rate` bytes per second.
pub(super) async fn serve(
    control: &mut PeerStream,
    file: File,
    rate: u64,
    progress: &Mutex<MoveProgress>,
) -> io::Result<()> {
    let about = file.metadata()?;
    let bytes = about.len();
    let used_bytes = about.blocks() * 512;
    send(control, &ToTarget::File { bytes, used_bytes }).await?;
    let file = Arc::new(file);
    let began = Instant::now();
    let mut done_bytes = 0;
    let mut next = 0;
    loop {
        *progress.lock() = MoveProgress {
            step: MoveStep::Files,
            done_bytes,
            total_bytes: used_bytes.max(done_bytes),
            ..Default::default()
        };
        let file = file.clone();
        let Some((offset, data)) = spawn_blocking(move || next_chunk(&file, next, bytes)).await?? else {
            return send(control, &ToTarget::EndOfFile).await;
        };
        next = offset + data.len() as u64;
        done_bytes += data.len() as u64;
        let sent = tokio::time::timeout(STALLED_AFTER, send(control, &ToTarget::Chunk(offset, data))).await;
        sent.map_err(|_| io::Error::other("the target takes no more data"))??;
        tokio::time::sleep_until(began + Duration::from_secs_f64(done_bytes as f64 / rate as f64)).await;
    }
}

fn next_chunk(file: &File, from: u64, bytes: u64) -> io::Result<Option<(u64, Vec<u8>)>> {
    let offset = match seek(file, SeekFrom::Data(from)) {
        Err(Errno::NXIO) => return Ok(None),
        offset => offset?,
    };
    let mut data = vec![0; bytes.saturating_sub(offset).min(CHUNK_BYTES) as usize];
    file.read_exact_at(&mut data, offset)?;
    Ok((!data.is_empty()).then_some((offset, data)))
}

/// Asks the source for a file. `create` gets its length and the space that it takes.
pub(super) async fn fetch<F: Future<Output = io::Result<IncomingVolume>>>(
    control: &mut PeerStream,
    name: FileName,
    create: impl FnOnce(u64, u64) -> F,
) -> Result<(), LaunchError> {
    send(control, &ToSource::Fetch(name)).await.map_err(LaunchError::Source)?;
    let ToTarget::File { bytes, used_bytes } = read(control).await.map_err(LaunchError::Source)? else {
        return Err(LaunchError::Source(unexpected()));
    };
    let mut file = create(bytes, used_bytes).await.map_err(LaunchError::Copy)?;
    loop {
        match read(control).await.map_err(LaunchError::Source)? {
            ToTarget::Chunk(offset, data) => {
                let write = spawn_blocking(move || file.write_at(offset, &data).map(|()| file));
                file = write.await.map_err(io::Error::from).flatten().map_err(LaunchError::Copy)?;
            }
            ToTarget::EndOfFile => return file.finish().await.map_err(LaunchError::Copy),
            _ => return Err(LaunchError::Source(unexpected())),
        }
    }
}
