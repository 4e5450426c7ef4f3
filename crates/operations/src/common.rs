//! What several operations share.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use base::limits::NODE_UNREACHABLE_AFTER;
use base::{ErrorCode, GroupId, Mesh, Millis, Mono, NodeId, Wall};
use engine::{GroupView, NodeStatus, Reply, Request, RequestError, Target};
use futures::FutureExt;
use futures::future::{BoxFuture, Either, join_all, select};
use metadata::{Command, CommandResult, Metadata, NodeRecord, OnceKey};
use ports::{Ports, failure, unexpected};
use rpc::{Call, OpError, human};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::stragglers::Stragglers;

// The output of operations that only confirm a name. A doc comment would become part of their schemas.
#[derive(Serialize, Deserialize, JsonSchema)]
pub(crate) struct Named {
    pub name: String,
}

/// Bytes for a secret or an id.
pub(crate) fn random<const N: usize>(call: &Call<Ports>) -> Result<[u8; N], OpError> {
    let mut bytes = [0; N];
    call.context.random.fill(&mut bytes).map_err(failure)?;
    Ok(bytes)
}

/// How long a node may take to report its status before it counts as unreachable.
const STATUS_WAIT: Millis = Millis(2_000);
/// The same in a large cluster, where some node is nearly always slow. Most answers take a second round.
const LARGE_STATUS_WAIT: Millis = Millis(1_500);
/// The same for its last few nodes, once no more answers come. It leaves time for the second round.
pub(crate) const STRAGGLER_WAIT: Millis = Millis(900);
/// The same while most nodes of a large cluster have not answered.
const SLOW_ROUND_WAIT: Millis = Millis(6_000);
/// How many nodes a message names.
const NAMED_MAX: usize = 8;
const SILENT_WAIT: Millis = Millis(300);
/// How much of a call's time is kept for putting the answer together.
const ANSWER_RESERVE: Millis = Millis(100);

/// Like [`ports::Core::request`], with the epoch of the caller's VM if it has one. Every change goes through here.
pub(crate) fn ask_core(
    call: &Call<Ports>,
    target: Target,
    deadline: Mono,
    request: Request,
) -> BoxFuture<'static, Result<Reply, RequestError>> {
    call.context.core.request(target, deadline, request.sent_by(call.principal.identity.guest()))
}

/// Has a command applied, and returns its result with the cluster's state of then or later. Durable on return: a
/// majority of the voters has it on disk.
pub(crate) async fn command(call: &Call<Ports>, command: Command) -> Result<(CommandResult, Arc<Metadata>), OpError> {
    let (index, result) = applied(call, command).await?;
    Ok((result, call.context.core.metadata_after(index.saturating_sub(1)).await))
}

/// The same, without waiting for the state.
pub(crate) async fn command_result(call: &Call<Ports>, command: Command) -> Result<CommandResult, OpError> {
    applied(call, command).await.map(|(_, result)| result)
}

/// As [`command`], of a command that may be carried out again: a call that is repeated under its key has it applied anew.
pub(crate) async fn command_again(
    call: &Call<Ports>,
    deadline: Mono,
    command: Command,
) -> Result<(CommandResult, Arc<Metadata>), OpError> {
    let (index, result) = proposed(call, deadline, command).await?;
    Ok((result, call.context.core.metadata_after(index.saturating_sub(1)).await))
}

async fn applied(call: &Call<Ports>, command: Command) -> Result<(u64, CommandResult), OpError> {
    let command = match &call.once {
        Some(once) => Command::Once { key: OnceKey(once.next_command()), command: Box::new(command) },
        None => command,
    };
    proposed(call, call.deadline, command).await
}

async fn proposed(call: &Call<Ports>, deadline: Mono, command: Command) -> Result<(u64, CommandResult), OpError> {
    if crate::revocation::needs_latest(call, &command) {
        latest(call).await?;
    }
    let target = Target::Leader(GroupId::META);
    let asked = ask_core(call, target, deadline, Request::Command(command));
    match asked.await.map_err(failure)? {
        Reply::Command { result: CommandResult::Refused { code, message }, .. } => Err(OpError::new(code, message)),
        Reply::Command { index, result } => Ok((index, result)),
        _ => Err(unexpected()),
    }
}

/// The cluster's state: with everything in it that was committed when the call came, or as far as this node knows.
pub(crate) async fn read(call: &Call<Ports>, stale: bool) -> Result<Arc<Metadata>, OpError> {
    if stale {
        return Ok(call.context.core.metadata());
    }
    latest(call).await.map_err(|failed| match failed.code {
        ErrorCode::NoLeader | ErrorCode::DeadlineExceeded => {
            failed.hint("use `--stale` to read this node's own copy, which may be behind")
        }
        _ => failed,
    })
}

/// The same for a call that cannot do without the leader.
pub(crate) async fn latest(call: &Call<Ports>) -> Result<Arc<Metadata>, OpError> {
    let barrier = call.context.core.request(Target::Here, call.deadline, Request::Barrier);
    barrier.await.map_err(failure)?;
    let metadata = call.context.core.metadata();
    crate::revocation::check(call, &metadata)?;
    Ok(metadata)
}

/// A node and its answer.
pub(crate) struct NodeAnswer<T = NodeStatus> {
    pub record: NodeRecord,
    pub answer: Result<T, RequestError>,
}

/// The statuses of the nodes that answered.
pub(crate) fn statuses(asked: &[NodeAnswer]) -> impl Iterator<Item = &NodeStatus> {
    asked.iter().filter_map(|node| node.answer.as_ref().ok())
}

/// Asks one node for its status.
pub(crate) async fn status_of(call: &Call<Ports>, node: NodeId, deadline: Mono) -> Result<NodeStatus, OpError> {
    into_status(ask_node(call, node, deadline, Request::Status).await.map_err(failure)?).ok_or_else(unexpected)
}

async fn ask_node(call: &Call<Ports>, node: NodeId, deadline: Mono, request: Request) -> Result<Reply, RequestError> {
    let target = if node == call.context.core.me() { Target::Here } else { Target::Node(node) };
    let relayed = call.context.hosts.relay_to_core(node, deadline, &request);
    within(call, deadline, relayed.unwrap_or_else(|| call.context.core.request(target, deadline, request))).await
}

/// Asks all members for their status at once, under one deadline.
pub(crate) async fn ask_every_node(call: &Call<Ports>, metadata: &Metadata) -> Vec<NodeAnswer> {
    ask_every(call, metadata, &Request::Status, into_status).await
}

/// The same, but even in a small cluster gives a member that has not been heard of lately only a moment to answer.
pub(crate) async fn ask_heard_nodes(call: &Call<Ports>, metadata: &Metadata) -> Vec<NodeAnswer> {
    ask_heard_among(call, metadata.nodes.values().cloned().collect()).await
}

/// The same for some of the members.
pub(crate) async fn ask_heard_among(call: &Call<Ports>, nodes: Vec<NodeRecord>) -> Vec<NodeAnswer> {
    let deadlines = Deadlines::sparing_the_silent(call, nodes.len()).await;
    ask_each(call, nodes, &deadlines, &Request::Status, into_status).await
}

fn into_status(reply: Reply) -> Option<NodeStatus> {
    match reply {
        Reply::Status(status) => Some(*status),
        _ => None,
    }
}

/// Until when each node may answer a question to all of them.
pub(crate) struct Deadlines {
    usual: Mono,
    /// The nodes that have been heard of lately, and the deadline of the others.
    heard: Option<(BTreeSet<NodeId>, Mono)>,
    /// Only in a large cluster.
    stragglers: Option<Stragglers>,
}

impl Deadlines {
    /// For a question to so many nodes. A large cluster nearly always has one that is down, which must not hold up every answer.
    pub async fn new(call: &Call<Ports>, asked: usize) -> Deadlines {
        match is_large(call) {
            true => Deadlines::sparing_the_silent(call, asked).await,
            false => Deadlines { usual: fan_out_deadline(call), heard: None, stragglers: None },
        }
    }

    async fn sparing_the_silent(call: &Call<Ports>, asked: usize) -> Deadlines {
        let me = call.context.core.me();
        let usual = fan_out_deadline(call);
        let silences = status_of(call, me, usual).await.map(|own| own.peers).unwrap_or_default();
        let heard = silences.into_iter().filter(|(_, ms)| *ms < NODE_UNREACHABLE_AFTER.0).map(|(node, _)| node);
        let soon = usual.min(call.clock.now().mono.plus(SILENT_WAIT));
        let stragglers = is_large(call).then(|| Stragglers::among(asked));
        Deadlines { usual, heard: Some((heard.chain([me]).collect(), soon)), stragglers }
    }

    /// Asks one node.
    pub async fn ask(&self, call: &Call<Ports>, node: NodeId, request: Request) -> Result<Reply, RequestError> {
        let Some(stragglers) = &self.stragglers else { return self.ask_until(call, node, self.usual, request).await };
        let latest = call.clock.now().mono.plus(SLOW_ROUND_WAIT).min(before_deadline(call, ANSWER_RESERVE));
        let usual = self.usual.min(call.clock.now().mono.plus(STRAGGLER_WAIT));
        let answer = stragglers.wait_for(&call.clock, usual, self.ask_until(call, node, latest, request)).await;
        answer.unwrap_or_else(|| Err(no_answer(STRAGGLER_WAIT)))
    }

    async fn ask_until(
        &self,
        call: &Call<Ports>,
        node: NodeId,
        deadline: Mono,
        request: Request,
    ) -> Result<Reply, RequestError> {
        let Some((_, soon)) = self.heard.as_ref().filter(|(heard, _)| !heard.contains(&node)) else {
            return ask_node(call, node, deadline, request).await;
        };
        let silent =
            |_| RequestError { code: ErrorCode::Unreachable, message: "it does not answer".into(), leader: None };
        ask_node(call, node, *soon, request).await.map_err(silent)
    }

    pub async fn status_of(&self, call: &Call<Ports>, node: NodeId) -> Result<NodeStatus, OpError> {
        into_status(self.ask(call, node, Request::Status).await.map_err(failure)?).ok_or_else(unexpected)
    }
}

/// Sends all members the same request at once, under one deadline; `take` extracts the expected answer.
pub(crate) async fn ask_every<T>(
    call: &Call<Ports>,
    metadata: &Metadata,
    request: &Request,
    take: fn(Reply) -> Option<T>,
) -> Vec<NodeAnswer<T>> {
    let deadlines = Deadlines::new(call, metadata.nodes.len()).await;
    ask_each(call, metadata.nodes.values().cloned().collect(), &deadlines, request, take).await
}

async fn ask_each<T>(
    call: &Call<Ports>,
    nodes: Vec<NodeRecord>,
    deadlines: &Deadlines,
    request: &Request,
    take: fn(Reply) -> Option<T>,
) -> Vec<NodeAnswer<T>> {
    let one = |record: NodeRecord| async move {
        let answer = deadlines.ask(call, record.member.node, request.clone()).await.and_then(|reply| {
            let message = "the node sent an unexpected answer".into();
            take(reply).ok_or(RequestError { code: ErrorCode::Internal, message, leader: None })
        });
        NodeAnswer { record, answer }
    };
    join_all(nodes.into_iter().map(one)).await
}

/// The leader of `__meta`, as far as this node knows.
pub(crate) async fn cluster_leader(call: &Call<Ports>, deadline: Mono) -> Option<NodeId> {
    status_of(call, call.context.core.me(), deadline)
        .await
        .ok()?
        .groups
        .iter()
        .find(|it| it.group == GroupId::META)?
        .leader
}

pub(crate) fn is_large(call: &Call<Ports>) -> bool {
    Mesh::of(call.context.core.metadata().nodes.len()) == Mesh::Sparse
}

fn status_wait(call: &Call<Ports>) -> Millis {
    if is_large(call) { LARGE_STATUS_WAIT } else { STATUS_WAIT }
}

/// Until when nodes may answer a question to all of them.
pub(crate) fn fan_out_deadline(call: &Call<Ports>) -> Mono {
    call.clock.now().mono.plus(status_wait(call)).min(before_deadline(call, ANSWER_RESERVE))
}

fn no_answer(wait: Millis) -> RequestError {
    RequestError { code: ErrorCode::Unreachable, message: format!("no answer within {wait}"), leader: None }
}

/// The first few names, and how many more there are.
pub(crate) fn some_names(names: &[impl AsRef<str>]) -> String {
    let first = names.iter().take(NAMED_MAX).map(AsRef::as_ref).collect::<Vec<_>>().join(", ");
    match names.len().saturating_sub(NAMED_MAX) {
        0 => first,
        more => format!("{first} and {more} more"),
    }
}

/// The moment at which the call has only `reserve` left.
pub(crate) fn before_deadline(call: &Call<Ports>, reserve: Millis) -> Mono {
    Mono(call.deadline.0.saturating_sub(reserve.0 * 1_000_000))
}

/// The answer, or that there was none by the deadline: one node that hangs must not take the others' answers along.
pub(crate) async fn within<T>(
    call: &Call<Ports>,
    deadline: Mono,
    answer: impl Future<Output = Result<T, RequestError>> + Send,
) -> Result<T, RequestError> {
    match select(answer.boxed(), call.clock.sleep_until(deadline)).await {
        Either::Left((answer, _)) => answer,
        Either::Right(_) => Err(no_answer(status_wait(call))),
    }
}

/// A member by name or id; none if several can be meant.
pub(crate) fn find_node(metadata: &Metadata, wanted: &str) -> Result<NodeId, OpError> {
    let id: Option<NodeId> = wanted.parse().ok();
    let meant = |record: &&NodeRecord| Some(record.member.node) == id || record.member.name == wanted;
    let found: Vec<&NodeRecord> = metadata.nodes.values().filter(meant).collect();
    match found[..] {
        [one] => Ok(one.member.node),
        [] => {
            let names: Vec<&str> = metadata.nodes.values().map(|node| node.member.name.as_str()).collect();
            let error = OpError::not_found(format!("there is no node with the name or id {wanted:?}"));
            Err(error.hint(format!("the nodes are {}", some_names(&names))).suggest(wanted, names))
        }
        // New members cannot take a name that is in use, but clusters formed by older releases may have such nodes.
        _ => {
            let each = found.iter().map(|record| format!("node {} ({})", record.member.node, record.member.name));
            let message = format!("{wanted:?} is ambiguous: it can be {}", each.collect::<Vec<_>>().join(" or "));
            Err(OpError::invalid_argument(message).hint("use the node's id"))
        }
    }
}

/// Milliseconds from `then` until now, by the wall clock; 0 if it was set back.
pub(crate) fn age_ms(call: &Call<Ports>, then: Wall) -> u64 {
    u64::try_from(call.clock.now().wall.0.saturating_sub(then.0)).unwrap_or(0)
}

/// The time in `field`, which may be given as an age, in milliseconds since 1970.
pub(crate) fn moment(field: &str, text: &str, now: Wall) -> Result<i64, OpError> {
    let ago = rpc::parse_time(text.trim_end_matches("ago").trim()).map(|age| now.0.saturating_sub_unsigned(age));
    ago.or_else(|| text.parse().ok().map(jiff::Timestamp::as_millisecond)).ok_or_else(|| {
        OpError::field(field, format!("is {text:?}, which is not a time"))
            .hint("use `2h ago` or 2026-01-31T03:12:00Z; on the command line also 03:12 or `2026-01-31 03:12`")
    })
}

/// Milliseconds since 1970 as a time in UTC.
pub(crate) fn time_text(time_ms: i64) -> String {
    jiff::Timestamp::from_millisecond(time_ms).map_or_else(|_| time_ms.to_string(), |time| format!("{time:.3}"))
}

/// One line for each note, to be appended to a text.
pub(crate) fn notes_text(notes: &[String]) -> String {
    notes.iter().map(|note| format!("\nnote: {}", human::one_line(note))).collect()
}

/// Reads Kafka's settings, in which times and sizes may have units.
pub(crate) fn settings_with_units<'de, D: serde::Deserializer<'de>>(
    from: D,
) -> Result<BTreeMap<String, String>, D::Error> {
    let mut settings = BTreeMap::<String, String>::deserialize(from)?;
    for (key, value) in &mut settings {
        *value = rpc::plain_setting(key, value);
    }
    Ok(settings)
}

/// The error for an input field that a check has found wrong.
pub(crate) fn not_valid(field: &str, reason: impl std::fmt::Display) -> OpError {
    OpError::field(field, format!("is not valid: {reason}"))
}

/// The leader's own view of each group, among all answers: of the highest term, if two claim it.
pub(crate) fn leaders(asked: &[NodeAnswer]) -> BTreeMap<GroupId, (base::NodeId, &GroupView)> {
    let mut leaders: BTreeMap<GroupId, (base::NodeId, &GroupView)> = BTreeMap::new();
    for one in asked {
        let Ok(status) = &one.answer else { continue };
        for view in status.groups.iter().filter(|view| view.role == "leader") {
            let newer = leaders.get(&view.group).is_none_or(|(_, other)| other.term < view.term);
            if newer {
                leaders.insert(view.group, (status.node, view));
            }
        }
    }
    leaders
}

const SECRET_NAME_BYTES_MAX: usize = 128;

/// The name becomes that of a file. An error does not quote it: it may be a value in the wrong place.
pub(crate) fn check_secret_name(field: &str, name: &str) -> Result<(), OpError> {
    let inside = |c: char| c.is_ascii_alphanumeric() || "._-".contains(c);
    if name.len() <= SECRET_NAME_BYTES_MAX
        && name.starts_with(|c: char| c.is_ascii_alphanumeric())
        && name.chars().all(inside)
    {
        return Ok(());
    }
    let rule = format!(
        "must be a name of up to {SECRET_NAME_BYTES_MAX} letters, digits and `._-` that begins with a letter or digit"
    );
    Err(OpError::field(field, rule))
}

#[cfg(test)]
mod tests {
    use base::ReplicaId;
    use metadata::NodeLifecycle;
    use wire::Member;

    use super::*;

    #[test]
    fn an_order_by_a_name_that_can_mean_two_nodes_reaches_neither() {
        let mut metadata = Metadata::default();
        for (node, name) in (1..).map(NodeId).zip(["box", "box", "shed", "3"]) {
            let (lifecycle, meta_replica) = (NodeLifecycle::Active, ReplicaId(node.0));
            let member = Member { node, name: name.into(), ..Member::default() };
            let record = NodeRecord { member, meta_replica, joined: Wall(0), lifecycle, successor: None };
            metadata.nodes.insert(node, record);
        }
        let found = |wanted: &str| find_node(&metadata, wanted).map_err(|error| (error.code, error.message));
        for (wanted, node) in [("1", 1), ("2", 2), ("shed", 3), ("4", 4)] {
            assert_eq!(found(wanted), Ok(NodeId(node)), "{wanted}");
        }
        for (wanted, both) in [("box", "node 1 (box) or node 2 (box)"), ("3", "node 3 (shed) or node 4 (3)")] {
            let refused = Err((ErrorCode::InvalidArgument, format!("{wanted:?} is ambiguous: it can be {both}")));
            assert_eq!(found(wanted), refused, "{wanted}");
        }
        assert_eq!(found("barn").map_err(|(code, _)| code), Err(ErrorCode::NotFound));
    }
}
