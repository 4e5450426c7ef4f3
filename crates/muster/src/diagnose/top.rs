//! `muster top` in a terminal: the same text as without one, drawn again and again.

use std::io::{IsTerminal, Write, stdin, stdout};
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::time::Duration;

use anyhow::Context;
use clap::ArgMatches;
use frontends::cli::Wanted;
use frontends::render::{self, Format};
use rpc::{OpError, Spec, human};
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::termios::{LocalModes, OptionalActions, SpecialCodeIndex, Termios, tcgetattr, tcsetattr};
use serde_json::Value;

use crate::client::Client;
use crate::guest::tty;
use crate::requests::REGISTRY;
use crate::signals::Signals;
use crate::{remote, terminal};

const KEYS: [(u8, &str); 7] = [
    (b'l', "load"),
    (b'c', "cpu"),
    (b'm', "memory"),
    (b't', "traffic"),
    (b'u', "queue"),
    (b'r', "restarts"),
    (b'n', "name"),
];
const HELP: &str = "q quits; rank by [l]oad [c]pu [m]emory [t]raffic q[u]eue [r]estarts [n]ame";
/// Rows and columns of a terminal that does not tell.
const SIZE_DEFAULT: (u16, u16) = (24, 80);
const KEY_WAIT: Timespec = Timespec { tv_sec: 0, tv_nsec: 100_000_000 };
const RETRY_AFTER: Duration = Duration::from_secs(1);

pub(super) fn refreshes(args: &ArgMatches) -> bool {
    let has_screen = terminal::is_read_by_a_person() && std::env::var_os("TERM").is_some_and(|name| name != "dumb");
    has_screen && stdin().is_terminal() && !args.get_flag("once") && remote::format(args) == Format::Human
}

pub(super) fn run(matches: &ArgMatches) -> anyhow::Result<()> {
    let Wanted { spec, mut input, .. } =
        frontends::cli::wanted(&REGISTRY, matches)?.context("`top` is an operation")?;
    let client = remote::client(matches);
    let fills_screen = input["limit"].is_null();
    let fitted = |input: &Value| {
        let mut input = input.clone();
        if fills_screen {
            input["limit"] = size().0.min(1_000).into();
        }
        input
    };
    // A mistake or a node that is not there ends the command. Later failures are shown, and it keeps trying.
    let mut shown = client.value(spec, &fitted(&input)).map_err(|error| frontends::cli::as_typed(spec, error))?;
    let (signals, mut screen, mut problem) = (Signals::catch()?, Screen::open()?, None::<OpError>);
    let (ask, answers) = asker(client, spec);
    ask.send(fitted(&input))?;
    while !signals.came_within(Duration::ZERO) {
        if let Ok(answer) = answers.try_recv() {
            problem = answer.map(|answer| shown = answer).err();
            ask.send(fitted(&input))?;
        }
        let head = match &problem {
            None => format!("by {}; {HELP}", input["by"].as_str().unwrap_or("load")),
            Some(error) => format!("not up to date: {}", error.message),
        };
        screen.draw(&format!("{head}\n\n{}", render::output(spec, &shown, Format::Human)))?;
        match next_key() {
            Some(b'q') => break,
            key => KEYS.iter().filter(|(known, _)| Some(*known) == key).for_each(|(_, by)| input["by"] = (*by).into()),
        }
    }
    Ok(())
}

/// Asks on a thread of its own, so that keys work while a node hangs.
fn asker(client: Client, spec: &'static Spec) -> (SyncSender<Value>, Receiver<Result<Value, OpError>>) {
    let ((ask, inputs), (answer, answers)) = (sync_channel(1), sync_channel(1));
    std::thread::spawn(move || {
        for input in inputs {
            let outcome = client.value(spec, &input);
            let pause = if outcome.is_ok() { Duration::ZERO } else { RETRY_AFTER };
            let _ = answer.send(outcome);
            std::thread::sleep(pause);
        }
    });
    (ask, answers)
}

/// Waits a moment. A terminal that is gone counts as `q`.
fn next_key() -> Option<u8> {
    let keyboard = stdin();
    let mut key = *b"q";
    poll(&mut [PollFd::new(&keyboard, PollFlags::IN)], Some(&KEY_WAIT)).ok().filter(|ready| *ready > 0)?;
    let _ = rustix::io::read(&keyboard, &mut key);
    Some(key[0])
}

fn size() -> (u16, u16) {
    tty::size().unwrap_or(SIZE_DEFAULT)
}

/// The terminal's alternate screen, without cursor and echo, until this is dropped.
struct Screen {
    before: Termios,
    drawn: String,
}

impl Screen {
    fn open() -> anyhow::Result<Screen> {
        let before = tcgetattr(stdin())?;
        let mut keys = before.clone();
        keys.local_modes.remove(LocalModes::ICANON | LocalModes::ECHO);
        keys.special_codes[SpecialCodeIndex::VMIN] = 1;
        // Ctrl-Z and Ctrl-\ would leave the terminal as it is now.
        keys.special_codes[SpecialCodeIndex::VSUSP] = 0;
        keys.special_codes[SpecialCodeIndex::VQUIT] = 0;
        tcsetattr(stdin(), OptionalActions::Now, &keys)?;
        let screen = Screen { before, drawn: String::new() };
        send("\x1b[?1049h\x1b[?25l")?;
        Ok(screen)
    }

    /// Shows as much as fits. Control characters in `text` are escaped.
    fn draw(&mut self, text: &str) -> std::io::Result<()> {
        let (rows, columns) = size();
        // Erasing behind a full line would take its last character.
        let line = |line| human::shorten(line, usize::from(columns.max(2)) - 1) + "\x1b[K";
        let frame = text.lines().take(rows.into()).map(line).collect::<Vec<_>>().join("\n");
        if frame != self.drawn {
            send(&format!("\x1b[H{frame}\x1b[J"))?;
            self.drawn = frame;
        }
        Ok(())
    }
}

impl Drop for Screen {
    fn drop(&mut self) {
        let _ = send("\x1b[?25h\x1b[?1049l");
        let _ = tcsetattr(stdin(), OptionalActions::Now, &self.before);
    }
}

fn send(text: &str) -> std::io::Result<()> {
    let mut out = stdout().lock();
    out.write_all(text.as_bytes()).and_then(|()| out.flush())
}
