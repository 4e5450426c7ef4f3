//! Traces of calls, messages, spawns and garbage collections.
//!
//! The node enforces the limits (`trace.erl`); muster renews a lease, and merges the events.

use std::collections::{BTreeSet, VecDeque};
use std::time::Duration;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use tokio::sync::{OwnedSemaphorePermit, mpsc};
use tokio::task::JoinSet;
use tokio::time::{Instant, interval, timeout_at};

use super::target::Intent;
use super::{language_atom, reason};
use crate::limits::{TRACE_DURATION_MAX, TRACE_EVENTS_MAX, TRACE_LEASE, TRACES_MAX};
use crate::protocol::deadline_in;
use crate::scripts::{Output, Script, source};
use crate::term::parse::{self, Function};
use crate::term::{Term, atom, binary, integer, json, tuple};
use crate::{Cluster, Error, NodeName, Target, TraceEvent, TraceKind};

const COUNT_REACHED: &str = "the count was reached";
const TIME_UP: &str = "the time is up";

/// What to trace.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct TraceOptions {
    /// Only on this node.
    pub node: Option<String>,
    /// `module`, `module:function` or `module:function/2`, or the same in Elixir. Local calls are included.
    /// Empty if no calls are traced.
    pub function: String,
    #[serde(default)]
    pub activities: BTreeSet<Activity>,
    /// Only in this process, written like [`Target::process`].
    pub process: Option<String>,
    /// Also reports results and exceptions.
    pub returns: bool,
    /// At most [`TRACE_DURATION_MAX`].
    pub duration: Duration,
    /// Calls, results and exceptions of all nodes together. At most [`TRACE_EVENTS_MAX`].
    pub count: u32,
}

/// Something that processes do besides calls.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
pub enum Activity {
    Send,
    Receive,
    Spawn,
    Gc,
}

impl Activity {
    /// Its flag for `erlang:trace/3`, and its name for people.
    fn names(self) -> (&'static str, &'static str) {
        match self {
            Activity::Send => ("send", "sends"),
            Activity::Receive => ("receive", "receives"),
            Activity::Spawn => ("procs", "spawns"),
            Activity::Gc => ("garbage_collection", "garbage collections"),
        }
    }
}

/// A running trace. Dropping it ends the trace on all nodes.
#[derive(Debug)]
pub struct Trace {
    /// What arrived while the trace was starting.
    early: VecDeque<Update>,
    updates: mpsc::Receiver<Update>,
    /// The nodes whose `Ended` is still to come.
    active: BTreeSet<NodeName>,
    events_left: u32,
    relays: JoinSet<()>,
    _permit: OwnedSemaphorePermit,
}

type Update = (NodeName, Result<TraceEvent, Error>);

fn ended(node: &NodeName, why: &str) -> TraceEvent {
    TraceEvent { node: node.to_string(), kind: TraceKind::Ended, at_us: None, pid: None, text: why.to_owned() }
}

impl Trace {
    /// `None` once the trace has ended on every node. Cancel-safe.
    pub async fn next(&mut self) -> Option<TraceEvent> {
        if self.events_left == 0 {
            self.relays.abort_all();
            return self.active.pop_first().map(|node| ended(&node, COUNT_REACHED));
        }
        let (node, update) = match self.early.pop_front() {
            Some(update) => update,
            None => self.updates.recv().await?,
        };
        let event = update.unwrap_or_else(|error| ended(&node, &reason(&node, &error)));
        match event.kind {
            TraceKind::Started => {}
            TraceKind::Ended => self.active.retain(|active| *active != node),
            _ => self.events_left -= 1,
        }
        Some(event)
    }

    /// Waits until every node has started or failed, or until there is a call to show.
    async fn wait_for_start(&mut self) -> Result<(), Error> {
        let mut heard = BTreeSet::new();
        while let Some((node, update)) = self.updates.recv().await {
            let is_first = heard.insert(node.clone());
            self.early.push_back((node, update));
            if !is_first || heard == self.active {
                break;
            }
        }
        match self.early.front() {
            Some((_, Err(error))) if self.early.iter().all(|(_, update)| update.is_err()) => Err(error.clone()),
            _ => Ok(()),
        }
    }
}

impl TraceOptions {
    fn script(&self) -> Result<Script, Error> {
        if !(1..=TRACE_EVENTS_MAX).contains(&self.count) {
            return Err(Error::Invalid(format!("the count must be from 1 to {TRACE_EVENTS_MAX}")));
        }
        if self.duration.is_zero() || self.duration > TRACE_DURATION_MAX {
            return Err(Error::Invalid(format!("the duration must be above 0 and at most {TRACE_DURATION_MAX:?}")));
        }
        let has_calls = !self.function.is_empty() || self.activities.is_empty();
        let (mut flags, titles): (Vec<_>, Vec<_>) =
            self.activities.iter().map(|it| it.names()).map(|(flag, title)| (atom(flag), binary(title))).unzip();
        if has_calls {
            flags.push(atom("call"));
        }
        // Terms are written in Elixir only on nodes that run it.
        let (pattern, language) =
            if has_calls { self.pattern()? } else { (tuple(["_"; 3].map(atom)), parse::Language::Elixir) };
        Ok(Script::stream(source!("show", "trace"), TRACE_LEASE, self.count as usize + 1)
            .with("Pattern", pattern)
            .with("Flags", Term::List(flags))
            .with("Titles", Term::List(titles))
            .with("Language", language_atom(language))
            .with("Returns", atom(if self.returns { "true" } else { "false" }))
            .with("Duration", integer(self.duration.as_millis()))
            .with("Count", integer(self.count)))
    }

    fn pattern(&self) -> Result<(Term, parse::Language), Error> {
        let Function { language, module, name, arity, arguments } = parse::function(&self.function)?;
        let any = atom("_");
        let name = name.unwrap_or(any.clone());
        if arguments.is_some() || module == any || (name == any && arity.is_some()) {
            let advice = "write module, module:function or module:function/2";
            return Err(Error::invalid(&self.function, "traceable", advice));
        }
        Ok((tuple([module, name, arity.map_or(any, integer)]), language))
    }
}

impl Cluster {
    /// Starts a trace. `timeout` applies to starting it.
    ///
    /// # Errors
    /// If an option is wrong, or no node can be traced.
    pub async fn trace(&self, options: &TraceOptions, timeout: Duration) -> Result<Trace, Error> {
        let (script, deadline) = (options.script()?, deadline_in(timeout));
        let permit = self.traces().try_acquire_owned();
        let permit = permit.map_err(|_| Error::Busy(format!("{TRACES_MAX} traces are running: end one first")))?;
        let (nodes, traced) = match &options.process {
            None => (self.select(options.node.as_deref(), deadline).await?, atom("processes")),
            Some(process) => {
                let target = Target { node: options.node.clone(), process: process.clone() };
                self.locate(&target, Intent::Read, deadline).await.map(|(node, pid)| (vec![node], pid))?
            }
        };
        let script = script.with("Traced", traced);
        // There is room for everything that will be shown, so a slow reader does not hold up the renewals.
        let (sender, updates) = mpsc::channel(options.count as usize + 2 * nodes.len());
        let mut relays = JoinSet::new();
        for node in &nodes {
            let relay = Relay { cluster: self.clone(), node: node.clone(), updates: sender.clone() };
            relays.spawn(relay.run(script.clone(), deadline, options.duration));
        }
        drop(sender);
        let (active, events_left) = (nodes.into_iter().collect(), options.count);
        let mut trace = Trace { early: VecDeque::new(), updates, active, events_left, relays, _permit: permit };
        trace.wait_for_start().await?;
        Ok(trace)
    }
}

/// Runs the trace on one node.
struct Relay {
    cluster: Cluster,
    node: NodeName,
    updates: mpsc::Sender<Update>,
}

impl Relay {
    async fn run(self, script: Script, deadline: Instant, duration: Duration) {
        let last = self.forward(&script, deadline, duration).await.map(|why| ended(&self.node, why));
        let _ = self.updates.send((self.node, last)).await;
    }

    /// Returns why the trace ended.
    async fn forward(&self, script: &Script, mut deadline: Instant, duration: Duration) -> Result<&'static str, Error> {
        let mut running = self.cluster.start(&self.node, script, deadline).await?;
        let mut renewals = interval(TRACE_LEASE / 5);
        loop {
            let output = tokio::select! {
                output = timeout_at(deadline, running.next()) => output,
                _ = renewals.tick() => {
                    running.renew();
                    continue;
                }
            };
            let event: TraceEvent = match output.map_err(|_| Error::Timeout { node: self.node.to_string() })? {
                Output::Message(message) => json::report(&message, self.node.as_str())?,
                Output::Finished { result, .. } => {
                    return Ok(if result? == atom("count") { COUNT_REACHED } else { TIME_UP });
                }
            };
            if event.kind == TraceKind::Started {
                deadline = Instant::now() + duration + TRACE_LEASE;
            }
            if self.updates.try_send((self.node.clone(), Ok(event))).is_err() {
                return Ok(COUNT_REACHED);
            }
        }
    }
}
