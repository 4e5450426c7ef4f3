//! `app.logs`: the consoles of all replicas.

use std::collections::BTreeSet;
use std::sync::Arc;

use base::limits::REQUEST_DEADLINE_DEFAULT;
use futures::StreamExt;
use futures::future::{Either, select};
use futures::stream::{Peekable, SelectAll, try_unfold, unfold};
use metadata::{Metadata, console_topic};
use ports::{ConsoleFrom, ConsoleLine, Ports, failure};
use rpc::{Call, Example, Limits, Method, OpError, Operation, READ_ERRORS, Scope, Typed};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::common::latest;

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct Input {
    /// The app's name.
    #[schemars(length(min = 1, max = 50))]
    name: String,
    /// Continue with new lines, also of new replicas, until the app is deleted.
    #[serde(default)]
    follow: bool,
    /// Begin with this many of the last lines of each replica; by default with the oldest line.
    tail: Option<u32>,
    /// Include the replicas that were removed last.
    #[serde(default)]
    previous: bool,
}

/// A line of a replica's console.
#[derive(Serialize, Deserialize, JsonSchema)]
pub(super) struct ReplicaLine {
    replica: String,
    #[serde(flatten)]
    line: ConsoleLine,
}

pub(super) fn operation() -> Operation<Ports> {
    let route = (Method::Get, "/v1/apps/{name}/logs");
    Operation::streaming("app.logs", "Show the output of an app's replicas", route, run)
        .docs("Lines are ordered by time, or with `follow` as they arrive.")
        .examples(&[Example {
            command: "muster app logs -f --tail 20 web",
            says: "the last 20 lines of each replica, then new ones",
        }])
        .positional_names(&["name"])
        .scope(Scope::Owner)
        .errors(READ_ERRORS)
        .limits(Limits { concurrent: 256, ..Limits::default() })
        .short(&[("follow", 'f'), ("tail", 'n')])
        .aliases(&["log"])
        .text(text)
}

async fn run(call: Call<Ports>, input: Input) -> Result<Typed<ReplicaLine>, OpError> {
    let metadata = latest(&call).await?;
    let app = super::find(&metadata, &input.name)?;
    let mut known = replica_names(&metadata, &input.name);
    if input.previous {
        known.extend(app.former.iter().filter(|vm| metadata.vm(vm).is_none()).cloned());
    }
    let from = input.tail.map_or(ConsoleFrom::Start, ConsoleFrom::Tail);
    let mut consoles = Vec::new();
    for vm in &known {
        consoles.push(open(&call, vm, from, input.follow).await?);
    }
    if !input.follow {
        let consoles: Vec<_> = consoles.into_iter().map(StreamExt::peekable).collect();
        return Ok(unfold(consoles, |mut consoles| async { Some((oldest(&mut consoles).await?, consoles)) }).boxed());
    }
    let follower = Follower { call, app: input.name, metadata, known, consoles: consoles.into_iter().collect() };
    Ok(try_unfold(follower, |mut follower| async { Ok(follower.next().await?.map(|line| (line, follower))) }).boxed())
}

fn replica_names(metadata: &Metadata, app: &str) -> BTreeSet<String> {
    metadata
        .apps
        .get(app)
        .into_iter()
        .flat_map(|app| metadata.app_replicas(app))
        .map(|(_, vm)| vm.name.clone())
        .collect()
}

/// The console of one replica; empty if it was deleted meanwhile.
pub(super) async fn open(
    call: &Call<Ports>,
    vm: &str,
    from: ConsoleFrom,
    follow: bool,
) -> Result<Typed<ReplicaLine>, OpError> {
    let follow = call.context.core.metadata().vm(vm).map(|vm| vm.id).filter(|_| follow);
    let deadline = call.clock.now().mono.plus(REQUEST_DEADLINE_DEFAULT);
    let replica = vm.to_owned();
    match call.context.console.read(&console_topic(vm), from, follow, deadline).await {
        Ok(lines) => Ok(lines
            .map(move |line| Ok(ReplicaLine { replica: replica.clone(), line: line.map_err(failure)? }))
            .boxed()),
        Err(error) if error.code == base::ErrorCode::NotFound => Ok(futures::stream::empty().boxed()),
        Err(error) => Err(failure(error)),
    }
}

/// The next line of the console whose next line is oldest. Errors come first.
async fn oldest(consoles: &mut [Peekable<Typed<ReplicaLine>>]) -> Option<Result<ReplicaLine, OpError>> {
    let mut times = Vec::new();
    for (index, console) in consoles.iter_mut().enumerate() {
        if let Some(next) = std::pin::Pin::new(console).peek().await {
            times.push((next.as_ref().ok().map(|it| it.line.timestamp_ms), index));
        }
    }
    let (_, index) = times.into_iter().min()?;
    consoles[index].next().await
}

struct Follower {
    call: Call<Ports>,
    app: String,
    metadata: Arc<Metadata>,
    known: BTreeSet<String>,
    consoles: SelectAll<Typed<ReplicaLine>>,
}

impl Follower {
    async fn next(&mut self) -> Result<Option<ReplicaLine>, OpError> {
        while self.metadata.apps.contains_key(&self.app) {
            let changed = self.call.context.core.metadata_after(self.metadata.applied);
            self.metadata = match select(changed, self.consoles.next()).await {
                Either::Left((metadata, _)) => metadata,
                Either::Right((Some(line), _)) => return line.map(Some),
                Either::Right((None, changed)) => changed.await,
            };
            let replicas = replica_names(&self.metadata, &self.app);
            for vm in replicas.difference(&self.known) {
                let console = open(&self.call, vm, ConsoleFrom::Start, true).await?;
                self.consoles.push(console);
            }
            self.known = replicas;
        }
        Ok(None)
    }
}

pub(super) fn text(item: ReplicaLine) -> String {
    format!("{} | {}", item.replica, crate::vm::logs::text(item.line))
}
