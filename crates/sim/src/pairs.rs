//! Counts which features have run together. A workload counts only if its checkers had something to judge, and a fault or an
//! operator's action only if it took place.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use itertools::Itertools;

use crate::stats::Stats;
use crate::workloads::{Workload, Workloads};

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
enum Feature {
    Workload(Workload),
    /// A fault or an operator's action.
    Fault(&'static str),
}

impl fmt::Display for Feature {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Feature::Workload(workload) => workload.fmt(f),
            Feature::Fault(name) => f.pad(name),
        }
    }
}

/// The number of runs in which a feature met a workload.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Pairs(BTreeMap<(Feature, Workload), u64>);

impl Pairs {
    /// The pairs of one run. `incidents` are those of its background work.
    #[must_use]
    pub fn of_run(workloads: &Workloads, stats: &Stats, incidents: BTreeSet<&'static str>) -> Pairs {
        let judged = Vec::from_iter(workloads.iter().filter(|workload| workload.was_judged(stats)));
        let faults = stats.faults.keys().copied().chain(incidents).map(Feature::Fault);
        let features = judged.iter().copied().map(Feature::Workload).chain(faults);
        Pairs(features.cartesian_product(judged.iter().copied()).map(|pair| (pair, 1)).collect())
    }

    pub fn add(&mut self, other: &Pairs) {
        for (pair, runs) in &other.0 {
            *self.0.entry(*pair).or_default() += runs;
        }
    }

    /// The runs in which both workloads were judged.
    #[must_use]
    pub fn runs_of(&self, one: Workload, other: Workload) -> u64 {
        self.runs(Feature::Workload(one), other)
    }

    fn runs(&self, feature: Feature, workload: Workload) -> u64 {
        self.0.get(&(feature, workload)).copied().unwrap_or(0)
    }

    /// All workloads and faults, and the rarer incidents that have happened.
    fn rows(&self) -> BTreeSet<Feature> {
        let faults = crate::Fault::ALL.into_iter().map(|(_, name)| Feature::Fault(name));
        Workload::all().map(Feature::Workload).chain(faults).chain(self.0.keys().map(|(feature, _)| *feature)).collect()
    }
}

/// A table with a row for each feature, and a numbered column for each workload.
impl fmt::Display for Pairs {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let numbers = (1..=Workload::all().count()).map(|number| format!("{number:4}")).join("");
        writeln!(f, "{:36}{numbers}", "runs together")?;
        for (number, feature) in (1..).zip(self.rows()) {
            match feature {
                Feature::Workload(_) => write!(f, "{number:2} {feature:33}")?,
                Feature::Fault(_) => write!(f, "   {feature:33}")?,
            }
            for workload in Workload::all() {
                match self.runs(feature, workload) {
                    0 => write!(f, "   .")?,
                    runs => write!(f, "{:4}", runs.min(999))?,
                }
            }
            writeln!(f)?;
        }
        let pairs = Vec::from_iter(Vec::from_iter(Workload::all()).into_iter().array_combinations());
        let met = pairs.iter().filter(|[one, other]| self.runs_of(*one, *other) > 0).count();
        write!(f, "{met} of {} pairs of workloads have run together", pairs.len())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_idle_workload_meets_nothing() {
        let stats = Stats {
            background: [("queues drained", 1), ("apps settled", 1)].into(),
            faults: [("kill", 3)].into(),
            ..Stats::default()
        };
        let run = Pairs::of_run(
            &[Workload::Queue, Workload::Apps, Workload::Tiers].into_iter().collect(),
            &stats,
            BTreeSet::new(),
        );
        let mut pairs = run.clone();
        pairs.add(&run);
        assert_eq!(pairs.runs_of(Workload::Queue, Workload::Apps), 2);
        assert_eq!(pairs.runs_of(Workload::Queue, Workload::Tiers), 0);
        assert_eq!(pairs.runs(Feature::Fault("kill"), Workload::Apps), 2);
        assert!(pairs.to_string().lines().last().is_some_and(|line| line.starts_with("1 of ")), "{pairs}");
    }
}
