//! Sends a file, a directory or standard input to a node, in parts.

use std::fs::File;
use std::io::{self, Write};
use std::path::Path;
use std::time::{Duration, Instant};

use base::ErrorCode;
use data_encoding::BASE64;
use images::limits::IMAGE_BYTES_MAX;
use rpc::OpError;
use serde_json::json;

use super::progress::Progress;
use crate::client::{Client, random_key};
use crate::requests::ImageUpload;

/// The name under which the progress is shown.
const STEP: &str = "uploading";
const PART_BYTES: usize = 1 << 20;
/// How long a part that does not arrive is sent again.
const RETRY_MAX: Duration = Duration::from_secs(10);
const PROGRESS_EVERY: Duration = Duration::from_millis(250);

/// Returns the id of the upload.
pub(super) fn send(client: &Client, path: &str, progress: &mut Progress) -> Result<String, OpError> {
    let total = std::fs::metadata(path).ok().filter(std::fs::Metadata::is_file).map(|file| file.len());
    send_written(client, path, total, progress, |parts| {
        let read = match path {
            "-" => io::copy(&mut io::stdin().lock(), parts).map(drop),
            _ if Path::new(path).is_dir() => images::pack(Path::new(path), parts),
            _ => File::open(path).and_then(|mut file| io::copy(&mut file, parts)).map(drop),
        };
        read.map_err(|error| super::unreadable(path, &error))
    })
}

/// Uploads what `write` writes. `path` names that in errors.
pub(super) fn send_written(
    client: &Client,
    path: &str,
    total: Option<u64>,
    progress: &mut Progress,
    write: impl FnOnce(&mut dyn Write) -> Result<(), OpError>,
) -> Result<String, OpError> {
    let id = random_key()?;
    let mut shown = Instant::now();
    let send = |offset: u64, part: &[u8]| {
        if total.unwrap_or(offset) > IMAGE_BYTES_MAX {
            return Err(OpError::new(
                ErrorCode::TooLarge,
                format!("{path} is larger than {}, the limit", rpc::human::limit(IMAGE_BYTES_MAX)),
            ));
        }
        if shown.elapsed() >= PROGRESS_EVERY {
            progress.show(STEP, &json!({ "step": STEP, "done_bytes": offset, "total_bytes": total }));
            shown = Instant::now();
        }
        // Raw disks are mostly zeros, and so are gaps. The last part is short, and gives the length.
        if offset > 0 && part.len() == PART_BYTES && images::is_zero(part) {
            return Ok(());
        }
        let request = ImageUpload { upload: &id, offset, data: BASE64.encode(part) };
        let mut first_failure = None;
        loop {
            match client.request(&request) {
                Err(error) if offset > 0 && error.code.is_transient() => {
                    let failing_for = first_failure.get_or_insert_with(Instant::now).elapsed();
                    std::thread::sleep(rpc::retry::pause(failing_for, RETRY_MAX, None).ok_or(error)?);
                }
                outcome => return outcome.map(drop),
            }
        }
    };
    let mut parts = Parts { send, offset: 0, part: Vec::with_capacity(PART_BYTES), outcome: Ok(()) };
    let read = write(&mut parts);
    parts.outcome?;
    read?;
    (parts.send)(parts.offset, &parts.part)?;
    Ok(id.clone())
}

/// Sends each part as soon as it is full.
struct Parts<F> {
    send: F,
    offset: u64,
    part: Vec<u8>,
    /// Kept here, because a writer can only fail with an `io::Error`.
    outcome: Result<(), OpError>,
}

impl<F: FnMut(u64, &[u8]) -> Result<(), OpError>> Write for Parts<F> {
    fn write(&mut self, data: &[u8]) -> io::Result<usize> {
        self.outcome.clone().map_err(io::Error::other)?;
        let count = data.len().min(PART_BYTES - self.part.len());
        self.part.extend_from_slice(&data[..count]);
        if self.part.len() == PART_BYTES {
            self.outcome = (self.send)(self.offset, &self.part);
            self.offset += PART_BYTES as u64;
            self.part.clear();
        }
        Ok(count)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
