//! Requests and their answers.

use std::fmt;

use base::ErrorCode;
use minicbor::{Decode, Encode};

use crate::{Chunk, Process, Setup};

/// What the host asks for. The answer is [`Answer::Done`] unless another is named.
#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
pub enum Request {
    /// Prepares the guest and starts its program, once. A failure shows in the [`Status`].
    #[n(0)]
    Setup(#[n(0)] Box<Setup>),
    /// Waits until the status differs from the one seen, or there is output from `log_offset` on: [`Answer::Status`].
    #[n(1)]
    Watch {
        #[n(0)]
        seen: Status,
        #[n(1)]
        log_offset: u64,
    },
    /// Ends the program, by force after the grace time, and powers off.
    #[n(2)]
    Stop {
        #[n(0)]
        grace_ms: u64,
    },
    /// [`Answer::Uptime`].
    #[n(3)]
    Uptime,
    /// The bounds of the Unix time at which the uptime was zero. Unlike a time of day, they stay true on a slow way.
    #[n(4)]
    SetClock {
        #[n(0)]
        earliest_us: u64,
        #[n(1)]
        latest_us: u64,
    },
    #[n(5)]
    Command {
        #[n(0)]
        id: String,
        #[n(1)]
        action: Action,
    },
    /// Writes out a volume's file system and blocks changes to it, for at most `limit_ms`.
    #[n(6)]
    Freeze {
        #[n(0)]
        volume: u32,
        #[n(1)]
        limit_ms: u64,
    },
    /// Refused if the volume is not frozen any more.
    #[n(7)]
    Thaw {
        #[n(0)]
        volume: u32,
    },
    /// Waits until a volume's disk has this size, and grows its file system.
    #[n(8)]
    Grow {
        #[n(0)]
        volume: u32,
        #[n(1)]
        bytes: u64,
    },
    /// Halts all programs, so that none runs in a clone before its set-up. [`Request::Setup`] continues them too.
    #[n(9)]
    Halt,
    #[n(10)]
    Continue,
    /// [`Answer::VolumeUse`].
    #[n(11)]
    VolumeUse,
}

/// What is done with a command.
#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
pub enum Action {
    /// Starts it unless its id is known. What `process` leaves empty is as for the VM's program. Without arguments it is
    /// that program if the VM waits for a client to start it, and otherwise a shell.
    #[n(0)]
    Start {
        #[n(0)]
        process: Process,
        #[n(1)]
        terminal: Option<TerminalSize>,
    },
    /// Writes what it has not been given yet, then closes its input if `end`: [`Answer::Input`].
    #[n(1)]
    Input {
        #[n(0)]
        chunk: Chunk,
        #[n(1)]
        end: bool,
    },
    /// Acknowledges the output before these offsets and waits for more: [`Answer::Output`].
    #[n(2)]
    Output {
        #[n(0)]
        stdout: u64,
        #[n(1)]
        stderr: u64,
        #[n(2)]
        wait_ms: u64,
    },
    /// Signals its process group. 0 only keeps the command from expiring.
    #[n(3)]
    Signal(#[n(0)] i32),
    #[n(4)]
    Resize(#[n(0)] TerminalSize),
    /// Kills it if it runs, and forgets it.
    #[n(5)]
    Close,
}

/// In characters.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Encode, Decode)]
pub struct TerminalSize {
    #[n(0)]
    pub rows: u16,
    #[n(1)]
    pub columns: u16,
}

/// What the agent claims.
#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
pub enum Answer {
    #[n(0)]
    Done,
    #[n(1)]
    Status {
        #[n(0)]
        status: Status,
        #[n(1)]
        log: Chunk,
    },
    #[n(2)]
    Uptime {
        #[n(0)]
        us: u64,
    },
    /// How much the command has taken in all, and whether it takes no more.
    #[n(3)]
    Input {
        #[n(0)]
        offset: u64,
        #[n(1)]
        closed: bool,
    },
    /// The exit code comes with the last of the output.
    #[n(4)]
    Output {
        #[n(0)]
        stdout: Chunk,
        #[n(1)]
        stderr: Chunk,
        #[n(2)]
        exit_code: Option<i32>,
    },
    /// For the path of each writable volume, the percentage of its space or of its inodes that is used, whichever is more.
    #[n(5)]
    VolumeUse(#[n(0)] Vec<(String, u8)>),
}

/// How far the VM's program has come. Each field is set once.
#[derive(Clone, PartialEq, Eq, Debug, Default, Encode, Decode)]
pub struct Status {
    /// The guest is set up, and its program was started if there is one.
    #[n(0)]
    pub ready: bool,
    /// A health check has succeeded.
    #[n(1)]
    pub healthy: bool,
    /// Why the program is being ended as unhealthy.
    #[n(2)]
    pub unhealthy: Option<String>,
    #[n(3)]
    pub exit: Option<Exit>,
    /// How the program has failed, while its files are written out. It is cleared when `exit` is set.
    #[n(4)]
    pub failing: Option<String>,
}

/// Words in the reason of a set-up that has failed because of the host's guest kernel. Another host may succeed.
pub const LACKS_DRIVER: &str = "the guest's kernel lacks the driver";

/// How a program ended, or why it did not start.
#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
pub struct Exit {
    /// As a shell gives it.
    #[n(0)]
    pub code: i32,
    #[n(1)]
    pub reason: String,
}

/// Why a request was not carried out.
#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
pub struct Refusal {
    #[n(0)]
    pub code: ErrorCode,
    #[n(1)]
    pub message: String,
}

impl Refusal {
    pub fn new(code: ErrorCode, message: impl Into<String>) -> Refusal {
        Refusal { code, message: message.into() }
    }
}

impl fmt::Display for Refusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.message)
    }
}
