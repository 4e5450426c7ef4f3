//! Carries out what operations ask of the holder.

use std::collections::{BTreeMap, VecDeque};
use std::io;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use base::limits::SERVICE_MESSAGE_BYTES_MAX;
use base::{ErrorCode, NodeId};
use engine::RequestError;
use metadata::limits::BEAM_OUTCOMES_KEPT;
use operations::{AskHolder, BeamOutcome, BeamRequest, HostCall, ProbeCluster, TraceOnHolder};
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::io::{AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::sync::OnceCell;
use tokio::time::Instant;

use super::connection::Connection;
use super::{Held, Holder, RETRY_PAUSE, lock, refusal};
use crate::services::{Services, Stream, read_frame, write_frame};

/// Leaves room for the framing.
const RESULT_BYTES_MAX: usize = SERVICE_MESSAGE_BYTES_MAX - 1_024;

type SharedOutcome = Arc<OnceCell<BeamOutcome>>;

/// The latest requests with a key. A client repeats a call whose connection broke, and must not send or kill twice.
#[derive(Default)]
pub(super) struct Outcomes(Mutex<VecDeque<([u8; 16], SharedOutcome)>>);

impl Outcomes {
    fn of(&self, key: [u8; 16]) -> SharedOutcome {
        let mut kept = lock(&self.0);
        if let Some((_, outcome)) = kept.iter().find(|(known, _)| *known == key) {
            return outcome.clone();
        }
        let outcome = SharedOutcome::default();
        kept.push_front((key, outcome.clone()));
        kept.truncate(BEAM_OUTCOMES_KEPT);
        outcome
    }
}

pub(super) fn serve(holder: &Holder, services: &Services) {
    let [asked, probing, tracing] = [holder; 3].map(Holder::clone);
    services.answer(move |ask| asked.clone().answer(ask));
    services.answer(move |probe| probing.clone().probe(probe));
    services.serve(TraceOnHolder::SERVICE, move |from, stream| tracing.clone().trace(from, stream));
}

impl Holder {
    async fn probe(self, probe: ProbeCluster) -> Result<BeamOutcome, RequestError> {
        let connection = self.connect(&probe.cluster, &probe.settings, &BTreeMap::new())?;
        Ok(outcome(Ok(connection.cluster.sample(Duration::from_millis(probe.timeout_ms)).await)))
    }

    async fn answer(self, ask: AskHolder) -> Result<BeamOutcome, RequestError> {
        let (held, request, timeout) = self.accept(&ask).await?;
        let shared = ask.once.map(|key| held.outcomes.of(key)).unwrap_or_default();
        let kept = shared.get_or_try_init(|| async {
            match carry_out(&held.connection, request, timeout).await {
                // Nothing was done, so a repeat may try again.
                Err(refused @ (ErrorCode::Busy | ErrorCode::NotFound | ErrorCode::InvalidArgument, _)) => Err(refused),
                outcome => Ok(outcome),
            }
        });
        Ok(kept.await.and_then(Clone::clone))
    }

    /// The attachment, the request, and the time that is left for it.
    async fn accept<T: DeserializeOwned>(&self, ask: &AskHolder) -> Result<(Arc<Held>, T, Duration), RequestError> {
        let (arrived, timeout) = (Instant::now(), Duration::from_millis(ask.timeout_ms));
        let unknown = |_| refusal(ErrorCode::UnsupportedVersion, "the holder does not know this request; upgrade it");
        let request = serde_json::from_str(&ask.request).map_err(unknown)?;
        // The caller's node may have learned of the assignment before this one.
        let _ = tokio::time::timeout(timeout, self.until(|metadata| metadata.applied >= ask.epoch)).await;
        if ask.fenced {
            self.latest().await?;
        }
        Ok((self.held(&ask.cluster, ask.epoch)?, request, timeout.saturating_sub(arrived.elapsed())))
    }

    /// Traces for as long as the caller's node listens.
    async fn trace(self, from: NodeId, stream: Stream) -> io::Result<()> {
        let (mut reader, mut writer) = tokio::io::split(stream);
        let request = read_frame(&mut reader).await?;
        let caller_lost = async {
            while self.handle.views.is_up(from) {
                tokio::time::sleep(RETRY_PAUSE).await;
            }
        };
        let last = tokio::select! {
            last = self.forward_trace(&request, &mut writer) => last,
            _ = reader.read_u8() => return Ok(()),
            () = caller_lost => return Ok(()),
        };
        write_frame(&mut writer, &wire::encode(&last)).await?;
        writer.shutdown().await
    }

    /// Sends every answer but the last, which it returns.
    async fn forward_trace(
        &self,
        request: &[u8],
        writer: &mut (impl AsyncWrite + Unpin),
    ) -> Result<BeamOutcome, RequestError> {
        let TraceOnHolder(ask) = operations::decode_message(request)?;
        let (held, options, timeout) = self.accept(&ask).await?;
        let mut trace = match held.connection.cluster.trace(&options, timeout).await {
            Ok(trace) => trace,
            Err(error) => return Ok(outcome::<()>(Err(error))),
        };
        while let Some(mut event) = trace.next().await {
            held.connection.redact(&mut event.text);
            let answer = wire::encode(&Ok::<_, RequestError>(outcome(Ok(event))));
            write_frame(writer, &answer).await.map_err(|error| refusal(ErrorCode::Unreachable, error.to_string()))?;
        }
        Ok(outcome(Ok(())))
    }
}

async fn carry_out(connection: &Connection, request: BeamRequest, timeout: Duration) -> BeamOutcome {
    let cluster = &connection.cluster;
    match request {
        BeamRequest::Sample => outcome(Ok(cluster.sample(timeout).await)),
        BeamRequest::Top(options) => outcome(cluster.top(&options, timeout).await),
        BeamRequest::Tree(options) => outcome(cluster.tree(&options, timeout).await),
        BeamRequest::Inspect(target) => outcome(cluster.inspect(&target, timeout).await),
        BeamRequest::State(target) => outcome(cluster.state(&target, timeout).await.map(|mut data| {
            let terms = data.state.iter_mut().chain(&mut data.messages).chain(&mut data.dictionary);
            terms.for_each(|term| connection.redact(term));
            data
        })),
        BeamRequest::Kill { target, reason } => outcome(cluster.kill(&target, reason.as_deref(), timeout).await),
        BeamRequest::Restart { target, child } => outcome(cluster.restart(&target, child.as_deref(), timeout).await),
        BeamRequest::Suspend(target) => outcome(cluster.suspend(&target, timeout).await),
        BeamRequest::Resume(target) => outcome(cluster.resume(&target, timeout).await),
        BeamRequest::Send { target, message } => outcome(cluster.send(&target, &message, timeout).await),
        BeamRequest::Call { node, function, arguments } => {
            let mut returned = cluster.call(node.as_deref(), &function, &arguments, timeout).await;
            if let Ok(beam::Returned { result: text, .. }) | Err(beam::Error::Refused(text)) = &mut returned {
                connection.redact(text);
            }
            outcome(returned)
        }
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
