//! One run: gives a batch to each of its attempts, until one has results or the run has failed.

use std::future::pending;
use std::ops::ControlFlow;

use base::{ErrorCode, Millis, NodeId, StartId};
use compute::VmPhase;
use compute::job::{Ending, Outcome, Trigger, exit_code};
use futures::FutureExt;
use guest_protocol::limits::CHUNK_BYTES_MAX;
use guest_protocol::{Action, Answer, Chunk, Process};
use metadata::{CommandResult, JobChange, RunRequest};
use ports::{GuestCommand, Hosts};
use stream::Record;
use stream::topic::Compaction;

use super::lines::{self, OutputError};
use super::{Batch, Processor};
use crate::context::race;
use crate::limits::{EACH_LOG_BYTES_MAX, EACH_OUTPUT_BYTES_MAX};
use crate::{ConsoleLines, Failure, Result};

/// The id of the program among the guest's commands.
const COMMAND: &str = "records";
const WAIT_MS: u64 = 5_000;
const ANSWER_WITHIN: Millis = Millis(2 * WAIT_MS);
const RETRY_PAUSE: Millis = Millis(100);

pub(super) enum Processed {
    Results(Vec<Record>),
    Failed(Outcome),
}

#[derive(Clone, Copy)]
struct Guest {
    node: NodeId,
    start: StartId,
}

#[derive(Default)]
struct Output {
    has_started: bool,
    results: Vec<u8>,
    log: Vec<u8>,
}

impl Processor<'_> {
    pub(super) async fn execute(&self, batch: Batch) -> Result<Processed> {
        let Some((offset, first)) = batch.records.first() else { return Ok(Processed::Results(Vec::new())) };
        let partition = self.assignment.partition;
        let trigger = Trigger::Records { partition, offset: *offset, count: batch.records.len() as u32 };
        let created = self.change(JobChange::Run(RunRequest { trigger, ..RunRequest::default() })).await?;
        let CommandResult::RunCreated { run } = created else { return Err(Failure::unexpected_reply()) };
        let input = lines::input(&self.each, partition, &batch.records);
        let mut fed = None;
        loop {
            let guest = match self.context.wait_for(|| self.next_attempt(run, fed)).await {
                ControlFlow::Continue(guest) => guest,
                ControlFlow::Break(end) => return end.map(Processed::Failed),
            };
            let taken_away = || {
                self.context.until(|state| !state.vm_of_guest(guest.start).is_ok_and(|vm| vm.phase == VmPhase::Running))
            };
            let mut output = Output::default();
            let exit = race(taken_away().map(|()| None), self.converse(guest, &input, &mut output).map(Some)).await;
            fed = output.has_started.then_some(guest.start.vm);
            self.log(guest.start, &output.log).await;
            let Some(exit) = exit else { continue };
            let mut results = Vec::new();
            let exit = exit.and_then(|code| {
                if code == 0 {
                    results = self.results(output.results, first)?;
                }
                Ok(code)
            });
            let (code, reason) = match exit {
                Ok(code) => (code, format!("the program exited with code {code}")),
                Err(error) => (exit_code::NONE, error.to_string().chars().take(200).collect()),
            };
            match self.change(JobChange::Finish { guest: guest.start, code, reason }).await {
                Ok(_) if code == 0 => return Ok(Processed::Results(results)),
                Err(failure) if failure.code != ErrorCode::StaleEpoch => return Err(failure),
                _ => taken_away().await,
            }
        }
    }

    /// The guest that waits for the records, or the run's end. The records are at fault only if the
    /// last attempt was `fed` with them, and kept its VM.
    fn next_attempt(&self, number: u64, fed: Option<base::VmId>) -> Option<ControlFlow<Result<Outcome>, Guest>> {
        let state = self.context.metadata();
        let interrupted = |why: &str| Err(Failure::new(ErrorCode::FailedPrecondition, format!("run {number}: {why}")));
        let Some(run) = state.jobs.get(&self.assignment.job).and_then(|job| job.run(number)) else {
            return Some(ControlFlow::Break(interrupted("it has ended")));
        };
        if let Some(outcome) = &run.outcome {
            let is_their_fault =
                run.history.get_max().is_some_and(|(vm, attempt)| fed == Some(*vm) && !attempt.evicted);
            return Some(ControlFlow::Break(match outcome.ending {
                Ending::Failed if is_their_fault => Ok(outcome.clone()),
                ending => interrupted(&format!("{ending} {}", outcome.reason)),
            }));
        }
        let vm = state.vms.get(&run.running().next()?.vm).filter(|vm| vm.phase == VmPhase::Running)?;
        Some(ControlFlow::Continue(Guest { node: vm.assignment?.node, start: vm.start_id() }))
    }

    /// Runs the program, and returns its exit code. The job's timeout ends a guest that does not answer.
    async fn converse(&self, guest: Guest, input: &[u8], output: &mut Output) -> std::result::Result<i32, OutputError> {
        self.call(guest, Action::Start { process: Process::default(), terminal: None }).await;
        output.has_started = true;
        race(self.feed(guest, input).then(|()| pending()), self.collect(guest, output)).await
    }

    async fn feed(&self, guest: Guest, input: &[u8]) {
        let mut taken = 0;
        while let Some(rest) = input.get(taken as usize..) {
            let chunk = Chunk { offset: taken, bytes: rest[..rest.len().min(CHUNK_BYTES_MAX)].to_vec() };
            match self.call(guest, Action::Input { chunk, end: rest.len() <= CHUNK_BYTES_MAX }).await {
                Answer::Input { offset, closed: false } if offset > taken => taken = offset,
                Answer::Input { closed: false, .. } => self.context.sleep(RETRY_PAUSE).await,
                _ => return,
            }
        }
    }

    async fn collect(&self, guest: Guest, output: &mut Output) -> std::result::Result<i32, OutputError> {
        let mut seen = [0; 2];
        loop {
            let answer = self.call(guest, Action::Output { stdout: seen[0], stderr: seen[1], wait_ms: WAIT_MS }).await;
            let Answer::Output { stdout, stderr, exit_code } = answer else { return Err(OutputError::Agent) };
            if stdout.offset != seen[0] {
                return Err(OutputError::Agent);
            }
            seen = [stdout.end(), stderr.end()];
            if seen.iter().any(|bytes| *bytes > EACH_OUTPUT_BYTES_MAX as u64) {
                return Err(OutputError::TooMuch);
            }
            let destination = if self.each.output.is_some() { &mut output.results } else { &mut output.log };
            destination.extend(stdout.bytes);
            output.log.extend(stderr.bytes);
            output.log.truncate(EACH_LOG_BYTES_MAX);
            if let Some(code) = exit_code {
                return Ok(code);
            }
        }
    }

    /// Repeats the call until it is answered, which outlasts a restart of the guest's daemon.
    async fn call(&self, guest: Guest, action: Action) -> Answer {
        let hosts: &dyn Hosts = self.services;
        loop {
            let call = GuestCommand { vm: guest.start.vm, id: COMMAND.to_owned(), action: action.clone() };
            match hosts.call(guest.node, self.context.deadline(ANSWER_WITHIN), call).await {
                Ok(answer) => return answer,
                Err(_) => self.context.sleep(RETRY_PAUSE).await,
            }
        }
    }

    fn results(&self, output: Vec<u8>, first: &Record) -> std::result::Result<Vec<Record>, OutputError> {
        let key = first.key.clone().filter(|_| self.each.batch == 1);
        let default = Record { key, timestamp: self.context.now().wall.0, ..Record::default() };
        let results = lines::results(self.each.json, &output.into(), &default)?;
        let state = self.context.metadata();
        let topic = self.each.output.as_ref().and_then(|name| state.topics.get(name));
        if topic.is_some_and(|topic| Compaction::of(&topic.config).is_some())
            && results.iter().any(|it| it.key.is_none())
        {
            return Err(OutputError::NoKey);
        }
        let room = topic.map_or(usize::MAX, |topic| crate::write_rules::batch_room(self.context, topic.partitions[0]));
        if results.iter().any(|result| result.size() > room) {
            return Err(OutputError::TooLargeForTopic);
        }
        Ok(results)
    }

    async fn log(&self, StartId { vm, epoch, incarnation }: StartId, text: &[u8]) {
        let lines = String::from_utf8_lossy(text).lines().map(str::to_owned).collect();
        let (settled, stored) = tokio::sync::oneshot::channel();
        if !text.is_empty()
            && self.consoles.try_send(ConsoleLines { vm, epoch, incarnation, lines, settled: Some(settled) }).is_ok()
        {
            self.context.timeout(ANSWER_WITHIN, stored).await;
        }
    }
}
