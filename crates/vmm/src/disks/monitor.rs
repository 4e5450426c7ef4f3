//! The QMP monitor for work on volumes, templates and moves. Unlike the supervisor's it can pass files, which a confined QEMU may not open.

use std::fs::File;
use std::io::{self, IoSlice};
use std::mem::MaybeUninit;
use std::os::fd::{AsFd, BorrowedFd};
use std::path::Path;
use std::time::Duration;

use rustix::net::{SendAncillaryBuffer, SendAncillaryMessage, SendFlags, sendmsg};
use serde_json::{Value, json};
use tokio::net::UnixStream;
use tokio::net::unix::OwnedWriteHalf;
use tokio::time::Instant;

use super::files;
use crate::backend::connect_socket;
use crate::backend::qemu_disks::DISKS_SOCKET;
use crate::backend::qmp::{Lines, Message};

/// Some commands wait for the disk.
const ANSWERED_WITHIN: Duration = Duration::from_secs(60);
const QUOTED_CHARS_MAX: usize = 200;

/// QEMU serves one at a time.
pub(crate) struct Monitor {
    lines: Lines,
    writer: OwnedWriteHalf,
    last_id: u64,
    /// When QEMU last said that it has halted the guest.
    pub(crate) stopped_at: Option<Instant>,
}

impl Monitor {
    pub(crate) async fn connect(directory: &Path) -> io::Result<Monitor> {
        let (reader, writer) = connect_socket(directory, DISKS_SOCKET).await?.into_split();
        let mut monitor = Monitor { lines: Lines::new(reader), writer, last_id: 0, stopped_at: None };
        tokio::time::timeout(ANSWERED_WITHIN, monitor.lines.next()).await??;
        monitor.execute("qmp_capabilities", json!({})).await?;
        Ok(monitor)
    }

    pub(crate) async fn execute(&mut self, command: &str, arguments: Value) -> io::Result<Value> {
        self.send(command, &arguments, None)?;
        tokio::time::timeout(ANSWERED_WITHIN, self.answer()).await?
    }

    /// Returns the id of the descriptor set under which QEMU has the file.
    pub(crate) async fn pass_file(&mut self, file: &File) -> io::Result<u64> {
        self.send("add-fd", &json!({}), Some(file.as_fd()))?;
        let answer = tokio::time::timeout(ANSWERED_WITHIN, self.answer()).await??;
        answer["fdset-id"].as_u64().ok_or_else(|| said("no id for the file"))
    }

    /// Gives QEMU a socket, which the next command can call `name`.
    pub(crate) async fn pass_socket(&mut self, name: &str, socket: BorrowedFd<'_>) -> io::Result<()> {
        self.send("getfd", &json!({ "fdname": name }), Some(socket))?;
        tokio::time::timeout(ANSWERED_WITHIN, self.answer()).await?.map(drop)
    }

    /// Waits until QEMU halts the guest, or for `at_most`.
    pub(crate) async fn await_stop(&mut self, at_most: Duration) -> io::Result<()> {
        let stopped = async {
            while self.stopped_at.is_none() {
                self.next().await?;
            }
            Ok(())
        };
        tokio::time::timeout(at_most, stopped).await.unwrap_or(Ok(()))
    }

    /// Begins `migrate` or `migrate-incoming`, and returns the other end of its stream.
    pub(crate) async fn begin_migration(&mut self, command: &str) -> io::Result<std::os::unix::net::UnixStream> {
        let (near, far) = std::os::unix::net::UnixStream::pair()?;
        near.set_read_timeout(Some(ANSWERED_WITHIN))?;
        near.set_write_timeout(Some(ANSWERED_WITHIN))?;
        self.pass_socket("state", far.as_fd()).await?;
        self.execute(command, json!({ "uri": "fd:state" })).await?;
        Ok(near)
    }

    /// Waits for the end of a migration whose stream has ended.
    pub(crate) async fn finish_migration(&mut self) -> io::Result<()> {
        let poll = async {
            loop {
                let state = self.execute("query-migrate", json!({})).await?;
                match state["status"].as_str() {
                    Some("completed") => return Ok(()),
                    Some(status @ ("failed" | "cancelled")) => {
                        return Err(said(state["error-desc"].as_str().unwrap_or(status)));
                    }
                    _ => tokio::time::sleep(Duration::from_millis(1)).await,
                }
            }
        };
        tokio::time::timeout(ANSWERED_WITHIN, poll).await?
    }

    /// Commands are short and answered one by one, so the socket always has room.
    fn send(&mut self, command: &str, arguments: &Value, file: Option<BorrowedFd<'_>>) -> io::Result<()> {
        self.last_id += 1;
        let text = json!({ "execute": command, "arguments": arguments, "id": self.last_id }).to_string();
        let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(1))];
        let mut control = SendAncillaryBuffer::new(&mut space);
        if file.is_some() {
            control.push(SendAncillaryMessage::ScmRights(file.as_slice()));
        }
        let socket: &UnixStream = self.writer.as_ref();
        sendmsg(socket, &[IoSlice::new(text.as_bytes())], &mut control, SendFlags::NOSIGNAL)?;
        Ok(())
    }

    async fn next(&mut self) -> io::Result<Message> {
        let message = self.lines.next().await?.ok_or_else(|| io::Error::other("the VM has ended"))?;
        if matches!(&message, Message::Event { name, .. } if name == "STOP") {
            self.stopped_at = Some(Instant::now());
        }
        Ok(message)
    }

    async fn answer(&mut self) -> io::Result<Value> {
        loop {
            match self.next().await? {
                Message::Return { id, value } if id == Some(self.last_id) => return Ok(value),
                Message::Error { id, description } if id == Some(self.last_id) => return Err(said(&description)),
                _ => {}
            }
        }
    }
}

/// An error message of QEMU.
pub(crate) fn said(error: &str) -> io::Error {
    files::from_message(format!("QEMU: {}", error.chars().take(QUOTED_CHARS_MAX).collect::<String>()))
}
