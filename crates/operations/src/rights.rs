//! Roles for objects that do not simply go by their own name: muster's topics, the keys of locks, leases and ports.

use base::{ErrorCode, LeaseId};
use compute::job::Each;
use compute::{Protocol, VmSpec};
use metadata::Metadata;
use ports::Ports;
use rpc::{Call, OpError, Role, require};

use crate::common::latest;

pub(crate) fn topic(call: &Call<Ports>, role: Role, topic: &str) -> Result<(), OpError> {
    let (role, name) = call.context.core.metadata().vm_owners().topic_right(role, topic);
    require(&call.principal, role, name)
}

pub(crate) fn sees_topic(call: &Call<Ports>, topic: &str) -> bool {
    let (role, name) = call.context.core.metadata().vm_owners().topic_right(Role::Viewer, topic);
    call.principal.may(role, name)
}

/// The keys of a lock go by the lock's name.
fn name_of(key: &str) -> &str {
    key.strip_prefix(LOCK_PREFIX).map_or(key, |rest| rest.split('/').next().unwrap_or(rest))
}

pub(crate) fn key(call: &Call<Ports>, role: Role, key: &str) -> Result<(), OpError> {
    require(&call.principal, role, name_of(key))
}

/// For all keys that begin with `prefix`, which may include the keys of all locks.
pub(crate) fn key_prefix(call: &Call<Ports>, role: Role, prefix: &str) -> Result<(), OpError> {
    key(call, role, if LOCK_PREFIX.starts_with(prefix) { "" } else { prefix })
}

pub(crate) fn sees_key(call: &Call<Ports>, key: &str) -> bool {
    call.principal.sees(name_of(key))
}

/// A lease goes by the keys, locks and VMs that end with it. While there are none, it belongs to whoever asked for it.
pub(crate) fn may_lease(call: &Call<Ports>, metadata: &Metadata, role: Role, lease: LeaseId) -> bool {
    let caller = &call.principal;
    if caller.may_everywhere(role) {
        return true;
    }
    let vms = metadata.vms.values().filter(|vm| vm.spec.owner() == Some(lease)).map(|vm| vm.name.as_str());
    let mut names = metadata.kv.keys_of(lease).map(|key| name_of(key)).chain(vms).peekable();
    match names.peek() {
        Some(_) => names.all(|name| caller.may(role, name)),
        None => metadata.kv.leases.get(&lease).is_some_and(|lease| lease.owner.as_ref() == Some(&caller.name)),
    }
}

/// To renew or revoke a lease, or to bind something to it.
pub(crate) async fn lease(call: &Call<Ports>, lease: LeaseId) -> Result<(), OpError> {
    if call.principal.may_everywhere(Role::Operator) {
        return Ok(());
    }
    let metadata = latest(call).await?;
    if !metadata.kv.leases.contains_key(&lease) {
        return Err(OpError::not_found(metadata::no_lease(lease)));
    }
    if !may_lease(call, &metadata, Role::Operator, lease) {
        let message = format!("lease {lease} is outside the roles of {}", call.principal.name);
        return Err(OpError::new(ErrorCode::PermissionDenied, message).hint("get your own with `muster lease grant`"));
    }
    Ok(())
}

pub(crate) const LOCK_PREFIX: &str = "locks/";

/// The job reads and writes for the caller, who therefore needs the rights to its topics at every change.
pub(crate) fn authorize_topics(call: &Call<Ports>, name: &str, each: &Each) -> Result<(), OpError> {
    topic(call, Role::Viewer, &each.topic)?;
    each.output.iter().chain([&each.dead_letter_topic(name)]).try_for_each(|name| topic(call, Role::Operator, name))
}

/// A VM that has a port of the HTTP entrance gets the requests for all host names, and so needs the right to that port.
pub(crate) fn authorize_entrance_ports(
    call: &Call<Ports>,
    current: Option<&VmSpec>,
    spec: &VmSpec,
) -> Result<(), OpError> {
    let held = current.map_or(&[][..], VmSpec::published_ports);
    let new = spec
        .published_ports()
        .iter()
        .filter(|port| port.protocol == Protocol::Tcp && held.iter().all(|old| old.host != port.host));
    new.map(|port| port.host.port())
        .filter(|number| call.context.entrance_ports.contains(number))
        .try_for_each(|number| claim(call, &format!("port/{number}/")))
}

pub(crate) fn claim(call: &Call<Ports>, name: &str) -> Result<(), OpError> {
    require(&call.principal, Role::Operator, name)
        .map_err(|error| error.hint(format!("ask an administrator for the role operator:{name}")))
}

/// A caller who decides what runs in a VM can use its roles, and so must already have them.
pub(crate) fn require_vm_roles(call: &Call<Ports>, spec: &VmSpec) -> Result<(), OpError> {
    if let Some((_, manager)) = spec.manager() {
        rpc::require(&call.principal, rpc::Role::Operator, manager)?;
    }
    for grant in spec.roles().unwrap_or_default() {
        rpc::require(&call.principal, grant.role, &grant.prefix).map_err(|error| {
            error.hint(format!("to create, change or enter a VM with the role {grant}, you need that role yourself"))
        })?;
    }
    Ok(())
}
