//! Consumer groups: who reads topics together, and how far they are.

use base::ErrorCode;
use coordinator::{GroupsReply, GroupsRequest, Listed};
use engine::{Reply, Request, Target};
use futures::future::join_all;
use metadata::{CoordinatorKind, Metadata};
use ports::{Ports, unexpected};
use rpc::{Call, human};
use schemars::JsonSchema;
use serde::Deserialize;

use crate::common::ask_core;

pub(crate) mod configure;
pub(crate) mod declared;
pub(crate) mod delete;
pub(crate) mod describe;
pub(crate) mod lag;
pub(crate) mod list;
mod membership;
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

/// One line for each coordinator that did not answer, to be appended to a list of groups.
fn unreachable_text(reasons: &[String]) -> String {
    reasons.iter().map(|reason| format!("\nsome groups may be missing: {}", human::one_line(reason))).collect()
}
