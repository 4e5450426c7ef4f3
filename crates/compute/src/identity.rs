//! The name and roles with which a guest uses its cluster.

use std::collections::BTreeSet;

use auth::Grant;

use crate::{VmRecord, VmSpec};

impl VmSpec {
    /// The kind and name of the app or job to which the VM belongs.
    #[must_use]
    pub fn manager(&self) -> Option<(&'static str, &str)> {
        self.app().map(|app| ("app", app)).or_else(|| Some(("job", &self.attempt()?.job)))
    }

    /// `None` if the guest has no access to its cluster, and empty if only ACLs give it rights.
    #[must_use]
    pub fn roles(&self) -> Option<&[Grant]> {
        self.options.as_ref()?.roles.as_deref()
    }
}

impl VmRecord {
    /// The name in its console's topic. The attempts of a job share one.
    #[must_use]
    pub fn console_name(&self) -> &str {
        self.spec.attempt().map_or(&self.name, |of| &of.job)
    }

    /// The guest's name in ACLs, quotas and the audit trail.
    #[must_use]
    pub fn principal_name(&self) -> String {
        let (kind, name) = self.spec.manager().unwrap_or(("vm", &self.name));
        format!("{kind}:{name}")
    }

    /// The roles of the current guest. While an update stops it, the guest has already lost the roles that the update removes,
    /// and does not get those that are meant for its successor.
    #[must_use]
    pub fn guest_roles(&self) -> Option<Vec<Grant>> {
        let wanted = self.spec.roles()?;
        let at_start = self.service.as_ref()?.roles_at_start.as_ref()?;
        if wanted == at_start {
            return Some(at_start.clone());
        }
        let common: BTreeSet<Grant> =
            wanted.iter().flat_map(|new| at_start.iter().filter_map(|old| old.intersection(new))).collect();
        Some(common.into_iter().collect())
    }
}
