//! Follows replicas and VMs that move to other nodes.

use std::collections::BTreeSet;

use base::{ErrorCode, GroupId, Millis, NodeId, VmId};
use futures::StreamExt;
use metadata::Metadata;
use ports::{CountRelays, Ports};
use rpc::{Call, OpError, Typed, human};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::common::{NodeAnswer, ask_every_node, statuses};

const LOOK_PAUSE: Millis = Millis(1_000);

/// How far a move is.
#[derive(Serialize, Deserialize, JsonSchema)]
pub(crate) struct Progress {
    /// Time since the call began.
    elapsed_ms: u64,
    /// True in the last item.
    done: bool,
    /// What is left, in words.
    state: String,
}

pub(crate) enum State {
    Moving(String),
    Done(String),
}

/// An item whenever `look` sees something new, until it is done.
pub(crate) fn follow<F>(call: Call<Ports>, timeout_s: Option<u32>, look: F) -> Typed<Progress>
where
    F: Fn(&Metadata, &[NodeAnswer]) -> Result<State, OpError> + Send + Sync + 'static,
{
    follow_with_relays(call, timeout_s, None, move |metadata, asked, _| look(metadata, asked))
}

/// The same, and `look` also gets the number of relays on `node`.
pub(crate) fn follow_with_relays<F>(
    call: Call<Ports>,
    timeout_s: Option<u32>,
    node: Option<NodeId>,
    look: F,
) -> Typed<Progress>
where
    F: Fn(&Metadata, &[NodeAnswer], u64) -> Result<State, OpError> + Send + Sync + 'static,
{
    let began = call.clock.now().mono;
    let next = move |going_on: Option<(Call<Ports>, F, String)>| async move {
        let Some((mut call, look, last)) = going_on else { return Ok(None) };
        loop {
            let (metadata, now) = (call.context.core.metadata(), call.clock.now().mono);
            // The call's own deadline is only for the beginning of the stream.
            call.deadline = now.plus(base::limits::REQUEST_DEADLINE_DEFAULT);
            let elapsed_ms = now.since(began).0;
            let asked = ask_every_node(&call, &metadata).await;
            let relays = match node.filter(|node| statuses(&asked).any(|status| status.node == *node)) {
                Some(node) => count_relays(&call, node).await,
                None => 0,
            };
            match look(&metadata, &asked, relays)? {
                State::Done(state) => return Ok(Some((Progress { elapsed_ms, done: true, state }, None))),
                State::Moving(state) if timeout_s.is_some_and(|limit| elapsed_ms >= u64::from(limit) * 1_000) => {
                    return Err(OpError::new(ErrorCode::DeadlineExceeded, state).hint("the move continues"));
                }
                State::Moving(state) => {
                    call.clock.sleep_until(now.plus(LOOK_PAUSE)).await;
                    if state != last {
                        let progress = Progress { elapsed_ms, done: false, state: state.clone() };
                        return Ok(Some((progress, Some((call, look, state)))));
                    }
                }
            }
        }
    };
    futures::stream::try_unfold(Some((call, look, String::new())), next).boxed()
}

/// The VMs whose guests a drain of the node moves live.
pub(crate) fn moving_live(metadata: &Metadata, node: NodeId, answers: impl Fn(NodeId) -> bool) -> BTreeSet<VmId> {
    let fates = metadata.drain_plan(node, &mut metadata.vm_hosts(None, answers));
    fates.into_iter().filter(|(_, fate)| fate.is_live()).map(|(vm, _)| vm.id).collect()
}

/// A node of an earlier release has none, and one that is slow to answer may have some.
async fn count_relays(call: &Call<Ports>, node: NodeId) -> u64 {
    let answer = call.context.hosts.call(node, call.clock.now().mono.plus(LOOK_PAUSE), CountRelays {}).await;
    answer.unwrap_or_else(|error| u64::from(error.code == ErrorCode::DeadlineExceeded))
}

/// Such as `, 1200 log entries to copy`: how far the new replicas of some groups are behind. Empty if they are not.
pub(crate) fn backlog(asked: &[NodeAnswer], is_moving: impl Fn(GroupId) -> bool) -> String {
    let leaders = crate::common::leaders(asked);
    let replicas = statuses(asked).flat_map(|status| &status.groups);
    let new = replicas.filter(|view| matches!(view.role.as_str(), "learner" | "recovering") && is_moving(view.group));
    let behind = new.filter_map(|view| Some(leaders.get(&view.group)?.1.commit.saturating_sub(view.last_index)));
    match behind.sum::<u64>() {
        0 => String::new(),
        entries => format!(", {entries} log entries to copy"),
    }
}

pub(crate) fn text(progress: Progress) -> String {
    format!("{:>6}  {}", human::duration(progress.elapsed_ms), human::one_line(&progress.state))
}
