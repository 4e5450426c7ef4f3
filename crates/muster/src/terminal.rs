//! What goes to the terminal.

use std::ffi::OsString;
use std::io::{IsTerminal, Write};
use std::process::ExitCode;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Instant;

use base::ErrorCode;
use frontends::render::{self, Format};
use rpc::OpError;
use rustix::event::{PollFd, PollFlags, poll};
use serde_json::{Value, json};

use crate::escape::{Escaping, escaped};

/// Prints a line to stdout. A reader that went away (`muster vm logs web | head`) ends the process quietly.
pub(crate) fn print(text: impl AsRef<str>) -> anyhow::Result<()> {
    write(format!("{}\n", text.as_ref()).as_bytes())
}

/// Whether a person reads stdout, and no file or program.
pub(crate) fn is_read_by_a_person() -> bool {
    std::io::stdout().is_terminal()
}

/// Writes bytes to stdout, as they are unless it is a terminal; the same if the reader went away.
pub(crate) fn write(bytes: &[u8]) -> anyhow::Result<()> {
    let mut out = Escaping::new(std::io::stdout().lock());
    match out.write_all(bytes).and_then(|()| out.flush()) {
        Err(error) if error.kind() == std::io::ErrorKind::BrokenPipe => std::process::exit(0),
        outcome => Ok(outcome?),
    }
}

/// Ends the process as soon as the reader of stdout goes away, even if there is nothing to write: after `muster vm logs -f
/// web | head -1`, the next line may never come.
pub(crate) fn end_with_reader() {
    let watch = || {
        let out = std::io::stdout();
        // No event is asked for: an error, which is always reported, means that a pipe has no reader any more.
        let mut fds = [PollFd::new(&out, PollFlags::empty())];
        while !poll(&mut fds, None).is_ok_and(|_| fds[0].revents().contains(PollFlags::ERR)) {
            if fds[0].revents().intersects(PollFlags::HUP | PollFlags::NVAL) {
                return;
            }
        }
        std::process::exit(0);
    };
    // Without the thread, the next write notices.
    let _ = std::thread::Builder::new().name("stdout".into()).spawn(watch);
}

/// How this program was called, for commands that are to be copied: it may not be on the path.
pub(crate) fn program() -> String {
    std::env::args().next().filter(|name| !name.is_empty()).unwrap_or_else(|| "muster".into())
}

/// Tells what a process that runs on has come to: `text` to people; to programs one JSON object a line, with `event` in it
/// and the members of `fields`.
pub(crate) fn tell(format: Format, event: &str, fields: Value, text: impl AsRef<str>) -> anyhow::Result<()> {
    match format {
        Format::Human => print(text),
        _ => crate::output::print_item(format, &merged(json!({ "event": event }), fields)),
    }
}

/// A JSON object with the members of `more` added, if that is an object too.
pub(crate) fn merged(mut object: Value, more: Value) -> Value {
    if let (Value::Object(object), Value::Object(more)) = (&mut object, more) {
        object.extend(more);
    }
    object
}

/// Seconds since `began`, to the millisecond.
pub(crate) fn seconds_since(began: Instant) -> f64 {
    (began.elapsed().as_secs_f64() * 1000.0).round() / 1000.0
}

/// Whether to write colours to stderr.
pub(crate) fn shows_colours() -> bool {
    std::io::stderr().is_terminal() && colours_are_welcome(|name| std::env::var_os(name))
}

/// <https://no-color.org>
fn colours_are_welcome(variable: impl Fn(&str) -> Option<OsString>) -> bool {
    variable("NO_COLOR").is_none_or(|value| value.is_empty())
        && variable("TERM").is_none_or(|terminal| terminal != "dumb")
}

/// A mistake in what the user wrote: a flag, an argument, a configuration file, a variable.
pub(crate) fn misuse(problem: impl std::fmt::Display) -> anyhow::Error {
    OpError::invalid_argument(problem.to_string()).into()
}

/// Tells of a failure, with the chain of its causes.
pub(crate) fn fail(error: &anyhow::Error, format: Format) -> ExitCode {
    // What could not be started has a reason outside: a port in use, a directory that is another's.
    let outside = OpError::failed_precondition(format!("{error:#}"));
    let error = error.downcast_ref::<OpError>().unwrap_or(&outside);
    complain(&render::failure(error, format));
    ExitCode::from(exit_status(error.code))
}

/// The exit status says whose failure it is: 2 if what the user wrote is wrong, whoever noticed, otherwise 1.
pub(crate) fn exit_status(code: ErrorCode) -> u8 {
    if code == ErrorCode::InvalidArgument { 2 } else { 1 }
}

/// Help and version print to stdout and end with 0; misuse ends with 2, told as the words of the command line want it.
pub(crate) fn misused(error: &clap::Error, words: &[OsString]) -> ExitCode {
    // clap repeats the words that it refuses.
    let has_controls = words.iter().any(|word| word.to_string_lossy().contains(rpc::human::moves_cursor));
    if error.use_stderr() && has_controls && !wants_json(words) {
        complain(error.render().to_string().trim_end());
        return ExitCode::from(2);
    }
    if !error.use_stderr() || !wants_json(words) {
        error.exit()
    }
    let text = error.render().to_string();
    let mut parts = text.split("\n\n").map(|part| part.split_whitespace().collect::<Vec<_>>().join(" "));
    let message = parts.next().unwrap_or_default();
    let message = message.strip_prefix("error: ").unwrap_or(&message);
    let rest: Vec<String> = parts.filter(|part| !part.is_empty()).collect();
    let hint = rest.iter().find_map(|part| part.strip_prefix("tip: ")).or(rest.last().map(String::as_str));
    let told = OpError { hint: hint.map(str::to_owned), ..OpError::invalid_argument(message) };
    complain(&render::failure(&told, Format::Json));
    ExitCode::from(2)
}

/// Whether `--output json` is among words that clap could not read.
fn wants_json(words: &[OsString]) -> bool {
    let words: Vec<&str> = words.iter().filter_map(|word| word.to_str()).collect();
    words.windows(2).any(|pair| matches!(pair, ["-o" | "--output", "json"]))
        || words.iter().any(|word| matches!(*word, "--json" | "-ojson" | "-o=json" | "--output=json"))
}

static IS_SILENT: AtomicBool = AtomicBool::new(false);

pub(crate) fn stop_complaining() {
    IS_SILENT.store(true, Ordering::Relaxed);
}

/// Prints a line to stderr; if nobody listens there, nobody can be told.
pub(crate) fn complain(text: &str) {
    if IS_SILENT.load(Ordering::Relaxed) {
        return;
    }
    let _ = std::io::stderr().write_all(escaped(&format!("{text}\n")).as_bytes());
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_color_and_dumb_terminals_are_respected() {
        for (name, value, welcome) in
            [("NO_COLOR", "1", false), ("NO_COLOR", "", true), ("TERM", "dumb", false), ("TERM", "xterm", true)]
        {
            assert_eq!(colours_are_welcome(|asked| (asked == name).then(|| value.into())), welcome, "{name}={value}");
        }
    }

    #[test]
    fn json_is_wanted_however_it_is_spelled() {
        let wants = |line: &str| wants_json(&line.split(' ').map(OsString::from).collect::<Vec<_>>());
        for line in ["muster -o json vn", "muster vn --output json", "muster vn --output=json", "muster -ojson vn"] {
            assert!(wants(line), "{line}");
        }
        for line in ["muster vn", "muster vn --output human", "muster vm create json -o", "muster json"] {
            assert!(!wants(line), "{line}");
        }
    }
}
