//! Asks the coordinators of consumer groups.

pub(crate) mod offsets;

use base::ErrorCode;
use coordinator::share::{ShareCall, ShareGroup, ShareReply};
use coordinator::{GroupError, GroupsReply, GroupsRequest};
use engine::{Reply, Request, Target};
use metadata::{CoordinatorKind, Metadata};
use ports::{Ports, failure, unexpected};
use rpc::{Call, OpError};

use crate::common::ask_core;

/// Asks the coordinator of a group.
pub(crate) async fn ask(
    call: &Call<Ports>,
    metadata: &Metadata,
    name: &str,
    request: GroupsRequest,
) -> Result<GroupsReply, OpError> {
    let Some(group) = metadata.coordinator(CoordinatorKind::ConsumerGroups, name) else { return Err(missing(name)) };
    let asked = ask_core(call, Target::Leader(group), call.deadline, Request::Groups { group, request });
    match asked.await.map_err(failure)? {
        Reply::Groups(GroupsReply::Refused(refused)) => Err(refusal(name, &refused)),
        Reply::Groups(reply) => Ok(reply),
        _ => Err(unexpected()),
    }
}

/// The share group of that name, if there is one.
pub(crate) async fn share_group(
    call: &Call<Ports>,
    metadata: &Metadata,
    name: &str,
) -> Result<Option<ShareGroup>, OpError> {
    if metadata.cluster_version < base::ClusterVersion::V4 {
        return Ok(None);
    }
    match ask(call, metadata, name, ShareCall::Describe.to(name)).await {
        Ok(GroupsReply::Share(ShareReply::Described(group))) => Ok(Some(group)),
        Err(error) if error.code != ErrorCode::NotFound => Err(error),
        _ => Ok(None),
    }
}

pub(crate) fn missing(name: &str) -> OpError {
    OpError::not_found(format!("there is no consumer group {name:?}")).hint("see all groups with `muster group list`")
}

pub(crate) fn refusal(name: &str, refused: &GroupError) -> OpError {
    let in_use = || match compute::job::job_of_group(name) {
        Some(job) => OpError::failed_precondition(format!("consumer group {name:?} is in use")).hint(format!(
            "if it belongs to the job {job}, run `muster job pause {job}` first; otherwise stop its consumers"
        )),
        None => OpError::failed_precondition(format!("consumer group {name:?} has members"))
            .hint("stop its consumers first: `muster group describe` shows where they run"),
    };
    match refused {
        GroupError::GroupIdNotFound => missing(name),
        // What is committed from outside is refused like a member that is none.
        GroupError::NonEmptyGroup | GroupError::UnknownMemberId | GroupError::IllegalGeneration => in_use(),
        GroupError::InvalidGroupId => OpError::field("name", format!("is refused: {refused}")),
        GroupError::Busy => OpError::new(ErrorCode::Busy, refused.to_string()),
        other => OpError::failed_precondition(format!("consumer group {name:?}: {other}")),
    }
}
