//! A virtual machine in the cluster's state, and the actions and reports about it.

use base::{Mono, NodeId, VmEpoch, VmId, VmIncarnation, Wall};
use minicbor::{Decode, Encode};

/// What the user asked for.
#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
pub struct VmSpec {
    /// Virtual CPUs, `1..=`[`base::limits::VM_CPUS_MAX`].
    #[n(0)]
    pub cpus: u32,
    /// Guest memory, at least [`base::limits::VM_MEMORY_MIB_MIN`].
    #[n(1)]
    pub memory_mib: u64,
    /// Name of the image; `minimal` is built in.
    #[n(2)]
    pub image: String,
    /// The only node that may run it, if given.
    #[n(3)]
    pub node: Option<NodeId>,
    /// Since cluster version 3. A VM without them boots `minimal`, has no network, and does not fail over.
    #[n(4)]
    pub options: Option<Box<crate::VmOptions>>,
}

/// The state that the user asked for.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Encode, Decode)]
#[cbor(index_only)]
pub enum VmDesired {
    #[n(0)]
    Running,
    #[n(1)]
    Stopped,
    /// Deleted with its files. The record is removed once its node reports that they are gone.
    #[n(2)]
    Deleted,
}

/// The actual state, as last reported.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Encode, Decode, strum::IntoStaticStr)]
#[cbor(index_only)]
pub enum VmPhase {
    /// It has no node yet; the reason says why.
    #[n(0)]
    Pending,
    /// Its node is starting the hypervisor.
    #[n(1)]
    Starting,
    /// The hypervisor runs; the guest agent has not connected yet.
    #[n(2)]
    Booting,
    /// The guest agent has connected.
    #[n(3)]
    Running,
    /// It ended by itself and is being restarted under the next incarnation.
    #[n(4)]
    Restarting,
    #[n(5)]
    Stopping,
    #[n(6)]
    Stopped,
    /// It ended too often, or cannot be started; the reason says why.
    #[n(7)]
    Failed,
    #[n(8)]
    Deleting,
}

impl VmPhase {
    /// The name shown to users.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        self.into()
    }
}

/// The node of a VM. Reports under an older epoch are refused.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Encode, Decode)]
pub struct Assignment {
    #[n(0)]
    pub node: NodeId,
    #[n(1)]
    pub epoch: VmEpoch,
}

/// A virtual machine in the replicated state.
#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
pub struct VmRecord {
    #[n(0)]
    pub id: VmId,
    #[n(1)]
    pub name: String,
    #[n(2)]
    pub spec: VmSpec,
    #[n(3)]
    pub desired: VmDesired,
    #[n(4)]
    pub phase: VmPhase,
    #[n(5)]
    pub assignment: Option<Assignment>,
    /// Counts its starts; 0 before the first.
    #[n(6)]
    pub incarnation: VmIncarnation,
    /// Why it is in this phase; may be empty.
    #[n(7)]
    pub reason: String,
    #[n(8)]
    pub created: Wall,
    /// Last change of phase.
    #[n(9)]
    pub changed: Wall,
    /// How many starts in a row ended within a minute.
    #[n(10)]
    pub restarts: u32,
    /// The latest epoch.
    #[n(11)]
    pub epoch: VmEpoch,
    /// Why its node was chosen.
    #[n(12)]
    pub placement: String,
    /// It is being moved: once it has stopped on its node, it is placed again.
    #[n(13)]
    #[cbor(default)]
    pub leaves: bool,
    /// Of a VM with options.
    #[n(14)]
    pub service: Option<crate::service::Service>,
}

/// What a node's reconciler asks its hypervisors to do.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum VmAction {
    Start(VmStart),
    /// Ask the guest to power off; kill it after `grace_ms`.
    Stop {
        vm: VmId,
        epoch: VmEpoch,
        incarnation: VmIncarnation,
        grace_ms: u64,
    },
    /// It may run for longer. A guest that was paused continues.
    Renew {
        vm: VmId,
        epoch: VmEpoch,
        lease: VmLease,
    },
    /// As `Renew`, for a guest that began without a lease. Answered with [`VmReportEvent::Fenced`] once the deadline holds
    /// whatever becomes of this process.
    Fence {
        start: crate::StartId,
        until: Mono,
    },
    /// End it if it runs, and remove its files.
    Remove {
        vm: VmId,
        epoch: VmEpoch,
    },
    Migrate(crate::migration::MigrationAction),
}

/// Everything needed to start a hypervisor.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct VmStart {
    pub vm: VmId,
    pub name: String,
    pub epoch: VmEpoch,
    pub incarnation: VmIncarnation,
    pub spec: VmSpec,
    pub lease: VmLease,
    /// It continues from its suspension.
    pub is_resumed: bool,
    pub volumes: Vec<crate::VolumeGrant>,
    pub mobility: Option<crate::migration::Mobility>,
}

/// How long a guest may run on its node.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum VmLease {
    /// No other node starts it while this one is a member.
    Unlimited,
    /// It is paused at this time of the host's `CLOCK_BOOTTIME`.
    Until(Mono),
}

/// What a node reports about one of its VMs.
#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
pub struct VmReport {
    #[n(0)]
    pub vm: VmId,
    #[n(1)]
    pub epoch: VmEpoch,
    #[n(2)]
    pub incarnation: VmIncarnation,
    #[n(3)]
    pub event: VmReportEvent,
}

/// The reason for an exit when the guest powered itself off. Such a VM is not restarted.
pub const GUEST_SHUTDOWN: &str = "guest-shutdown";
/// The reason for an exit when a guest with disks that outlast it was asked to power off, and did not.
pub const UNCLEAN_SHUTDOWN: &str = "unclean-shutdown";

/// What happened.
#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
pub enum VmReportEvent {
    /// The hypervisor process runs.
    #[n(0)]
    Started,
    /// The guest agent has connected.
    #[n(1)]
    Ready,
    /// It ended without being told to. The reason is [`GUEST_SHUTDOWN`] if the guest powered itself off.
    #[n(2)]
    Exited {
        #[n(0)]
        reason: String,
    },
    /// It could not be started.
    #[n(3)]
    Failed {
        #[n(0)]
        reason: String,
    },
    /// It ended because it was told to.
    #[n(4)]
    Stopped,
    /// Its files were removed.
    #[n(5)]
    Removed,
    /// Its program ended, and the guest with it. In place of `Exited`, since cluster version 3.
    #[n(6)]
    Finished {
        /// As a shell gives it: 128 plus the number of a signal, 127 if the program was not found.
        #[n(0)]
        code: i32,
        #[n(1)]
        reason: String,
    },
    /// The verdict of its health check changed. Since cluster version 3.
    #[n(7)]
    Health {
        #[n(0)]
        healthy: bool,
        #[n(1)]
        detail: String,
    },
    /// Its guest has a deadline from now on. Since cluster version 3.
    #[n(8)]
    Fenced,
    /// About the move with this id, from its source or its target. Since cluster version 5.
    #[n(9)]
    Migration(#[n(0)] u64, #[n(1)] crate::migration::MigrationReport),
}
