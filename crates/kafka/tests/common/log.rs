//! The log of all tests of one program, from whichever thread.

use std::sync::Mutex;

static LINES: Mutex<String> = Mutex::new(String::new());

struct Writer;

impl std::io::Write for Writer {
    fn write(&mut self, bytes: &[u8]) -> std::io::Result<usize> {
        LINES.lock().unwrap().push_str(&String::from_utf8_lossy(bytes));
        tracing_subscriber::fmt::TestWriter::new().write(bytes)
    }

    fn flush(&mut self) -> std::io::Result<()> {
        Ok(())
    }
}

pub fn start() {
    let _ = tracing_subscriber::fmt().with_ansi(false).with_writer(|| Writer).try_init();
}

/// All that was logged so far.
pub fn text() -> String {
    LINES.lock().unwrap().clone()
}
