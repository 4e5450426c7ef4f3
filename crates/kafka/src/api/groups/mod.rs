//! Consumer groups. Each is coordinated by one node, which clients find by FindCoordinator; the others answer "not
//! coordinator", and clients look again. Only OffsetFetch is forwarded.
//!
//! Handlers that change a group hand their request to the coordinator before they first wait, which [`crate::order`] relies on.

pub(crate) mod consumer_describe;
pub(crate) mod consumer_heartbeat;
pub(crate) mod delete;
pub(crate) mod describe;
pub(crate) mod find_coordinator;
pub(crate) mod heartbeat;
pub(crate) mod join;
pub(crate) mod leave;
pub(crate) mod list;
mod lost_positions;
pub(crate) mod offset_commit;
pub(crate) mod offset_fetch;
pub(crate) mod sync;

use auth::acl::ResourceType;
use base::{ErrorCode, GroupId, Millis};
use coordinator::{GroupError, GroupsReply, GroupsRequest, Member};
use engine::{Reply, Request, Target};
use futures::FutureExt;
use futures::future::BoxFuture;
use kafka_protocol::ResponseError;
use kafka_protocol::protocol::StrBytes;
use metadata::CoordinatorKind;

use crate::access::{Denied, NOT_AUTHORIZED, changes};
use crate::call::Call;
use crate::errors;

/// Why a coordinator did not do what it was asked for.
#[derive(Debug)]
pub(crate) enum Failure {
    /// It does not want to.
    Refused(GroupError),
    /// It was not reached, or did not answer.
    Failed(ErrorCode),
    /// It was not asked, because the caller lacks a right.
    Denied(Denied),
}

impl Failure {
    /// For responses that can say more than a code.
    pub(crate) fn message(&self) -> Option<StrBytes> {
        match self {
            Failure::Refused(refusal) => Some(refusal.to_string().into()),
            Failure::Denied(_) => Some(NOT_AUTHORIZED.into()),
            Failure::Failed(_) => None,
        }
    }

    pub(crate) fn error(&self) -> ResponseError {
        match self {
            Failure::Refused(refusal) => errors::refused_by_coordinator(refusal),
            Failure::Denied(denied) => (*denied).into(),
            Failure::Failed(code) => errors::coordinator(*code),
        }
    }
}

pub(crate) type Answer = Result<GroupsReply, Failure>;

pub(crate) fn unexpected(_: GroupsReply) -> Failure {
    Failure::Failed(ErrorCode::Internal)
}

/// Asks this node as the coordinator of a group.
pub(crate) fn ask(call: &Call, group: &str, deadline: Millis, request: GroupsRequest) -> BoxFuture<'static, Answer> {
    ask_by(call, group, |_| Target::Here, deadline, request)
}

/// Asks the node that `target` chooses for the coordinator's Raft group.
fn ask_by(
    call: &Call,
    group: &str,
    target: fn(GroupId) -> Target,
    deadline: Millis,
    request: GroupsRequest,
) -> BoxFuture<'static, Answer> {
    if let Err(denied) = call.caller.authorize(ResourceType::Group, group) {
        return std::future::ready(Err(Failure::Denied(denied))).boxed();
    }
    let Some(coordinator) = call.broker.metadata().coordinator(CoordinatorKind::ConsumerGroups, group) else {
        return std::future::ready(Err(Failure::Failed(ErrorCode::NotLeader))).boxed();
    };
    let change = changes::administers_group(&request).then(|| call.caller.audit(vec![group.to_owned()]));
    let answer = ask_at(call, coordinator, target(coordinator), deadline, request);
    match change {
        Some(change) => answer.inspect(|answer| change.end(answer.as_ref().err().map(Failure::error))).boxed(),
        None => answer,
    }
}

fn ask_at(
    call: &Call,
    coordinator: GroupId,
    target: Target,
    deadline: Millis,
    request: GroupsRequest,
) -> BoxFuture<'static, Answer> {
    let reply = call.request(target, deadline, Request::Groups { group: coordinator, request });
    async move {
        match reply.await {
            Ok(Reply::Groups(GroupsReply::Refused(refusal))) => Err(Failure::Refused(refusal)),
            Ok(Reply::Groups(reply)) => Ok(reply),
            Ok(_) => Err(Failure::Failed(ErrorCode::Internal)),
            Err(error) => Err(Failure::Failed(error.code)),
        }
    }
    .boxed()
}

/// Asks for something that is answered only once other members have done their part.
fn ask_and_wait(call: &Call, group: &str, deadline: Millis, request: GroupsRequest) -> BoxFuture<'static, Answer> {
    let Ok(turn) = call.group_waits.clone().try_acquire_owned() else {
        return std::future::ready(Err(Failure::Failed(ErrorCode::Busy))).boxed();
    };
    let answer = ask(call, group, deadline, request);
    // The engine keeps the request also if the client is gone: the turn ends with the answer, not with the connection.
    let waiting = tokio::spawn(async move {
        let answer = answer.await;
        drop(turn);
        answer
    });
    async move { waiting.await.unwrap_or(Err(Failure::Failed(ErrorCode::Internal))) }.boxed()
}

pub(crate) fn member(group: &StrBytes, generation: i32, member: &StrBytes, instance: Option<&StrBytes>) -> Member {
    Member { group: group.to_string(), generation, member: member.to_string(), instance: instance.map(text) }
}

fn text(bytes: &StrBytes) -> String {
    bytes.to_string()
}
