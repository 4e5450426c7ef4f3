//! Plans the next steps that bring an app's replicas to its target revision and count.
//!
//! Updates, rollbacks, scaling and draining a node are one rule: add *current* replicas until there are enough, and retire an
//! *outdated* one whenever the others suffice without it. The plan depends only on replicated state and on the leader's timers.
//! A new leader restarts those, so it may wait longer but never acts early.

use std::collections::BTreeMap;

use base::simulation::{Plant, planted};
use base::{Millis, Mono, VmId};
use minicbor::{Decode, Encode};

use super::{AppRecord, Replica, RolloutFailure};
use crate::{Restart, VmDesired, VmPhase, VmRecord};

/// How long all replicas of a revision must stay ready before it can no longer be rolled back automatically.
const STABLE_AFTER: Millis = Millis(3_000);
/// A roll-out fails when one of its replicas has ended this often in a row.
const CRASHES_MAX: u32 = 3;
/// How long a failed replica stays before another one is tried.
const REPLACE_AFTER: Millis = Millis(30_000);

#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
pub enum Step {
    /// Creates a replica of the target revision.
    #[n(0)]
    Add,
    #[n(1)]
    Retire(#[n(0)] VmId),
    /// Stops a retired replica without waiting any longer for its connections.
    #[n(2)]
    Stop(#[n(0)] VmId),
    #[n(3)]
    Remove(#[n(0)] VmId),
    /// The target revision becomes the stable one.
    #[n(4)]
    Complete,
    /// The stable revision, if there is one, becomes the target again.
    #[n(5)]
    Fail(#[n(0)] RolloutFailure),
}

/// A replica as the leader sees it.
#[derive(Clone, Copy, Debug)]
pub struct ObservedReplica<'a> {
    pub replica: &'a Replica,
    pub vm: &'a VmRecord,
    /// Its node is heard of.
    pub reachable: bool,
    /// Its node hands over its work.
    pub displaced: bool,
}

#[derive(Clone, Copy)]
enum Order {
    StartFirst,
    StopFirst,
    /// All old replicas end before a new one starts, because the writer of a volume cannot share it.
    Exclusive,
}

/// The least useful replicas are retired first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Usefulness {
    Unplaced,
    Unready,
    Unreachable,
    Available,
}

impl ObservedReplica<'_> {
    fn usefulness(&self) -> Usefulness {
        if self.vm.has_completed() {
            Usefulness::Available
        } else if self.vm.phase == VmPhase::Pending {
            Usefulness::Unplaced
        } else if !self.replica.is_ready(self.vm) {
            Usefulness::Unready
        } else if self.reachable {
            Usefulness::Available
        } else {
            Usefulness::Unreachable
        }
    }

    fn is_available(&self) -> bool {
        self.usefulness() == Usefulness::Available
    }

    fn fits_nowhere(&self) -> bool {
        self.vm.phase == VmPhase::Pending && self.vm.incarnation.0 == 0 && !self.vm.reason.is_empty()
    }
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
enum Condition {
    Draining(VmId),
    Failed(VmId),
    AllReady { revision: u64 },
    NoProgress { revision: u64, ready_once: usize },
}

/// Since when the conditions of one app hold. A condition that a plan does not ask about has ended.
#[derive(Debug, Default)]
pub struct Timers(BTreeMap<Condition, Mono>);

impl Timers {
    /// Gives the roll-out its full time again.
    pub fn extend_rollout(&mut self) {
        self.0.retain(|condition, _| !matches!(condition, Condition::NoProgress { .. }));
    }
}

struct Planner<'a> {
    app: &'a AppRecord,
    now: Mono,
    earlier: Timers,
    timers: &'a mut Timers,
    /// Both are sorted, the most useful first.
    current: Vec<ObservedReplica<'a>>,
    outdated: Vec<ObservedReplica<'a>>,
    steps: Vec<Step>,
}

/// The next steps. `obstacle` says why no replica can be created now.
pub fn plan<'a>(
    app: &'a AppRecord,
    replicas: &[ObservedReplica<'a>],
    obstacle: impl Fn() -> Option<String>,
    timers: &'a mut Timers,
    now: Mono,
) -> Vec<Step> {
    let earlier = std::mem::take(timers);
    let mut planner =
        Planner { app, now, earlier, timers, current: Vec::new(), outdated: Vec::new(), steps: Vec::new() };
    let mut replicas = replicas.to_vec();
    replicas.sort_by_key(|it| (std::cmp::Reverse(it.usefulness()), it.displaced));
    for replica in &replicas {
        planner.classify(*replica);
    }
    let stuck = replicas.iter().find(|it| it.replica.is_leaving(it.vm) && !it.reachable && it.vm.assignment.is_some());
    let stuck = || stuck.map(|it| format!("replica {} cannot end while its node is down", it.vm.name));
    if let Some(verdict) = planner.verdict(|| obstacle().or_else(stuck)) {
        return vec![verdict];
    }
    let mut specs = replicas.iter().map(|it| &it.vm.spec).chain([&app.spec().vm]);
    let order = if specs.any(|spec| spec.writable_volume().is_some()) {
        Order::Exclusive
    } else if app.spec().stop_first {
        Order::StopFirst
    } else {
        Order::StartFirst
    };
    // No replica is given up for a replacement that cannot be created.
    planner.retire_surplus(if planner.outdated.is_empty() || obstacle().is_none() { order } else { Order::StartFirst });
    // Adding goes alone, because a full disk refuses it.
    if planner.steps.is_empty() && planner.has_room(order) && obstacle().is_none() {
        planner.steps.push(Step::Add);
    }
    planner.steps
}

impl<'a> Planner<'a> {
    fn count(&self) -> usize {
        self.app.wanted() as usize
    }

    fn has_held(&mut self, condition: Condition, time: Millis) -> bool {
        let since = self.earlier.0.get(&condition).copied().unwrap_or(self.now);
        self.timers.0.insert(condition, since);
        self.now.since(since) >= time
    }

    fn classify(&mut self, observed: ObservedReplica<'a>) {
        if observed.replica.is_leaving(observed.vm) {
            self.wind_down(observed);
        } else if self.is_useless(observed) {
            self.steps.push(Step::Retire(observed.vm.id));
        } else if observed.replica.revision == self.app.target && !observed.displaced {
            self.current.push(observed);
        } else {
            self.outdated.push(observed);
        }
    }

    fn wind_down(&mut self, ObservedReplica { replica, vm, .. }: ObservedReplica<'_>) {
        let timeout = Millis(self.app.spec_of(replica).drain_timeout_ms);
        match (vm.desired, vm.phase) {
            // Its node stops it as soon as the last connection has ended.
            (VmDesired::Running, VmPhase::Running) if !self.has_held(Condition::Draining(vm.id), timeout) => {}
            (VmDesired::Running, _) => self.steps.push(Step::Stop(vm.id)),
            (VmDesired::Stopped, VmPhase::Stopped) => self.steps.push(Step::Remove(vm.id)),
            (VmDesired::Stopped | VmDesired::Deleted, _) => {}
        }
    }

    /// Whether the replica does not serve, and either never will or is not wanted any more.
    fn is_useless(&mut self, ObservedReplica { replica, vm, displaced, .. }: ObservedReplica<'_>) -> bool {
        let is_wanted = replica.revision == self.app.target || Some(replica.revision) == self.app.stable;
        match vm.phase {
            _ if !is_wanted || displaced => !replica.is_ready(vm),
            VmPhase::Stopped => !vm.has_completed(),
            VmPhase::Failed => {
                vm.spec.restart() != Restart::Never && self.has_held(Condition::Failed(vm.id), REPLACE_AFTER)
            }
            _ => false,
        }
    }

    /// Ends a roll-out that has succeeded or failed.
    fn verdict(&mut self, obstacle: impl Fn() -> Option<String>) -> Option<Step> {
        let app = self.app;
        let revision = app.target;
        // A revision without replicas has proved nothing.
        if app.stable == Some(revision) || app.count == 0 {
            return None;
        }
        let all = self.current.iter().chain(&self.outdated);
        let new: Vec<_> = all.filter(|it| it.replica.revision == revision).copied().collect();
        // A revision is not to blame if the load asks for more replicas than the nodes have room for.
        let is_all_that_fits = self.outdated.is_empty() && new.iter().any(ObservedReplica::fits_nowhere);
        let needed = if is_all_that_fits { app.count as usize } else { self.count() };
        if new.iter().filter(|it| it.is_available()).count() >= needed {
            return self.has_held(Condition::AllReady { revision }, STABLE_AFTER).then_some(Step::Complete);
        }
        if app.failed.is_some() {
            return None;
        }
        let fail = |reason, replica: Option<&ObservedReplica<'_>>| {
            Some(Step::Fail(RolloutFailure { reason, replica: replica.map(|it| it.vm.name.clone()) }))
        };
        let mut unready = new.iter().filter(|it| !it.is_available());
        if let Some(crashed) =
            unready.clone().find(|it| it.vm.phase == VmPhase::Failed || it.vm.restarts >= CRASHES_MAX)
        {
            let vm = crashed.vm;
            return fail(
                format!("replica {} failed: {}", vm.name, vm.exit().map_or(&vm.reason, |exit| &exit.reason)),
                Some(crashed),
            );
        }
        let timeout = Millis(app.spec().ready_timeout_ms);
        let ready_once = new.iter().filter(|it| it.replica.was_ready).count();
        // The time in which old replicas drain and stop does not count.
        let slow = unready.next();
        let reason = match slow {
            Some(it) => format!("replica {} was not ready within {timeout}: {}", it.vm.name, it.replica.trouble(it.vm)),
            None => format!("no replica could be started within {timeout}: {}", obstacle()?),
        };
        if self.has_held(Condition::NoProgress { revision, ready_once }, timeout) { fail(reason, slow) } else { None }
    }

    fn retire_surplus(&mut self, order: Order) {
        let count = self.count();
        let mut surplus = self.current.split_off(count.min(self.current.len()));
        let replacements =
            self.current.iter().filter(|it| it.is_available() || planted(Plant::OldReplicaRetiredEarly)).count();
        let needed = match order {
            Order::StartFirst => count,
            Order::StopFirst => count.saturating_sub(1),
            Order::Exclusive => 0,
        };
        let kept = needed.saturating_sub(replacements).min(self.outdated.len());
        surplus.extend(self.outdated.split_off(kept));
        // A node can be drained although no other has room, unless that would take the app down.
        if replacements > 0 && self.current.iter().any(ObservedReplica::fits_nowhere) {
            surplus.extend(self.outdated.extract_if(.., |it| it.displaced));
        }
        self.steps.extend(surplus.iter().map(|it| Step::Retire(it.vm.id)));
    }

    fn has_room(&self, order: Order) -> bool {
        let count = self.count();
        let all = self.app.replicas.len();
        if self.current.len() >= count {
            return false;
        }
        match order {
            Order::Exclusive => all == 0,
            Order::StopFirst => all < count,
            // Retired replicas do not hold up a roll-out, but they must not pile up on dead nodes.
            Order::StartFirst => {
                self.current.len() + self.outdated.len() < count + count.div_ceil(4) && all <= 3 * count + 1
            }
        }
    }
}
