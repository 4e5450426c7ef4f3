//! A running guest: its process, its connections, and why it ended.

use std::os::unix::process::ExitStatusExt;
use std::path::PathBuf;
use std::process::ExitStatus;
use std::time::Duration;

use tokio::io::AsyncReadExt;
use tokio::net::unix::OwnedReadHalf;
use tokio::time::Instant;
use wire::agent::{AgentHello, AgentMessage};

use crate::agent::AgentLink;
use crate::backend::{Control, ControlEvent};
use crate::console::{LineSplitter, pause_after};
use crate::dead_end::{ConsoleTail, DeadEnd, KERNEL_PANIC};
use crate::event::ExitReason;
use crate::guest::{Guest, News, Session, Terminal};
use crate::launch::{Connections, Host, LOG_FILE, log_quote};
use crate::process::Process;
use crate::record::Record;
use crate::shim::if_present;
use crate::write_out::LastingDisks;

/// How long to read what is left in a hypervisor's sockets after it has exited.
const DRAIN_WITHIN: Duration = Duration::from_millis(500);
const CONSOLE_READ_BYTES: usize = 4 << 10;
/// The hypervisor's log is truncated above this size.
const LOG_BYTES_MAX: u64 = 1 << 20;

/// Parts of the lines that every guest writes to its serial console as it boots and powers off.
const ROUTINE: [&str; 6] = [
    "hello from ",
    "muster: linux ",
    "muster: agent ",
    "muster: the host asks for a shutdown",
    "muster: powering off",
    "reboot: Power down",
];

/// One incarnation's process and connections.
pub(crate) struct Running {
    pub(crate) record: Record,
    /// In words, for reports.
    pub(crate) hypervisor: String,
    pub(crate) adopted: bool,
    pub(crate) process: Process,
    pub(crate) control: Control,
    pub(crate) agent: AgentLink,
    pub(crate) session: Session,
    pub(crate) lasting: Option<LastingDisks>,
    /// How long it was halted, if it has just moved here.
    pub(crate) arrived_after: Option<Duration>,
    /// Its health check has succeeded.
    pub(crate) healthy: bool,
    /// It was reported as ready.
    pub(crate) ready: bool,
    /// The guest's hello, once it came.
    pub(crate) info: Option<AgentHello>,
    /// When the hypervisor was started or taken over.
    pub(crate) since: Instant,
    /// When the agent was last heard.
    pub(crate) heard: Instant,
    /// Since when the guest has been paused although it is to end.
    pub(crate) stalled: Option<Instant>,
    /// True while the agent is reported as silent.
    pub(crate) silent: bool,
    directory: PathBuf,
    console: Option<OwnedReadHalf>,
    /// When the console is read next.
    console_due: Instant,
    program_lines: LineSplitter,
    lines: LineSplitter,
    tail: ConsoleTail,
    chunk: Vec<u8>,
    cause: Cause,
    /// When the control connection was seen to be closed.
    hung_up: Option<Instant>,
}

/// What was observed before the process exited.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct Cause {
    /// The reason that the hypervisor gave for its shutdown.
    shutdown: Option<String>,
    panicked: bool,
    /// The last line in which the kernel or the agent said why it gave up.
    complaint: Option<String>,
    disk_full: bool,
    internal_error: bool,
    /// The control connection ended, and why.
    control_closed: Option<String>,
    /// We killed it, because nothing else could be done with it.
    given_up: bool,
}

/// The next thing that happens to a running guest.
pub(crate) enum Happening {
    /// It wrote complete lines to its console.
    Lines(Vec<String>),
    /// Its agent sent a message.
    Agent(AgentMessage),
    /// About its program.
    News(News),
    /// Something that only matters when it exits, or at the next tick.
    Noted,
    /// The process has exited.
    Ended(Option<ExitStatus>),
}

impl Running {
    pub(crate) fn new(
        host: &Host,
        record: Record,
        hypervisor: String,
        adopted: bool,
        process: Process,
        Connections { control, console, agent }: Connections,
    ) -> Running {
        let directory = host.directory(record.id());
        let now = Instant::now();
        let (console, keyboard) = console.into_split();
        let guest = Guest::new(Terminal::new(keyboard), agent.calls.clone());
        let session = Session::start(&directory, guest, process.pauses(), host.secrets.clone());
        Running {
            record,
            hypervisor,
            adopted,
            process,
            control,
            agent,
            session,
            lasting: LastingDisks::of(&directory),
            arrived_after: None,
            healthy: false,
            ready: false,
            info: None,
            since: now,
            heard: now,
            stalled: None,
            silent: false,
            directory,
            console: Some(console),
            console_due: now,
            program_lines: LineSplitter::default(),
            lines: LineSplitter::default(),
            tail: ConsoleTail::default(),
            chunk: vec![0; CONSOLE_READ_BYTES],
            cause: Cause::default(),
            hung_up: None,
        }
    }

    /// Waits for the next thing. Dropping the future loses nothing.
    pub(crate) async fn next(&mut self) -> Happening {
        let console = async {
            tokio::time::sleep_until(self.console_due).await;
            if_present(self.console.as_mut().map(|stream| stream.read(&mut self.chunk))).await
        };
        tokio::select! {
            event = self.control.events.recv(), if self.cause.control_closed.is_none() => {
                if matches!(event, Some(ControlEvent::DiskFull | ControlEvent::InternalError)) {
                    self.process.kill();
                }
                self.cause.note(event);
                Happening::Noted
            }
            read = console => match read {
                Ok(count) if count > 0 => {
                    self.console_due = Instant::now() + pause_after(&self.chunk[..count]);
                    self.session.guest.console.show(&self.chunk[..count]);
                    if !self.ready {
                        self.tail.push(&self.chunk[..count], Instant::now());
                    }
                    let lines = self.lines.push(&self.chunk[..count]);
                    self.cause.read_console(&lines);
                    Happening::Lines(self.without_routine(lines))
                }
                _ => {
                    self.console = None;
                    Happening::Noted
                }
            },
            Some(message) = self.agent.next() => Happening::Agent(message),
            Some(news) = self.session.news.recv() => Happening::News(news),
            status = self.process.wait() => Happening::Ended(status),
        }
    }

    /// The log of a job has its program's output, and from the serial console only what is unusual.
    fn without_routine(&self, mut lines: Vec<String>) -> Vec<String> {
        lines.retain(|line| !self.session.is_attempt || !ROUTINE.iter().any(|part| line.contains(part)));
        lines
    }

    /// Adds output of the program to the console; returns the lines that it completes.
    pub(crate) fn on_output(&mut self, output: &[u8]) -> Vec<String> {
        let parts: Vec<_> = output.split(|&byte| byte == b'\n').collect();
        self.session.guest.console.show(&parts.join(&b"\r\n"[..]));
        self.program_lines.push(output)
    }

    /// After the end: the rest of the console, and the hypervisor's last events.
    pub(crate) async fn drain(&mut self) -> Vec<String> {
        let mut lines = Vec::new();
        while let Ok(news) = self.session.news.try_recv() {
            if let News::Output(output) = news {
                lines.extend(self.on_output(&output));
            }
        }
        lines.extend(self.program_lines.finish());
        let deadline = Instant::now() + DRAIN_WITHIN;
        while let Some(stream) = &mut self.console {
            match tokio::time::timeout_at(deadline, stream.read(&mut self.chunk)).await {
                Ok(Ok(count)) if count > 0 => {
                    let last = self.lines.push(&self.chunk[..count]);
                    lines.extend(self.without_routine(last));
                }
                _ => self.console = None,
            }
        }
        lines.extend(self.lines.finish());
        self.cause.read_console(&lines);
        while self.cause.control_closed.is_none() {
            let Ok(event) = tokio::time::timeout_at(deadline, self.control.events.recv()).await else { break };
            self.cause.note(event);
        }
        lines
    }

    /// Why it ended: as a reason for the event, and in words.
    pub(crate) fn verdict(&self, status: Option<ExitStatus>) -> (ExitReason, String) {
        let (reason, mut detail) = self.cause.verdict(status);
        if reason == ExitReason::HypervisorFailed {
            detail = format!("{} {detail}{}", self.hypervisor, log_quote(&self.directory));
        }
        (reason, detail)
    }

    /// Why the guest did not boot, if it has ended before its agent connected. A whole system needs no agent.
    pub(crate) fn boot_failure(&self) -> Option<String> {
        if self.info.is_some() || self.adopted || self.session.root == Some(guest_protocol::Root::System) {
            return None;
        }
        let cause = self.cause.complaint.as_deref().unwrap_or("its kernel may need more memory; see `muster vm logs`");
        Some(format!("the guest did not boot: {cause}"))
    }

    /// Where a whole system is stuck, if it has not booted yet. An adopted one may have booted long ago.
    pub(crate) fn dead_end(&self) -> Option<DeadEnd> {
        let boots = !self.ready && !self.adopted && self.info.is_none();
        if boots && self.session.root == Some(guest_protocol::Root::System) { self.tail.dead_end() } else { None }
    }

    /// True if the hypervisor closed its control connection longer than `patience` ago. It normally does so just before it
    /// exits; if it keeps running without the connection, it can only be killed.
    pub(crate) fn is_out_of_control(&mut self, now: Instant, patience: Duration) -> bool {
        if self.cause.control_closed.is_none() {
            return false;
        }
        let hung_up = *self.hung_up.get_or_insert(now);
        self.cause.given_up = now.duration_since(hung_up) > patience;
        self.cause.given_up
    }

    /// Truncates the hypervisor's log, so that it never fills the disk.
    pub(crate) fn bound_log(&self) {
        let path = self.directory.join(LOG_FILE);
        if std::fs::metadata(&path).is_ok_and(|data| data.len() > LOG_BYTES_MAX) {
            // It appends, so it goes on at the new end.
            let cut = std::fs::OpenOptions::new().write(true).open(&path).and_then(|file| file.set_len(0));
            tracing::warn!(path = %path.display(), ok = cut.is_ok(), "a hypervisor's log was truncated because it grew too large");
        }
    }
}

impl Cause {
    fn read_console(&mut self, lines: &[String]) {
        for line in lines {
            let of_kernel = line.find(KERNEL_PANIC).map(|at| &line[at..]);
            let of_agent = line.strip_prefix("muster: ").filter(|text| text.starts_with("cannot "));
            if let Some(text) = of_kernel.or(of_agent) {
                self.complaint = Some(crate::agent::printable(text));
            }
        }
    }

    fn note(&mut self, event: Option<ControlEvent>) {
        match event {
            Some(ControlEvent::ShuttingDown { reason }) => self.shutdown = Some(reason),
            Some(ControlEvent::Panicked) => self.panicked = true,
            Some(ControlEvent::DiskFull) => self.disk_full = true,
            Some(ControlEvent::InternalError) => self.internal_error = true,
            Some(ControlEvent::Closed { reason }) => self.control_closed = Some(reason),
            None => self.control_closed = Some("closed".to_owned()),
        }
    }

    /// The first that applies: the guest's own action, a signal, a failure of the hypervisor.
    fn verdict(&self, status: Option<ExitStatus>) -> (ExitReason, String) {
        let shutdown = self.shutdown.as_deref();
        if self.disk_full {
            return (ExitReason::HostDiskFull, "the host's disk is full".to_owned());
        }
        if self.internal_error {
            return (ExitReason::HypervisorFailed, "halted the guest after an internal error of KVM".to_owned());
        }
        // mm/oom_kill.c panics with "System is deadlocked on memory" or "Out of memory".
        if let Some(panic) = self.complaint.as_ref().filter(|it| it.starts_with(KERNEL_PANIC) && it.contains(" memory"))
            && (self.panicked || matches!(shutdown, Some("guest-panic" | "guest-reset")))
        {
            return (ExitReason::GuestOutOfMemory, panic.clone());
        }
        if self.panicked || shutdown == Some("guest-panic") {
            return (ExitReason::GuestPanicked, "the guest's kernel panicked".to_owned());
        }
        match shutdown {
            Some("guest-shutdown") => return (ExitReason::GuestShutdown, "the guest powered off".to_owned()),
            Some("guest-reset") => return (ExitReason::GuestReset, "the guest reset itself".to_owned()),
            _ => {}
        }
        if self.given_up {
            let reason = self.control_closed.as_deref().unwrap_or_default();
            let detail = format!("stopped responding on its control connection ({reason}) and was killed");
            return (ExitReason::HypervisorFailed, detail);
        }
        if let Some(signal) = status.and_then(|status| status.signal()) {
            return (ExitReason::Killed, format!("the hypervisor was killed by signal {signal}"));
        }
        if shutdown == Some("host-signal") {
            return (ExitReason::Killed, "the hypervisor was asked to exit by a signal".to_owned());
        }
        match (shutdown, status) {
            // An adopted process, whose exit status we do not get. Without a shutdown event it was killed or crashed.
            (None, None) => (ExitReason::Killed, "the hypervisor was killed or crashed".to_owned()),
            (Some(word), _) => (ExitReason::HypervisorFailed, format!("exited ({word})")),
            (None, Some(status)) => (ExitReason::HypervisorFailed, format!("exited by itself ({status})")),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_end_is_told_by_what_was_seen() {
        let exit = |code: i32| Some(ExitStatus::from_raw(code << 8));
        let cases = [
            (None, Some("guest-shutdown"), exit(0), ExitReason::GuestShutdown),
            (None, Some("guest-reset"), exit(0), ExitReason::GuestReset),
            (Some(()), Some("guest-panic"), exit(1), ExitReason::GuestPanicked),
            (Some(()), None, None, ExitReason::GuestPanicked),
            (None, None, Some(ExitStatus::from_raw(9)), ExitReason::Killed),
            (None, Some("host-signal"), exit(0), ExitReason::Killed),
            (None, None, None, ExitReason::Killed),
            (None, None, exit(1), ExitReason::HypervisorFailed),
            (None, Some("host-error"), exit(1), ExitReason::HypervisorFailed),
        ];
        for (panicked, shutdown, status, expect) in cases {
            let shutdown = shutdown.map(str::to_owned);
            let cause = Cause { panicked: panicked.is_some(), shutdown, ..Cause::default() };
            let (reason, detail) = cause.verdict(status);
            assert_eq!(reason, expect, "{cause:?} {status:?}: {detail}");
        }
        let halted = Cause { internal_error: true, ..Cause::default() };
        assert_eq!(halted.verdict(Some(ExitStatus::from_raw(9))).0, ExitReason::HypervisorFailed);
    }
}
