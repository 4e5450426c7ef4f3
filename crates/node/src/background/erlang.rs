//! Carries out requests on Erlang clusters, over their distribution protocol.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use base::ErrorCode;
use base::limits::SERVICE_MESSAGE_BYTES_MAX;
use beam::{Cluster, Config, NodeName, Sample, Trace, TraceOptions};
use futures::future::ready;
use futures::stream::{BoxStream, once, unfold};
use futures::{FutureExt, StreamExt};
use ports::{BeamOutcome, BeamRequest};
use serde::Serialize;
use workers::ports::{Erlang, ErlangCluster};

/// Leaves room for the framing.
const RESULT_BYTES_MAX: usize = SERVICE_MESSAGE_BYTES_MAX - 1_024;
/// Shorter cookies are ordinary words, and replacing them would garble answers.
const REDACTED_CHARS_MIN: usize = 8;

pub(super) struct Distribution;

impl Erlang for Distribution {
    fn connect(&self, config: Config, cookie: String) -> Arc<dyn ErlangCluster> {
        Arc::new(Connection { cluster: Cluster::new(config), cookie })
    }
}

struct Connection {
    cluster: Cluster,
    cookie: String,
}

impl Connection {
    /// Keeps the cookie from showing up by accident, as in the result of `os:getenv()`.
    fn redact(&self, text: &mut String) {
        if self.cookie.len() >= REDACTED_CHARS_MIN {
            *text = text.replace(&self.cookie, "[cookie]");
        }
    }

    fn events(&self, trace: Trace) -> BoxStream<'_, BeamOutcome> {
        let events = unfold(trace, move |mut trace| async move {
            let mut event = trace.next().await?;
            self.redact(&mut event.text);
            Some((outcome(Ok(event)), trace))
        });
        events.chain(once(ready(outcome(Ok(()))))).boxed()
    }
}

#[async_trait]
impl ErlangCluster for Connection {
    fn remember(&self, nodes: Vec<NodeName>) {
        self.cluster.remember(nodes);
    }

    fn continue_after(&self, last: &Sample) {
        self.cluster.continue_after(last);
    }

    async fn sample(&self, timeout: Duration) -> Sample {
        self.cluster.sample(timeout).await
    }

    async fn request(&self, request: BeamRequest, timeout: Duration) -> BeamOutcome {
        let cluster = &self.cluster;
        match request {
            BeamRequest::Sample => outcome(Ok(cluster.sample(timeout).await)),
            BeamRequest::Top(options) => outcome(cluster.top(&options, timeout).await),
            BeamRequest::Tree(options) => outcome(cluster.tree(&options, timeout).await),
            BeamRequest::Tables { node, limit } => outcome(cluster.tables(node.as_deref(), limit, timeout).await),
            BeamRequest::Ports { node, by, limit } => outcome(cluster.ports(node.as_deref(), by, limit, timeout).await),
            BeamRequest::Load(options) => outcome(cluster.load(&options, timeout).await),
            BeamRequest::Inspect(target) => outcome(cluster.inspect(&target, timeout).await),
            BeamRequest::State(target) => outcome(cluster.state(&target, timeout).await.map(|mut data| {
                for term in data.state.iter_mut().chain(&mut data.messages).chain(&mut data.dictionary) {
                    self.redact(term);
                }
                data
            })),
            BeamRequest::Kill { target, reason } => outcome(cluster.kill(&target, reason.as_deref(), timeout).await),
            BeamRequest::Restart { target, child } => {
                outcome(cluster.restart(&target, child.as_deref(), timeout).await)
            }
            BeamRequest::Suspend(target) => outcome(cluster.suspend(&target, timeout).await),
            BeamRequest::Resume(target) => outcome(cluster.resume(&target, timeout).await),
            BeamRequest::Send { target, message } => outcome(cluster.send(&target, &message, timeout).await),
            BeamRequest::Call { node, function, arguments } => {
                let mut returned = cluster.call(node.as_deref(), &function, &arguments, timeout).await;
                if let Ok(beam::Returned { result: text, .. }) | Err(beam::Error::Refused(text)) = &mut returned {
                    self.redact(text);
                }
                outcome(returned)
            }
        }
    }

    fn trace(&self, options: TraceOptions, timeout: Duration) -> BoxStream<'_, BeamOutcome> {
        let start = async move {
            match self.cluster.trace(&options, timeout).await {
                Ok(trace) => self.events(trace),
                Err(error) => once(ready(outcome::<()>(Err(error)))).boxed(),
            }
        };
        start.flatten_stream().boxed()
    }

    fn close(&self) {
        self.cluster.close();
    }
}

fn outcome<T: Serialize>(result: Result<T, beam::Error>) -> BeamOutcome {
    let result = result.map_err(|error| (error.code(), error.to_string()))?;
    let json = serde_json::to_string(&result).map_err(|error| (ErrorCode::Internal, error.to_string()))?;
    if json.len() > RESULT_BYTES_MAX {
        return Err((ErrorCode::TooLarge, "the answer is too large: ask for one node or application at a time".into()));
    }
    Ok(json)
}
