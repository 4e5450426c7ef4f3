//! Takes the samples of one attachment, and stores them with their events.
//!
//! Storing runs beside sampling, so that the history has no gap while muster elects a leader.

use std::sync::Arc;
use std::time::Duration;

use base::limits::REQUEST_DEADLINE_DEFAULT;
use base::{ErrorCode, Millis, Wall};
use beam::{Sample, Tracker};
use futures::future::join;
use metadata::limits::{SAMPLE_TIMEOUT, SAMPLES_WAITING_MAX};
use metadata::{BeamChange, samples_topic};
use stream::Record;
use tokio::sync::mpsc;

use super::connection::node_names;
use super::{Attachments, Holding, LatestSample, REQUEST_WITHIN, RETRY, events};
use crate::{Failure, Result};

/// The part of one sample that is stored.
struct Findings {
    /// Set only if something has changed.
    report: Option<BeamChange>,
    record: Record,
}

impl Attachments {
    /// Runs until it is dropped.
    pub(super) async fn sample(&self, holding: &Holding) {
        let (findings_tx, findings_rx) = mpsc::channel(SAMPLES_WAITING_MAX);
        join(self.take_samples(holding, findings_tx), self.store_all(holding, findings_rx)).await;
    }

    async fn take_samples(&self, holding: &Holding, findings: mpsc::Sender<Findings>) {
        let Some(attachment) = self.context.metadata().attachments.get(&holding.name).cloned() else { return };
        // After a restart, a request may have set up the connection from an older state.
        holding.cluster.remember(node_names(&attachment.nodes));
        let last = self.last_stored(holding, attachment.attached).await.unwrap_or_default();
        holding.cluster.continue_after(&last);
        let mut tracker = Tracker::after(&last);
        let mut sequence = attachment.reported;
        let mut known_nodes = attachment.nodes;
        let interval_ms = attachment.settings.interval_ms.max(1);
        let mut due = self.context.now().mono;
        loop {
            self.context.clock.sleep_until(due).await;
            // Ticks that were missed are skipped.
            let missed = self.context.elapsed(due).0 / interval_ms;
            due = due.plus(Millis((missed + 1) * interval_ms));

            let time = self.context.now().wall;
            let sample = Arc::new(holding.cluster.sample(Duration::from_millis(SAMPLE_TIMEOUT.0)).await);
            *holding.latest.lock() = Some(LatestSample { cluster: holding.name.clone(), time, sample: sample.clone() });
            // The tracker does not see a sample that is dropped, so lasting changes are reported later.
            let Ok(slot) = findings.try_reserve() else { continue };
            let nodes = ports::known_nodes(&sample);
            let events = events::to_publish(tracker.observe(&sample), self.context.metadata().cluster_version);
            sequence += 1;
            let mut report = None;
            if nodes != known_nodes || !events.is_empty() {
                known_nodes.clone_from(&nodes);
                report = Some(BeamChange::Report { epoch: holding.epoch, sequence, nodes, events });
            }
            slot.send(Findings { report, record: records::sample_record(&holding.name, time, &sample) });
        }
    }

    /// The previous holder's last sample. Without it, every node is reported as found again.
    async fn last_stored(&self, holding: &Holding, attached: Wall) -> Option<Sample> {
        let group = self.context.only_partition(&samples_topic(&holding.name)).ok()?;
        let deadline = self.context.deadline(REQUEST_DEADLINE_DEFAULT);
        let read = || async {
            let last = records::sample_at(&*self.context.core, group, Wall(i64::MAX), deadline).await;
            last.map_err(|error| Failure::new(error.code, error.message))
        };
        let retry = RETRY.for_at_most(REQUEST_DEADLINE_DEFAULT);
        let (time, sample) = retry.run(&self.context, |_| true, read).await.ok()??;
        (time >= attached).then_some(sample)
    }

    /// The events come first, because the next holder takes those of the last stored sample for published.
    async fn store_all(&self, holding: &Holding, mut queue: mpsc::Receiver<Findings>) {
        while let Some(Findings { report, record }) = queue.recv().await {
            let mut warned = false;
            let mut should_retry = |failure: &Failure| {
                if !warned {
                    warned = true;
                    tracing::warn!(cluster = holding.name, error = failure.message, "cannot store a sample");
                }
                !matches!(failure.code, ErrorCode::TooLarge | ErrorCode::InvalidArgument)
            };
            if let Some(report) = report {
                let commit = || self.commit(&holding.name, report.clone());
                if RETRY.run(&self.context, &mut should_retry, commit).await.is_err() {
                    continue;
                }
            }
            drop(RETRY.run(&self.context, should_retry, || self.store_sample(holding, &record)).await);
        }
    }

    async fn store_sample(&self, holding: &Holding, record: &Record) -> Result<()> {
        // This node may have been cut off and replaced.
        self.own_attachment(&*self.latest().await?, &holding.name, holding.epoch)?;
        let batch = stream::encode_batch(std::slice::from_ref(record), None)?;
        let group = self.context.only_partition(&samples_topic(&holding.name))?;
        self.context.produce(REQUEST_WITHIN, group, batch).await
    }
}
