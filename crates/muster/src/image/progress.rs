//! The progress of an import: one changing line on a terminal, a line for each step in a log, every item for programs.

use std::io::{IsTerminal, Write};

use frontends::render::{self, Format};
use rpc::Spec;
use serde_json::Value;

use crate::terminal;

/// Leaves nothing on a terminal when dropped.
pub(super) struct Progress {
    spec: &'static Spec,
    format: Format,
    /// The import is what the user asked for, not a step towards something else.
    explicit: bool,
    shows_warning: bool,
    step: Option<String>,
    /// Of the line on the terminal.
    columns: usize,
}

impl Progress {
    pub fn new(spec: &'static Spec, format: Format, explicit: bool) -> Progress {
        Progress { spec, format, explicit, shows_warning: true, step: None, columns: 0 }
    }

    pub fn without_warning(mut self) -> Progress {
        self.shows_warning = false;
        self
    }

    /// `step` is the name of the step that `item` reports on.
    pub fn show(&mut self, step: &str, item: &Value) {
        let text = render::output(self.spec, item, self.format);
        match self.format {
            Format::Human if std::io::stderr().is_terminal() => self.overwrite(&text),
            Format::Human if self.explicit && self.step.as_deref() != Some(step) => {
                terminal::complain(&rpc::human::one_line(step))
            }
            // If stdout fails, printing the result reports it.
            Format::Json | Format::Yaml if self.explicit => drop(terminal::print(text)),
            _ => {}
        }
        self.step = Some(step.to_owned());
    }

    pub fn finish(mut self, warning: Option<&str>) {
        self.overwrite("");
        if let (Some(warning), Format::Human) = (warning.filter(|_| self.shows_warning), self.format) {
            terminal::complain(&format!("warning: {warning}"));
        }
    }

    fn overwrite(&mut self, text: &str) {
        let columns = std::mem::replace(&mut self.columns, text.len()).max(text.len());
        if columns > 0 {
            let _ = std::io::stderr().write_all(format!("{text:columns$}\r").as_bytes());
        }
    }
}

impl Drop for Progress {
    fn drop(&mut self) {
        self.overwrite("");
    }
}
