//! Apps that wait for each other, and know each other by short names.

use base::VmId;
use compute::app::{AppRecord, AppSpec};

use crate::Metadata;
use crate::apply::{Refusal, invalid};
use crate::circles::leads_back;

impl Metadata {
    /// The app that a guest means by `name`.
    #[must_use]
    pub fn resolve_app(&self, guest: VmId, name: &str) -> Option<&AppRecord> {
        let project = self.app_of(guest).and_then(|(app, replica)| app.spec_of(replica).project.as_ref());
        let is_meant =
            |spec: &AppSpec| spec.project.as_ref() == project && spec.aliases.iter().any(|alias| alias == name);
        let sibling = project.and_then(|_| self.apps.values().find(|app| app.specs_in_use().any(is_meant)));
        sibling.or(self.apps.get(name))
    }

    /// The first app that holds up the roll-out of `app`.
    pub(super) fn awaited_app<'a>(&self, app: &'a AppRecord) -> Option<&'a String> {
        let is_done = |app: &AppRecord| app.stable == Some(app.target);
        let has_succeeded = |name| self.apps.get(name).is_some_and(|other| is_done(other) && other.failed.is_none());
        app.spec().after.iter().find(|name| !is_done(app) && !has_succeeded(*name))
    }

    /// Whether `app` waits for a roll-out that is still running, and so has a timeout of its own.
    #[must_use]
    pub fn awaits_rollout(&self, app: &AppRecord) -> bool {
        self.awaited_app(app)
            .and_then(|name| self.apps.get(name))
            .is_some_and(|other| other.count > 0 && other.failed.is_none())
    }

    pub(super) fn check_no_circle(&self, name: &str, spec: &AppSpec) -> Result<(), Refusal> {
        if leads_back(name, &spec.after, |other| Some(&self.apps.get(other)?.spec().after)) {
            return Err(invalid(format!("app {name} would wait for itself")));
        }
        Ok(())
    }
}
