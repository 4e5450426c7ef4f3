//! The commands of all clients, by id.

use std::sync::Arc;
use std::time::Duration;

use base::ErrorCode;
use guest_protocol::limits::{ABANDONED_AFTER_PINGS, COMMANDS_MAX};
use guest_protocol::{Action, Answer, Process, Refusal, TerminalSize};

use crate::command::Command;
use crate::error::Error;
use crate::program;
use crate::threads::Monitor;

/// The oldest first.
static COMMANDS: Monitor<Vec<Entry>> = Monitor::new(Vec::new());
/// Held during a start, which may wait for a disk while other commands go on. False once no more may start.
static MAY_START: Monitor<bool> = Monitor::new(true);

struct Entry {
    id: String,
    command: Arc<Command>,
    idle_pings: u32,
}

impl Drop for Entry {
    fn drop(&mut self) {
        self.command.close();
    }
}

pub fn act(id: String, action: Action) -> Result<Answer, Refusal> {
    match action {
        Action::Input { chunk, end } => return find(&id)?.write(&chunk, end),
        Action::Output { stdout, stderr, wait_ms } => return find(&id)?.read([stdout, stderr], wait_ms),
        Action::Start { process, terminal } => start(id, process, terminal)?,
        Action::Signal(signal) => match &find(&id)?.child {
            Some(child) if signal == libc::SIGTERM && program::is(child) => program::ask_to_stop(),
            Some(child) => child.signal_group(signal),
            None => {}
        },
        Action::Resize(size) => find(&id)?.resize(size)?,
        Action::Close => COMMANDS.update(|commands| commands.retain(|entry| entry.id != id)),
    }
    Ok(Answer::Done)
}

/// To be called at each ping. Time would be the wrong measure: while the host is away, no client can ask.
pub fn expire() {
    COMMANDS.lock().retain_mut(|entry| {
        entry.idle_pings += 1;
        entry.idle_pings <= ABANDONED_AFTER_PINGS
    });
}

/// Ends the commands that a clone has inherited, whose clients know only the original.
pub fn close_all() {
    COMMANDS.update(Vec::clear);
}

/// Without its volumes, a command would write into their empty mount points, and succeed.
pub fn refuse_new() {
    *MAY_START.lock() = false;
}

/// Gives clients time to fetch their exit codes.
pub fn wait_until_closed(limit: Duration) {
    drop(COMMANDS.wait_at_most(limit, Vec::is_empty));
}

fn find(id: &str) -> Result<Arc<Command>, Refusal> {
    let mut commands = COMMANDS.lock();
    let entry = commands.iter_mut().find(|entry| entry.id == id).ok_or_else(|| {
        let message = format!("there is no command {id:?}: it was closed or has expired, or the VM was restarted");
        Refusal::new(ErrorCode::NotFound, message)
    })?;
    entry.idle_pings = 0;
    Ok(Arc::clone(&entry.command))
}

fn start(id: String, mut process: Process, terminal: Option<TerminalSize>) -> Result<(), Error> {
    let may_start = MAY_START.lock();
    if find(&id).is_ok() {
        return Ok(());
    }
    if !*may_start {
        return Err(Error::ShuttingDown);
    }
    make_room()?;
    let awaited = program::awaiting_client().filter(|_| process.arguments.is_empty());
    if let Some(program) = awaited {
        process.arguments.clone_from(&program.arguments);
    }
    let command = Command::start(&process, terminal, awaited.is_some())?;
    COMMANDS.lock().push(Entry { id, command: Arc::clone(&command), idle_pings: 0 });
    awaited.and(command.child.as_ref()).map_or(Ok(()), program::supervise)
}

fn make_room() -> Result<(), Error> {
    let mut commands = COMMANDS.lock();
    if commands.len() >= COMMANDS_MAX {
        let finished = commands.iter().position(|entry| entry.command.is_delivered());
        commands.remove(finished.ok_or(Error::TooManyCommands)?);
    }
    Ok(())
}
