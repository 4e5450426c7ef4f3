//! A command in a guest.

use std::io::{Read, Write};

use data_encoding::BASE64;
use guest_protocol::limits::CHUNK_BYTES_MAX;

use super::api::{Api, bytes};
use crate::requests::{Base64, CommandClose, CommandId, CommandInput, CommandOutput, Request};

#[derive(Clone)]
pub(crate) struct Process {
    api: Api,
    id: CommandId,
}

impl Process {
    /// One that has yet to be started.
    pub fn new(api: &Api, vm: &str) -> anyhow::Result<Process> {
        Ok(Process { api: api.clone(), id: CommandId { vm: vm.to_owned(), id: super::random_id()? } })
    }

    pub fn id(&self) -> CommandId {
        self.id.clone()
    }

    pub fn call<R: Request>(&self, request: &R) -> anyhow::Result<R::Output> {
        Ok(self.api.retrying(request)?)
    }

    /// Calls in the background. The thread that reads the output notices any lasting failure.
    pub fn notify(&self, request: impl Request + Send + 'static) {
        let api = self.api.clone();
        std::thread::spawn(move || api.retrying(&request).is_ok());
    }

    /// Sends all of `source`, or as much as the command takes.
    pub fn feed(&self, mut source: impl Read) -> anyhow::Result<()> {
        let (mut buffer, mut offset) = (vec![0; CHUNK_BYTES_MAX], 0);
        loop {
            let count = source.read(&mut buffer).unwrap_or_else(|error| {
                crate::terminal::complain(&format!("muster: the command's input ends early: {error}"));
                0
            });
            let (start, end) = (offset, offset + count as u64);
            while offset < end || count == 0 {
                let data = BASE64.encode(&buffer[(offset - start) as usize..count]);
                let accepted =
                    self.call(&CommandInput { process: self.id(), data, encoding: Base64, offset, end: count == 0 })?;
                if accepted.closed {
                    return Ok(());
                }
                offset = accepted.offset.clamp(offset, end);
            }
        }
    }

    /// Passes on all output, and returns the exit code.
    pub fn drain(&self, stdout: &mut dyn Write, stderr: &mut dyn Write) -> anyhow::Result<u8> {
        let mut request =
            CommandOutput { process: self.id(), encoding: Base64, stdout_offset: None, stderr_offset: None };
        loop {
            let output = self.call(&request)?;
            stderr.write_all(&bytes(&output.stderr)?)?;
            stdout.write_all(&bytes(&output.stdout)?)?;
            stdout.flush()?;
            if let Some(code) = output.exit_code {
                return Ok(u8::try_from(code).unwrap_or(u8::MAX));
            }
            request.stdout_offset = Some(output.stdout_offset);
            request.stderr_offset = Some(output.stderr_offset);
        }
    }

    /// Kills it if it runs. If this fails or takes too long, it expires.
    pub fn close(&self) {
        let api = self.api.clone();
        let close = CommandClose { process: self.id() };
        let (done, is_done) = std::sync::mpsc::sync_channel(1);
        std::thread::spawn(move || done.send(api.once(&close).is_ok()));
        let _ = is_done.recv_timeout(CLOSE_WITHIN);
    }
}

const CLOSE_WITHIN: std::time::Duration = std::time::Duration::from_secs(3);

/// The beginning of a stream.
#[derive(Default)]
pub(crate) struct Collected {
    bytes: Vec<u8>,
    pub truncated: bool,
}

impl Collected {
    pub fn text(&self) -> String {
        String::from_utf8_lossy(&self.bytes).into_owned()
    }
}

impl Write for Collected {
    fn write(&mut self, bytes: &[u8]) -> std::io::Result<usize> {
        let room = guest_protocol::limits::COLLECTED_BYTES_MAX - self.bytes.len();
        self.bytes.extend_from_slice(&bytes[..bytes.len().min(room)]);
        self.truncated |= bytes.len() > room;
        Ok(bytes.len())
    }

    fn flush(&mut self) -> std::io::Result<()> {
        Ok(())
    }
}
