//! Keeps control characters from terminals, which would obey them: names, records and logs come from other people.

use std::fmt;
use std::io::{self, IsTerminal, Write};

use tracing::{Event, Subscriber};
use tracing_subscriber::field::RecordFields;
use tracing_subscriber::fmt::format::{DefaultFields, FormatFields, Writer};
use tracing_subscriber::fmt::{FmtContext, FormatEvent};
use tracing_subscriber::registry::LookupSpan;

/// Keeps tabs and line ends. The escapes are JSON's, so JSON keeps its meaning.
pub(crate) fn escaped(text: &str) -> String {
    let mut out = String::with_capacity(text.len());
    for (at, c) in text.char_indices() {
        if rpc::human::moves_cursor(c) && !matches!(c, '\n' | '\t') && !text[at..].starts_with("\r\n") {
            out += &format!("\\u{:04x}", u32::from(c));
        } else {
            out.push(c);
        }
    }
    out
}

/// Escapes what it writes to a terminal. Files and pipes get the bytes as they are.
pub(crate) struct Escaping<W> {
    out: W,
    to_terminal: bool,
    /// The first bytes of a character.
    incomplete: Vec<u8>,
}

impl<W: IsTerminal> Escaping<W> {
    pub fn new(out: W) -> Self {
        Escaping { to_terminal: out.is_terminal(), out, incomplete: Vec::new() }
    }
}

impl<W: Write> Write for Escaping<W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if !self.to_terminal {
            return self.out.write(bytes);
        }
        let mut all = [&self.incomplete, bytes].concat();
        let tail = all.utf8_chunks().last().map_or(0, |chunk| chunk.invalid().len());
        self.incomplete = all.split_off(all.len() - tail);
        self.out.write_all(escaped(&String::from_utf8_lossy(&all)).as_bytes()).map(|()| bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.out.flush()
    }
}

/// The message and fields of a log line, escaped.
pub(crate) struct LogFields;

impl<'a> FormatFields<'a> for LogFields {
    fn format_fields<R: RecordFields>(&self, mut writer: Writer<'a>, fields: R) -> fmt::Result {
        let mut text = String::new();
        DefaultFields::new().format_fields(Writer::new(&mut text), fields)?;
        // Indented, so that no client can forge a line.
        writer.write_str(&escaped(&text).replace('\n', "\n    "))
    }
}

/// A whole log line, escaped. JSON itself escapes only the control characters of ASCII.
pub(crate) struct LogLine<F>(pub F);

impl<S, N, F> FormatEvent<S, N> for LogLine<F>
where
    S: Subscriber + for<'a> LookupSpan<'a>,
    N: for<'a> FormatFields<'a> + 'static,
    F: FormatEvent<S, N>,
{
    fn format_event(&self, context: &FmtContext<'_, S, N>, mut writer: Writer<'_>, event: &Event<'_>) -> fmt::Result {
        let mut text = String::new();
        self.0.format_event(context, Writer::new(&mut text), event)?;
        writer.write_str(&escaped(&text))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_split_lets_a_control_character_through() {
        let bytes = ["é\t\u{1b}[2J\u{9b}\r\u{202e}".as_bytes(), b"\x9b\n"].concat();
        for size in 1..=bytes.len() {
            let mut writer = Escaping { out: Vec::new(), to_terminal: true, incomplete: Vec::new() };
            bytes.chunks(size).for_each(|chunk| writer.write_all(chunk).unwrap());
            assert_eq!(String::from_utf8(writer.out).unwrap(), "é\t\\u001b[2J\\u009b\\u000d\\u202e\u{fffd}\n");
        }
    }
}
