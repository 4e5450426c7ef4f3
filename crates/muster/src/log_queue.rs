//! A node's log is written by a thread of its own.
//!
//! The threads that send heartbeats log too. If they wrote to stderr themselves, a busy disk or a collector that does not
//! read would stop them. That causes elections and lost connections, which are more lines to log.

use std::io::{self, Write};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::{Condvar, Mutex, MutexGuard};

/// Lines are dropped while so much is waiting.
const WAITING_BYTES_MAX: usize = 1 << 20;
/// A flush gives up after this long, because nobody may read the log.
const FLUSH_WITHIN: Duration = Duration::from_secs(2);

#[derive(Default)]
struct Backlog {
    lines: Vec<Vec<u8>>,
    bytes: usize,
    dropped: u64,
    is_being_written: bool,
}

/// Takes one line with each write, and never waits for the output.
#[derive(Default)]
pub(crate) struct LogQueue {
    backlog: Mutex<Backlog>,
    changed: Condvar,
}

impl Write for &LogQueue {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        let owned = line.to_vec();
        let mut backlog = self.backlog.lock();
        if backlog.bytes < WAITING_BYTES_MAX {
            backlog.bytes += owned.len();
            backlog.lines.push(owned);
        } else {
            backlog.dropped += 1;
        }
        drop(backlog);
        self.changed.notify_all();
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl LogQueue {
    fn write_to(&self, mut output: impl Write) {
        let mut backlog = self.backlog.lock();
        loop {
            self.changed.wait_while(&mut backlog, |backlog| backlog.lines.is_empty());
            let Backlog { lines, dropped, .. } = std::mem::take(&mut *backlog);
            backlog.is_being_written = true;
            MutexGuard::unlocked(&mut backlog, || {
                if dropped > 0 {
                    tracing::warn!(dropped, "log lines were dropped, because stderr took them too slowly");
                }
                // Single writes keep the lines whole where processes share a pipe. A closed stderr does not stop the node.
                lines.into_iter().for_each(|line| drop(output.write_all(&line)));
            });
            backlog.is_being_written = false;
            self.changed.notify_all();
        }
    }
}

/// Flushes when it is dropped. The thread lives as long as the process.
pub(crate) struct LogThread(Arc<LogQueue>);

impl LogThread {
    pub fn start(output: impl Write + Send + 'static) -> io::Result<Self> {
        let queue = Arc::<LogQueue>::default();
        let thread = LogThread(queue.clone());
        std::thread::Builder::new().name("log".into()).spawn(move || queue.write_to(output))?;
        Ok(thread)
    }

    pub fn queue(&self) -> Arc<LogQueue> {
        self.0.clone()
    }

    pub fn flush(&self) {
        let is_busy = |backlog: &mut Backlog| backlog.is_being_written || !backlog.lines.is_empty();
        self.0.changed.wait_while_for(&mut self.0.backlog.lock(), is_busy, FLUSH_WITHIN);
    }
}

impl Drop for LogThread {
    fn drop(&mut self) {
        self.flush();
    }
}

#[cfg(test)]
mod tests {
    use std::io::{BufRead, BufReader};

    use super::*;

    #[test]
    fn a_pipe_that_nobody_reads_holds_nobody_up_and_gets_the_first_lines_later() {
        let (reader, writer) = io::pipe().unwrap();
        let queue = Arc::<LogQueue>::default();
        let shared = queue.clone();
        std::thread::spawn(move || shared.write_to(writer));
        let line = |number: usize| format!("{number:1023}");
        for number in 0..4_096 {
            (&*queue).write_all((line(number) + "\n").as_bytes()).unwrap();
        }
        assert!(queue.backlog.lock().bytes <= WAITING_BYTES_MAX);
        assert!(BufReader::new(reader).lines().take(1_024).map(Result::unwrap).eq((0..1_024).map(line)));
    }
}
