//! One command of a client. Its output is kept until the client acknowledges it; while there is no room, the command waits.

use std::os::fd::OwnedFd;
use std::sync::Arc;
use std::time::{Duration, Instant};

use base::ErrorCode;
use guest_protocol::limits::{CHUNK_BYTES_MAX, WAIT_MS_MAX, WINDOW_BYTES_MAX};
use guest_protocol::{Answer, Chunk, Process, Refusal, TerminalSize, Window};
use rustix::event::PollFlags;
use rustix::io::{Errno, write};

use crate::children::{Child, OUT_OF_MEMORY};
use crate::error::{Context, Error};
use crate::namespaces::Namespaces;
use crate::spawn::{SETUP_FAILED, spawn};
use crate::streams::{self, Streams};
use crate::threads::{self, Monitor};
use crate::volumes;

/// How long one call waits for the command to take its input.
const INPUT_WAIT: Duration = Duration::from_secs(2);
/// Ctrl-D, which ends the input of a terminal at the start of a line.
const END_OF_FILE: u8 = 4;

pub struct Command {
    /// None if it could not be started. Its standard error then says why.
    pub child: Option<Arc<Child>>,
    /// It is the program of the VM, as with `muster run`.
    is_program: bool,
    terminal: Option<OwnedFd>,
    input: Monitor<Input>,
    output: Monitor<Output>,
}

struct Input {
    stream: Option<OwnedFd>,
    offset: u64,
    within_line: bool,
}

#[derive(Default)]
struct Output {
    windows: [Window; 2],
    open_streams: usize,
    /// Set once all output is in the windows.
    exit_code: Option<i32>,
    /// An answer has carried the exit code.
    delivered: bool,
    closed: bool,
}

impl Command {
    pub fn start(process: &Process, terminal: Option<TerminalSize>, is_program: bool) -> Result<Arc<Command>, Error> {
        let Streams { input, outputs, terminal, of_process } =
            Streams::open(terminal).cannot("open the command's streams")?;
        let mut output = Output { open_streams: outputs.len(), ..Output::default() };
        let spawned =
            spawn(process, of_process, if is_program { Namespaces::of_program() } else { Namespaces::of_command() });
        if let Err(exit) = &spawned {
            let line_end = if terminal.is_some() { "\r\n" } else { "\n" };
            output.windows[1].push(format!("muster: {}{line_end}", exit.reason).as_bytes(), WINDOW_BYTES_MAX);
            output.exit_code = Some(exit.code);
        }
        let input = Monitor::new(Input { stream: Some(input), offset: 0, within_line: false });
        let command =
            Arc::new(Command { child: spawned.ok(), is_program, terminal, input, output: Monitor::new(output) });
        for (index, stream) in outputs.into_iter().enumerate() {
            let collector = Arc::clone(&command);
            threads::start(move || collector.collect(index, &stream)).inspect_err(|_| command.close())?;
        }
        Ok(command)
    }

    fn collect(self: Arc<Self>, index: usize, stream: &OwnedFd) {
        let Some(child) = &self.child else { return };
        streams::pump(stream, child, |bytes| self.push(index, bytes));
        let exit = child.wait();
        let is_last = self.output.update(|output| {
            output.open_streams -= 1;
            output.open_streams == 0
        });
        if is_last {
            if exit.reason.ends_with(OUT_OF_MEMORY) {
                self.complain(&format!("the command {}", exit.reason));
            }
            self.finish(exit.code);
        }
        drop(self);
        streams::discard(stream);
    }

    /// Adds output as soon as there is room for it.
    fn push(&self, index: usize, bytes: &[u8]) {
        drop(
            self.output.wait(|output| output.closed || output.windows[index].kept() + bytes.len() <= WINDOW_BYTES_MAX),
        );
        self.output.update(|output| output.windows[index].push(bytes, WINDOW_BYTES_MAX));
    }

    /// Adds a line of muster's own to standard error.
    fn complain(&self, text: &str) {
        let line_end = if self.terminal.is_some() { "\r\n" } else { "\n" };
        self.push(1, format!("muster: {text}{line_end}").as_bytes());
    }

    /// Releases the exit code. The code of the VM's program waits until the volumes are durable.
    fn finish(&self, mut code: i32) {
        if self.is_program
            && let Err(error) = volumes::sync_all()
        {
            self.complain(&error.to_string());
            code = SETUP_FAILED;
        }
        self.output.update(|output| output.exit_code = Some(code));
    }

    pub fn write(&self, chunk: &Chunk, end: bool) -> Result<Answer, Refusal> {
        let deadline = Instant::now() + INPUT_WAIT;
        let input = &mut *self.input.lock();
        if chunk.offset > input.offset && input.stream.is_some() {
            let message = format!("the input continues at offset {}, not {}", input.offset, chunk.offset);
            return Err(Refusal::new(ErrorCode::OffsetOutOfRange, message));
        }
        while let Some(stream) = &input.stream {
            let rest = chunk.bytes.get((input.offset - chunk.offset) as usize..).unwrap_or_default();
            let written = match rest {
                [] if !end => break,
                [] if self.terminal.is_some() => {
                    write(stream, &[END_OF_FILE; 2][..=usize::from(input.within_line)]).map(|_| 0)
                }
                _ => write(stream, rest),
            };
            match written {
                Ok(count @ 1..) => {
                    input.offset += count as u64;
                    input.within_line = !matches!(rest[count - 1], b'\n' | b'\r');
                }
                Err(Errno::AGAIN) => {
                    let Some(left) = deadline.checked_duration_since(Instant::now()) else { break };
                    streams::is_ready(stream, PollFlags::OUT, Some(left));
                }
                _ => input.stream = None,
            }
        }
        Ok(Answer::Input { offset: input.offset, closed: input.stream.is_none() })
    }

    pub fn read(&self, offsets: [u64; 2], wait_ms: u64) -> Result<Answer, Refusal> {
        self.output.update(|output| output.acknowledge(offsets))?;
        let mut output = self.output.wait_at_most(Duration::from_millis(wait_ms.min(WAIT_MS_MAX)), |output| {
            output.exit_code.is_some() || output.ends() != offsets
        });
        let [stdout, stderr] = [0, 1].map(|index| output.windows[index].read(offsets[index], CHUNK_BYTES_MAX));
        let exit_code = output.exit_code.filter(|_| output.ends() == [stdout.end(), stderr.end()]);
        output.delivered |= exit_code.is_some();
        Ok(Answer::Output { stdout, stderr, exit_code })
    }

    pub fn resize(&self, size: TerminalSize) -> Result<(), Error> {
        streams::resize(self.terminal.as_ref().ok_or(Error::NoTerminal)?, size).cannot("resize the terminal")
    }

    /// Whether its client has been sent all there is.
    pub fn is_delivered(&self) -> bool {
        self.output.lock().delivered
    }

    pub fn close(&self) {
        if let Some(child) = &self.child {
            child.signal_group(libc::SIGKILL);
        }
        self.output.update(|output| output.closed = true);
    }
}

impl Output {
    fn ends(&self) -> [u64; 2] {
        self.windows.each_ref().map(Window::end)
    }

    fn acknowledge(&mut self, offsets: [u64; 2]) -> Result<(), Refusal> {
        for ((window, offset), name) in self.windows.iter().zip(offsets).zip(["stdout", "stderr"]) {
            if !(window.start()..=window.end()).contains(&offset) {
                let message = format!("{name} has the offsets {} to {}, not {offset}", window.start(), window.end());
                return Err(Refusal::new(ErrorCode::OffsetOutOfRange, message));
            }
        }
        self.windows.iter_mut().zip(offsets).for_each(|(window, offset)| window.discard_before(offset));
        Ok(())
    }
}
