//! What keeps a VM from harming its host. A VM starts with as much of it as the host offers, and the rest is reported.

pub(crate) mod cgroup;
pub(crate) mod systemd;
pub(crate) mod user;

use serde::{Deserialize, Serialize};

use crate::event::Hypervisor;

/// How this host holds a VM at the moment.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Confinement {
    /// It has no valid lease.
    pub paused: bool,
    /// Its limits and protections.
    pub restrictions: Vec<Restriction>,
}

/// One limit or protection of a running VM.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Restriction {
    /// `cgroup`, `cpu`, `memory`, `io`, `user` or `sandbox`.
    pub name: String,
    /// Whether the host enforces it.
    pub in_force: bool,
    /// Its value, or why it is not in force.
    pub detail: String,
}

impl Restriction {
    pub(crate) fn new(name: &str, outcome: Result<String, impl ToString>) -> Restriction {
        let in_force = outcome.is_ok();
        let detail = outcome.unwrap_or_else(|reason| reason.to_string());
        Restriction { name: name.to_owned(), in_force, detail }
    }
}

pub(crate) fn sandbox(hypervisor: &Hypervisor) -> Restriction {
    let filter = hypervisor.has_sandbox.then(|| "seccomp filter".to_owned());
    Restriction::new("sandbox", filter.ok_or_else(|| format!("{hypervisor} was built without seccomp")))
}

/// What holds for a VM without a shim.
pub(crate) fn none() -> Vec<Restriction> {
    let reason = "the VM has the settings of release 0.1.0; update it or create it again";
    ["cgroup", "cpu", "memory", "io", "user", "sandbox"].map(|name| Restriction::new(name, Err(reason))).into()
}

/// Has the kernel kill this hypervisor rather than the node if the host runs out of memory.
pub(crate) fn prefer_as_oom_victim(pid: u32) {
    if let Err(error) = std::fs::write(format!("/proc/{pid}/oom_score_adj"), "500") {
        tracing::debug!(pid, %error, "cannot adjust the hypervisor's OOM score");
    }
}
