//! Everything that must be known about a command besides how to apply it: its cluster version, its cost, whether a full
//! disk accepts it, and its side effects.
//!
//! [`Command::properties`] is one table without wildcard arms or defaults. A new command, or a new variant of a nested
//! change, does not compile until it has a row.

use base::limits::{
    ELASTIC_REPLICATION_FACTOR, NODES_MAX, TOPIC_NAME_BYTES_MAX, TOPIC_PARTITIONS_MAX, TOPIC_SETTING_BYTES_MAX,
};
use base::{ClusterVersion, NodeId};
use compute::app::rollout::Step;
use compute::{VOLUMES_MAX, VmReportEvent, VolumeChange};

use self::FullDisk::{Accept, Refuse};
use self::SideEffect::{CreatesPartitions, Erases, GrantsAccess, KeysOnly};
use crate::cluster_settings::{BACKUP_LOCAL_ALERT, SINCE_VERSION_5};
use crate::links::{LinkChange, LinkStep};
use crate::schemas::Change as SchemaChange;
use crate::tiers::TierChange;
use crate::{
    AccessChange, AlertChange, AppChange, AuthorityChange, BackupChange, BackupOutcome, BeamChange, Command,
    CommandResult, ImageChange, JobChange, RestorePart, SecretChange, SsoChange, UserChange, WebhookChange,
};

const V1: ClusterVersion = ClusterVersion::V1;
const V2: ClusterVersion = ClusterVersion::V2;
const V3: ClusterVersion = ClusterVersion::V3;
const V4: ClusterVersion = ClusterVersion::V4;

/// One row of the table.
struct Properties {
    /// The first cluster version at which every member can read the command. A field that was added later requires the
    /// later version only if the field is set.
    since: ClusterVersion,
    cost: Cost,
    full_disk: FullDisk,
    side_effects: &'static [SideEffect],
}

fn row(since: ClusterVersion, cost: Cost, full_disk: FullDisk, side_effects: &'static [SideEffect]) -> Properties {
    Properties { since, cost, full_disk, side_effects }
}

fn link_properties(change: &LinkChange) -> Properties {
    let since = ClusterVersion::V5;
    match change {
        LinkChange::Create(spec, _) | LinkChange::Update(spec, _) => {
            let since = if spec.classic_certificates.is_some() { ClusterVersion::V6 } else { since };
            row(since, BOUNDED, Refuse, &[GrantsAccess])
        }
        LinkChange::Step(_, LinkStep::Topic(copy)) => {
            let cost = UNBOUNDED.plus(partitions_bytes(&copy.name, copy.partitions, copy.replication_factor));
            row(
                if copy.lost_positions.is_some() { ClusterVersion::V6 } else { since },
                cost,
                Refuse,
                &[CreatesPartitions],
            )
        }
        LinkChange::Step(_, LinkStep::AddAcls(_)) => row(since, UNBOUNDED, Refuse, &[GrantsAccess]),
        LinkChange::Step(_, LinkStep::Missed(..) | LinkStep::Obstacles(_)) => row(since, BOUNDED, Refuse, &[]),
        LinkChange::Step(_, LinkStep::Listed) => row(ClusterVersion::V6, BOUNDED, Accept, &[]),
        LinkChange::Promote { .. } | LinkChange::Delete | LinkChange::Step(..) => row(since, BOUNDED, Accept, &[]),
    }
}

/// Whether a leader proposes the command while the disk is full.
#[derive(Clone, Copy, PartialEq, Eq)]
enum FullDisk {
    /// The command removes something, or removing depends on it. Such commands are small and rare. The log has room for
    /// them because all others are refused as soon as no new segment can be created.
    Accept,
    Refuse,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum SideEffect {
    /// The command places replicas, so the leader adds the list of silent nodes to the envelope.
    CreatesPartitions,
    /// The command may remove a key, a secret or other credentials, which must then be erased from the log's files.
    Erases,
    /// The command could give its caller lasting access.
    GrantsAccess,
    /// The command changes only keys and their leases, so controllers need not look at the other tables again.
    KeysOnly,
}

/// An upper bound on the bytes that a command adds to the encoded state, which must always fit into a checkpoint.
#[derive(Clone, Copy)]
struct Cost {
    /// Whether repeating commands of this kind can fill the state.
    fills_state: bool,
    /// How often the command's own bytes can end up in the state.
    copies: u64,
    /// Bytes on top of the copies and [`BASE_BYTES`].
    extra_bytes: u64,
}

/// The cost of a command whose total growth is bounded by the existing nodes, VMs and replicas.
const BOUNDED: Cost = Cost { fills_state: false, copies: TEXT_COPIES, extra_bytes: 0 };
/// The cost of a command that can fill the state. The leader refuses it once the state is near its limit.
const UNBOUNDED: Cost = Cost { fills_state: true, copies: TEXT_COPIES, extra_bytes: 0 };

/// Any command may add counters, a record, an event and a result that its session remembers.
const BASE_BYTES: u64 = 4_096;
/// A text is stored once as it is, once as an event's key, and once in the event's JSON, where one byte can take six.
const TEXT_COPIES: u64 = 8;
/// A key and its value are in the store and in the history.
const KEY_COPIES: u64 = 2;
/// A partition's record and its group id in the command's result, without the topic's name and the replicas.
const PARTITION_BYTES: u64 = 128;
const REPLICA_BYTES: u64 = 64;
/// The end of a move leaves a record for the discarded files of each local volume.
const MOVE_BYTES: u64 = 256 * compute::VM_VOLUMES_MAX as u64;

impl Cost {
    fn plus(self, extra_bytes: u64) -> Cost {
        Cost { extra_bytes: self.extra_bytes + extra_bytes, ..self }
    }

    fn with_copies(self, copies: u64) -> Cost {
        Cost { copies, ..self }
    }
}

impl Command {
    /// The first cluster version at which the command may be proposed.
    #[must_use]
    pub fn since(&self) -> ClusterVersion {
        let since = self.properties().since;
        let since =
            if self.has_topic_setting(|key, _| stream::topic::is_for_queries(key)) { since.max(V4) } else { since };
        if self.has_topic_setting(|key, value| value.is_some_and(|value| stream::topic::needs_tiers(key, value))) {
            since.max(ClusterVersion::V5)
        } else {
            since
        }
    }

    fn has_topic_setting(&self, is_sought: fn(&str, Option<&str>) -> bool) -> bool {
        match self {
            Command::CreateTopic { config, .. }
            | Command::CreateAssignedTopic { config, .. }
            | Command::ChangeBackups { change: BackupChange::Stage(_, RestorePart::Topic { config, .. }) } => {
                config.iter().any(|(key, value)| is_sought(key, Some(value)))
            }
            Command::Once { command, .. } => command.has_topic_setting(is_sought),
            Command::ConfigureTopic { changes, .. } => {
                changes.iter().any(|(key, value)| is_sought(key, value.as_deref()))
            }
            _ => false,
        }
    }

    /// The most bytes that the command can add to the encoded state, given its own size in the log.
    #[must_use]
    pub fn growth_max(&self, command_bytes: usize) -> u64 {
        let cost = self.properties().cost;
        cost.copies * command_bytes as u64 + BASE_BYTES + cost.extra_bytes
    }

    /// Whether repeating commands of this kind can fill the state.
    #[must_use]
    pub fn fills_state(&self) -> bool {
        self.properties().cost.fills_state
    }

    /// Whether the command is proposed even while the disk is full.
    #[must_use]
    pub fn is_taken_on_full_disk(&self) -> bool {
        self.properties().full_disk == Accept
    }

    /// Whether the command places replicas, and so needs to know which nodes are silent.
    #[must_use]
    pub fn creates_partitions(&self) -> bool {
        self.has(CreatesPartitions)
    }

    /// Whether the command could give its caller lasting access.
    #[must_use]
    pub fn grants_access(&self) -> bool {
        self.has(GrantsAccess)
    }

    /// Whether the command changes only keys, their leases and the remembered results of commands.
    #[must_use]
    pub fn changes_keys_only(&self) -> bool {
        self.has(KeysOnly)
    }

    /// Whether the command, with this result, may have removed a key, a secret or other credentials.
    #[must_use]
    pub fn erases(&self, result: &CommandResult) -> bool {
        match result {
            CommandResult::Refused { .. } => false,
            CommandResult::KeysDeleted { count, .. } => *count > 0,
            _ => self.has(Erases),
        }
    }

    fn has(&self, side_effect: SideEffect) -> bool {
        self.properties().side_effects.contains(&side_effect)
    }

    #[deny(clippy::wildcard_enum_match_arm, clippy::match_wildcard_for_single_variants)]
    fn properties(&self) -> Properties {
        match self {
            // Nodes. A process that starts on a full disk needs the first two before it can delete anything.
            Command::UpdateNode { member } if member.capabilities.processor.is_some() => {
                row(ClusterVersion::V5, BOUNDED, Accept, &[])
            }
            Command::OpenSession { .. }
            | Command::UpdateNode { .. }
            | Command::DrainNode { .. }
            | Command::RemoveNode { .. }
            | Command::NodeLost { .. }
            | Command::ForgetNode { .. }
            | Command::RevokeToken { .. } => row(V1, BOUNDED, Accept, &[]),
            Command::AdmitNode { .. } => row(V1, UNBOUNDED, Refuse, &[]),
            Command::CreateToken { .. } => row(V1, UNBOUNDED, Refuse, &[GrantsAccess]),

            // The cluster. Shorter retention frees space, and a throttle may hold up replicas that move off a full disk.
            Command::SetClusterVersion { .. } => row(V1, BOUNDED, Refuse, &[]),
            Command::HoldVersion { .. } => row(V2, BOUNDED, Refuse, &[]),
            Command::ConfigureCluster { changes } if changes.iter().any(|(key, _)| key == BACKUP_LOCAL_ALERT) => {
                row(ClusterVersion::V6, BOUNDED, Accept, &[])
            }
            Command::ConfigureCluster { changes }
                if changes.iter().any(|(key, _)| SINCE_VERSION_5.contains(&key.as_str())) =>
            {
                row(ClusterVersion::V5, BOUNDED, Accept, &[])
            }
            Command::ConfigureCluster { .. } => row(V4, BOUNDED, Accept, &[]),
            Command::ConfigureBroker { .. } => row(V3, BOUNDED, Accept, &[]),
            Command::TrimOutbox { .. } => row(V1, BOUNDED, Accept, &[]),

            // Topics.
            Command::CreateTopic { name, partitions, replication_factor, config, .. } => {
                // Below version 3 nothing is deleted, and records keep their own timestamps.
                let has_new_setting = config.iter().any(|(key, value)| stream::topic::is_new(key, value));
                let since = if has_new_setting { V3 } else { V1 };
                let cost = UNBOUNDED.plus(partitions_bytes(name, *partitions, *replication_factor));
                row(since, cost, Refuse, &[CreatesPartitions])
            }
            Command::GrowTopic { name, partitions, replication_factor } => {
                let cost = UNBOUNDED.plus(partitions_bytes(name, *partitions, *replication_factor));
                row(V3, cost, Refuse, &[CreatesPartitions])
            }
            Command::CreateAssignedTopic { name, assignments, .. }
            | Command::GrowAssignedTopic { name, assignments, .. } => {
                row(V3, UNBOUNDED.plus(assigned_partitions_bytes(name, assignments)), Refuse, &[CreatesPartitions])
            }
            Command::ConfigureTopic { changes, .. } => {
                // Lists of throttled replicas are far longer than other values.
                let mut values = changes.iter().flat_map(|(_, value)| value);
                let cost = if values.any(|value| value.len() > TOPIC_SETTING_BYTES_MAX) { UNBOUNDED } else { BOUNDED };
                row(V3, cost, Accept, &[])
            }
            Command::DeleteTopic { .. } => row(V1, BOUNDED, Accept, &[]),
            Command::CreateCoordinators { partitions, .. } => {
                let cost = BOUNDED.with_copies(0).plus(partitions_bytes("", *partitions, None));
                row(V3, cost, Refuse, &[CreatesPartitions])
            }
            Command::CreateOffsetsTopic | Command::CreateHistoryTopic => row(V4, BOUNDED, Refuse, &[CreatesPartitions]),
            Command::StartAudit => row(V3, BOUNDED, Refuse, &[CreatesPartitions]),

            // Replicas. A group can shrink only after it has reported its voters.
            Command::AddReplica { .. } => row(V1, BOUNDED, Refuse, &[]),
            Command::ReplicaVoter { .. } | Command::RetireReplica { .. } | Command::RemoveReplica { .. } => {
                row(V1, BOUNDED, Accept, &[])
            }
            Command::ReplaceReplica { .. } | Command::Reassign { .. } => row(V3, BOUNDED, Accept, &[]),

            // VMs and volumes.
            Command::CreateVm { spec, .. } => row(spec.since(), UNBOUNDED, Refuse, &[CreatesPartitions]),
            Command::UpdateVm { spec, .. } => row(spec.since().max(V3), UNBOUNDED, Refuse, &[]),
            Command::StartVm { .. } | Command::AssignVm { .. } | Command::ExplainVm { .. } => {
                row(V1, BOUNDED, Refuse, &[])
            }
            Command::StopVm { .. } | Command::DeleteVm { .. } | Command::EvictVm { .. } => {
                row(V1, BOUNDED, Accept, &[])
            }
            Command::ExpireVm { .. } | Command::DeleteOrphanVm { .. } => row(V3, BOUNDED, Accept, &[]),
            Command::ForgetPreviousVmSpec { .. } => row(V4, BOUNDED, Accept, &[Erases]),
            // A VM can be deleted only after its node has reported its end.
            Command::ReportVm { report, .. } => match report.event {
                VmReportEvent::Started
                | VmReportEvent::Ready
                | VmReportEvent::Exited { .. }
                | VmReportEvent::Failed { .. }
                | VmReportEvent::Stopped
                | VmReportEvent::Removed => row(V1, BOUNDED, Accept, &[]),
                VmReportEvent::Finished { .. } | VmReportEvent::Health { .. } | VmReportEvent::Fenced => {
                    row(V3, BOUNDED, Accept, &[])
                }
                VmReportEvent::Migration(..) => row(ClusterVersion::V5, BOUNDED.plus(MOVE_BYTES), Accept, &[]),
            },
            Command::MoveVm { .. } => row(ClusterVersion::V5, BOUNDED.plus(MOVE_BYTES), Accept, &[]),
            Command::ConfigureGroup { .. } => row(V4, UNBOUNDED, Refuse, &[]),
            Command::RestartVm { .. } => row(V4, BOUNDED, Refuse, &[]),
            Command::SuspendVm { .. } => row(V4, BOUNDED, Accept, &[]),
            Command::ChangeAcme { .. } => row(V4, UNBOUNDED.with_copies(1), Accept, &[]),
            Command::ChangeJob { change, .. } => {
                // Cancelled runs get outcomes, and so may their attempts.
                let cancelling_bytes = 32 * base::limits::VMS_MAX as u64;
                match change {
                    JobChange::Put { spec, .. } => {
                        row(spec.vm.since().max(V4), UNBOUNDED, Refuse, &[CreatesPartitions])
                    }
                    JobChange::Run(_) | JobChange::Tick { .. } => row(V4, UNBOUNDED, Refuse, &[]),
                    JobChange::Start { settings_bytes, .. } => row(V4, UNBOUNDED.plus(*settings_bytes), Refuse, &[]),
                    JobChange::Cancel(_) | JobChange::Delete | JobChange::Pause(_) => {
                        row(V4, BOUNDED.plus(cancelling_bytes), Accept, &[])
                    }
                    JobChange::EndPause { .. }
                    | JobChange::TimeOut(_)
                    | JobChange::Abandon(_)
                    | JobChange::Finish { .. } => row(V4, BOUNDED, Accept, &[]),
                    JobChange::Missed { .. } => row(ClusterVersion::V5, BOUNDED, Accept, &[]),
                }
            }
            Command::ChangeApp { change, .. } => match change {
                AppChange::Deploy { spec, .. } => row(spec.since(), UNBOUNDED, Refuse, &[]),
                AppChange::Advance { steps, .. } => {
                    // Each step can cause events, and a new replica copies the app's settings.
                    let events_bytes = steps.len() as u64 * 2 * BASE_BYTES;
                    if steps.contains(&Step::Add) {
                        row(
                            V4,
                            UNBOUNDED.plus(events_bytes + compute::limits::VM_SETTINGS_BYTES_MAX as u64),
                            Refuse,
                            &[CreatesPartitions],
                        )
                    } else {
                        row(V4, BOUNDED.plus(events_bytes), Accept, &[])
                    }
                }
                AppChange::Autoscale { .. } | AppChange::Wake(_) | AppChange::Maintain(None) => {
                    row(ClusterVersion::V5, BOUNDED, Accept, &[])
                }
                AppChange::Maintain(Some(_)) => row(ClusterVersion::V5, UNBOUNDED, Refuse, &[]),
                AppChange::Scale(_) | AppChange::Delete | AppChange::Checked { .. } | AppChange::Drained(_) => {
                    row(V4, BOUNDED, Accept, &[])
                }
            },
            Command::ChangeVolume { change, .. } => match change {
                VolumeChange::Create { owner: Some(_), .. }
                | VolumeChange::Create { replicas: Some(_), .. }
                | VolumeChange::Convert { .. } => row(ClusterVersion::V5, UNBOUNDED, Refuse, &[]),
                VolumeChange::Create { .. }
                | VolumeChange::Clone { .. }
                | VolumeChange::Grow(_)
                | VolumeChange::Snapshot(_)
                | VolumeChange::Restore(_) => row(V3, UNBOUNDED, Refuse, &[]),
                VolumeChange::DeleteSnapshot(_) | VolumeChange::Delete => row(V3, BOUNDED, Accept, &[]),
            },
            Command::AdvanceVolumeTask { name, step: compute::VolumeStep::Draft(_), .. } => {
                let groups = partitions_bytes(
                    name,
                    1 + compute::VOLUME_SNAPSHOTS_MAX as u32,
                    Some(compute::VOLUME_REPLICAS_MAX.into()),
                );
                row(ClusterVersion::V5, UNBOUNDED.plus(groups), Refuse, &[CreatesPartitions])
            }
            Command::AdvanceVolumeTask { .. } => row(ClusterVersion::V5, BOUNDED, Accept, &[]),
            Command::FinishVolumeTask { .. } => row(V3, BOUNDED, Accept, &[]),
            Command::ChangeImages { change } => match change {
                ImageChange::Put { record, .. } => row(record.image.since(), UNBOUNDED, Refuse, &[]),
                ImageChange::Delete { .. } | ImageChange::Report { .. } => row(V3, BOUNDED, Accept, &[]),
            },

            // Keys and leases.
            Command::PutKey { .. } => row(V2, UNBOUNDED.with_copies(KEY_COPIES), Refuse, &[KeysOnly]),
            Command::DeleteKeys { .. } | Command::EndLease { .. } => row(V2, BOUNDED, Accept, &[KeysOnly]),
            Command::GrantLease { .. } => row(V2, UNBOUNDED, Refuse, &[KeysOnly]),
            Command::GrantOwnedLease { .. } => row(V3, UNBOUNDED, Refuse, &[KeysOnly]),
            Command::EraseDeletedValues { .. } => row(V4, BOUNDED, Accept, &[KeysOnly, Erases]),

            // Access. Taking rights away and replacing a leaked key cannot wait for disk space.
            Command::ChangeAccess { change } => match change {
                AccessChange::SetMode { .. } => row(V3, BOUNDED, Accept, &[GrantsAccess, CreatesPartitions]),
                AccessChange::CreateUser { .. } | AccessChange::CreateToken { .. } => {
                    row(V3, UNBOUNDED, Refuse, &[GrantsAccess])
                }
                AccessChange::ChangeUser { change, .. } => match change {
                    UserChange::Grant(_) | UserChange::AddCertificate(..) => {
                        row(V3, UNBOUNDED, Refuse, &[GrantsAccess, Erases])
                    }
                    UserChange::Revoke(_)
                    | UserChange::SetPassword(..)
                    | UserChange::RemoveCertificates(_)
                    | UserChange::LogOut => row(V3, BOUNDED, Accept, &[GrantsAccess, Erases]),
                },
                AccessChange::DeleteUser { .. } => row(V3, BOUNDED, Accept, &[GrantsAccess, Erases]),
                AccessChange::RevokeToken { .. } | AccessChange::Redeem { .. } => {
                    row(V3, BOUNDED, Accept, &[GrantsAccess])
                }
            },
            Command::ChangeSso { change } => match change {
                SsoChange::Configure(_) | SsoChange::Grant(..) => row(V3, BOUNDED, Refuse, &[GrantsAccess, Erases]),
                SsoChange::Disable | SsoChange::Revoke(..) | SsoChange::LogOut(_) => {
                    row(V3, BOUNDED, Accept, &[GrantsAccess, Erases])
                }
            },
            Command::ChangeAuthority { change } => match change {
                AuthorityChange::Create(_) | AuthorityChange::Prepare(_) | AuthorityChange::Finish => {
                    row(V3, BOUNDED, Accept, &[GrantsAccess, Erases])
                }
            },
            Command::CreateAcls { .. } => row(V3, UNBOUNDED, Refuse, &[GrantsAccess]),
            Command::DeleteAcls { .. } => row(V3, BOUNDED, Accept, &[]),
            Command::SetScramCredentials { .. } => row(V3, UNBOUNDED, Refuse, &[Erases]),
            Command::SetQuotas { .. } => row(V3, UNBOUNDED, Refuse, &[]),
            Command::ChangeSecrets { change } => match change {
                SecretChange::Put(..) | SecretChange::AddKey(..) => row(V3, UNBOUNDED, Refuse, &[Erases]),
                SecretChange::ShareKey(..) => row(V3, BOUNDED, Refuse, &[Erases]),
                SecretChange::Delete(_) => row(V3, BOUNDED, Accept, &[Erases]),
            },

            Command::ChangeLink { change, .. } => link_properties(change),
            Command::ReportNode { .. }
            | Command::ReviveGroup { .. }
            | Command::ChangeTiers {
                change: TierChange::Use(_) | TierChange::KeepIdFile(..) | TierChange::NoteNewer(_),
            } => row(ClusterVersion::V6, BOUNDED, Accept, &[]),
            Command::Balance { .. } | Command::ChangeTiers { .. } => row(ClusterVersion::V5, BOUNDED, Accept, &[]),

            // Schemas, alerts, webhooks and Erlang clusters.
            Command::ChangeSchemas { change, .. } => match change {
                SchemaChange::Register { .. } | SchemaChange::Configure { .. } => row(V3, UNBOUNDED, Refuse, &[]),
                SchemaChange::Delete { .. } => row(V3, BOUNDED, Accept, &[]),
            },
            Command::ChangeAlert { change } => match change {
                AlertChange::Raise(_) | AlertChange::Clear(_) => row(V3, BOUNDED, Accept, &[]),
            },
            Command::ChangeWebhook { change, .. } => match change {
                WebhookChange::Create(target) => {
                    let since = if target.format.is_some() { V4 } else { V3 };
                    row(since, BOUNDED, Refuse, &[GrantsAccess])
                }
                WebhookChange::Report { .. } => row(V3, BOUNDED, Refuse, &[GrantsAccess]),
                WebhookChange::Delete => row(V3, BOUNDED, Accept, &[GrantsAccess, Erases]),
            },
            Command::ChangeBeam { change, .. } => match change {
                BeamChange::Attach { .. } => row(V3, UNBOUNDED, Refuse, &[CreatesPartitions]),
                BeamChange::Move { .. } => row(V3, BOUNDED, Refuse, &[]),
                BeamChange::Report { events, .. } => {
                    let since = if events.iter().any(|event| event.application.is_some()) { V4 } else { V3 };
                    row(since, BOUNDED.plus(events.len() as u64 * BASE_BYTES), Refuse, &[])
                }
                BeamChange::Detach => row(V3, BOUNDED, Accept, &[Erases]),
            },

            // Backups run on a full disk, because a backup lets an operator delete with confidence. Restores do not.
            Command::ChangeBackups { change } => match change {
                BackupChange::Schedule(_) => row(V3, BOUNDED, Accept, &[Erases]),
                BackupChange::Begin(..) => row(V3, BOUNDED, Accept, &[]),
                BackupChange::Stage(_, part) => match part {
                    RestorePart::Topic { name, partitions, replication_factor, lost_positions, .. } => {
                        let cost = UNBOUNDED.plus(partitions_bytes(name, *partitions, *replication_factor));
                        row(
                            if lost_positions.is_some() { ClusterVersion::V6 } else { V3 },
                            cost,
                            Refuse,
                            &[CreatesPartitions],
                        )
                    }
                    RestorePart::Volume { owner: Some(_), .. } | RestorePart::Volume { replicas: Some(_), .. } => {
                        row(ClusterVersion::V5, UNBOUNDED, Refuse, &[])
                    }
                    RestorePart::Volume { .. } => row(V3, UNBOUNDED, Refuse, &[]),
                    RestorePart::Image(image) => row(image.since(), UNBOUNDED, Refuse, &[]),
                    RestorePart::ImageName(_, record) => row(record.image.since(), UNBOUNDED, Refuse, &[]),
                    RestorePart::Vm(_, spec, ..) => row(spec.since().max(V3), UNBOUNDED, Refuse, &[]),
                    RestorePart::App(_, spec) => row(spec.since(), UNBOUNDED, Refuse, &[]),
                    RestorePart::Job(_, spec) => row(spec.vm.since().max(V4), UNBOUNDED, Refuse, &[]),
                    RestorePart::ProvenApp(_) => row(ClusterVersion::V5, UNBOUNDED, Refuse, &[]),
                    RestorePart::State(_) => row(V3, UNBOUNDED.with_copies(1), Refuse, &[]),
                },
                BackupChange::Publish { objects, .. } => {
                    // Each object gets a topic and events. The rest is for the audit trail and the ids of webhooks.
                    let cost = UNBOUNDED.plus((u64::from(*objects) + 3) * BASE_BYTES);
                    row(V3, cost, Refuse, &[CreatesPartitions])
                }
                BackupChange::End(_, outcome) => {
                    let since = match outcome {
                        BackupOutcome::Done(_) | BackupOutcome::Failed(_) | BackupOutcome::Cancelled => V3,
                        BackupOutcome::Flawed { .. } => V4,
                    };
                    // The record of each discarded volume gets a name and a task.
                    row(since, BOUNDED.plus(VOLUMES_MAX as u64 * REPLICA_BYTES * 2), Accept, &[])
                }
            },

            Command::Fenced { command, .. } => {
                let inner = command.properties();
                Properties { since: inner.since.max(V4), ..inner }
            }
            Command::Once { command, .. } => {
                let inner = command.properties();
                let since = inner.since.max(V2);
                if matches!(**command, Command::Once { .. }) {
                    // Applying refuses a nested `Once`.
                    row(since, BOUNDED, Refuse, &[])
                } else {
                    Properties { since, ..inner }
                }
            }
        }
    }
}

/// The bytes of the records of new partitions that the planner places.
fn partitions_bytes(topic: &str, partitions: u32, replication_factor: Option<u16>) -> u64 {
    let replicas = replication_factor.map_or(ELASTIC_REPLICATION_FACTOR, usize::from).min(NODES_MAX);
    let name_bytes = topic.len().min(TOPIC_NAME_BYTES_MAX) as u64;
    let partition_bytes = PARTITION_BYTES + name_bytes + replicas as u64 * REPLICA_BYTES;
    u64::from(partitions.min(TOPIC_PARTITIONS_MAX)) * partition_bytes
}

/// The bytes of the records of new partitions that an operator places.
fn assigned_partitions_bytes(topic: &str, assignments: &[Vec<NodeId>]) -> u64 {
    assignments.iter().map(|nodes| PARTITION_BYTES + topic.len() as u64 + nodes.len() as u64 * REPLICA_BYTES).sum()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::OnceKey;

    fn once(command: Command) -> Command {
        Command::Once { key: OnceKey([1; 16]), command: Box::new(command) }
    }

    #[test]
    fn settings_for_queries_need_version_4() {
        let changes = vec![(stream::topic::QUERY_INDEX.into(), Some("true".into()))];
        assert_eq!(once(Command::ConfigureTopic { name: "a".into(), changes, replace: false }).since(), V4);
    }

    #[test]
    fn once_has_the_properties_of_its_command() {
        let create = Command::CreateToken { secret_hash: [0; 32], expires: base::Wall(0), uses: 1 };
        assert_eq!(create.since(), V1);
        let create = once(create);
        assert_eq!(create.since(), V2);
        assert!(create.fills_state() && create.grants_access() && !create.is_taken_on_full_disk());

        let erase = once(Command::EraseDeletedValues { through: 1 });
        assert_eq!(erase.since(), V4);
        assert!(erase.is_taken_on_full_disk() && erase.changes_keys_only() && erase.erases(&CommandResult::Done));

        let nested = once(erase);
        assert_eq!(nested.since(), V4);
        assert!(!nested.is_taken_on_full_disk() && !nested.changes_keys_only());
    }
}
