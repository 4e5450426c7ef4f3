//! Measures this node's use of its host for callers, and writes it to `muster.history`.

mod trend;

use std::collections::VecDeque;
use std::future::pending;
use std::sync::Arc;

use base::{ClusterVersion, Millis};
use metadata::{Command, HISTORY_TOPIC};
use parking_lot::Mutex;
use ports::{GetLoad, Load, Reading};
use stream::record::Record;

use self::trend::DiskTrend;
use crate::limits::HISTORY_VMS_MAX;
use crate::ports::Gauges;
use crate::{Context, Result, Services};

/// Rates over shorter times would be noise.
const RATE_WINDOW_MS: u64 = 2_000;
/// A sample is taken this long after a multiple of the interval, so that it cannot fall into the step before.
const SAMPLE_DELAY_MS: u64 = 20;
const WRITE_WITHIN: Millis = Millis(10_000);

pub(crate) struct Usage {
    context: Context,
    gauges: Arc<dyn Gauges>,
    /// The last two readings that are a window apart, oldest first.
    recent: Mutex<VecDeque<Reading>>,
    trend: Mutex<DiskTrend>,
}

impl Usage {
    pub fn serve(services: &Services, gauges: Arc<dyn Gauges>) -> Arc<Usage> {
        let usage = Arc::new(Usage {
            context: services.context.clone(),
            gauges,
            recent: Mutex::default(),
            trend: Mutex::default(),
        });
        services.answer_with(&usage, |usage, GetLoad| async move { usage.measure().await });
        usage
    }

    async fn measure(&self) -> Result<Load> {
        let now = Reading { incarnation: self.context.node.incarnation().0, ..self.gauges.read().await? };
        let mut recent = self.recent.lock();
        let is_old = |earlier: &Reading| earlier.uptime_ms + RATE_WINDOW_MS <= now.uptime_ms;
        let before = recent.iter().rfind(|earlier| is_old(earlier)).cloned();
        if recent.back().is_none_or(is_old) {
            *recent = before.iter().chain([&now]).cloned().collect();
        }
        let disk_full_in_ms = self.trend.lock().observe(now.uptime_ms, now.disk_free_bytes);
        Ok(Load { now, before, disk_full_in_ms })
    }

    /// All nodes sample at the same multiples of the interval. A sample that cannot be written is dropped: the totals
    /// in the next one still count its traffic.
    pub async fn run(self: Arc<Self>) {
        let Some(interval) = self.gauges.history_interval() else { return pending().await };
        self.context.sleep(interval).await;
        loop {
            let passed = self.context.now().wall.0.unsigned_abs() % interval.0;
            self.context.sleep(Millis(interval.0 - passed + SAMPLE_DELAY_MS)).await;
            if self.context.metadata().cluster_version >= ClusterVersion::V4
                && let Err(failure) = self.write_sample().await
            {
                tracing::debug!(reason = failure.message, "cannot write to the history");
            }
        }
    }

    async fn write_sample(&self) -> Result<()> {
        if !self.context.metadata().topics.contains_key(HISTORY_TOPIC) {
            self.context.commit(WRITE_WITHIN, Command::CreateHistoryTopic).await?;
        }
        let Some(group) = self.context.metadata().history_topic().map(|topic| topic.partitions[0]) else {
            return Ok(());
        };
        let mut reading = self.measure().await?.now;
        reading.vms = reading.vms.into_iter().take(HISTORY_VMS_MAX).collect();
        let record = Record {
            key: Some(self.context.me().to_string().into()),
            value: Some(serde_json::to_vec(&reading).expect("it consists of numbers").into()),
            headers: Vec::new(),
            timestamp: self.context.now().wall.0,
        };
        self.context.produce(WRITE_WITHIN, group, stream::encode_batch(&[record], None)?).await
    }
}
