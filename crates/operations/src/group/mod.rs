//! Consumer groups: who reads topics together, and how far they are.

use base::ErrorCode;
use coordinator::share::{ShareCall, ShareGroup, ShareReply};
use coordinator::{GroupError, GroupsReply, GroupsRequest, Listed};
use engine::{Reply, Request, Target};
use futures::future::join_all;
use metadata::{CoordinatorKind, Metadata};
use rpc::{Call, OpError, human};
use schemars::JsonSchema;
use serde::Deserialize;

use crate::Ports;
use crate::common::{ask_core, failure, unexpected};

pub(crate) mod configure;
pub(crate) mod declared;
pub(crate) mod delete;
pub(crate) mod describe;
pub(crate) mod lag;
pub(crate) mod list;
mod membership;
pub(crate) mod offsets;
pub(crate) mod replicas;
pub(crate) mod reset;

/// What calls about one group may fail with, besides [`rpc::READ_ERRORS`].
const GROUP_ERRORS: &[ErrorCode] = &[
    ErrorCode::FailedPrecondition,
    ErrorCode::DiskFull,
    ErrorCode::TooLarge,
    ErrorCode::OffsetOutOfRange,
    ErrorCode::UnsupportedVersion,
];

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct ByName {
    /// The group's name.
    #[schemars(length(min = 1, max = 249))]
    name: String,
}

/// Asks the coordinator of a group.
async fn ask(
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
async fn share_group(call: &Call<Ports>, metadata: &Metadata, name: &str) -> Result<Option<ShareGroup>, OpError> {
    if metadata.cluster_version < base::ClusterVersion::V4 {
        return Ok(None);
    }
    match ask(call, metadata, name, ShareCall::Describe.to(name)).await {
        Ok(GroupsReply::Share(ShareReply::Described(group))) => Ok(Some(group)),
        Err(error) if error.code != ErrorCode::NotFound => Err(error),
        _ => Ok(None),
    }
}

/// The groups that the caller may see, by name, and why some coordinators did not answer.
async fn list_all(call: &Call<Ports>, metadata: &Metadata) -> (Vec<Listed>, Vec<String>) {
    let groups = metadata.coordinators.get(&CoordinatorKind::ConsumerGroups).cloned().unwrap_or_default();
    let deadline = crate::common::fan_out_deadline(call);
    let one = |group| {
        let request = Request::Groups { group, request: GroupsRequest::List };
        async move { ask_core(call, Target::Leader(group), deadline, request).await }
    };
    let mut listed = Vec::new();
    let mut unreachable = Vec::new();
    for answer in join_all(groups.into_iter().map(one)).await {
        match answer {
            Ok(Reply::Groups(GroupsReply::Listed(some))) => listed.extend(some),
            Ok(Reply::Groups(_)) => {}
            Ok(_) => unreachable.push(unexpected().message),
            Err(error) => unreachable.push(error.message),
        }
    }
    listed.retain(|one| call.principal.sees(&one.group));
    listed.sort_by(|a, b| a.group.cmp(&b.group));
    (listed, unreachable)
}

fn missing(name: &str) -> OpError {
    OpError::not_found(format!("there is no consumer group {name:?}")).hint("see all groups with `muster group list`")
}

fn refusal(name: &str, refused: &GroupError) -> OpError {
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

/// One line for each coordinator that did not answer, to be appended to a list of groups.
fn unreachable_text(reasons: &[String]) -> String {
    reasons.iter().map(|reason| format!("\nsome groups may be missing: {}", human::one_line(reason))).collect()
}
