//! A line on the terminal while work of unknown length goes on: what it is, for how long, and how many bytes so far.

use std::io::{self, IsTerminal, Write, stderr};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::mpsc::{Receiver, RecvTimeoutError, SyncSender, sync_channel};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use rpc::human;

/// Shorter work shows nothing.
const REDRAW_EVERY: Duration = Duration::from_secs(1);
/// A line that wraps cannot be overwritten.
const TITLE_COLUMNS_MAX: usize = 40;

/// Shows the line while `work` runs.
pub(crate) fn during<T>(title: &str, work: impl FnOnce() -> T) -> T {
    let _activity = Activity::start(title);
    work()
}

/// The line disappears when this is dropped.
pub(crate) struct Activity {
    bytes: Arc<AtomicUsize>,
    painter: Option<(SyncSender<()>, JoinHandle<io::Result<()>>)>,
}

impl Activity {
    pub fn start(title: &str) -> Activity {
        let bytes = Arc::<AtomicUsize>::default();
        let painter = stderr().is_terminal().then(|| {
            let (title, bytes) = (human::shorten(&human::one_line(title), TITLE_COLUMNS_MAX), bytes.clone());
            let (stop, stopped) = sync_channel(0);
            (stop, std::thread::spawn(move || paint(&title, &bytes, &stopped)))
        });
        Activity { bytes, painter }
    }

    /// Counts what is written to `writer` as progress.
    pub fn counting<W: Write>(&self, writer: W) -> Counting<W> {
        Counting { writer, bytes: self.bytes.clone() }
    }
}

impl Drop for Activity {
    fn drop(&mut self) {
        if let Some((stop, painter)) = self.painter.take() {
            drop(stop);
            let _ = painter.join();
        }
    }
}

fn paint(title: &str, bytes: &AtomicUsize, stopped: &Receiver<()>) -> io::Result<()> {
    let (began, mut columns) = (Instant::now(), 0);
    while stopped.recv_timeout(REDRAW_EVERY) == Err(RecvTimeoutError::Timeout) {
        let line = line(title, bytes.load(Ordering::Relaxed), began.elapsed().as_secs());
        columns = columns.max(line.len());
        write!(stderr(), "{line:columns$}\r")?;
    }
    if columns > 0 { write!(stderr(), "{:columns$}\r", "") } else { Ok(()) }
}

fn line(title: &str, bytes: usize, seconds: u64) -> String {
    let time = human::duration(seconds * 1_000);
    match bytes {
        0 => format!("{title}: {time}"),
        _ => format!("{title}: {} in {time}, {}/s", human::bytes(bytes), human::bytes(bytes / seconds.max(1) as usize)),
    }
}

pub(crate) struct Counting<W> {
    writer: W,
    bytes: Arc<AtomicUsize>,
}

impl<W: Write> Write for Counting<W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.writer.write(bytes).inspect(|written| _ = self.bytes.fetch_add(*written, Ordering::Relaxed))
    }

    fn flush(&mut self) -> io::Result<()> {
        self.writer.flush()
    }
}
