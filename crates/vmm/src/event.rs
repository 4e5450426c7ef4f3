//! Requests to start a VM, and the events that report what happens to it.

use std::path::PathBuf;

use base::{VmEpoch, VmId, VmIncarnation};

/// Start this VM. One (epoch, incarnation) is started at most once; see [`Vmm::start`](crate::Vmm::start).
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct StartVm {
    /// The VM.
    pub id: VmId,
    /// Its name: ASCII letters, digits, `.`, `_`, `-`; the guest greets with it.
    pub name: String,
    /// The assignment that this start belongs to.
    pub epoch: VmEpoch,
    /// Which start this is.
    pub incarnation: VmIncarnation,
    /// Virtual processors, from 1.
    pub cpus: u32,
    /// Guest memory in MiB, from [`base::limits::VM_MEMORY_MIB_MIN`].
    pub memory_mib: u64,
    /// The image: [`IMAGE_MINIMAL`](crate::IMAGE_MINIMAL).
    pub image: String,
    /// Its program, network and disks.
    pub options: Option<Box<compute::VmOptions>>,
    /// How long it may run unless [`Vmm::renew`](crate::Vmm::renew) is called.
    pub lease: compute::VmLease,
    /// The active one. The guest gets no device that a node of the cluster could not restore.
    pub cluster_version: base::ClusterVersion,
    /// It continues from its suspension, and so is no clone of another VM.
    pub is_resumed: bool,
    /// Those of its volumes that are replicated.
    pub volumes: Vec<compute::VolumeGrant>,
    /// Set if the guest may be moved to another host.
    pub mobility: Option<compute::migration::Mobility>,
}

/// One thing that happened to one VM. Events of a VM come in the order in which they happened.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct VmEvent {
    /// The VM.
    pub id: VmId,
    /// The assignment under which it happened.
    pub epoch: VmEpoch,
    /// The start to which it happened.
    pub incarnation: VmIncarnation,
    /// What happened.
    pub kind: VmEventKind,
}

/// What happened to a VM.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum VmEventKind {
    /// Something slow is being done before the start, such as a download.
    Preparing {
        /// What is being done.
        what: String,
    },
    /// The hypervisor runs the guest.
    Started {
        /// The hypervisor's process.
        pid: u32,
        /// The hypervisor, such as `qemu 7.2.22 (tcg)`; only its kind for an adopted VM.
        hypervisor: String,
        /// True if it ran already when this process came: a restarted daemon took it over.
        adopted: bool,
    },
    /// The guest agent has connected, and has set the guest up.
    Ready {
        /// What the guest claims of itself, which is never trusted. Each text is at most 256 bytes.
        agent: wire::agent::AgentHello,
    },
    /// The guest agent no longer answers. [`Ready`](Self::Ready) follows if it does again.
    Unready {
        /// For how long.
        reason: String,
    },
    /// What the guest wrote on its console.
    Console {
        /// Lines without their ends, each at most [`base::limits::CONSOLE_LINE_BYTES_MAX`].
        lines: Vec<String>,
        /// Lines lost before these because events were not received quickly enough.
        dropped: u64,
    },
    /// The VM ended without having been told to by [`Vmm::stop`](crate::Vmm::stop). Last event of its incarnation.
    Exited {
        /// Why.
        reason: ExitReason,
        /// The same in words, with the hypervisor's output if it failed.
        detail: String,
    },
    /// The verdict of the program's health check, or other trouble of a guest that still runs.
    Health {
        healthy: bool,
        /// What the last failed check said.
        detail: String,
    },
    /// The program ended, and the guest was powered off. Last event of its incarnation.
    Finished {
        /// As a shell gives it.
        code: i32,
        reason: String,
    },
    /// The VM could not be started. Last event of its incarnation.
    Failed {
        /// What went wrong, and what to do about it.
        reason: String,
    },
    /// [`Vmm::stop`](crate::Vmm::stop) is done: the VM does not run. Last event of its incarnation.
    Stopped {
        /// True if the guest powered off by itself within its grace time.
        graceful: bool,
    },
    /// [`Vmm::remove`](crate::Vmm::remove) is done: nothing of the VM is left on this host. Last event of the VM.
    Removed,
    /// About the move with this id.
    Migration { id: u64, report: compute::migration::MigrationReport },
}

/// Why a VM ended without having been told to stop. The cluster stores its text, so no variant may be renamed.
#[derive(Clone, Copy, PartialEq, Eq, Debug, strum::Display)]
#[strum(serialize_all = "kebab-case")]
pub enum ExitReason {
    /// The guest powered itself off.
    GuestShutdown,
    /// The guest reset itself (a reboot, or a panic that its kernel answers with one).
    GuestReset,
    /// The guest's kernel panicked.
    GuestPanicked,
    /// The guest crashed before its agent had connected.
    BootFailed,
    /// The guest's kernel panicked for lack of memory.
    GuestOutOfMemory,
    /// The guest agent did not connect in time.
    AgentTimeout,
    /// The hypervisor was killed by a signal.
    Killed,
    /// The hypervisor ended by itself, with an error or without saying why.
    HypervisorFailed,
    /// The hypervisor had gone when a restarted daemon looked for it.
    Lost,
    /// A start under a higher epoch or incarnation took its place.
    Superseded,
    /// This node is stopping.
    HostShutdown,
    /// A write of the guest found no space on the host.
    HostDiskFull,
    /// The guest was told to stop, but did not power off. Its disks may lack what it had not synced.
    UncleanShutdown,
}

/// A VM that [`Vmm::adopt`](crate::Vmm::adopt) took over from an earlier daemon.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct AdoptedVm {
    /// The VM.
    pub id: VmId,
    /// Its name.
    pub name: String,
    /// The assignment under which it runs.
    pub epoch: VmEpoch,
    /// Which start it is.
    pub incarnation: VmIncarnation,
    /// The hypervisor's process.
    pub pid: u32,
}

/// How QEMU or another hypervisor runs guest code.
#[derive(Clone, Copy, PartialEq, Eq, Debug, strum::Display)]
#[strum(serialize_all = "lowercase")]
pub enum Accelerator {
    /// Directly on the processor, through the host kernel.
    Kvm,
    /// By emulation in QEMU: works everywhere, about ten times slower.
    Tcg,
}

/// A hypervisor found on this host.
#[derive(Clone, PartialEq, Eq, Debug, derive_more::Display)]
#[display("{kind} {version} ({accelerator})")]
pub struct Hypervisor {
    /// What it is: `qemu`.
    pub kind: &'static str,
    /// Its program.
    pub path: PathBuf,
    /// Its release, such as `7.2.22`.
    pub version: String,
    /// How it will run guest code.
    pub accelerator: Accelerator,
    /// Why that accelerator: the result of the KVM self-test.
    pub accelerator_reason: String,
    /// Whether it can restrict its own system calls.
    pub has_sandbox: bool,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn exit_reasons_keep_their_stored_texts() {
        let texts = [
            (ExitReason::GuestShutdown, "guest-shutdown"),
            (ExitReason::GuestReset, "guest-reset"),
            (ExitReason::GuestPanicked, "guest-panicked"),
            (ExitReason::BootFailed, "boot-failed"),
            (ExitReason::GuestOutOfMemory, "guest-out-of-memory"),
            (ExitReason::AgentTimeout, "agent-timeout"),
            (ExitReason::Killed, "killed"),
            (ExitReason::HypervisorFailed, "hypervisor-failed"),
            (ExitReason::Lost, "lost"),
            (ExitReason::Superseded, "superseded"),
            (ExitReason::HostShutdown, "host-shutdown"),
            (ExitReason::HostDiskFull, "host-disk-full"),
            (ExitReason::UncleanShutdown, "unclean-shutdown"),
        ];
        for (reason, text) in texts {
            assert_eq!(reason.to_string(), text);
        }
    }

    #[test]
    fn the_cluster_recognizes_exit_reasons() {
        assert_eq!(ExitReason::GuestShutdown.to_string(), compute::GUEST_SHUTDOWN);
        assert_eq!(ExitReason::UncleanShutdown.to_string(), compute::UNCLEAN_SHUTDOWN);
    }
}
