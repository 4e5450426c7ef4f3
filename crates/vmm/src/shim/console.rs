//! Relays the console between hypervisor and daemon, and keeps the newest output while no daemon reads it.

use std::collections::VecDeque;
use std::io;
use std::time::Duration;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{UnixListener, UnixStream};

use super::serve::{accept, if_present};

const BACKLOG_BYTES_MAX: usize = 256 << 10;
const READ_BYTES: usize = 4 << 10;
/// How long a daemon may take to read the rest after the guest has ended.
const FLUSH_WITHIN: Duration = Duration::from_millis(500);

/// Relays until the hypervisor closes the console. Returns the output that no daemon has taken.
pub(super) async fn relay(mut guest: UnixStream, listener: UnixListener) -> Vec<u8> {
    let (mut from_guest, mut to_guest) = guest.split();
    let mut daemon: Option<UnixStream> = None;
    let mut backlog = Backlog::default();
    let (mut output, mut input) = (vec![0; READ_BYTES], vec![0; READ_BYTES]);
    let mut unsent = 0..0;
    loop {
        let (mut from_daemon, to_daemon) = daemon.as_mut().map(UnixStream::split).unzip();
        let typed = input[unsent.clone()].to_vec();
        let read = if_present(from_daemon.as_mut().map(|from| from.read(&mut input)));
        let has_output = !backlog.bytes.is_empty();
        let write = if_present(to_daemon.map(|to| backlog.write_to(to)));
        tokio::select! {
            read = from_guest.read(&mut output) => match read {
                Ok(count) if count > 0 => backlog.push(&output[..count]),
                _ => break,
            },
            written = write, if has_output => if written.is_err() {
                daemon = None;
            },
            read = read, if typed.is_empty() => match read {
                Ok(count) if count > 0 => unsent = 0..count,
                _ => daemon = None,
            },
            written = to_guest.write(&typed), if !typed.is_empty() => unsent.start += written.unwrap_or(typed.len()),
            stream = accept(&listener) => daemon = Some(stream),
        }
    }
    if let Some(daemon) = &mut daemon {
        let flush = async { while !backlog.bytes.is_empty() && backlog.write_to(&mut *daemon).await.is_ok() {} };
        let _ = tokio::time::timeout(FLUSH_WITHIN, flush).await;
    }
    [backlog.notice().into_bytes(), backlog.bytes.into()].concat()
}

/// Output that waits for a daemon.
#[derive(Default)]
struct Backlog {
    bytes: VecDeque<u8>,
    /// Bytes that were lost before these.
    dropped: usize,
}

impl Backlog {
    fn push(&mut self, bytes: &[u8]) {
        let excess = (self.bytes.len() + bytes.len()).saturating_sub(BACKLOG_BYTES_MAX);
        self.bytes.drain(..excess);
        self.dropped += excess;
        self.bytes.extend(bytes);
    }

    fn notice(&self) -> String {
        match self.dropped {
            0 => String::new(),
            dropped => format!("\r\nmuster: {dropped} bytes of output were lost while the node was not reading\r\n"),
        }
    }

    /// Writes once. Dropping the future loses nothing.
    async fn write_to(&mut self, mut daemon: impl AsyncWriteExt + Unpin) -> io::Result<()> {
        if self.dropped > 0 {
            daemon.write_all(self.notice().as_bytes()).await?;
            self.dropped = 0;
        } else {
            let count = daemon.write(self.bytes.as_slices().0).await?;
            self.bytes.drain(..count);
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn start(path: &std::path::Path) -> (UnixStream, tokio::task::JoinHandle<Vec<u8>>) {
        let (ours, guest) = UnixStream::pair().unwrap();
        (guest, tokio::spawn(relay(ours, UnixListener::bind(path).unwrap())))
    }

    #[tokio::test]
    async fn output_waits_for_the_next_daemon_and_input_passes() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("s");
        let (mut guest, relay) = start(&path);
        for round in 0..2 {
            guest.write_u8(round).await.unwrap();
            let mut daemon = UnixStream::connect(&path).await.unwrap();
            assert_eq!(daemon.read_u8().await.unwrap(), round);
            daemon.write_u8(9).await.unwrap();
            assert_eq!(guest.read_u8().await.unwrap(), 9);
            // A child that another test is spawning may hold a copy of the descriptor.
            rustix::net::shutdown(&daemon, rustix::net::Shutdown::Both).unwrap();
        }
        guest.write_all(b"last words").await.unwrap();
        drop(guest);
        assert_eq!(relay.await.unwrap(), b"last words");
    }

    #[tokio::test]
    async fn of_a_flood_the_end_is_kept_and_the_loss_is_counted() {
        let folder = tempfile::tempdir().unwrap();
        let (mut guest, relay) = start(&folder.path().join("s"));
        guest.write_all(&[vec![b'a'; 5000], vec![b'z'; BACKLOG_BYTES_MAX]].concat()).await.unwrap();
        drop(guest);
        let kept = String::from_utf8(relay.await.unwrap()).unwrap();
        let (notice, rest) = kept.rsplit_once('\n').unwrap();
        assert!(notice.contains(" 5000 bytes"), "{notice}");
        assert!(rest == "z".repeat(BACKLOG_BYTES_MAX));
    }
}
