//! Transactions (KIP-98, KIP-890). Each transactional id is coordinated by one node, which clients find by FindCoordinator; the
//! others answer "not coordinator", and clients look again.

pub(crate) mod add_offsets;
pub(crate) mod add_partitions;
pub(crate) mod describe;
pub(crate) mod end;
pub(crate) mod list;
pub(crate) mod offset_commit;
pub(crate) mod write_markers;

use auth::acl::ResourceType;
use base::limits::REQUEST_DEADLINE_DEFAULT;
use base::{ErrorCode, GroupId};
use coordinator::{Producer, TransactionsReply, TransactionsRequest};
use engine::{Reply, Request, Target};
use kafka_protocol::ResponseError;
use metadata::CoordinatorKind;

use crate::access::{Caller, Denied};
use crate::call::Call;
use crate::errors;

type Answer = Result<TransactionsReply, ResponseError>;

/// Asks the coordinator of a transactional id: this node, or, for what the leaders of partitions want to know, whichever it is.
pub(crate) async fn ask(call: &Call, id: &str, anywhere: bool, request: TransactionsRequest) -> Answer {
    call.caller.authorize(ResourceType::TransactionalId, id)?;
    let group = call.broker.metadata().coordinator(CoordinatorKind::Transactions, id);
    let group = group.ok_or(ResponseError::NotCoordinator)?;
    let target = if anywhere { Target::Leader(group) } else { Target::Here };
    ask_at(call, group, target, request).await
}

async fn ask_at(call: &Call, group: GroupId, target: Target, request: TransactionsRequest) -> Answer {
    match call.request(target, REQUEST_DEADLINE_DEFAULT, Request::Transactions { group, request }).await {
        Ok(Reply::Transactions(TransactionsReply::Refused(refused))) => Err(errors::transaction(refused)),
        Ok(Reply::Transactions(reply)) => Ok(reply),
        Ok(_) => Err(errors::coordinator(ErrorCode::Internal)),
        Err(error) => Err(errors::coordinator(error.code)),
    }
}

/// Offsets in a transaction need rights on its id and on the group.
fn authorize_offsets(caller: &Caller, id: &str, group: &str) -> Result<(), Denied> {
    caller.authorize(ResourceType::TransactionalId, id)?;
    caller.authorize(ResourceType::Group, group)
}

fn producer(id: kafka_protocol::messages::ProducerId, epoch: i16) -> Producer {
    Producer { id: id.0, epoch }
}
