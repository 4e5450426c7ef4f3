//! The replicas of apps on this node: checks whether they are ready, and drains their connections once they are retired.
//!
//! Every connection to a replica passes the node that runs it. That node alone therefore knows when the last one has ended,
//! however far behind the tables of the other nodes are.

use std::collections::BTreeMap;
use std::future::pending;
use std::sync::{Arc, Weak};

use base::simulation::{Plant, planted};
use base::{Millis, StartId};
use compute::app::AppSpec;
use compute::{Restart, VmPhase, VmRecord};
use metadata::{AppChange, Command, Endpoint, Metadata};
use parking_lot::Mutex;
use ports::Core;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use crate::Context;
use crate::context::race;
use crate::ports::Ports;
use crate::retry::Retry;
use crate::runners::for_each_assigned;

/// As many as the guest's network takes.
const CONNECTIONS_MAX: u32 = 1_024;
/// Between the checks of a replica that has just started, and of any other.
const CHECK_SOON: Millis = Millis(200);
const CHECK_EVERY: Millis = Millis(2_000);
const CHECK_WITHIN: Millis = Millis(2_000);
/// So many failed checks in a row are reported.
const FAILURES_REPORTED: u32 = 2;
/// Without any check, a program counts as ready once it has run for this long.
const UNCHECKED_READY_AFTER: Millis = Millis(2_000);
/// How long the last replica of an app takes no connections, to see whether its open ones end.
const LAST_REPLICA_CLOSED_FOR: Millis = Millis(1_000);
const REPORT_WITHIN: Millis = Millis(3_000);

/// Counts the connections of each replica on this node.
#[derive(Default)]
pub struct ReplicaGates(Mutex<BTreeMap<StartId, Weak<Semaphore>>>);

impl ReplicaGates {
    /// A place for one connection, unless the replica is full, or is retired and not the last one.
    pub fn enter(&self, core: &dyn Core, guest: StartId) -> Option<OwnedSemaphorePermit> {
        // The place is taken before the tables are read, so a drain either waits for it or is seen here.
        let place = self.places(guest).try_acquire_owned().ok()?;
        let metadata = core.metadata();
        (is_in_service(&metadata, guest) || is_last_resort(&metadata, guest)).then_some(place)
    }

    fn places(&self, guest: StartId) -> Arc<Semaphore> {
        let mut gates = self.0.lock();
        if let Some(places) = gates.get(&guest).and_then(Weak::upgrade) {
            return places;
        }
        gates.retain(|_, places| places.strong_count() > 0);
        let places = Arc::new(Semaphore::new(CONNECTIONS_MAX as usize));
        gates.insert(guest, Arc::downgrade(&places));
        places
    }
}

fn is_in_service(metadata: &Metadata, guest: StartId) -> bool {
    metadata.vm_of_guest(guest).is_ok() && metadata.app_of(guest.vm).is_some_and(|(_, replica)| !replica.retired)
}

fn is_last_resort(metadata: &Metadata, guest: StartId) -> bool {
    let found = metadata.vm_of_guest(guest).ok().zip(metadata.app_of(guest.vm));
    found.is_some_and(|(vm, (app, _))| metadata.is_last_resort(app, vm))
}

pub(crate) async fn run(context: Context, ports: Ports) {
    let runs_here = |vm: &VmRecord| {
        let runs = vm.spec.app().is_some() && vm.is_on(context.me()) && vm.phase == VmPhase::Running;
        runs.then_some(vm.incarnation.0)
    };
    let attend = |_, _, vm| LocalReplica { context: &context, ports: &ports, vm }.run();
    for_each_assigned(&context, |metadata| &metadata.vms, runs_here, attend).await;
}

struct LocalReplica<'a> {
    context: &'a Context,
    ports: &'a Ports,
    vm: VmRecord,
}

impl LocalReplica<'_> {
    async fn run(self) {
        let start = self.vm.start_id();
        let spec = self.context.metadata().app_of(start.vm).map(|(app, replica)| app.spec_of(replica).clone());
        let Some(spec) = spec else { return };
        let checking = async {
            self.check(&spec).await;
            pending().await
        };
        race(self.context.until(|metadata| !is_in_service(metadata, start)), checking).await;
        // An earlier host of a guest may still relay connections, which nobody counts here. The drain timeout ends those.
        if self.context.metadata().vm_of_guest(start).is_ok_and(|vm| vm.migration().is_some()) {
            return;
        }
        // No connection begins while the report is under way.
        let _all_places = if planted(Plant::ReplicaNotDrained) { None } else { self.drain().await };
        self.report(AppChange::Drained(start)).await;
    }

    /// Waits until the replica has no connections, and returns the places for all.
    ///
    /// Waiting for the places keeps new clients out. The last replica of an app does that only briefly, while those clients still
    /// wait. A connection that outlasts this, such as one of a pool, must not make the app unavailable until the timeout.
    async fn drain(&self) -> Option<OwnedSemaphorePermit> {
        let start = self.vm.start_id();
        let places = self.ports.gates.places(start);
        loop {
            let gives_way = async {
                self.context.sleep(LAST_REPLICA_CLOSED_FOR).await;
                self.context.until(|metadata| is_last_resort(metadata, start)).await;
                None
            };
            // The semaphore is never closed.
            let all = async { places.clone().acquire_many_owned(CONNECTIONS_MAX).await.ok() };
            if let Some(all) = race(all, gives_way).await {
                return Some(all);
            }
            while places.available_permits() < CONNECTIONS_MAX as usize
                && is_last_resort(&self.context.metadata(), start)
            {
                self.context.sleep(CHECK_SOON).await;
            }
        }
    }

    /// An open port is checked once: if it closes later, connections go to the other replicas anyway.
    async fn check(&self, spec: &AppSpec) {
        let start = self.vm.start_id();
        let Some(port) = spec.checked_port() else {
            if let Some(port) = spec.expected_port {
                self.await_expected_port(spec, port).await;
            }
            if self.vm.health().is_none() {
                // A program that runs once counts when it has succeeded.
                if spec.vm.restart() == Restart::Never {
                    return;
                }
                self.context.sleep(UNCHECKED_READY_AFTER).await;
            }
            return self.report(AppChange::Checked { start, problem: None }).await;
        };
        let mut failures = 0_u32;
        let mut is_ready = false;
        loop {
            let problem = self.probe(port, spec.ready_path.as_deref()).await;
            failures = if problem.is_some() { failures.saturating_add(1) } else { 0 };
            // Later reports bring the reason up to date, ever more rarely.
            if (failures == 0 && !is_ready) || (failures >= FAILURES_REPORTED && failures.is_power_of_two()) {
                is_ready = problem.is_none();
                self.report(AppChange::Checked { start, problem }).await;
            }
            if is_ready && spec.ready_path.is_none() {
                return;
            }
            let backoff = Millis(CHECK_SOON.0 * u64::from(1 + failures / 10)).min(CHECK_EVERY);
            self.context.sleep(if is_ready { CHECK_EVERY } else { backoff }).await;
        }
    }

    /// Waits until the port is open, if an older replica listens there. A port that the program never opens holds up nothing, and
    /// one that it has given up must not fail the roll-out.
    async fn await_expected_port(&self, spec: &AppSpec, port: u16) {
        let older = {
            let metadata = self.context.metadata();
            let Some((app, _)) = metadata.app_of(self.vm.id) else { return };
            let is_older = |endpoint: &Endpoint| endpoint.guest.vm < self.vm.id;
            metadata.endpoints(app, |_| Some(port)).into_iter().find(is_older)
        };
        let waiting = async {
            if let Some(older) = older
                && self.ports.guests.accepts(older).await
            {
                while self.probe(port, None).await.is_some() {
                    self.context.sleep(CHECK_SOON).await;
                }
            }
        };
        self.context.timeout(Millis(spec.ready_timeout_ms / 2), waiting).await;
    }

    async fn probe(&self, port: u16, path: Option<&str>) -> Option<String> {
        match self.context.timeout(CHECK_WITHIN, self.ports.guests.probe(self.vm.id, port, path)).await {
            Some(outcome) => outcome.err().map(|failure| failure.message),
            None => Some(format!("port {port} did not answer within {CHECK_WITHIN}")),
        }
    }

    /// Retries until the report is applied. If it is refused, this start has ended, and with it this task.
    async fn report(&self, change: AppChange) {
        let command = Command::ChangeApp { name: self.vm.spec.app().unwrap_or_default().to_owned(), change };
        let attempt = || self.context.commit(REPORT_WITHIN, command.clone());
        let _ = Retry::every(CHECK_SOON).doubling_to(CHECK_EVERY).run(self.context, |_| true, attempt).await;
    }
}
