//! Marks each line of the log with its priority if it goes to systemd's journal, so that `journalctl -p warning` finds it.

use std::io::{self, Write};

use tracing::{Level, Metadata};
use tracing_subscriber::fmt::MakeWriter;

/// systemd.exec(5): the variable is inherited, so it counts only if it names this very stream.
pub(crate) fn is_stderr() -> bool {
    let stream = rustix::fs::fstat(io::stderr()).map(|stream| format!("{}:{}", stream.st_dev, stream.st_ino));
    stream.is_ok_and(|stream| std::env::var("JOURNAL_STREAM") == Ok(stream))
}

/// sd-daemon(3).
pub(crate) fn prefix(level: Level) -> &'static str {
    match level {
        Level::ERROR => "<3>",
        Level::WARN => "<4>",
        Level::INFO => "<6>",
        _ => "<7>",
    }
}

pub(crate) struct WithPriority<M> {
    pub output: M,
    pub is_journal: bool,
}

pub(crate) struct Line<W> {
    output: W,
    prefix: &'static str,
}

impl<'a, M: MakeWriter<'a>> MakeWriter<'a> for WithPriority<M> {
    type Writer = Line<M::Writer>;

    fn make_writer(&'a self) -> Self::Writer {
        Line { output: self.output.make_writer(), prefix: "" }
    }

    fn make_writer_for(&'a self, event: &Metadata<'_>) -> Self::Writer {
        Line { prefix: if self.is_journal { prefix(*event.level()) } else { "" }, ..self.make_writer() }
    }
}

impl<W: Write> Write for Line<W> {
    /// Each write is a whole line.
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        self.output.write_all(&[self.prefix.as_bytes(), line].concat()).map(|()| line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.output.flush()
    }
}
