//! Runs a command in a guest as if it ran here: streams, terminal, signals and exit code.

use std::io::{self, IsTerminal};
use std::time::{Duration, Instant};

use base::Millis;
use clap::ArgMatches;
use frontends::render::Format;
use rustix::process::Signal;
use serde_json::json;

use super::api::Api;
use super::events::{Event, Events, killed_by};
use super::process::{Collected, Process};
use super::tty::{self, RawMode};
use crate::escape::Escaping;
use crate::requests::{CommandResize, CommandSignal, CommandStart, Flags, TerminalSize};
use crate::{remote, terminal};

/// As timeout(1).
const TIMED_OUT: u8 = 124;
/// How long a command may take to end after its timeout, and after SIGTERM or SIGHUP.
const TIMEOUT_GRACE: Duration = Duration::from_secs(2);
const SIGNAL_GRACE: Duration = Duration::from_secs(10);
/// While a pager holds up the output, nothing else tells the guest that the command is still wanted.
const KEEP_ALIVE_EVERY: Duration = Duration::from_secs(60);

/// `flags` are fields of `command.start`. Returns the exit code.
pub(super) fn run(api: &Api, vm: &str, flags: Flags, args: &ArgMatches, events: &Events) -> anyhow::Result<u8> {
    let format = remote::format(args);
    let has_input = !args.get_flag("no-stdin") && !tty::in_background();
    let interactive = has_input && format == Format::Human && io::stdin().is_terminal() && io::stdout().is_terminal();
    let has_tty = args.get_flag("tty") || (interactive && !args.get_flag("no-tty"));
    let process = Process::new(api, vm)?;
    let start = CommandStart { flags, process: process.id(), tty: has_tty, size: terminal_size() };
    let starter = process.clone();
    let feeder = process.clone();
    let reader = process.clone();
    if let Some(code) = events.interruptible(move || starter.call(&start).map(drop))? {
        process.close();
        return Ok(code);
    }
    let _raw = (has_tty && has_input).then(RawMode::enter);
    std::thread::spawn(move || if has_input { feeder.feed(io::stdin()) } else { feeder.feed(io::empty()) });
    events.spawn(move || show(&reader, format, has_tty));
    let outcome = wait(&process, events, args.get_one("timeout").copied(), has_tty);
    process.close();
    match outcome {
        Err(error) if error.downcast_ref().map(io::Error::kind) == Some(io::ErrorKind::BrokenPipe) => {
            Ok(killed_by(Signal::PIPE))
        }
        outcome => outcome,
    }
}

fn terminal_size() -> Option<TerminalSize> {
    tty::size().map(|(rows, columns)| TerminalSize { rows, columns })
}

fn show(process: &Process, format: Format, has_tty: bool) -> anyhow::Result<u8> {
    if format == Format::Human && !has_tty {
        return process.drain(&mut Escaping::new(io::stdout()), &mut Escaping::new(io::stderr()));
    }
    if format == Format::Human {
        return process.drain(&mut io::stdout(), &mut io::stderr());
    }
    let (mut stdout, mut stderr) = (Collected::default(), Collected::default());
    let code = process.drain(&mut stdout, &mut stderr)?;
    let truncated = stdout.truncated || stderr.truncated;
    let all = json!({ "exit_code": code, "stdout": stdout.text(), "stderr": stderr.text(), "truncated": truncated });
    crate::output::print_item(format, &all).map(|()| code)
}

fn wait(process: &Process, events: &Events, timeout: Option<Millis>, has_tty: bool) -> anyhow::Result<u8> {
    let send = |signal: i32| process.notify(CommandSignal { process: process.id(), signal: signal.to_string() });
    let mut deadline = timeout.map(|timeout| Instant::now() + Duration::from_millis(timeout.0));
    // Once the command was told to end: the exit code if it does not by the deadline.
    let mut ending = None;
    let mut interrupted = false;
    loop {
        let left = deadline.map_or(Duration::MAX, |deadline| deadline.duration_since(Instant::now()));
        match events.next(left.min(KEEP_ALIVE_EVERY)) {
            Some(Event::Done(_)) if ending == Some(TIMED_OUT) => return Ok(TIMED_OUT),
            Some(Event::Done(outcome)) => return outcome,
            Some(Event::Signal(Signal::WINCH)) => {
                if let Some(size) = terminal_size().filter(|_| has_tty) {
                    process.notify(CommandResize { process: process.id(), size });
                }
            }
            Some(Event::Signal(Signal::INT)) if interrupted => return Ok(killed_by(Signal::INT)),
            Some(Event::Signal(signal)) => {
                send(signal.as_raw());
                interrupted |= signal == Signal::INT;
                if matches!(signal, Signal::TERM | Signal::HUP) && ending.is_none() {
                    (ending, deadline) = (Some(killed_by(signal)), Some(Instant::now() + SIGNAL_GRACE));
                }
            }
            None if left > KEEP_ALIVE_EVERY => send(0),
            None => {
                if let Some(code) = ending {
                    return Ok(code);
                }
                // Standard error may be blocked by the command's own output.
                std::thread::spawn(|| terminal::complain("muster: the command has reached its --timeout"));
                send(Signal::TERM.as_raw());
                (ending, deadline) = (Some(TIMED_OUT), Some(Instant::now() + TIMEOUT_GRACE));
            }
        }
    }
}
