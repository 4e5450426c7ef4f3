//! One VM's supervisor: a task that owns the VM, handles requests in order and reports what happens.
//!
//! No handler waits for an image, a launch, the guest or a consumer of events. All of that is awaited in one place
//! ([`Supervisor::run`]), so that a request to stop is handled at any time.

mod migration;

use std::pin::Pin;
use std::process::ExitStatus;
use std::sync::Arc;
use std::time::Duration;

use base::{VmEpoch, VmIncarnation};
use guest_protocol::{Exit, LACKS_DRIVER, Root};
use tokio::sync::{mpsc, oneshot};
use tokio::time::{Instant, Interval, MissedTickBehavior};
use wire::agent::{AgentMessage, HostMessage};

pub(crate) use self::migration::MoveRequest;
use self::migration::{Moving, WorkEnd};
use crate::agent::agent_info;
use crate::backend::ControlCommand;
use crate::error::VmmError;
use crate::event::{ExitReason, StartVm, VmEvent, VmEventKind};
use crate::guest::{News, setup};
use crate::image::Progress;
use crate::launch::{Host, LaunchError, launch};
use crate::outbox::Outbox;
use crate::record::Record;
use crate::running::{Happening, Running};
use crate::write_out::WriteOut;

/// Between looks at the clock.
pub(crate) const TICK: Duration = Duration::from_millis(250);
/// Between pings to a guest agent.
const PING_EVERY: Duration = Duration::from_secs(10);
/// After this long without an answer the agent is reported as not responding.
const SILENT_AFTER: Duration = Duration::from_secs(35);
/// How long a guest's agent may take to connect; a cold boot under TCG takes 1.4-1.9 s on an idle host.
const HELLO_WITHIN: Duration = Duration::from_secs(180);
/// Between presses of the power button while a guest is asked to power off. The agent may not receive the request, and a
/// press has no effect while the guest boots.
pub(crate) const PRESS_EVERY: Duration = Duration::from_secs(2);
/// A paused guest that is to end may get its lease back within this time, and then write out its volumes.
const RESUMED_WITHIN: Duration = Duration::from_secs(3);
/// How long a hypervisor may take to exit when told to, or after it closed its control connection.
const QUIT_WITHIN: Duration = Duration::from_secs(2);
/// How long the last events may take to be received after the supervisor has finished.
const DRAIN_WITHIN: Duration = Duration::from_secs(2);
/// How long a guest may take to power off after its program has ended by itself.
const FINISH_WITHIN: Duration = Duration::from_secs(60);
/// Added to a program's grace time, so that the guest can unmount its disks after killing it.
const UNMOUNT_WITHIN: Duration = Duration::from_secs(5);
/// Events of a launch or a move that wait to be reported.
const EVENT_QUEUE: usize = 8;

pub(crate) const UNCLEAN: &str = "the guest did not power off: its disks may lack what it had not synced";

/// A request to a supervisor.
pub(crate) enum Request {
    Start(StartVm, Reply),
    Stop {
        epoch: VmEpoch,
        grace: Duration,
        reply: Reply,
    },
    Remove {
        epoch: VmEpoch,
        reply: Reply,
    },
    Move(Box<MoveRequest>, Reply),
    /// With `spare_shims`, a guest that has a shim is left to the next daemon.
    Shutdown {
        grace: Duration,
        spare_shims: bool,
    },
}

/// Says whether a request was accepted; its outcome is an event.
pub(crate) type Reply = oneshot::Sender<Result<(), VmmError>>;

type Launch = Pin<Box<dyn Future<Output = Result<Box<Running>, LaunchError>> + Send>>;

/// What the VM is doing.
enum Phase {
    Idle,
    Launching(Launch),
    Running(Box<Running>),
}

/// Why a running VM is being ended by us.
enum Purpose {
    Stop,
    Shutdown,
    Remove,
    /// For a newer start, unless that was told to stop in the meantime.
    Supersede {
        spec: StartVm,
        cancelled: bool,
    },
    AgentTimeout,
    /// It cannot boot, for this reason.
    BootFailure(String),
    /// Its program has ended.
    Finish(Exit),
}

/// An end under way.
struct Ending {
    purpose: Purpose,
    /// When the next, harder step is due.
    deadline: Instant,
    /// When the power button is pressed next, as long as the guest is only asked.
    press: Instant,
    step: EndStep,
    /// Set once the grace time of a guest with lasting disks is over.
    write_out: Option<WriteOut>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum EndStep {
    /// The guest was asked.
    Asked,
    /// The hypervisor was told.
    Quit,
    /// The process was killed.
    Killed,
}

enum Input {
    Request(Option<Request>),
    Event(VmEventKind),
    Worked(WorkEnd),
    Launched(Result<Box<Running>, LaunchError>),
    Happening(Happening),
    Tick,
    Pumped,
}

pub(crate) struct Supervisor {
    host: Arc<Host>,
    record: Record,
    outbox: Outbox,
    events: mpsc::Receiver<VmEventKind>,
    events_to: mpsc::Sender<VmEventKind>,
    moving: Moving,
    phase: Phase,
    ending: Option<Ending>,
    /// False until the record stands for a start that was begun.
    ran: bool,
    pinged: Instant,
    pings: u64,
    finished: bool,
}

impl Supervisor {
    /// A supervisor of a VM that does not run. `record` fences what may come; `ran` says that its start was begun.
    pub(crate) fn new(host: Arc<Host>, record: Record, ran: bool, events: mpsc::Sender<VmEvent>) -> Supervisor {
        let (events_to, own_events) = mpsc::channel(EVENT_QUEUE);
        Supervisor {
            host,
            outbox: Outbox::new(record.id(), events),
            record,
            events: own_events,
            events_to,
            moving: Moving::default(),
            phase: Phase::Idle,
            ending: None,
            ran,
            pinged: Instant::now(),
            pings: 0,
            finished: false,
        }
    }

    /// Repeats the last report of the process before. If the cluster has it already, it refuses this one as outdated.
    pub(crate) fn report_cut_off(&mut self) {
        self.record.was_cut_off = false;
        self.exited(ExitReason::UncleanShutdown, "this node shut down before the guest had powered off".to_owned());
    }

    /// Reports that the VM of the record ended while nobody watched.
    pub(crate) fn report_lost(&mut self, detail: String) {
        let directory = self.host.directory(self.record.id());
        self.report_lines(crate::adoption::unread_console(&directory));
        self.report_end(match setup::load_exit(&directory) {
            Some(Exit { code, reason }) => VmEventKind::Finished { code, reason },
            None => VmEventKind::Exited { reason: ExitReason::Lost, detail },
        });
    }

    /// Serves until the VM is removed, the host shuts down, or the `Vmm` is dropped. In the last case the guest runs
    /// on, for the next daemon to adopt.
    pub(crate) async fn run(mut self, mut requests: mpsc::Receiver<Request>) {
        let mut ticks = tokio::time::interval(TICK);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Skip);
        while !self.finished {
            match self.next(&mut requests, &mut ticks).await {
                Input::Request(None) => return,
                Input::Request(Some(request)) => self.handle(request),
                Input::Event(kind) => self.report(kind),
                Input::Worked(end) => self.on_work_end(end),
                Input::Launched(Ok(running)) => self.set_running(running),
                Input::Launched(Err(error)) => self.launch_failed(&error),
                Input::Happening(Happening::Ended(status)) => self.ended(status).await,
                Input::Happening(Happening::Lines(lines)) => self.report_lines(lines),
                Input::Happening(Happening::Agent(message)) => self.heard(&message),
                Input::Happening(Happening::News(news)) => self.on_news(news),
                Input::Tick => self.tick(),
                Input::Happening(Happening::Noted) | Input::Pumped => {}
            }
        }
        let drain = async {
            while !self.outbox.is_empty() {
                self.outbox.pump().await;
            }
        };
        if tokio::time::timeout(DRAIN_WITHIN, drain).await.is_err() {
            tracing::warn!(vm = %self.record.id(), "the last events of this VM were lost");
        }
    }

    async fn next(&mut self, requests: &mut mpsc::Receiver<Request>, ticks: &mut Interval) -> Input {
        let phase = async {
            match &mut self.phase {
                Phase::Idle => std::future::pending().await,
                Phase::Launching(launch) => Input::Launched(launch.await),
                Phase::Running(running) => Input::Happening(running.next().await),
            }
        };
        tokio::select! {
            request = requests.recv() => Input::Request(request),
            Some(kind) = self.events.recv() => Input::Event(kind),
            end = self.moving.next() => Input::Worked(end),
            input = phase => input,
            () = self.outbox.pump() => Input::Pumped,
            _ = ticks.tick() => Input::Tick,
        }
    }

    fn report(&mut self, kind: VmEventKind) {
        self.outbox.push(self.record.epoch(), self.record.incarnation(), kind);
    }

    // ---- Requests ----

    fn handle(&mut self, request: Request) {
        match request {
            Request::Start(spec, reply) => {
                let _ = reply.send(self.start(spec));
            }
            Request::Stop { epoch, grace, reply } => {
                let _ = reply.send(self.stop(epoch, grace));
            }
            Request::Remove { epoch, reply } => {
                let _ = reply.send(self.remove(epoch));
            }
            Request::Move(request, reply) => {
                let _ = reply.send(self.on_move_request(*request));
            }
            Request::Shutdown { spare_shims: true, .. } if self.record.shim.is_some() => self.finished = true,
            Request::Shutdown { grace, .. } => self.shut_down(grace),
        }
    }

    /// The newest start accepted: the one that runs, or the one that waits for it to end.
    fn newest(&self) -> (VmEpoch, VmIncarnation) {
        match &self.ending {
            Some(Ending { purpose: Purpose::Supersede { spec, .. }, .. }) => (spec.epoch, spec.incarnation),
            _ => (self.record.epoch(), self.record.incarnation()),
        }
    }

    /// Refuses a start older than what is known here.
    fn fence(&self, asked_epoch: VmEpoch, asked_incarnation: VmIncarnation) -> Result<(), VmmError> {
        let (epoch, incarnation) = self.newest();
        if (asked_epoch, asked_incarnation) >= (epoch, incarnation) {
            return Ok(());
        }
        Err(VmmError::Stale { id: self.record.id(), epoch, incarnation, asked_epoch, asked_incarnation })
    }

    /// Refuses a request of an epoch older than what is known here.
    fn fence_epoch(&self, asked: VmEpoch) -> Result<(), VmmError> {
        self.fence(asked, self.newest().1)
    }

    fn start(&mut self, spec: StartVm) -> Result<(), VmmError> {
        self.fence(spec.epoch, spec.incarnation)?;
        if matches!(self.ending, Some(Ending { purpose: Purpose::Remove | Purpose::Shutdown, .. })) {
            return Err(VmmError::Busy(spec.id));
        }
        if self.ran && (spec.epoch, spec.incarnation) == self.newest() {
            let begun = !matches!(self.phase, Phase::Idle)
                && !matches!(
                    self.ending,
                    Some(Ending { purpose: Purpose::Stop | Purpose::AgentTimeout | Purpose::BootFailure(_), .. })
                );
            return if begun { Ok(()) } else { Err(VmmError::AlreadyRan(spec.id, spec.incarnation)) };
        }
        match self.phase {
            Phase::Idle => self.launch(spec),
            Phase::Launching(_) => {
                self.exited(ExitReason::Superseded, "it was replaced by a newer start".to_owned());
                self.launch(spec);
            }
            Phase::Running(_) => self.discard(Purpose::Supersede { spec, cancelled: false }),
        }
        Ok(())
    }

    fn launch(&mut self, spec: StartVm) {
        let host = Arc::clone(&self.host);
        let progress = self.begin_start(&spec);
        self.phase =
            Phase::Launching(Box::pin(async move { launch(&host, &spec, progress, None).await.map(Box::new) }));
    }

    /// Records a start, and returns what its launch tells its progress to.
    fn begin_start(&mut self, spec: &StartVm) -> Progress {
        self.moving = Moving::default();
        self.record = Record::new(spec.id, &spec.name, spec.epoch, spec.incarnation);
        self.ran = true;
        // Written before anything is begun, so that this start is never repeated.
        self.save();
        let events_to = self.events_to.clone();
        Arc::new(move |what: &str| drop(events_to.try_send(VmEventKind::Preparing { what: what.to_owned() })))
    }

    fn stop(&mut self, epoch: VmEpoch, grace: Duration) -> Result<(), VmmError> {
        self.fence_epoch(epoch)?;
        match self.phase {
            Phase::Idle => self.report(VmEventKind::Stopped { graceful: true }),
            Phase::Launching(_) => self.report_end(VmEventKind::Stopped { graceful: false }),
            Phase::Running(_) => self.end(Purpose::Stop, EndStep::Asked, grace),
        }
        Ok(())
    }

    fn remove(&mut self, epoch: VmEpoch) -> Result<(), VmmError> {
        self.fence_epoch(epoch)?;
        match self.phase {
            Phase::Running(_) => {
                if !self.release() {
                    self.discard(Purpose::Remove);
                }
            }
            _ => self.removed(),
        }
        Ok(())
    }

    fn shut_down(&mut self, grace: Duration) {
        match self.phase {
            Phase::Idle => self.finished = true,
            Phase::Launching(_) => {
                self.keep_undecided(|this| {
                    this.exited(ExitReason::HostShutdown, "this node is shutting down".to_owned())
                });
                self.finished = true;
            }
            Phase::Running(_) => self.end(Purpose::Shutdown, EndStep::Asked, grace),
        }
    }

    // ---- Ending ----

    /// Ends a guest that is no longer wanted. It is killed, unless it writes to a disk that is still needed.
    fn discard(&mut self, purpose: Purpose) {
        let Phase::Running(running) = &mut self.phase else { return };
        // A kept root is removed with its VM.
        match running.lasting.filter(|disks| disks.volume || !matches!(purpose, Purpose::Remove)) {
            Some(disks) => self.end(purpose, EndStep::Asked, disks.grace),
            None => {
                running.lasting = None;
                self.end(purpose, EndStep::Killed, Duration::ZERO);
            }
        }
    }

    /// Begins to end the running guest, or goes on with that for another purpose and not more gently than before.
    fn end(&mut self, purpose: Purpose, mut step: EndStep, grace: Duration) {
        if self.stop_moving()
            && let Phase::Running(running) = &mut self.phase
        {
            // Only a guest that runs elsewhere has nothing to write out.
            running.lasting = running.lasting.filter(|_| !matches!(purpose, Purpose::Remove));
            step = EndStep::Killed;
        }
        let now = Instant::now();
        let has_setup = matches!(&self.phase, Phase::Running(running) if running.session.root.is_some());
        let deadline = now + grace + if has_setup && !grace.is_zero() { UNMOUNT_WITHIN } else { Duration::ZERO };
        match &mut self.ending {
            // A removal includes whatever else is asked for.
            Some(Ending { purpose: Purpose::Remove, .. }) if !matches!(purpose, Purpose::Shutdown) => {}
            Some(Ending { purpose: Purpose::Supersede { cancelled, .. }, .. }) if matches!(purpose, Purpose::Stop) => {
                *cancelled = true;
            }
            Some(ending) => {
                ending.purpose = purpose;
                ending.deadline = ending.deadline.min(deadline);
                if step == EndStep::Killed {
                    self.end_step(step);
                }
            }
            None => {
                self.ending = Some(Ending { purpose, deadline, press: now + PRESS_EVERY, step, write_out: None });
                self.end_step(step);
            }
        }
    }

    fn end_step(&mut self, step: EndStep) {
        let (Phase::Running(running), Some(ending)) = (&mut self.phase, &mut self.ending) else { return };
        ending.step = step;
        match step {
            EndStep::Asked if running.info.is_some() => {
                let grace = ending.deadline.duration_since(Instant::now() + UNMOUNT_WITHIN);
                if !running.session.stop(grace) {
                    running.agent.send(HostMessage::Stop);
                }
            }
            EndStep::Asked => running.control.request(ControlCommand::PowerDown),
            EndStep::Quit => {
                running.control.request(ControlCommand::Quit);
                ending.deadline = Instant::now() + QUIT_WITHIN;
            }
            EndStep::Killed => {
                running.process.kill();
                ending.deadline = Instant::now() + QUIT_WITHIN;
            }
        }
    }

    /// Takes the next step of an end, if one is due.
    fn continue_ending(&mut self, now: Instant) {
        let (Phase::Running(running), Some(ending)) = (&mut self.phase, &mut self.ending) else { return };
        let asked = ending.step == EndStep::Asked;
        let mut deadline = ending.deadline;
        if asked && now >= deadline && running.lasting.is_some() {
            if ending.write_out.is_none() {
                // The agent may still be counting the longer grace time of an earlier request.
                running.session.stop(Duration::ZERO);
            }
            let write_out = ending.write_out.get_or_insert_with(|| WriteOut::new(now));
            write_out.poll(&running.control, now);
            deadline = write_out.deadline();
        }
        if now >= deadline {
            self.end_step(if asked { EndStep::Quit } else { EndStep::Killed });
        } else if asked && now >= ending.press {
            ending.press = now + PRESS_EVERY;
            running.control.request(ControlCommand::PowerDown);
        }
    }

    /// The process is gone: reports why, and goes on with what it was ended for.
    async fn ended(&mut self, status: Option<ExitStatus>) {
        let Phase::Running(mut running) = std::mem::replace(&mut self.phase, Phase::Idle) else { return };
        self.forget_move();
        self.report_lines(running.drain().await);
        let (reason, detail) = running.verdict(status);
        let ending = self.ending.take();
        let unclean = running.lasting.is_some() && running.ready && reason != ExitReason::GuestShutdown;
        if unclean {
            tracing::warn!(vm = %self.record.id(), "{UNCLEAN}");
            self.report_lines(vec![format!("muster: {UNCLEAN}")]);
        }
        match ending.map(|ending| (ending.purpose, ending.step)) {
            None => match (running.boot_failure(), reason) {
                // The agent has given up, and would do so again. A crash may be a matter of timing.
                (Some(cause), ExitReason::GuestShutdown) => self.report_end(VmEventKind::Failed { reason: cause }),
                (Some(cause), ExitReason::GuestPanicked | ExitReason::GuestReset) => {
                    self.exited(ExitReason::BootFailed, cause)
                }
                _ => self.exited(reason, detail),
            },
            // A program's exit code would promise that its data is durable.
            Some((Purpose::Stop | Purpose::Finish(_), _)) if unclean => {
                self.exited(ExitReason::UncleanShutdown, detail)
            }
            Some((Purpose::Stop, step)) => {
                let graceful = step == EndStep::Asked && reason == ExitReason::GuestShutdown;
                self.report_end(VmEventKind::Stopped { graceful });
            }
            Some((Purpose::Shutdown, _)) => {
                let reason = if unclean { ExitReason::UncleanShutdown } else { ExitReason::HostShutdown };
                self.record.was_cut_off = unclean;
                self.keep_undecided(|this| this.exited(reason, format!("this node is shutting down; {detail}")));
                self.finished = true;
            }
            Some((Purpose::Finish(Exit { code, reason }), _)) => {
                self.report_end(VmEventKind::Finished { code, reason })
            }
            Some((Purpose::Remove, _)) => {
                if unclean {
                    self.exited(ExitReason::UncleanShutdown, detail);
                }
                self.removed();
            }
            Some((Purpose::Supersede { spec, cancelled }, _)) => {
                self.exited(ExitReason::Superseded, "it was replaced by a newer start".to_owned());
                if cancelled {
                    self.record = Record::new(spec.id, &spec.name, spec.epoch, spec.incarnation);
                    self.save();
                    self.report(VmEventKind::Stopped { graceful: false });
                } else {
                    self.launch(spec);
                }
            }
            Some((Purpose::BootFailure(cause), _)) => {
                self.report_end(VmEventKind::Failed { reason: format!("the guest did not boot: {cause}") });
            }
            Some((Purpose::AgentTimeout, _)) => {
                let detail = format!("the guest agent did not connect within {HELLO_WITHIN:?}");
                self.exited(ExitReason::AgentTimeout, detail);
            }
        }
    }

    fn exited(&mut self, reason: ExitReason, detail: String) {
        self.report_end(VmEventKind::Exited { reason, detail });
    }

    /// Abandons a launch if there is one, records that nothing runs any more, and reports the incarnation's last event.
    fn report_end(&mut self, kind: VmEventKind) {
        self.phase = Phase::Idle;
        self.record.live = false;
        self.record.process = None;
        self.record.shim = None;
        self.save();
        self.report(kind);
    }

    fn removed(&mut self) {
        self.phase = Phase::Idle;
        let directory = self.host.directory(self.record.id());
        if let Err(error) = crate::disks::unless_missing(std::fs::remove_dir_all(&directory)) {
            tracing::error!(directory = %directory.display(), %error, "cannot delete a VM's files");
        }
        self.host.leases.forget(self.record.id());
        self.report(VmEventKind::Removed);
        self.finished = true;
    }

    fn save(&self) {
        let directory = self.host.directory(self.record.id());
        let saved = std::fs::create_dir_all(&directory).and_then(|()| self.record.write(&directory));
        if let Err(error) = saved {
            tracing::error!(directory = %directory.display(), %error, "cannot write a VM's record");
        }
    }

    // ---- What happens ----

    /// Takes charge of a guest that was launched or adopted.
    pub(crate) fn set_running(&mut self, running: Box<Running>) {
        self.record = running.record.clone();
        self.host.guests.insert(self.record.id(), &running.session.guest);
        self.report(VmEventKind::Started {
            pid: running.process.pid(),
            hypervisor: running.hypervisor.clone(),
            adopted: running.adopted,
        });
        self.report_arrival(running.arrived_after);
        self.pinged = Instant::now();
        self.phase = Phase::Running(running);
    }

    fn report_lines(&mut self, lines: Vec<String>) {
        for line in lines {
            self.outbox.push_line(self.record.epoch(), self.record.incarnation(), line);
        }
    }

    fn heard(&mut self, message: &AgentMessage) {
        let Phase::Running(running) = &mut self.phase else { return };
        running.heard = Instant::now();
        let was_silent = std::mem::take(&mut running.silent);
        if let AgentMessage::Hello(hello) = message {
            running.session.on_hello(hello);
            let first = running.info.replace(agent_info(hello)).is_none();
            // Told to stop while it booted.
            if first && self.ending.as_ref().is_some_and(|ending| ending.step == EndStep::Asked) {
                running.agent.send(HostMessage::Stop);
            }
        }
        // A hostile agent says hello all the time, but an incarnation is ready once.
        let needs_no_setup = running.info.is_some() && running.session.root.is_none();
        if (running.ready && was_silent) || (!running.ready && needs_no_setup) {
            self.on_news(News::Ready);
        }
    }

    fn on_news(&mut self, news: News) {
        let Phase::Running(running) = &mut self.phase else { return };
        match news {
            News::Ready => {
                // The agent may have been reported as silent, by this daemon or an earlier one.
                let is_back = (running.ready || running.adopted) && running.session.root.is_some();
                let is_well = running.healthy || !running.session.has_health_check;
                running.ready = true;
                let agent = running.info.clone().unwrap_or_default();
                self.report(VmEventKind::Ready { agent });
                if is_back && is_well {
                    self.report_health(None);
                }
            }
            News::Output(output) => {
                let lines = running.on_output(&output);
                self.report_lines(lines);
            }
            _ if self.ending.is_some() => {}
            News::Healthy => {
                running.healthy = true;
                self.report_health(None);
            }
            News::Unhealthy(detail) => {
                running.healthy = false;
                self.report_health(Some(detail));
            }
            News::Finished(exit) if !running.ready && exit.reason.contains(LACKS_DRIVER) => {
                self.end(Purpose::BootFailure(exit.reason), EndStep::Asked, FINISH_WITHIN);
            }
            News::Finished(exit) => {
                // Powering off takes a while, during which the VM must not pass for a working one.
                if exit.code != 0 && running.ready && (running.healthy || !running.session.has_health_check) {
                    self.report_health(Some(exit.reason.clone()));
                }
                self.end(Purpose::Finish(exit), EndStep::Asked, FINISH_WITHIN);
            }
        }
    }

    fn report_health(&mut self, trouble: Option<String>) {
        self.report(VmEventKind::Health { healthy: trouble.is_none(), detail: trouble.unwrap_or_default() });
    }

    fn tick(&mut self) {
        let now = Instant::now();
        if let Phase::Running(running) = &mut self.phase
            && running.process.is_paused()
            // A guest whose lasting disks are local has no lease. It only looks paused while it is being adopted.
            && (running.lasting.is_none() || !self.record.exports.is_empty())
        {
            // A paused guest cannot answer. If it is to end it is killed, because it may already run elsewhere.
            if self.ending.is_none() {
                (running.since, running.heard) = (now, now);
            } else if running.lasting.is_none()
                || now.duration_since(*running.stalled.get_or_insert(now)) > RESUMED_WITHIN
            {
                self.end_step(EndStep::Killed);
            }
            return;
        }
        if let Phase::Running(running) = &mut self.phase {
            running.stalled = None;
        }
        if self.ending.is_some() {
            return self.continue_ending(now);
        }
        let Phase::Running(running) = &mut self.phase else { return };
        if running.is_out_of_control(now, QUIT_WITHIN) {
            running.process.kill();
            return;
        }
        if let Some(dead_end) = running.dead_end() {
            if dead_end.is_final(now) {
                self.end(Purpose::BootFailure(dead_end.cause), EndStep::Killed, Duration::ZERO);
            }
            return;
        }
        if !running.ready && now.duration_since(running.since) > HELLO_WITHIN {
            // A whole system may never get an agent.
            if running.session.root == Some(Root::System) {
                running.session.on_missing_agent();
                return self.on_news(News::Ready);
            }
            self.end(Purpose::AgentTimeout, EndStep::Killed, Duration::ZERO);
            return;
        }
        if now.duration_since(self.pinged) < PING_EVERY {
            return;
        }
        self.pinged = now;
        running.bound_log();
        if running.info.is_none() {
            // The first may have been lost in the rest of a frame of the previous daemon.
            if running.adopted {
                running.agent.send(HostMessage::Hello { protocol: wire::agent::AGENT_PROTOCOL_VERSION });
            }
            return;
        }
        self.pings += 1;
        running.agent.send(HostMessage::Ping { nonce: self.pings });
        let quiet = now.duration_since(running.heard);
        if quiet > SILENT_AFTER && !running.silent {
            running.silent = true;
            let reason = format!("the guest agent has not answered for {} s", quiet.as_secs());
            // The agent runs the health check, so its last verdict no longer counts.
            if running.session.root.is_some() {
                self.report_health(Some("the guest agent has stopped answering".to_owned()));
            }
            self.report(VmEventKind::Unready { reason });
        }
    }
}
