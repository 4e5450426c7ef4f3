//! Decides when an app sleeps, and how many replicas its load needs.
//!
//! The user's count stays as it is, and is the minimum while the app is awake. So applying a file again undoes no scaling, and
//! a stopped app never wakes. A new leader restarts the timers: it may wait longer, but never acts early.

use std::cmp::Ordering;

use base::{Millis, Mono};
use minicbor::{Decode, Encode};

use super::{AppRecord, AppSpec, TrafficLimits};

/// The load must need more replicas for this long, or fewer for that long.
const GROW_AFTER: Millis = Millis(6_000);
const SHRINK_AFTER: Millis = Millis(60_000);
/// Clients wait this long for an app that may have to boot first.
pub const WAKE_PATIENCE: Millis = Millis(60_000);

const TARGET_REQUESTS_DEFAULT: u32 = 20;
const TARGET_CPU_DEFAULT: u32 = 80;
const TARGET_LAG_DEFAULT: u32 = 1_000;

/// The user's settings. A target is the load for one replica; 0 switches that signal off.
#[derive(Clone, PartialEq, Eq, Debug, Default, Encode, Decode)]
pub struct Scaling {
    #[n(0)]
    pub sleep_after_ms: Option<u64>,
    #[n(1)]
    pub replicas_max: Option<u32>,
    #[n(2)]
    pub target_requests: Option<u32>,
    /// In percent of the CPU time that a replica can use.
    #[n(3)]
    pub target_cpu: Option<u32>,
    #[n(4)]
    pub target_lag: Option<u32>,
    /// The consumer group or share group with which it reads `topics`.
    #[n(5)]
    pub group: Option<String>,
    #[n(6)]
    pub topics: Vec<String>,
}

/// A decision. With a count of 0, the app sleeps.
#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
pub struct Scaled {
    #[n(0)]
    pub count: u32,
    #[n(1)]
    pub reason: String,
}

impl AppSpec {
    #[must_use]
    pub fn sleep_after(&self) -> Option<Millis> {
        self.scaling.as_ref()?.sleep_after_ms.map(Millis)
    }

    #[must_use]
    pub fn replicas_max(&self) -> Option<u32> {
        self.scaling.as_ref()?.replicas_max
    }
}

impl AppRecord {
    /// Whether it sleeps or scales by itself.
    #[must_use]
    pub fn is_elastic(&self) -> bool {
        self.count > 0 && self.spec().scaling.is_some()
    }

    #[must_use]
    pub fn is_asleep(&self) -> bool {
        self.count > 0 && self.scaled.as_ref().is_some_and(|scaled| scaled.count == 0)
    }

    /// The number of replicas that it should have now.
    #[must_use]
    pub fn wanted(&self) -> u32 {
        match &self.scaled {
            _ if self.count == 0 || self.is_asleep() => 0,
            Some(scaled) => self.within_bounds(scaled.count.into()),
            None => self.count,
        }
    }

    fn within_bounds(&self, count: u64) -> u32 {
        (count.min(self.spec().replicas_max().unwrap_or(0).into()) as u32).max(self.count)
    }

    /// Its own limits, with enough patience for a boot if it can sleep.
    #[must_use]
    pub fn traffic_limits(&self) -> TrafficLimits {
        let own = self.spec().limits();
        let for_waking = self.spec().sleep_after().filter(|_| self.count > 0).map(|_| WAKE_PATIENCE.0);
        TrafficLimits { replica_wait_ms: own.replica_wait_ms.or(for_waking), ..own }
    }
}

/// The load of an app in the whole cluster at one time.
#[derive(Clone, Copy, Debug, Default)]
pub struct Load {
    /// Requests and connections that run or wait.
    pub requests: u64,
    /// The sum over the replicas that have finished starting.
    pub cpu_percent: u64,
    pub lag: u64,
    /// More replicas than this would get no partition.
    pub consumers_max: u64,
    /// A client came or a record was consumed since the last measurement.
    pub was_used: bool,
    /// A node or partition did not answer, so the real load may be higher.
    pub is_partial: bool,
    pub has_ready_replica: bool,
}

/// The leader's memory of one app.
#[derive(Debug, Default)]
pub struct Autoscaler {
    idle_since: Option<Mono>,
    trend: Option<Trend>,
}

/// Every measurement since that time has asked for more replicas than `from`, or every one for fewer.
#[derive(Debug)]
struct Trend {
    since: Mono,
    from: u32,
    /// The smallest change that one of them asked for.
    demand: Scaled,
}

impl Autoscaler {
    /// Takes a measurement of an app that is awake. A decision is repeated until it has taken effect.
    pub fn decide(&mut self, app: &AppRecord, load: Load, now: Mono) -> Option<Scaled> {
        let scaling = app.spec().scaling.as_ref()?;
        let is_stable = app.stable == Some(app.target);
        let may_shrink = (is_stable || app.failed.is_some()) && !load.is_partial;
        let is_idle =
            is_stable && may_shrink && load.has_ready_replica && load.requests == 0 && load.lag == 0 && !load.was_used;
        self.idle_since = is_idle.then(|| self.idle_since.unwrap_or(now));
        if let Some((since, after)) = self.idle_since.zip(app.spec().sleep_after())
            && now.since(since) >= after
        {
            return Some(Scaled { count: 0, reason: format!("it was idle for {after}") });
        }

        let earlier = self.trend.take();
        let from = app.wanted();
        let demand = demand(app, scaling, load);
        let direction = demand.count.cmp(&from);
        let window = match direction {
            Ordering::Greater => GROW_AFTER,
            Ordering::Less if may_shrink => SHRINK_AFTER,
            _ => return None,
        };
        let trend =
            self.trend.insert(match earlier.filter(|it| it.from == from && it.demand.count.cmp(&from) == direction) {
                Some(trend) if trend.demand.count.abs_diff(from) < demand.count.abs_diff(from) => trend,
                Some(trend) => Trend { demand, ..trend },
                None => Trend { since: now, from, demand },
            });
        (now.since(trend.since) >= window).then(|| trend.demand.clone())
    }
}

/// The largest count that any signal asks for.
fn demand(app: &AppRecord, scaling: &Scaling, load: Load) -> Scaled {
    let signals = [
        (load.cpu_percent, "% of CPU", scaling.target_cpu.unwrap_or(TARGET_CPU_DEFAULT), u64::MAX),
        (load.lag, "unread records", scaling.target_lag.unwrap_or(TARGET_LAG_DEFAULT), load.consumers_max),
        (load.requests, "running requests", scaling.target_requests.unwrap_or(TARGET_REQUESTS_DEFAULT), u64::MAX),
    ];
    let demands = signals.into_iter().filter(|(_, _, target, _)| *target > 0).map(|(amount, unit, target, most)| {
        (amount.div_ceil(target.into()).min(most), format!("it had {amount} {unit}, and a replica takes {target}"))
    });
    let (count, reason) = demands.max_by_key(|(count, _)| *count).unwrap_or_default();
    Scaled { count: app.within_bounds(count), reason }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::app::Revision;

    const IDLE: Load = Load {
        requests: 0,
        cpu_percent: 0,
        lag: 0,
        consumers_max: 3,
        was_used: false,
        is_partial: false,
        has_ready_replica: true,
    };

    fn app() -> AppRecord {
        let vm = crate::VmSpec { cpus: 1, memory_mib: 128, image: "minimal".into(), node: None, options: None };
        let scaling = Scaling { sleep_after_ms: Some(100_000), replicas_max: Some(5), ..Scaling::default() };
        let spec = AppSpec { scaling: Some(Box::new(scaling)), ..AppSpec::new(vm) };
        let revision = Revision { spec, created: base::Wall(0), succeeded: true, failure: None };
        AppRecord { count: 1, target: 1, stable: Some(1), revisions: [(1, revision)].into(), ..AppRecord::default() }
    }

    /// The second and the count of each decision.
    fn decisions(mut app: AppRecord, load_at: impl Fn(u64) -> Load) -> Vec<(u64, u32)> {
        let mut scaler = Autoscaler::default();
        let mut decisions = Vec::new();
        for second in (0..300).step_by(2) {
            if !app.is_asleep()
                && let Some(scaled) = scaler.decide(&app, load_at(second), Mono(0).plus(Millis(second * 1_000)))
            {
                app.scaled = Some(scaled);
                decisions.push((second, app.wanted()));
            }
        }
        decisions
    }

    #[test]
    fn the_largest_signal_decides_within_its_bounds() {
        for (load, count) in [
            (Load { requests: 21, cpu_percent: 250, ..IDLE }, 4),
            (Load { requests: u64::MAX, ..IDLE }, 5),
            (Load { lag: 1_000_000, ..IDLE }, 3),
            (Load { requests: 40, is_partial: true, ..IDLE }, 2),
        ] {
            assert_eq!(decisions(app(), |_| load), [(6, count)]);
        }
    }

    #[test]
    fn it_grows_soon_shrinks_late_and_ignores_spikes() {
        let load_at = |second| Load {
            requests: match second {
                0 | 12 => 100,
                10..30 => 60,
                _ => 0,
            },
            ..IDLE
        };
        assert_eq!(decisions(app(), load_at), [(16, 3), (90, 1), (130, 0)]);
    }

    #[test]
    fn only_an_app_that_is_known_to_be_idle_sleeps() {
        for doubt in [
            Load { is_partial: true, ..IDLE },
            Load { was_used: true, ..IDLE },
            Load { lag: 1, ..IDLE },
            Load { has_ready_replica: false, ..IDLE },
        ] {
            assert_eq!(decisions(app(), |second| if second == 50 { doubt } else { IDLE }), [(152, 0)]);
        }
        assert_eq!(decisions(AppRecord { stable: None, ..app() }, |_| IDLE), []);
    }
}
