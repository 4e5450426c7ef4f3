//! A command in a guest.

use std::io::{Read, Write};

use data_encoding::BASE64;
use guest_protocol::limits::CHUNK_BYTES_MAX;
use serde_json::{Value, json};

use super::api::{Api, bytes};

#[derive(Clone)]
pub(super) struct Process {
    api: Api,
    vm: String,
    id: String,
}

impl Process {
    /// One that has yet to be started.
    pub fn new(api: &Api, vm: &str) -> anyhow::Result<Process> {
        Ok(Process { api: api.clone(), vm: vm.to_owned(), id: super::random_id()? })
    }

    pub fn call(&self, operation: &str, mut input: Value) -> anyhow::Result<Value> {
        (input["name"], input["id"]) = (json!(self.vm), json!(self.id));
        Ok(self.api.retrying(operation, &input)?)
    }

    /// Calls in the background. Whoever reads the output notices any lasting failure.
    pub fn notify(&self, operation: &'static str, input: Value) {
        let process = self.clone();
        std::thread::spawn(move || process.call(operation, input));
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
                let input = json!({ "data": data, "encoding": "base64", "offset": offset, "end": count == 0 });
                let answer = self.call("command.input", input)?;
                if answer["closed"] == true {
                    return Ok(());
                }
                offset = answer["offset"].as_u64().unwrap_or(0).clamp(offset, end);
            }
        }
    }

    /// Passes on all output, and returns the exit code.
    pub fn drain(&self, stdout: &mut dyn Write, stderr: &mut dyn Write) -> anyhow::Result<u8> {
        let mut input = json!({ "encoding": "base64" });
        loop {
            let answer = self.call("command.output", input.clone())?;
            stderr.write_all(&bytes(&answer["stderr"])?)?;
            stdout.write_all(&bytes(&answer["stdout"])?)?;
            stdout.flush()?;
            if let Some(code) = answer["exit_code"].as_i64() {
                return Ok(u8::try_from(code).unwrap_or(u8::MAX));
            }
            for field in ["stdout_offset", "stderr_offset"] {
                input[field] = answer[field].clone();
            }
        }
    }

    /// Kills it if it runs. If this fails or takes too long, it expires.
    pub fn close(&self) {
        let (api, input) = (self.api.clone(), json!({ "name": self.vm, "id": self.id }));
        let (done, is_done) = std::sync::mpsc::sync_channel(1);
        std::thread::spawn(move || done.send(api.once("command.close", &input).is_ok()));
        let _ = is_done.recv_timeout(CLOSE_WITHIN);
    }
}

const CLOSE_WITHIN: std::time::Duration = std::time::Duration::from_secs(3);

/// The beginning of a stream.
#[derive(Default)]
pub(super) struct Collected {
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
