//! The user that a VM's processes run as. Under root each VM gets an id of its own, so that none can signal another.

use std::io;

use rustix::process::{Gid, Uid, geteuid};
use rustix::thread::{self, CapabilitySet, CapabilitySets};

/// Above the ranges that systemd and `useradd` give to users and containers.
const FIRST_ID: u32 = 0x7000_0000;
/// For containers, which rarely have more than 65,536 ids.
const NOBODY: u32 = 65_534;

/// Why a VM runs as the node's user.
#[derive(Clone, Copy, Debug, thiserror::Error)]
pub(crate) enum UserError {
    #[error("it shares user {0} with the node; only root can give it another")]
    NotRoot(u32),
    #[error("it runs as root: the node needs CAP_SETUID, CAP_SETGID, CAP_KILL and CAP_SYS_PTRACE")]
    MissingCapabilities,
    #[error("it runs as root of a user namespace that has no other user")]
    NoOtherUser,
}

/// The user and group id for the VM of this shim, or why it stays the node's.
pub(crate) fn choose(shim_pid: u32) -> Result<u32, UserError> {
    if !geteuid().is_root() {
        return Err(UserError::NotRoot(geteuid().as_raw()));
    }
    // The last two are needed to end the processes, and to recognize them after a restart.
    let needed = CapabilitySet::SETUID | CapabilitySet::SETGID | CapabilitySet::KILL | CapabilitySet::SYS_PTRACE;
    if !thread::capabilities(None).is_ok_and(|sets| sets.effective.contains(needed)) {
        return Err(UserError::MissingCapabilities);
    }
    // A kernel without user namespaces has no maps, and every id.
    let maps = ["uid_map", "gid_map"].map(|name| std::fs::read_to_string(format!("/proc/self/{name}")));
    let exists = |id: &u32| maps.iter().flatten().all(|map| is_mapped(map, *id));
    [FIRST_ID + shim_pid, NOBODY].into_iter().find(exists).ok_or(UserError::NoOtherUser)
}

/// Each line of a map has the first id inside, the first id outside, and a count: user_namespaces(7).
fn is_mapped(map: &str, id: u32) -> bool {
    map.lines().any(|line| {
        let numbers: Vec<u64> = line.split_whitespace().filter_map(|word| word.parse().ok()).collect();
        matches!(numbers[..], [first, _, count] if (first..first + count).contains(&id.into()))
    })
}

/// Programs that this thread starts inherit no ambient capabilities, and gain nothing from setuid files.
pub(crate) fn restrict_children() -> io::Result<()> {
    thread::clear_ambient_capability_set()?;
    Ok(thread::set_no_new_privs(true)?)
}

/// Changes to `id` and gives up all capabilities. The process must have only one thread.
pub(crate) fn drop_privileges(id: Option<u32>) -> io::Result<()> {
    if let Some(id) = id {
        let (user, group) = (Uid::from_raw(id), Gid::from_raw(id));
        thread::set_thread_groups(&[])?;
        thread::set_thread_res_gid(group, group, group)?;
        thread::set_thread_res_uid(user, user, user)?;
    }
    let none = CapabilitySet::empty();
    Ok(thread::set_capabilities(None, CapabilitySets { effective: none, permitted: none, inheritable: none })?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_ids_of_the_user_namespace_are_used() {
        let has = |map| [FIRST_ID, NOBODY].map(|id| is_mapped(map, id));
        assert_eq!(has("         0          0 4294967295\n"), [true, true]);
        assert_eq!(has("0 1000 1\n1 100000 65536\n"), [false, true]);
        assert_eq!(has("0 1000 1\n"), [false, false]);
    }
}
