//! Apps in the replicated state. The rules of a roll-out are in [`compute::app::rollout`].

pub mod balancing;
mod checks;
mod relations;
mod replicas;

use base::simulation::{Plant, planted};
use base::{ClusterVersion, ErrorCode, StartId};
use compute::app::rollout::Step;
use compute::app::scaling::Scaled;
use compute::app::{AppRecord, AppSpec, Revision};
use compute::lifecycle;
use compute::limits::APP_REVISIONS_KEPT;
use minicbor::{Decode, Encode};
use serde_json::json;

pub use self::replicas::Endpoint;
use crate::apply::{Applied, Context, Refusal, not_found, refuse};
use crate::{CommandResult, Metadata};

#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
pub enum AppChange {
    /// Creates the app, or gives it a new revision.
    #[n(0)]
    Deploy {
        /// The last revision that the sender knows; 0 for a new app.
        #[n(0)]
        after: u64,
        #[n(1)]
        spec: Box<AppSpec>,
        #[n(2)]
        count: u32,
    },
    #[n(1)]
    Scale(#[n(0)] u32),
    #[n(2)]
    Delete,
    /// Planner: the next steps for this version of the app.
    #[n(3)]
    Advance {
        #[n(0)]
        version: u64,
        #[n(1)]
        steps: Vec<Step>,
    },
    /// A node reports the result of a readiness check.
    #[n(4)]
    Checked {
        #[n(0)]
        start: StartId,
        #[n(1)]
        problem: Option<String>,
    },
    /// A node reports that a retired replica has no connections left.
    #[n(5)]
    Drained(#[n(0)] StartId),
    /// The leader's decision for this version of the app. Since cluster version 5, like the next two.
    #[n(6)]
    Autoscale {
        #[n(0)]
        version: u64,
        #[n(1)]
        scaled: Scaled,
    },
    /// Wakes the app for this reason, if it sleeps.
    #[n(7)]
    Wake(#[n(0)] String),
    /// Shows this page in place of the app, or ends that.
    #[n(8)]
    Maintain(#[n(0)] Option<String>),
}

impl Metadata {
    pub(crate) fn change_app(&mut self, context: Context, name: &str, change: &AppChange) -> Applied {
        match change {
            AppChange::Deploy { after, spec, count } => self.deploy_app(context, name, *after, spec, *count)?,
            AppChange::Scale(count) => self.scale_app(context, name, *count)?,
            AppChange::Autoscale { version, scaled } => {
                self.app_at_version(name, *version)?.scaled = Some(scaled.clone());
                self.publish_app(context, name, "scaled", &scaled.reason);
            }
            AppChange::Wake(reason) => {
                let app = self.app_mut(name)?;
                if !app.is_asleep() {
                    return Ok(CommandResult::Done);
                }
                app.scaled = Some(Scaled { count: app.count, reason: reason.clone() });
                self.publish_app(context, name, "scaled", reason);
            }
            AppChange::Maintain(page) => self.app_mut(name)?.maintenance.clone_from(page),
            AppChange::Delete => {
                let app = self.app_mut(name)?;
                app.deleting = true;
                app.count = 0;
            }
            AppChange::Advance { version, steps } => {
                self.app_at_version(name, *version)?;
                for step in steps {
                    // A step that is no longer possible changes nothing, and is not planned again.
                    let _ = self.take_step(context, name, step);
                }
            }
            AppChange::Checked { start, problem } => {
                self.vm_of_guest(*start)?;
                let replica = self.app_replica_mut(name, start.vm)?;
                replica.ready = problem.is_none().then_some(*start);
                replica.was_ready |= problem.is_none();
                replica.problem.clone_from(problem);
            }
            AppChange::Drained(start) => {
                self.vm_of_guest(*start)?;
                self.take_step(context, name, &Step::Stop(start.vm))?;
            }
        }
        self.app_changed(context, name);
        Ok(CommandResult::Done)
    }

    fn app_mut(&mut self, name: &str) -> Result<&mut AppRecord, Refusal> {
        self.apps.get_mut(name).ok_or_else(|| not_found(format!("there is no app {name}")))
    }

    fn app_at_version(&mut self, name: &str, version: u64) -> Result<&mut AppRecord, Refusal> {
        let app = self.app_mut(name)?;
        if app.version != version {
            return refuse(ErrorCode::StaleEpoch, format!("app {name} has changed since the plan was made"));
        }
        Ok(app)
    }

    fn deploy_app(
        &mut self,
        context: Context,
        name: &str,
        after: u64,
        spec: &AppSpec,
        count: u32,
    ) -> Result<(), Refusal> {
        if self.apps.get(name).map_or(0, AppRecord::last_revision) != after {
            return refuse(
                ErrorCode::FailedPrecondition,
                format!("app {name} was changed by somebody else meanwhile; try again"),
            );
        }
        self.check_app(name, spec, count)?;
        // Authorities allow few failures an hour, and only a restart or new hosts or TLS suggest that the cause is gone.
        let is_unrelated_update = self.cluster_version >= ClusterVersion::V5
            && self
                .apps
                .get(name)
                .map(AppRecord::spec)
                .is_some_and(|old| old != spec && old.routes == spec.routes && old.tls == spec.tls);
        let app = self.apps.entry(name.to_owned()).or_insert_with(|| {
            self.next.vm += 1;
            AppRecord { id: self.next.vm, name: name.to_owned(), created: context.now, ..AppRecord::default() }
        });
        // An update wakes the app, and keeps the replicas that its load needs.
        app.scaled.take_if(|scaled| count == 0 || scaled.count <= count || spec.replicas_max().is_none());
        app.count = count;
        app.target = after + 1;
        app.failed = None;
        app.revisions
            .insert(app.target, Revision { spec: spec.clone(), created: context.now, succeeded: false, failure: None });
        for route in spec.routes.iter().filter(|_| !is_unrelated_update) {
            self.retry_acme(&route.host);
        }
        self.publish_app(context, name, "deploying", "");
        Ok(())
    }

    fn scale_app(&mut self, context: Context, name: &str, count: u32) -> Result<(), Refusal> {
        let app = self.app_mut(name)?;
        checks::check_not_deleting(app)?;
        checks::check_count(app.spec(), count)?;
        app.scaled = None;
        app.count = count;
        // A revision that was rolled back is no longer the last request.
        app.failed.take_if(|failed| *failed != app.target);
        self.publish_app(context, name, "scaled", "");
        Ok(())
    }

    fn take_step(&mut self, context: Context, name: &str, step: &Step) -> Applied {
        match step {
            Step::Add => return self.add_app_replica(context, name),
            Step::Retire(vm) => self.app_replica_mut(name, *vm)?.retired = true,
            Step::Stop(vm) => return self.change_vm_by_id(context, *vm, |vm| lifecycle::stop(vm, context.now)),
            Step::Remove(vm) => return self.change_vm_by_id(context, *vm, |vm| lifecycle::delete(vm, context.now)),
            Step::Complete => {
                let app = self.app_mut(name)?;
                app.stable = Some(app.target);
                app.failed = None;
                app.revisions.entry(app.target).and_modify(|revision| {
                    revision.succeeded = true;
                    revision.failure = None;
                });
                self.publish_app(context, name, "deployed", "");
            }
            Step::Fail(failure) => {
                self.publish_app(context, name, "failed", &failure.reason);
                let app = self.app_mut(name)?;
                app.failed = Some(app.target);
                app.revisions.entry(app.target).and_modify(|revision| revision.failure = Some(failure.clone()));
                if let Some(stable) = app.stable.filter(|_| !planted(Plant::FailedRevisionKept)) {
                    app.target = stable;
                }
                if app.spec().vm.writable_volume().is_some() {
                    app.count = app.count.min(1);
                }
            }
        }
        Ok(CommandResult::Done)
    }

    /// Completes any change of an app or of one of its VMs: drops what is no longer needed, in the end the app itself.
    pub(crate) fn app_changed(&mut self, context: Context, name: &str) {
        let Some(app) = self.apps.get_mut(name) else { return };
        app.version += 1;
        let unused: Vec<u64> = app.revisions.keys().rev().copied().filter(|number| !app.uses(*number)).collect();
        for number in unused.iter().skip(APP_REVISIONS_KEPT) {
            app.revisions.remove(number);
        }
        let is_gone = app.deleting && app.replicas.is_empty();
        self.trim_consoles(context, name);
        if is_gone {
            self.publish_app(context, name, "deleted", "");
            self.apps.remove(name);
        }
    }

    fn publish_app(&mut self, context: Context, name: &str, event: &str, reason: &str) {
        let Some(app) = self.apps.get(name) else { return };
        let event = json!({
            "event": format!("app.{event}"), "app": name, "revision": app.target, "replicas": app.wanted(), "reason": reason,
        });
        self.publish(context, name, event);
    }
}
