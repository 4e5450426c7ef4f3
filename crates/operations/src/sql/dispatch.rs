//! Sends a job to the node with the files, and runs it here if that node fails before it has sent any data.

use std::sync::Arc;

use base::{ClusterVersion, ErrorCode, Millis, NodeId};
use engine::RequestError;
use futures::StreamExt;
use futures::future::{Either, select};
use futures::stream::BoxStream;
use metadata::Metadata;
use ports::{Ports, RunQuery, unexpected};
use query_protocol::{Job, Output};
use rpc::{Call, Clock, Guard, OpError, Operation, READ_ERRORS, Scope, Typed};

use crate::common::latest;

/// A running or waiting job reports several times a second.
const SILENCE_MAX: Millis = Millis(10_000);

/// The properties of every operation that runs a job.
pub(crate) fn runs_job(operation: Operation<Ports>) -> Operation<Ports> {
    use ErrorCode::{Corrupt, FailedPrecondition, TooLarge, UnsupportedVersion};
    operation.guard(Guard::Handler).scope(Scope::Owner).errors(READ_ERRORS).errors(&[
        Corrupt,
        FailedPrecondition,
        TooLarge,
        UnsupportedVersion,
    ])
}

/// The cluster's state, if all nodes can serve queries.
pub(crate) async fn state(call: &Call<Ports>) -> Result<Arc<Metadata>, OpError> {
    let metadata = latest(call).await?;
    metadata
        .too_early(ClusterVersion::V4)
        .map_or(Ok(metadata), |reason| Err(OpError::new(ErrorCode::UnsupportedVersion, reason)))
}

/// The outputs up to `Done`. A failure is an error of the stream.
pub(crate) fn run(call: &Call<Ports>, keeper: Option<NodeId>, job: &Job, time: Millis) -> Typed<Output> {
    let request = RunQuery {
        job: serde_json::to_string(job).expect("it has only texts and numbers"),
        user: call.principal.name.clone(),
        grants: call.principal.grants.clone(),
        time_ms: time.0,
    };
    let me = call.context.core.me();
    let node = keeper.unwrap_or(me);
    let running = Running {
        answers: call.context.hosts.follow(node, &request),
        fallback: (node != me).then_some(request),

        ports: call.context.clone(),
        clock: call.clock.clone(),
    };
    futures::stream::try_unfold(Some(running), |running| async {
        let Some(mut running) = running else { return Ok(None) };
        let output = running.next().await?;
        let rest = (!matches!(output, Output::Done(_))).then_some(running);
        Ok(Some((output, rest)))
    })
    .boxed()
}

struct Running {
    answers: BoxStream<'static, Result<String, RequestError>>,
    /// The job, while it can still start over on this node.
    fallback: Option<RunQuery>,

    ports: Arc<Ports>,
    clock: Arc<dyn Clock>,
}

impl Running {
    async fn next(&mut self) -> Result<Output, OpError> {
        loop {
            match self.receive().await {
                Err(error) => {
                    let is_unavailable =
                        matches!(error.code, ErrorCode::Busy | ErrorCode::Unreachable | ErrorCode::ShuttingDown);
                    let request = self.fallback.take().filter(|_| is_unavailable).ok_or(error)?;
                    self.answers = self.ports.hosts.follow(self.ports.core.me(), &request);
                }

                Ok(output) => {
                    self.fallback.take_if(|_| !matches!(output, Output::Progress(_) | Output::Planned));
                    return Ok(output);
                }
            }
        }
    }

    async fn receive(&mut self) -> Result<Output, OpError> {
        let silence = self.clock.sleep_until(self.clock.now().mono.plus(SILENCE_MAX));
        let json = match select(self.answers.next(), silence).await {
            Either::Left((Some(Ok(json)), _)) => json,
            Either::Left((Some(Err(error)), _)) if error.code != ErrorCode::Unreachable => {
                return Err(OpError::new(error.code, error.message));
            }
            _ => return Err(node_lost()),
        };
        match serde_json::from_str(&json).map_err(|_| unexpected())? {
            Output::Failed(error) => {
                Err(OpError { code: error.code(), message: error.message, hint: error.hint, field: None })
            }
            output => Ok(output),
        }
    }
}

fn node_lost() -> OpError {
    OpError::new(ErrorCode::Unreachable, "the node that ran the query has stopped answering")
        .hint("the result is incomplete: run it again")
}
