//! Starts the query engine, which is a program of its own.

use std::fs::File;
use std::io::{self, Write};
use std::os::fd::{AsRawFd, OwnedFd};
use std::os::unix::net::UnixStream;
use std::path::PathBuf;
use std::pin::Pin;
use std::process::Stdio;
use std::task::{Context, Poll};

use parking_lot::Mutex;
use rustix::fs::{MemfdFlags, memfd_create};
use tokio::io::{AsyncRead, ReadBuf};
use tokio::net::unix::OwnedReadHalf;
use tokio::process::{Child, Command};

use crate::config::Config;

const NAME: &str = "muster-query";
const NO_ENGINE: &str =
    "this build of muster has no query engine: install one from `make build`, or run `make sql` in its checkout";
/// Room for one reply. The kernel may grant less.
const SEND_BUFFER_BYTES: usize = 2 << 20;

/// The engine's executable. It is empty in builds for development, which look for it beside their own.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub struct EmbeddedEngine(pub &'static [u8]);

impl EmbeddedEngine {
    /// Whether nodes of this build can run queries.
    #[must_use]
    pub fn is_available(self) -> bool {
        !self.0.is_empty() || engine_beside().is_some()
    }
}

fn engine_beside() -> Option<PathBuf> {
    Some(std::env::current_exe().ok()?.with_file_name(NAME)).filter(|path| path.exists())
}

impl std::fmt::Debug for EmbeddedEngine {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(out, "{} bytes", self.0.len())
    }
}

pub(crate) struct Launcher {
    /// Of the columns and text indexes.
    pub directory: PathBuf,
    memory_mib: u32,
    embedded: EmbeddedEngine,
    /// A copy in memory, made for the first job. The data directory may be mounted with `noexec`.
    executable: Mutex<Option<File>>,
}

impl Launcher {
    pub fn new(config: &Config) -> Launcher {
        Launcher {
            directory: config.data_dir.join("query"),
            memory_mib: config.query_memory_mib,
            embedded: config.query_engine,
            executable: Mutex::default(),
        }
    }

    pub(super) fn start(&self) -> io::Result<workers::Stream> {
        let (near, far) = UnixStream::pair()?;
        near.set_nonblocking(true)?;
        rustix::net::sockopt::set_socket_send_buffer_size(&near, SEND_BUFFER_BYTES)?;
        let mut command = Command::new(self.program()?);
        command.arg0(NAME).arg(&self.directory).arg(self.memory_mib.to_string()).env_clear().kill_on_drop(true);
        let child = command.stdin(OwnedFd::from(far)).stdout(Stdio::null()).stderr(Stdio::null()).spawn();
        let child = child.map_err(|error| io::Error::other(format!("cannot start the query engine: {error}")))?;
        let (output, input) = tokio::net::UnixStream::from_std(near)?.into_split();
        Ok(Box::new(tokio::io::join(Process { output, _killed_on_drop: child }, input)))
    }

    fn program(&self) -> io::Result<PathBuf> {
        if self.embedded.0.is_empty() {
            return engine_beside().ok_or_else(|| io::Error::other(NO_ENGINE));
        }
        let path_of = |file: &File| PathBuf::from(format!("/proc/self/fd/{}", file.as_raw_fd()));
        let mut executable = self.executable.lock();
        if let Some(file) = &*executable {
            return Ok(path_of(file));
        }
        // Kernels before 6.3 do not know the flag `EXEC`, and later ones may require it.
        let memory = memfd_create(NAME, MemfdFlags::CLOEXEC | MemfdFlags::EXEC)
            .or_else(|_| memfd_create(NAME, MemfdFlags::CLOEXEC))?;
        let mut file = File::from(memory);
        file.write_all(self.embedded.0)?;
        Ok(path_of(executable.insert(file)))
    }
}

struct Process {
    output: OwnedReadHalf,
    _killed_on_drop: Child,
}

impl AsyncRead for Process {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.output).poll_read(context, buffer)
    }
}
