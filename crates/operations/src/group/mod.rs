//! Consumer groups: who reads topics together, and how far they are.

use base::ErrorCode;
use coordinator::{GroupError, GroupsReply, GroupsRequest};
use engine::{Reply, Request, Target};
use futures::future::join_all;
use metadata::{CoordinatorKind, Metadata};
use rpc::{Call, OpError, human};

use crate::Ports;
use crate::common::{failure, unexpected};

pub(crate) mod delete;
pub(crate) mod describe;
pub(crate) mod lag;
pub(crate) mod list;
mod membership;
pub(crate) mod offsets;
pub(crate) mod replicas;
pub(crate) mod reset;

/// What calls about one group may fail with.
const GROUP_ERRORS: &[ErrorCode] = &[
    ErrorCode::NotFound,
    ErrorCode::FailedPrecondition,
    ErrorCode::NoLeader,
    ErrorCode::NotLeader,
    ErrorCode::LeaderChanged,
    ErrorCode::Unreachable,
    ErrorCode::DiskFull,
    ErrorCode::TooLarge,
    ErrorCode::OffsetOutOfRange,
    ErrorCode::UnsupportedVersion,
    ErrorCode::ShuttingDown,
];

/// Asks the coordinator of a group.
async fn ask(
    call: &Call<Ports>,
    metadata: &Metadata,
    name: &str,
    request: GroupsRequest,
) -> Result<GroupsReply, OpError> {
    let Some(group) = metadata.coordinator(CoordinatorKind::ConsumerGroups, name) else { return Err(missing(name)) };
    let asked = call.context.core.request(Target::Leader(group), call.deadline, Request::Groups { group, request });
    match asked.await.map_err(failure)? {
        Reply::Groups(GroupsReply::Refused(refused)) => Err(refusal(name, &refused)),
        Reply::Groups(reply) => Ok(reply),
        _ => Err(unexpected()),
    }
}

/// Asks all coordinators; what those say that answer, and why others do not.
async fn ask_all(call: &Call<Ports>, metadata: &Metadata, request: &GroupsRequest) -> (Vec<GroupsReply>, Vec<OpError>) {
    let groups = metadata.coordinators.get(&CoordinatorKind::ConsumerGroups).cloned().unwrap_or_default();
    let deadline = crate::common::fan_out_deadline(call);
    let one = |group| async move {
        let request = Request::Groups { group, request: request.clone() };
        match call.context.core.request(Target::Leader(group), deadline, request).await.map_err(failure)? {
            Reply::Groups(reply) => Ok(reply),
            _ => Err(unexpected()),
        }
    };
    let (mut replies, mut failures) = (Vec::new(), Vec::new());
    for answer in join_all(groups.into_iter().map(one)).await {
        match answer {
            Ok(reply) => replies.push(reply),
            Err(failed) => failures.push(failed),
        }
    }
    (replies, failures)
}

fn missing(name: &str) -> OpError {
    OpError::new(ErrorCode::NotFound, format!("there is no consumer group {name:?}"))
        .hint("see all groups with `muster group list`")
}

fn refusal(name: &str, refused: &GroupError) -> OpError {
    let in_use = || {
        OpError::new(ErrorCode::FailedPrecondition, format!("consumer group {name:?} has members"))
            .hint("stop its consumers first: `muster group describe` shows where they run")
    };
    match refused {
        GroupError::GroupIdNotFound => missing(name),
        // What is committed from outside is refused like a member that is none.
        GroupError::NonEmptyGroup | GroupError::UnknownMemberId | GroupError::IllegalGeneration => in_use(),
        GroupError::InvalidGroupId => OpError::field("name", format!("is refused: {refused}")),
        GroupError::Busy => OpError::new(ErrorCode::Busy, refused.to_string()),
        other => OpError::new(ErrorCode::FailedPrecondition, format!("consumer group {name:?}: {other}")),
    }
}

/// One line for each coordinator that did not answer, to be appended to a list of groups.
fn unreachable_text(reasons: &[String]) -> String {
    reasons.iter().map(|reason| format!("\nsome groups may be missing: {}", human::one_line(reason))).collect()
}
