//! Whose rights count for a VM.
//!
//! The replicas of the app `shop` are called `shop-7` and so on, which a role for the prefix `shop-` would cover by its spelling.
//! Such a VM and its console go by the name of their app or job instead.

use auth::Role;
use base::VmId;
use compute::VmRecord;
use compute::app::AppRecord;
use imbl::OrdMap;

use crate::{Metadata, OwnTopic};

/// The tables that say who owns a VM. They are shared with the state that they come from.
#[derive(Clone, Debug, Default)]
pub struct VmOwners {
    ids: OrdMap<String, VmId>,
    vms: OrdMap<VmId, VmRecord>,
    apps: OrdMap<String, AppRecord>,
}

impl Metadata {
    #[must_use]
    pub fn vm_owners(&self) -> VmOwners {
        VmOwners { ids: self.vm_names.clone(), vms: self.vms.clone(), apps: self.apps.clone() }
    }
}

impl VmOwners {
    /// The name for which a caller needs a role to use this VM, or the console that it has left.
    #[must_use]
    pub fn of<'a>(&self, vm: &'a str) -> &'a str {
        let Some((owner, _)) = vm.rsplit_once('-') else { return vm };
        let is_owned = match self.ids.get(vm).and_then(|id| self.vms.get(id)) {
            Some(record) => record.owner_name() == owner,
            None => self.apps.get(owner).is_some_and(|app| app.former.iter().any(|former| former == vm)),
        };
        if is_owned { owner } else { vm }
    }

    /// The role and name that a caller needs in order to have `role` for a topic.
    ///
    /// A console belongs to its VM, and samples to their Erlang cluster, whatever the topic's name begins with. muster's other
    /// topics are about everything.
    #[must_use]
    pub fn topic_right<'a>(&self, role: Role, topic: &'a str) -> (Role, &'a str) {
        match OwnTopic::of(topic) {
            Some(OwnTopic::Audit) => (Role::Admin, ""),
            Some(OwnTopic::Console { vm }) => (role, self.of(vm)),
            Some(OwnTopic::Samples { cluster }) => (role, cluster),
            Some(_) => (role, ""),
            None if topic == crate::HISTORY_TOPIC => (role, ""),
            None => (role, topic.strip_prefix(crate::volumes::GROUP_PREFIX).unwrap_or(topic)),
        }
    }
}
