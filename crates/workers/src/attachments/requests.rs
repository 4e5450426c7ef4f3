//! Answers the requests of operations to the holder of an attachment.

use std::collections::{BTreeMap, VecDeque};
use std::io;
use std::sync::Arc;
use std::time::Duration;

use base::simulation::{Plant, planted};
use base::{ErrorCode, Millis, NodeId};
use futures::{FutureExt, StreamExt};
use metadata::limits::BEAM_OUTCOMES_KEPT;
use parking_lot::Mutex;
use ports::{AskHolder, BeamOutcome, BeamRequest, HostCall, ProbeCluster, TraceOnHolder};
use serde::de::DeserializeOwned;
use tokio::io::{AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::sync::OnceCell;

use super::{Attachments, Holding};
use crate::context::race;
use crate::services::{read_frame, write_answer};
use crate::{Failure, Result, Services, Stream};

type SharedOutcome = Arc<OnceCell<BeamOutcome>>;

/// The latest requests with a key. A client repeats a call whose connection broke, and must not send or kill twice.
#[derive(Default)]
pub(super) struct Outcomes(Mutex<VecDeque<([u8; 16], SharedOutcome)>>);

impl Outcomes {
    fn of(&self, key: [u8; 16]) -> SharedOutcome {
        let mut kept = self.0.lock();
        if let Some((_, outcome)) = kept.iter().find(|(known, _)| *known == key) {
            return outcome.clone();
        }
        let outcome = SharedOutcome::default();
        kept.push_front((key, outcome.clone()));
        kept.truncate(BEAM_OUTCOMES_KEPT);
        outcome
    }
}

/// A request that this node may carry out.
struct Accepted<T> {
    holding: Arc<Holding>,
    request: T,
    time_left: Duration,
}

impl Attachments {
    pub(super) fn serve_requests(self: &Arc<Self>, services: &Services) {
        services.answer_with(self, Attachments::answer);
        services.answer_with(self, Attachments::probe);
        services.serve_with(self, TraceOnHolder::SERVICE, Attachments::trace);
    }

    async fn probe(self: Arc<Self>, probe: ProbeCluster) -> Result<BeamOutcome> {
        let cluster = self.connect(&probe.cluster, &probe.settings, &BTreeMap::new())?;
        Ok(cluster.request(BeamRequest::Sample, Duration::from_millis(probe.timeout_ms)).await)
    }

    async fn answer(self: Arc<Self>, ask: AskHolder) -> Result<BeamOutcome> {
        let Accepted { holding, request, time_left } = self.accept(&ask).await?;
        let shared = ask.once.map(|key| holding.outcomes.of(key)).unwrap_or_default();
        let kept = shared.get_or_try_init(|| async {
            match holding.cluster.request(request, time_left).await {
                // Nothing was done, so a repeat may try again.
                Err(refused @ (ErrorCode::Busy | ErrorCode::NotFound | ErrorCode::InvalidArgument, _)) => Err(refused),
                outcome => Ok(outcome),
            }
        });
        Ok(kept.await.and_then(Clone::clone))
    }

    async fn accept<T: DeserializeOwned>(&self, ask: &AskHolder) -> Result<Accepted<T>> {
        let deadline = self.context.deadline(Millis(ask.timeout_ms));
        let request = serde_json::from_str(&ask.request).map_err(|_| {
            Failure::new(ErrorCode::UnsupportedVersion, "the holder does not know this request; upgrade it")
        })?;
        // The caller's node may have learned of the assignment before this one.
        let assignment_known = self.context.until(|metadata| metadata.applied >= ask.epoch);
        self.context.timeout(Millis(ask.timeout_ms), assignment_known).await;
        if ask.fenced && !planted(Plant::HolderNotFenced) {
            self.latest().await?;
        }
        let holding = self.holding(&ask.cluster, ask.epoch)?;
        let time_left = Duration::from_millis(deadline.since(self.context.now().mono).0);
        Ok(Accepted { holding, request, time_left })
    }

    /// Traces for as long as the caller's node listens.
    async fn trace(self: Arc<Self>, from: NodeId, stream: Stream) -> io::Result<()> {
        let (mut reader, mut writer) = tokio::io::split(stream);
        let request = read_frame(&mut reader).await?;
        let hung_up = reader.read_u8().map(|_| ());
        let unreachable = self.context.wait_for(|| (!self.context.is_up(from)).then_some(()));
        race(self.forward_trace(&request, &mut writer), race(hung_up, unreachable).map(Ok)).await
    }

    async fn forward_trace(&self, request: &[u8], writer: &mut (impl AsyncWrite + Unpin)) -> io::Result<()> {
        let accept = async {
            let TraceOnHolder(ask) = ports::decode_message(request)?;
            self.accept(&ask).await
        };
        match accept.await {
            Ok(Accepted { holding, request, time_left }) => {
                let mut outcomes = holding.cluster.trace(request, time_left);
                while let Some(outcome) = outcomes.next().await {
                    write_answer(writer, Ok(outcome)).await?;
                }
            }
            Err(failure) => write_answer::<BeamOutcome>(writer, Err(failure)).await?,
        }
        writer.shutdown().await
    }
}
