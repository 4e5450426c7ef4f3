//! Share groups (KIP-932). Members fetch from the leaders of partitions, which ask the group's coordinator for offsets.

mod codec;
pub(crate) mod fetch;
pub(crate) mod members;
pub(crate) mod offsets;
mod records;
mod sessions;

use auth::acl::ResourceType;
use base::limits::REQUEST_DEADLINE_DEFAULT;
use base::{ClusterVersion, ErrorCode};
use coordinator::GroupsReply;
use coordinator::share::{ShareCall, ShareGroup, ShareReply};
use engine::{Reply, Request, Target};
use kafka_protocol::ResponseError;
use metadata::CoordinatorKind;

pub(crate) use self::codec::decode;
pub(crate) use self::sessions::{Session, Sessions};
use super::groups;
use crate::call::Call;

/// An error, and the reason in words if there is one.
type Refusal = (ResponseError, Option<String>);

fn admit(call: &Call, group: &str) -> Result<(), Refusal> {
    call.caller.authorize(ResourceType::Group, group).map_err(|denied| (denied.into(), None))?;
    call.broker
        .metadata()
        .too_early(ClusterVersion::V4)
        .map_or(Ok(()), |reason| Err((ResponseError::UnsupportedVersion, Some(reason))))
}

/// Asks this node as the group's coordinator.
async fn ask(call: &Call, group: &str, request: ShareCall) -> Result<GroupsReply, Refusal> {
    admit(call, group)?;
    groups::ask(call, group, REQUEST_DEADLINE_DEFAULT, request.to(group)).await.map_err(|failure| {
        match failure.error() {
            error @ ResponseError::GroupIdNotFound => (error, Some(format!("{group} is not a share group"))),
            error => (error, failure.message().map(|message| message.to_string())),
        }
    })
}

async fn described(call: &Call, group: &str) -> Result<ShareGroup, Refusal> {
    match ask(call, group, ShareCall::Describe).await? {
        GroupsReply::Share(ShareReply::Described(group)) => Ok(group),
        other => Err((groups::unexpected(other).error(), None)),
    }
}

/// Asks the coordinator on whichever node it is. The request is carried out even if the answer is dropped.
fn forward(
    call: &Call,
    name: &str,
    request: ShareCall,
) -> impl Future<Output = Result<GroupsReply, ErrorCode>> + use<> {
    let coordinator = call.broker.metadata().coordinator(CoordinatorKind::ConsumerGroups, name);
    let reply = coordinator.map(|group| {
        call.request(
            Target::Leader(group),
            REQUEST_DEADLINE_DEFAULT,
            Request::Groups { group, request: request.to(name) },
        )
    });
    async move {
        match reply.ok_or(ErrorCode::NoLeader)?.await.map_err(|error| error.code)? {
            Reply::Groups(reply) => Ok(reply),
            _ => Err(ErrorCode::Internal),
        }
    }
}
