//! Shows on standard error how much has been read.

use std::io::{IsTerminal, Write};

use operations::outputs::QueryProgress;

use crate::terminal;

/// On a terminal it is one line, which is erased before anything else is printed.
pub(super) struct ProgressLine {
    is_shown: bool,
    is_wanted_in_files: bool,
}

impl ProgressLine {
    pub fn new(is_wanted_in_files: bool) -> ProgressLine {
        ProgressLine { is_shown: false, is_wanted_in_files }
    }

    /// `None` only erases it.
    pub fn show(&mut self, progress: Option<&QueryProgress>) {
        let mut stderr = std::io::stderr();
        if std::mem::take(&mut self.is_shown) {
            let _ = write!(stderr, "\r\x1b[K");
        }
        let Some(&QueryProgress { read, total }) = progress else { return };
        let text = match (100 * read).checked_div(total) {
            Some(percent) => format!("read {read} of {total} offsets ({percent}%)"),
            None => "working".to_owned(),
        };
        if stderr.is_terminal() {
            self.is_shown = write!(stderr, "{text}").is_ok();
        } else if self.is_wanted_in_files {
            terminal::complain(&text);
        }
    }
}

impl Drop for ProgressLine {
    fn drop(&mut self) {
        self.show(None);
    }
}
