//! `muster vm console`.

use std::io::{self, IsTerminal, Read, Write};
use std::sync::Arc;

use base::ErrorCode;
use clap::ArgMatches;
use data_encoding::BASE64;
use frontends::render::Format;
use serde::Deserialize;
use serde::de::IgnoredAny;
use serde_json::Value;

use super::api::{Api, bytes};
use super::events::Events;
use super::tty::RawMode;
use crate::requests::{Base64, ConsoleRead, ConsoleWrite, Request, VmLogsTail, spec};
use crate::{remote, terminal};

/// Ctrl-], as in telnet and virsh.
const DETACH: u8 = 0x1d;
const POLL_MS: u64 = 1_000;
const EARLIER_LINES: u32 = 100;

/// The flags of `vm logs` that decide whether to attach.
#[derive(Deserialize)]
struct LogsFlags {
    #[serde(default)]
    name: String,
    follow: Option<bool>,
    tail: Option<IgnoredAny>,
}

pub(super) fn run(api: &Api, args: &ArgMatches) -> anyhow::Result<()> {
    let input = Value::Object(frontends::cli::fields(spec("vm.logs"), args)?);
    let LogsFlags { name, follow, tail } = LogsFlags::deserialize(&input)?;
    let format = remote::format(args);
    let logs = |input: &Value| anyhow::Ok(remote::show(&api.client, spec("vm.logs"), input, format)?);
    // In 0.1.0 this verb was `vm logs`, which it remains for scripts.
    let interactive = io::stdin().is_terminal() && io::stdout().is_terminal();
    if !interactive || format != Format::Human || follow == Some(true) || tail.is_some() {
        return logs(&input);
    }
    match api.retrying(&ConsoleRead { name: &name, wait_ms: 0, encoding: None, offset: None }) {
        Err(error) if matches!(error.code, ErrorCode::NotFound | ErrorCode::FailedPrecondition) => {
            return logs(&input).map(|()| terminal::complain(&format!("muster: not attached: {error}")));
        }
        Err(error) => return Err(error.into()),
        // Its node was restarted.
        Ok(answer) if answer.data.is_empty() => logs(&VmLogsTail { name: &name, tail: EARLIER_LINES }.input())?,
        Ok(_) => {}
    }
    terminal::complain("muster: attached. Press Enter for a prompt, Ctrl-] to detach.");
    let (events, _raw) = (Events::catch()?, RawMode::enter());
    let console = Arc::new(Console { api: api.clone(), name });
    let keyboard = Arc::clone(&console);
    std::thread::spawn(move || keyboard.pass_keys());
    events.interruptible(move || console.show()).map(drop)
}

struct Console {
    api: Api,
    name: String,
}

impl Console {
    fn pass_keys(&self) {
        let mut buffer = [0; 1024];
        while let Ok(count @ 1..) = io::stdin().read(&mut buffer) {
            let keys = buffer[..count].split(|key| *key == DETACH).next().unwrap_or_default();
            let write = ConsoleWrite { name: &self.name, data: BASE64.encode(keys), encoding: Base64 };
            // Not repeated: keys must not be typed twice.
            if !keys.is_empty()
                && let Err(error) = self.api.once(&write)
            {
                terminal::complain(&format!("muster: keys were lost: {error}\r"));
            }
            if keys.len() < count {
                // Ends the main thread's wait, even while the node is unreachable.
                let _ = rustix::process::kill_process(rustix::process::getpid(), rustix::process::Signal::HUP);
                return;
            }
        }
    }

    fn show(&self) -> anyhow::Result<()> {
        let mut read = ConsoleRead { name: &self.name, wait_ms: POLL_MS, encoding: Some(Base64), offset: None };
        loop {
            let answer = self.api.retrying(&read)?;
            io::stdout().write_all(&bytes(&answer.data)?)?;
            io::stdout().flush()?;
            read.offset = Some(answer.offset);
        }
    }
}
