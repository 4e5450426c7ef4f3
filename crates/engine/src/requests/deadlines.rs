//! What a client is told when its deadline has passed.

use base::ErrorCode;
use base::simulation::{Mark, mark};

use super::Wait;
use crate::core::{NodeCore, Stage};
use crate::errors::error;
use crate::{Request, RequestError, Target};

impl NodeCore {
    pub(super) fn deadline_failure(&self, key: u64) -> RequestError {
        let Some(pending) = self.requests.pending.get(&key) else {
            return error(ErrorCode::DeadlineExceeded, "the deadline passed");
        };
        if let (Wait::Queued, Some(busy)) = (&pending.wait, &pending.busy) {
            return busy.clone();
        }
        if let (Wait::Held, Request::ReadPoint, Some(carrier)) =
            (&pending.wait, &pending.request, self.requests.shared.carrier())
        {
            return self.deadline_failure(carrier);
        }
        match (&pending.wait, pending.target) {
            (Wait::Held, _) => error(
                ErrorCode::DeadlineExceeded,
                "the request was not tried: an earlier one did not finish \
                     before the deadline",
            ),
            (Wait::Queued, _) if self.stage < Stage::Running => {
                error(ErrorCode::NoLeader, "this node is still joining or recovering")
            }
            (Wait::Queued, Target::Leader(group)) => {
                mark(Mark::DeadlineWithoutLeader);
                error(ErrorCode::NoLeader, self.no_leader_yet(group))
            }
            (Wait::Forwarded { to: node, .. }, _) if !self.peers.reachable(*node, self.now.mono) => {
                error(ErrorCode::Unreachable, format!("node {node} did not answer before the deadline"))
            }
            (Wait::Forwarded { to: node, .. }, _) => {
                let message = format!("node {node} received the request and did not answer before the deadline");
                error(ErrorCode::DeadlineExceeded, message)
            }
            (Wait::Applied { .. }, _) => {
                let message = "the leader has carried out the request, but this node did not catch up before the \
                     deadline";
                error(ErrorCode::DeadlineExceeded, message)
            }
            _ => {
                mark(Mark::DeadlineUnknownOutcome);
                error(
                    ErrorCode::DeadlineExceeded,
                    "the deadline passed before a majority confirmed the request: it may still be carried out",
                )
            }
        }
    }
}
