//! `node.wait`: follows a node that drains or leaves.

use base::{NodeId, StartId};
use compute::migration::{DRAIN_ATTEMPTS_MAX, Migration, Stage};
use compute::{VmDesired, VmPhase, VmRecord};
use metadata::{Metadata, NodeLifecycle};
use ports::Ports;
use rpc::human::count;
use rpc::{Call, Example, FollowUp, Method, OpError, Operation, Scope, Typed, WRITE_ERRORS};
use schemars::JsonSchema;
use serde::Deserialize;

use super::{NodeRemovalStatus, find_going, going, kept_by};
use crate::common::{NodeAnswer, latest, statuses};
use crate::moves::{self, Progress, State, moving_live};

pub(super) const FLAG: FollowUp =
    FollowUp { flag: "wait", operation: "node.wait", help: "Wait until everything has moved, showing the progress" };

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct Input {
    /// The node's name or id.
    #[schemars(length(min = 1, max = 63))]
    node: String,
    /// How long to wait, in seconds; by default as long as it takes.
    timeout_s: Option<u32>,
}

pub(super) fn operation() -> Operation<Ports> {
    let route = (Method::Get, "/v1/nodes/{node}/wait");
    Operation::streaming("node.wait", "Wait until a node is drained or has left", route, run)
        .docs(
            "Shows what is still on the node whenever that changes. To see a node leave to the end, ask another node.",
        )
        .examples(&[Example { command: "muster node wait node3", says: "after `node drain` or `node leave`" }])
        .scope(Scope::EveryNode)
        .errors(WRITE_ERRORS)
        .positional(&["node"])
        .text(moves::text)
}

async fn run(call: Call<Ports>, input: Input) -> Result<Typed<Progress>, OpError> {
    let metadata = latest(&call).await?;
    let node = find_going(&metadata, &input.node)?;
    let guests = Vec::from_iter(metadata.vms.values().filter(|vm| vm.is_on(node)).map(VmRecord::start_id));
    let look = move |metadata: &Metadata, asked: &[NodeAnswer], relays| match look(metadata, asked, node)? {
        State::Done(_) if relays > 0 => Ok(State::Moving(format!(
            "{} still carries connections of guests that have left it",
            metadata.member_name(node)
        ))),
        State::Done(state) => Ok(State::Done(state + &restarted(metadata, node, &guests))),
        state => Ok(state),
    };
    Ok(moves::follow_with_relays(call, input.timeout_s, Some(node), look))
}

/// Names those of `guests` that were meant to move live, and have left `node` by a restart.
fn restarted(metadata: &Metadata, node: NodeId, guests: &[StartId]) -> String {
    String::from_iter(guests.iter().filter_map(|guest| {
        let vm = metadata.vms.get(&guest.vm).filter(|vm| vm.desired == VmDesired::Running && !vm.is_on(node))?;
        let reason = given_up(vm.last_migration().filter(|it| it.guest == *guest)?)?;
        Some(format!("; VM {} restarts, because it could not move live: {reason}", vm.name))
    }))
}

/// The reason of the last failure, if a drain has used up its attempts.
fn given_up(migration: &Migration) -> Option<&str> {
    match &migration.stage {
        Stage::Aborted { reason } if migration.failed_on.len() >= DRAIN_ATTEMPTS_MAX => Some(reason),
        _ => None,
    }
}

fn look(metadata: &Metadata, asked: &[NodeAnswer], node: NodeId) -> Result<State, OpError> {
    let NodeRemovalStatus { name, lifecycle, replicas, vms, .. } = going(metadata, node);
    match metadata.nodes.get(&node).map(|record| record.lifecycle) {
        None => Ok(State::Done(format!("{name} has left the cluster"))),
        Some(NodeLifecycle::Draining) => Ok(draining(metadata, asked, node, &name)),
        Some(lifecycle) if !lifecycle.stays() => {
            let is_there = |group| metadata.partitions.get(&group).is_some_and(|it| it.nodes().contains(&node));
            let more =
                kept_by(metadata, node).map_or_else(|| moves::backlog(asked, is_there), |why| format!("; {why}"));
            Ok(State::Moving(format!("{name} still has {} and {}{more}", count(replicas, "replica"), count(vms, "VM"))))
        }
        Some(_) => Err(OpError::failed_precondition(format!("{name} is {lifecycle}"))
            .hint("this waits for `muster node drain`, `leave`, `remove` or `replace`")),
    }
}

/// Counts only what can move.
fn draining(metadata: &Metadata, asked: &[NodeAnswer], node: NodeId, name: &str) -> State {
    if !statuses(asked).any(|status| status.node == node) {
        return State::Moving(format!("{name} does not answer"));
    }
    let leaders = crate::common::leaders(asked);
    let elsewhere =
        statuses(asked).filter(|status| metadata.takes_replicas(status.node)).flat_map(|status| &status.groups);
    let followed = elsewhere.filter(|view| view.role == "follower").map(|view| view.group);
    let led: std::collections::BTreeSet<_> =
        followed.filter(|group| leaders.get(group).is_some_and(|(leader, _)| *leader == node)).collect();
    let live = moving_live(metadata, node, |it| statuses(asked).any(|status| status.node == it));
    let moves = |vm: &&VmRecord| {
        let runs = vm.desired == VmDesired::Running && !matches!(vm.phase, VmPhase::Stopped | VmPhase::Failed);
        let is_switching = vm.is_moving() && vm.migration().is_some_and(|it| it.from == node);
        is_switching || (vm.is_on(node) && runs && (vm.tie().is_none() || live.contains(&vm.id)))
    };
    match (led.len(), metadata.vms.values().filter(moves).count()) {
        (0, 0) => volumes(metadata, node, name),
        (led, vms) => {
            State::Moving(format!("{name} still leads {} and runs {}", count(led, "group"), count(vms, "VM")))
        }
    }
}

/// The last step of a drain.
fn volumes(metadata: &Metadata, node: NodeId, name: &str) -> State {
    let replicas = metadata
        .partitions
        .values()
        .filter(|it| metadata.leaves_drained_nodes(it) && it.replicas.iter().any(|it| it.node == node));
    let local = metadata.volumes_on(node).filter(|it| it.is_converting() || it.is_leftover());
    let failures = metadata.volumes_on(node).filter_map(|volume| {
        let failure = volume.failure.as_ref().filter(|failure| Some(failure.task) > volume.succeeded)?;
        Some(format!("; volume {} stays: {}", volume.name, failure.reason))
    });
    let staying = metadata.vms.values().filter(|vm| vm.is_on(node)).filter_map(|vm| {
        let reason = given_up(vm.migration()?)?;
        Some(format!("; VM {} stays: {reason} (`--move-volumes` moves it with a restart)", vm.name))
    });
    match replicas.count() + local.count() {
        0 => State::Done(format!("{name} is drained{}", String::from_iter(failures.chain(staying)))),
        left => State::Moving(format!("{name} still hands over {}", count(left, "volume"))),
    }
}
