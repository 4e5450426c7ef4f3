//! How much a command can add to the state: whoever proposes commands sees to it that the state stays one that a
//! checkpoint can carry.

use base::limits::{
    ELASTIC_REPLICATION_FACTOR, NODES_MAX, TOPIC_NAME_BYTES_MAX, TOPIC_PARTITIONS_MAX, TOPIC_SETTING_BYTES_MAX,
};

use crate::images::ImageChange;
use crate::schemas::Change;
use crate::{BackupChange, Command, RestorePart};

/// Whatever a command does besides storing what it says: numbers that it raises, a record of its own, an event with the
/// names of what it is about, a result that its session remembers.
const ALWAYS: u64 = 4_096;
/// As often as this a text of a command may be in the state afterwards: once as it is, and in an event, in which JSON may
/// take six bytes for one, and of which it is the key.
const COPIES: u64 = 8;
/// A key and its value stand in the store and in the history.
const KEY_COPIES: u64 = 2;
/// A partition, besides the name of its topic and its replicas: its record, and its group's id in what the command gave.
const PARTITION: u64 = 128;
/// A replica of it.
const REPLICA: u64 = 64;

impl Command {
    /// The most bytes by which applying this can make the encoded state grow; the command itself has `bytes` bytes in the
    /// log.
    #[must_use]
    pub fn growth_max(&self, bytes: usize) -> u64 {
        let bytes = bytes as u64;
        match self.body() {
            Command::PutKey { .. } => KEY_COPIES * bytes + ALWAYS,
            Command::CreateTopic { name, partitions, replication_factor, .. }
            | Command::GrowTopic { name, partitions, replication_factor }
            | Command::ChangeBackups {
                change: BackupChange::Stage(_, RestorePart::Topic { name, partitions, replication_factor, .. }),
            } => {
                let replicas = replication_factor.map_or(ELASTIC_REPLICATION_FACTOR, usize::from).min(NODES_MAX);
                let named = name.len().min(TOPIC_NAME_BYTES_MAX) as u64;
                let partition = PARTITION + named + replicas as u64 * REPLICA;
                COPIES * bytes + ALWAYS + u64::from((*partitions).min(TOPIC_PARTITIONS_MAX)) * partition
            }
            Command::CreateAssignedTopic { name, assignments, .. }
            | Command::GrowAssignedTopic { name, assignments, .. } => {
                let partition = |nodes: &Vec<_>| PARTITION + name.len() as u64 + nodes.len() as u64 * REPLICA;
                COPIES * bytes + ALWAYS + assignments.iter().map(partition).sum::<u64>()
            }
            Command::CreateCoordinators { partitions, .. } => {
                let partition = PARTITION + ELASTIC_REPLICATION_FACTOR as u64 * REPLICA;
                ALWAYS + u64::from((*partitions).min(TOPIC_PARTITIONS_MAX)) * partition
            }
            Command::ChangeBeam { change: crate::BeamChange::Report { events, .. }, .. } => {
                COPIES * bytes + (1 + events.len() as u64) * ALWAYS
            }
            Command::ChangeBackups { change: BackupChange::Stage(_, RestorePart::State(_)) } => bytes + ALWAYS,
            // Each object gets a topic and events. What is left over is for the audit trail and the ids of webhooks.
            Command::ChangeBackups { change: BackupChange::Publish { objects, .. } } => {
                COPIES * bytes + (4 + u64::from(*objects)) * ALWAYS
            }
            // The records of discarded volumes get a name and a task.
            Command::ChangeBackups { change: BackupChange::End(..) } => {
                COPIES * bytes + ALWAYS + compute::VOLUMES_MAX as u64 * REPLICA * 2
            }
            _ => COPIES * bytes + ALWAYS,
        }
    }

    /// Whether it places replicas, for which it has to know the nodes that are silent.
    #[must_use]
    pub fn creates_partitions(&self) -> bool {
        matches!(
            self.body(),
            Command::CreateTopic { .. }
                | Command::GrowTopic { .. }
                | Command::CreateAssignedTopic { .. }
                | Command::GrowAssignedTopic { .. }
                | Command::ChangeBeam { change: crate::BeamChange::Attach { .. }, .. }
                | Command::CreateVm { .. }
                | Command::ChangeBackups {
                    change: BackupChange::Stage(_, RestorePart::Topic { .. }) | BackupChange::Publish { .. }
                }
                | Command::CreateOffsetsTopic
                | Command::StartAudit
                | Command::ChangeAccess { change: crate::AccessChange::SetMode { .. } }
                | Command::CreateCoordinators { .. }
        )
    }

    /// Whether commands of this kind can fill the state, one after the other. What others add is bounded by what is there:
    /// nodes, VMs, replicas.
    #[must_use]
    pub fn fills_state(&self) -> bool {
        if let Command::ChangeVolume { change, .. } = self.body() {
            return !change.frees_space();
        }
        if let Command::ChangeAccess { change } = self.body() {
            return change.adds();
        }
        if let Command::ConfigureTopic { changes, .. } = self.body() {
            // Lists of throttled replicas are far longer than other values.
            return changes.iter().flat_map(|(_, value)| value).any(|value| value.len() > TOPIC_SETTING_BYTES_MAX);
        }
        matches!(
            self.body(),
            Command::PutKey { .. }
                | Command::CreateTopic { .. }
                | Command::GrowTopic { .. }
                | Command::CreateAssignedTopic { .. }
                | Command::GrowAssignedTopic { .. }
                | Command::CreateVm { .. }
                | Command::UpdateVm { .. }
                | Command::ChangeBeam { change: crate::BeamChange::Attach { .. }, .. }
                | Command::ChangeSecrets { change: crate::SecretChange::Put(..) | crate::SecretChange::AddKey(..) }
                | Command::ChangeBackups { change: BackupChange::Stage(..) | BackupChange::Publish { .. } }
                | Command::AdmitNode { .. }
                | Command::SetQuotas { .. }
                | Command::CreateAcls { .. }
                | Command::SetScramCredentials { .. }
                | Command::ChangeSchemas { change: Change::Register { .. } | Change::Configure { .. }, .. }
                | Command::ChangeImages { change: ImageChange::Put { .. } }
                | Command::CreateToken { .. }
                | Command::GrantLease { .. }
                | Command::GrantOwnedLease { .. }
        )
    }

    /// Whether a full disk takes the command all the same: it removes something, which is what makes room, or it is a
    /// report that removing depends on. Such commands are small, and there are few: the log has room for them, because
    /// everything else is refused as soon as no new segment can be created.
    #[must_use]
    pub fn is_taken_on_full_disk(&self) -> bool {
        match self.body() {
            Command::DeleteTopic { .. }
            | Command::DeleteVm { .. }
            | Command::DeleteKeys { .. }
            | Command::DeleteAcls { .. }
            | Command::EndLease { .. }
            | Command::EraseDeletedValues { .. }
| Command::ForgetPreviousVmSpec { .. }
            | Command::RevokeToken { .. }
            | Command::ChangeAlert { .. }
            // Replacing a key that has leaked cannot wait.
            | Command::ChangeAuthority { .. }
            | Command::StopVm { .. }
            | Command::EvictVm { .. }
            | Command::ExpireVm { .. }
            | Command::DeleteOrphanVm { .. }
            | Command::DrainNode { .. }
            | Command::RemoveNode { .. }
            | Command::ForgetNode { .. }
            | Command::NodeLost { .. }
            | Command::RetireReplica { .. }
            | Command::ReplaceReplica { .. }
            // Shorter retention frees space.
            | Command::ConfigureTopic { .. }
            | Command::ConfigureCluster { .. }
            | Command::RemoveReplica { .. }
            // So does moving replicas away, which a throttle may hold up.
            | Command::Reassign { .. }
            | Command::ConfigureBroker { .. }
            | Command::TrimOutbox { .. } => true,
            Command::ChangeAccess { change } => !change.adds(),
            Command::ChangeSso { change } => !change.adds(),
            // A process that was started on the full disk can delete nothing before these.
            Command::OpenSession { .. } | Command::UpdateNode { .. } => true,
            Command::ChangeImages { change } => !matches!(change, ImageChange::Put { .. }),
            Command::ChangeSchemas { change, .. } => matches!(change, Change::Delete { .. }),
            Command::ChangeVolume { change, .. } => change.frees_space(),
            Command::FinishVolumeTask { .. } => true,
            Command::ChangeBeam { change, .. } => matches!(change, crate::BeamChange::Detach),
            // Reports of what has happened: a VM that ended can be deleted, a group that changed its members can shrink.
            Command::ReportVm { .. } | Command::ReplicaVoter { .. } => true,
            Command::ChangeSecrets { change } => matches!(change, crate::SecretChange::Delete(_)),
            Command::ChangeWebhook { change, .. } => matches!(change, crate::WebhookChange::Delete),
            // A backup is what lets an operator delete with confidence.
            Command::ChangeBackups { change } => !matches!(change, BackupChange::Stage(..) | BackupChange::Publish { .. }),
            Command::AdmitNode { .. }
            | Command::CreateToken { .. }
            | Command::CreateTopic { .. }
            | Command::GrowTopic { .. }
            | Command::CreateAssignedTopic { .. }
            | Command::GrowAssignedTopic { .. }
            | Command::CreateCoordinators { .. }
            | Command::CreateOffsetsTopic
            | Command::AddReplica { .. }
            | Command::CreateVm { .. }
            | Command::StartVm { .. }
            | Command::UpdateVm { .. }
            | Command::AssignVm { .. }
            | Command::ExplainVm { .. }
            | Command::SetQuotas { .. }
            | Command::CreateAcls { .. }
            | Command::SetScramCredentials { .. }
            | Command::PutKey { .. }
            | Command::GrantLease { .. }
            | Command::GrantOwnedLease { .. }
            | Command::SetClusterVersion { .. }
            | Command::HoldVersion { .. }
            | Command::StartAudit
            | Command::Once { .. } => false,
        }
    }
}
