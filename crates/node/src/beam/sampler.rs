//! Takes the samples of one attachment, and stores them with their events.
//!
//! Storing runs beside sampling, so that the history has no gap while muster elects a leader.

use std::sync::Arc;
use std::time::Duration;

use base::{ErrorCode, GroupId, Wall};
use beam::{Sample, Tracker};
use engine::{Acks, Produce, Request, RequestError, Target};
use metadata::limits::{SAMPLE_TIMEOUT, SAMPLES_WAITING_MAX};
use metadata::{BeamChange, samples_topic};
use runtime::Clock;
use stream::Record;
use tokio::sync::mpsc;
use tokio::time::MissedTickBehavior;

use super::{Held, Holder, REQUEST_WITHIN, RETRY_PAUSE, events, lock, refusal};

/// What one sample leaves to be stored.
struct Findings {
    /// Only if something has changed.
    report: Option<BeamChange>,
    record: Record,
}

/// Runs until it is dropped.
pub(super) async fn run(holder: &Holder, held: &Held) {
    let (waiting, queue) = mpsc::channel(SAMPLES_WAITING_MAX);
    tokio::join!(take_samples(holder, held, waiting), store_all(holder, held, queue));
}

async fn take_samples(holder: &Holder, held: &Held, waiting: mpsc::Sender<Findings>) {
    let Some(attachment) = holder.handle.metadata().attachments.get(&held.name).cloned() else { return };
    // After a restart, a request may have set up the connection from an older state.
    held.connection.remember(&attachment.nodes);
    let last = last_stored(holder, held, attachment.attached).await.unwrap_or_default();
    held.connection.cluster.continue_after(&last);
    let mut tracker = Tracker::after(&last);
    let (epoch, mut sequence, mut known) = (held.epoch, attachment.reported, attachment.nodes);
    let mut ticks = tokio::time::interval(Duration::from_millis(attachment.settings.interval_ms));
    ticks.set_missed_tick_behavior(MissedTickBehavior::Skip);
    loop {
        ticks.tick().await;
        let time = Clock.now().wall;
        let sample = Arc::new(held.connection.cluster.sample(Duration::from_millis(SAMPLE_TIMEOUT.0)).await);
        *lock(&held.latest) = Some((time, sample.clone()));
        // The tracker does not see a sample that is dropped, so lasting changes are reported later.
        let Ok(slot) = waiting.try_reserve() else { continue };
        let nodes = operations::known_nodes(&sample);
        let events = events::to_publish(tracker.observe(&sample), holder.handle.metadata().cluster_version);
        let changed = std::mem::replace(&mut known, nodes.clone()) != nodes || !events.is_empty();
        sequence += 1;
        let report = changed.then_some(BeamChange::Report { epoch, sequence, nodes, events });
        slot.send(Findings { report, record: operations::sample_record(&held.name, time, &sample) });
    }
}

/// Where the previous holder left off. Without it, every node is reported as found again.
async fn last_stored(holder: &Holder, held: &Held, attached: Wall) -> Option<Sample> {
    let deadline = Clock.now().mono.plus(base::limits::REQUEST_DEADLINE_DEFAULT);
    loop {
        match operations::sample_at(&holder.handle, partition(holder, held).ok()?, Wall(i64::MAX), deadline).await {
            Ok(last) => return last.filter(|(time, _)| *time >= attached).map(|(_, sample)| sample),
            Err(_) if Clock.now().mono < deadline => tokio::time::sleep(RETRY_PAUSE).await,
            Err(_) => return None,
        }
    }
}

async fn store_all(holder: &Holder, held: &Held, mut queue: mpsc::Receiver<Findings>) {
    while let Some(mut findings) = queue.recv().await {
        let mut warned = false;
        while let Err(error) = store(holder, held, &mut findings).await {
            if !std::mem::replace(&mut warned, true) {
                tracing::warn!(cluster = held.name, error = error.message, "cannot store a sample");
            }
            if matches!(error.code, ErrorCode::TooLarge | ErrorCode::InvalidArgument) {
                break;
            }
            tokio::time::sleep(RETRY_PAUSE).await;
        }
    }
}

/// Events come first: the next holder takes those of the last stored sample for published.
async fn store(holder: &Holder, held: &Held, findings: &mut Findings) -> Result<(), RequestError> {
    match findings.report.clone() {
        Some(report) => holder.commit(&held.name, report).await?,
        // This node may have been cut off and replaced.
        None => holder.assigned(&*holder.latest().await?, &held.name, held.epoch).map(drop)?,
    }
    findings.report = None;
    let batch = stream::encode_batch(std::slice::from_ref(&findings.record), None);
    let batches = vec![batch.map_err(|error| refusal(ErrorCode::TooLarge, error.to_string()))?];
    let group = partition(holder, held)?;
    let produce = Request::Produce(Produce { group, acks: Acks::All, batches });
    holder.handle.request_within(REQUEST_WITHIN, Target::Leader(group), produce).await.map(drop)
}

fn partition(holder: &Holder, held: &Held) -> Result<GroupId, RequestError> {
    let topic = samples_topic(&held.name);
    crate::console::partition(&holder.handle, &topic)
        .ok_or_else(|| refusal(ErrorCode::NotFound, format!("there is no topic {topic}")))
}
