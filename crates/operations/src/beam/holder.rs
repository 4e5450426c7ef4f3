//! From a call to the attachment that it means, and on to the member that holds its connections.

use std::sync::Arc;

use auth::Role;
use base::{ErrorCode, Millis, NodeId};
use engine::{Request, Target};
use futures::FutureExt;
use futures::future::{BoxFuture, Either, select};
use metadata::{Attachment, Metadata};
use ports::{AskHolder, BeamOutcome, BeamRequest, Core, Ports, failure, unexpected};
use rpc::{Call, OpError};
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::common::latest;

pub(super) const HOW_TO_ATTACH: &str = "attach one with `muster beam attach NAME --node NODE@HOST --cookie-file FILE`";
/// How long a read waits for muster's leader. After that it uses this node's copy of the state.
const LEADER_WAIT: Millis = Millis(1_000);
/// The most that is kept of a call's time for the answer to travel back. Of short deadlines it is a quarter.
const ANSWER_RESERVE: Millis = Millis(1_000);
const RETRY_PAUSE: Millis = Millis(100);

/// An attachment for which the caller has the role that the operation needs.
pub(super) struct Attached<'a> {
    call: &'a Call<Ports>,
    pub name: String,
}

impl<'a> Attached<'a> {
    /// Works without a majority of muster's nodes, as long as the holder answers.
    pub async fn view(call: &'a Call<Ports>, name: Option<&str>) -> Result<Self, OpError> {
        let deadline = call.clock.now().mono.plus(LEADER_WAIT).min(call.deadline);
        let _ = call.context.core.request(Target::Here, deadline, Request::Barrier).await;
        Self::choose(call, &call.context.core.metadata(), name, Role::Viewer)
    }

    pub async fn operate(call: &'a Call<Ports>, name: Option<&str>) -> Result<Self, OpError> {
        Self::choose(call, &*latest(call).await?, name, Role::Operator)
    }

    fn choose(call: &'a Call<Ports>, metadata: &Metadata, name: Option<&str>, role: Role) -> Result<Self, OpError> {
        let name = match (name, visible(call, metadata).as_slice()) {
            (Some(name), _) | (None, &[name]) => name,
            (None, []) => {
                return Err(OpError::not_found("no Erlang cluster is attached").hint(HOW_TO_ATTACH));
            }
            (None, several) => {
                let problem =
                    format!("is required, because several Erlang clusters are attached: {}", several.join(", "));
                return Err(OpError::field("cluster", problem));
            }
        };
        call.resolved("cluster", name);
        rpc::require(&call.principal, role, name)?;
        Ok(Attached { call, name: name.to_owned() })
    }

    /// Follows a change of holder. A request that changes something is repeated only if it is known not to have begun.
    pub async fn ask<T: DeserializeOwned>(&self, request: BeamRequest) -> Result<T, OpError> {
        let call = self.call;
        let once = call.once.as_ref().map(rpc::Once::next_command);
        loop {
            let (holder, ask) = self.address(&request)?;
            let moved = self.moved(ask.epoch);
            let ask = AskHolder { once, fenced: !request.only_reads(), ..ask };
            let answer = call.context.hosts.call(holder, call.deadline, ask);
            let error = match select(answer.boxed(), moved).await {
                Either::Left((Ok(outcome), _)) => return decode(outcome),
                Either::Left((Err(error), _)) => failure(error),
                Either::Right((error, _)) => error,
            };
            match error.code {
                ErrorCode::Unreachable if !request.only_reads() => {
                    // Clients and the audit trail know this code as "may have been done".
                    let code = ErrorCode::LeaderChanged;
                    return Err(OpError::new(code, error.message).hint(rpc::remedy(code)));
                }
                ErrorCode::Unreachable | ErrorCode::StaleEpoch if time_left(call) > RETRY_PAUSE => {}
                _ => return Err(error),
            }
            call.clock.sleep_until(call.clock.now().mono.plus(RETRY_PAUSE)).await;
        }
    }

    /// A holder of release 0.2.0 would ignore options that it does not know.
    pub fn require_current_holder(&self) -> Result<(), OpError> {
        let metadata = self.call.context.core.metadata();
        match metadata.nodes.get(&find(self.call, &metadata, &self.name)?.holder) {
            Some(holder) if holder.member.versions.max < base::ClusterVersion::V4 => Err(OpError::new(
                ErrorCode::UnsupportedVersion,
                format!("{} holds the connections, and needs an upgrade for this", holder.member.name),
            )),
            _ => Ok(()),
        }
    }

    /// The current holder, and the request for it.
    pub fn address(&self, request: &impl Serialize) -> Result<(NodeId, AskHolder), OpError> {
        let metadata = self.call.context.core.metadata();
        let Attachment { holder, epoch, .. } = *find(self.call, &metadata, &self.name)?;
        let request = serde_json::to_string(request).map_err(|_| unexpected())?;
        let timeout_ms = time_left(self.call).0;
        Ok((holder, AskHolder { cluster: self.name.clone(), epoch, request, timeout_ms, once: None, fenced: true }))
    }

    /// Ready when `epoch` is over. A connection to a dead holder takes much longer to fail.
    pub fn moved(&self, epoch: u64) -> BoxFuture<'static, OpError> {
        let (core, name): (Arc<dyn Core>, _) = (self.call.context.core.clone(), self.name.clone());
        Box::pin(async move {
            let mut metadata = core.metadata();
            while metadata.attachments.get(&name).is_some_and(|attachment| attachment.epoch == epoch) {
                metadata = core.metadata_after(metadata.applied).await;
            }
            if metadata.attachments.contains_key(&name) {
                OpError::new(ErrorCode::Unreachable, format!("another muster node took over the connections to {name}"))
            } else {
                OpError::not_found(format!("{name} was detached"))
            }
        })
    }
}

/// How long the Erlang nodes may take.
pub(super) fn time_left(call: &Call<Ports>) -> Millis {
    let left = call.deadline.since(call.clock.now().mono).0;
    Millis(left - ANSWER_RESERVE.0.min(left / 4))
}

pub(super) fn decode<T: DeserializeOwned>(outcome: BeamOutcome) -> Result<T, OpError> {
    let json = outcome.map_err(|(code, message)| {
        OpError::new(code, message).hint_if(ErrorCode::DeadlineExceeded, "allow more time with --deadline")
    })?;
    serde_json::from_str(&json).map_err(|_| {
        let code = ErrorCode::UnsupportedVersion;
        OpError::new(code, "the answer of another muster node cannot be read").hint(rpc::remedy(code))
    })
}

pub(super) fn find<'m>(call: &Call<Ports>, metadata: &'m Metadata, name: &str) -> Result<&'m Attachment, OpError> {
    metadata.attachments.get(name).ok_or_else(|| {
        let message = format!("no Erlang cluster is attached as `{}`", rpc::human::shorten(name, 64));
        let error = OpError::not_found(message);
        match visible(call, metadata).as_slice() {
            [] => error.hint(HOW_TO_ATTACH),
            names => error.hint(format!("attached clusters: {}", names.join(", "))),
        }
    })
}

fn visible<'m>(call: &Call<Ports>, metadata: &'m Metadata) -> Vec<&'m str> {
    metadata.attachments.keys().map(String::as_str).filter(|name| call.principal.sees(name)).collect()
}
