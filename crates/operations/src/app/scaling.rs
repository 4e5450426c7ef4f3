//! The settings with which an app sleeps and scales.

use compute::app::AppSpec;
use compute::app::scaling::Scaling;
use rpc::OpError;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::declaration::exact_time;
use crate::vm::program::duration;

#[derive(Serialize, Deserialize, JsonSchema)]
pub(super) struct ScalingSettings {
    /// Remove its VMs when it has been idle for this long, such as `5m`. A request, a connection or a record wakes it.
    sleep_after: Option<String>,
    /// Add replicas up to this number while its load needs them. `replicas` is the minimum.
    #[schemars(range(min = 1, max = 100))]
    max_replicas: Option<u32>,
    /// The running requests and open connections for one replica; by default 20. With 0 they add no replicas.
    #[schemars(range(max = 1_000_000))]
    target_requests: Option<u32>,
    /// The percentage of its CPUs that one replica should use; by default 80. With 0 it adds no replicas.
    #[schemars(range(max = 99))]
    target_cpu: Option<u32>,
    /// The unread records for one replica; by default 1000. With 0 they add no replicas.
    #[schemars(range(max = 1_000_000_000))]
    target_lag: Option<u32>,
    /// Its consumer group or share group, whose unread records wake and scale it.
    #[schemars(length(min = 1, max = 255))]
    consumer_group: Option<String>,
    /// The topics that it reads with that group.
    #[schemars(length(max = 32), inner(length(min = 1, max = 249)))]
    consumer_topic: Option<Vec<String>>,
}

fn current(spec: &AppSpec) -> Scaling {
    spec.scaling.as_deref().cloned().unwrap_or_default()
}

/// An app without these settings needs no cluster version 5.
fn store(spec: &mut AppSpec, scaling: Scaling) {
    spec.scaling = (scaling != Scaling::default()).then(|| Box::new(scaling));
}

impl ScalingSettings {
    pub fn of(spec: &AppSpec) -> ScalingSettings {
        let Scaling { sleep_after_ms, replicas_max, target_requests, target_cpu, target_lag, group, topics } =
            current(spec);
        ScalingSettings {
            sleep_after: sleep_after_ms.map(exact_time),
            max_replicas: replicas_max,
            target_requests,
            target_cpu,
            target_lag,
            consumer_topic: group.as_ref().map(|_| topics),
            consumer_group: group,
        }
    }

    pub fn apply(self, spec: &mut AppSpec) -> Result<(), OpError> {
        let old = current(spec);
        let scaling = Scaling {
            sleep_after_ms: duration("sleep_after", self.sleep_after.as_deref(), 1_000)?.or(old.sleep_after_ms),
            replicas_max: self.max_replicas.or(old.replicas_max),
            target_requests: self.target_requests.or(old.target_requests),
            target_cpu: self.target_cpu.or(old.target_cpu),
            target_lag: self.target_lag.or(old.target_lag),
            group: self.consumer_group.or(old.group),
            topics: self.consumer_topic.unwrap_or(old.topics),
        };
        check(&scaling)?;
        store(spec, scaling);
        Ok(())
    }
}

fn check(scaling: &Scaling) -> Result<(), OpError> {
    let has_target = scaling.target_requests.or(scaling.target_cpu).or(scaling.target_lag).is_some();
    let has_group = scaling.group.is_some();
    let scales = scaling.replicas_max.is_some();
    let needs = [
        (has_target && !scales, "max_replicas", "is required with a target"),
        (
            !has_group && (scaling.target_lag.is_some() || !scaling.topics.is_empty()),
            "consumer_group",
            "is required with `--consumer-topic` and `--target-lag`",
        ),
        (has_group && scaling.topics.is_empty(), "consumer_topic", "is required with `--consumer-group`"),
        (
            has_group && !scales && scaling.sleep_after_ms.is_none(),
            "consumer_group",
            "has no effect without `--sleep-after` or `--max-replicas`",
        ),
    ];
    needs
        .into_iter()
        .find(|(is_unmet, ..)| *is_unmet)
        .map_or(Ok(()), |(_, field, problem)| Err(OpError::field(field, problem)))
}

/// Returns whether `setting` is one of these. What depends on it goes with it.
pub(super) fn unset(spec: &mut AppSpec, setting: &str) -> bool {
    let old = current(spec);
    let scaling = match setting {
        "sleep-after" => Scaling { sleep_after_ms: None, ..old },
        "max-replicas" => {
            Scaling { replicas_max: None, target_requests: None, target_cpu: None, target_lag: None, ..old }
        }
        "target-requests" => Scaling { target_requests: None, ..old },
        "target-cpu" => Scaling { target_cpu: None, ..old },
        "target-lag" => Scaling { target_lag: None, ..old },
        "consumer-group" | "consumer-topic" => Scaling { group: None, topics: Vec::new(), target_lag: None, ..old },
        _ => return false,
    };
    store(spec, scaling);
    true
}
