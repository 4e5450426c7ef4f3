//! Applying a command: exactly once per session and sequence, then one module per subject.

use base::{ErrorCode, NodeId, TopicId, Wall, hash64};
use compute::lifecycle::delete;
use compute::service::forget_previous;

use crate::{Command, CommandEnvelope, CommandResult, Metadata};

/// The facts that a command may need besides its own fields.
#[derive(Clone, Copy)]
pub(crate) struct Context<'a> {
    /// Index of the entry.
    pub index: u64,
    /// The proposing leader's clock.
    pub now: Wall,
    /// Nodes that the leader has not heard for a while. They get no new replicas.
    pub silent: &'a [NodeId],
}

/// Why a command is refused. Code and text become part of the replicated state, as [`CommandResult::Refused`].
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error, derive_more::From)]
#[error("{message}")]
pub struct Refusal {
    pub code: ErrorCode,
    pub message: String,
}

/// The outcome of a command. `Ok` never holds [`CommandResult::Refused`].
pub(crate) type Applied = Result<CommandResult, Refusal>;

impl From<Refusal> for CommandResult {
    fn from(refusal: Refusal) -> CommandResult {
        CommandResult::Refused { code: refusal.code, message: refusal.message }
    }
}

pub(crate) fn refuse<T>(code: ErrorCode, message: impl Into<String>) -> Result<T, Refusal> {
    Err(Refusal { code, message: message.into() })
}

pub(crate) fn invalid(reason: impl ToString) -> Refusal {
    Refusal { code: ErrorCode::InvalidArgument, message: reason.to_string() }
}

pub(crate) fn not_found(message: String) -> Refusal {
    Refusal { code: ErrorCode::NotFound, message }
}

impl Metadata {
    /// Applies the command at `index`. A command that was applied before (same session and sequence) changes nothing
    /// and gives the same result again; one of an unknown session is refused.
    pub fn apply(&mut self, index: u64, envelope: &CommandEnvelope) -> CommandResult {
        debug_assert!(index > self.applied, "index {index} applied twice");
        self.applied = index;
        let ids_before = self.next;
        let version_before = self.cluster_version;
        let revision_base_before = self.revision_base;
        let outbox_next_before = self.outbox_next;

        let result = self.apply_in_session(Context { index, now: envelope.wall, silent: &envelope.silent }, envelope);

        assert_eq!(self.next.first_below(ids_before), None, "ids are never reused");
        assert!(self.cluster_version >= version_before, "the cluster version never falls");
        assert!(self.revision_base >= revision_base_before, "revisions are fencing tokens, and never go back");
        assert!(self.outbox_next >= outbox_next_before, "the sequences of events are never reused");
        result
    }

    fn apply_in_session(&mut self, context: Context, envelope: &CommandEnvelope) -> CommandResult {
        // No leader proposes a command before its version is active, so this refusal is only a safeguard.
        if let Some(reason) = self.too_early(envelope.version.max(envelope.command.since())) {
            return CommandResult::Refused { code: ErrorCode::UnsupportedVersion, message: reason };
        }
        let Some(origin) = envelope.origin else {
            return self.dispatch(context, &envelope.command).unwrap_or_else(CommandResult::from);
        };
        match self.begin_in_session(origin) {
            Ok(None) => {}
            Ok(Some(known)) => return known,
            Err(refusal) => return refusal.into(),
        }
        let result = self.dispatch(context, &envelope.command).unwrap_or_else(CommandResult::from);
        self.end_in_session(origin, result.clone());
        result
    }

    /// Notes that an entry without effect on the tables (a Noop, a membership change) is applied.
    pub fn skip(&mut self, index: u64) {
        self.applied = index;
    }

    pub(crate) fn dispatch(&mut self, context: Context, command: &Command) -> Applied {
        match command {
            Command::OpenSession { node, incarnation } => self.open_session(*node, *incarnation),
            Command::AdmitNode { token_id, secret, member } => self.admit_node(context, *token_id, secret, member),
            Command::UpdateNode { member } => self.update_node(context, member),
            Command::CreateToken { secret_hash, expires, uses } => {
                self.create_token(context, *secret_hash, *expires, *uses)
            }
            Command::ChangeAlert { change } => self.change_alert(context, change),
            Command::ChangeAccess { change } => self.change_access(context, change),
            Command::RevokeToken { token_id } => self.revoke_token(*token_id),
            Command::CreateTopic { name, topic_id, partitions, replication_factor, config } => {
                self.check_new_name(name)?;
                self.check_tiering(config)?;
                self.create_topic(context, name, *topic_id, *partitions, *replication_factor, config)
            }
            Command::ConfigureTopic { name, changes, replace } => {
                self.check_not_copied(name, changes, *replace)?;
                self.configure_topic(context, name, changes, *replace)
            }
            Command::GrowTopic { name, partitions, replication_factor } => {
                self.grow_topic(context, name, *partitions, *replication_factor)
            }
            Command::CreateCoordinators { kind, partitions } => self.create_coordinators(context, *kind, *partitions),
            Command::ChangeSso { change } => self.change_sso(change),
            Command::StartAudit => self.start_audit(context),
            Command::DeleteTopic { name } => self.delete_topic(context, name),
            Command::CreateAssignedTopic { name, topic_id, assignments, config } => {
                self.create_assigned_topic(context, name, *topic_id, assignments, config)
            }
            Command::GrowAssignedTopic { name, partitions, assignments } => {
                self.grow_assigned_topic(context, name, *partitions, assignments)
            }
            Command::Reassign { group, wanted } => self.reassign(context, *group, wanted),
            Command::ConfigureCluster { changes } => self.configure_cluster(context, changes),
            Command::ConfigureGroup { group, changes } => self.configure_group(group, changes),
            Command::CreateHistoryTopic => self.create_history_topic(context),
            Command::CreateOffsetsTopic => self.create_offsets_topic(context),
            Command::ConfigureBroker { node, changes } => self.configure_broker(*node, changes),
            Command::ChangeAuthority { change } => self.change_authority(change),
            Command::AddReplica { group, node } => self.add_replica(*group, *node),
            Command::ReplicaVoter { group, replica, demoted } => self.replica_voter(*group, *replica, !demoted),
            Command::RetireReplica { group, replica } => self.retire_replica(*group, *replica),
            Command::ReplaceReplica { group, replica } => self.replace_replica(context, *group, *replica),
            Command::RemoveReplica { group, replica } => self.remove_replica(*group, *replica),
            Command::DrainNode { node, drain } => self.drain_node(context, *node, *drain),
            Command::RemoveNode { node, dead, successor } => self.remove_node(context, *node, *dead, *successor),
            Command::NodeLost { node, lost } => self.node_lost(context, *node, *lost),
            Command::ForgetNode { node } => self.forget_node(context, *node),
            Command::EvictVm { vm, epoch } => self.evict_vm(context, *vm, *epoch),
            Command::CreateVm { name, spec } => self.create_vm(context, name, spec),
            Command::StopVm { name } => self.stop_vm(context, name),
            Command::ChangeAcme { change } => self.change_acme(context, change),
            Command::ChangeApp { name, change } => self.change_app(context, name, change),
            Command::ChangeJob { name, change } => self.change_job(context, name, change),
            Command::SuspendVm { guest, image } => self.suspend_vm(context, *guest, image),
            Command::RestartVm { name } => self.restart_vm(context, name),
            Command::StartVm { name } => self.start_vm(context, name),
            Command::DeleteVm { name } => self.change_vm(context, name, |vm| delete(vm, context.now)),
            Command::AssignVm { vm, node, epoch, placement } => self.assign_vm(context, *vm, *node, *epoch, placement),
            Command::UpdateVm { vm, revision, spec, stay_on } => {
                self.update_vm(context, *vm, *revision, spec, *stay_on)
            }
            Command::MoveVm { guest, change } => self.move_vm(context, *guest, change),
            Command::ExpireVm { start } => self.expire_vm(context, *start),
            Command::ForgetPreviousVmSpec { vm } => self.change_vm_by_id(context, *vm, forget_previous),
            Command::DeleteOrphanVm { vm } => self.change_vm_by_id(context, *vm, |vm| delete(vm, context.now)),
            Command::ExplainVm { vm, reason } => self.explain_vm(context, *vm, reason),
            Command::ReportVm { node, report } => self.report_vm(context, *node, report),
            Command::CreateAcls { acls } => self.create_acls(acls),
            Command::DeleteAcls { acls } => self.delete_acls(acls),
            Command::SetScramCredentials { user, set, remove } => {
                self.set_scram_credentials(context, user, set, remove)
            }
            Command::SetQuotas { entity, changes } => self.set_quotas(entity, changes),
            Command::TrimOutbox { through } => {
                self.trim_outbox(*through);
                Ok(CommandResult::Done)
            }
            Command::PutKey { key, value, expect, life } => self.put_key(context, key, value, expect.as_ref(), *life),
            Command::DeleteKeys { key, prefix: false, expect } => self.delete_key(context, key, expect.as_ref()),
            Command::DeleteKeys { key, prefix: true, .. } => self.delete_prefix(context, key),
            Command::ChangeSchemas { seen, change } => self.schemas.try_apply(*seen, change),
            Command::ChangeImages { change } => self.change_images(change),
            Command::ChangeVolume { name, change } => self.change_volume(context, name, change),
            Command::AdvanceVolumeTask { name, task, step } => self.advance_volume_task(context, name, *task, *step),
            Command::FinishVolumeTask { name, task, failure } => {
                self.finish_volume_task(context, name, *task, failure);
                Ok(CommandResult::Done)
            }
            Command::ChangeSecrets { change } => self.change_secrets(context, change),
            Command::Balance { group, wanted } => self.balance(context, *group, wanted.as_ref()),
            Command::ReviveGroup { group, survivor, resumes_at } => {
                self.revive_group(context, *group, *survivor, *resumes_at)
            }
            Command::ReportNode { node, condition } => self.report_node(*node, condition),
            Command::ChangeTiers { change } => self.change_tiers(change),
            Command::ChangeLink { name, change } => self.change_link(context, name, change),
            Command::ChangeWebhook { name, change } => self.change_webhook(context, name, change),
            Command::ChangeBackups { change } => self.change_backups(context, change),
            Command::ChangeBeam { name, change } => self.change_beam(context, name, change),
            Command::Fenced { guest, command } => self.apply_fenced(context, *guest, command),
            Command::Once { key, command } => self.apply_once(context, *key, command),
            Command::GrantLease { ttl_ms } => self.grant_lease(context, *ttl_ms, None),
            Command::GrantOwnedLease { ttl_ms, owner } => self.grant_lease(context, *ttl_ms, Some(owner.clone())),
            Command::EndLease { lease, expired } => self.end_lease(context, *lease, *expired),
            Command::EraseDeletedValues { through } => self.kv.erase_deleted_values(*through),
            Command::SetClusterVersion { version } => self.set_cluster_version(context, *version),
            Command::HoldVersion { at } => self.hold_version(context, *at),
        }
    }

    /// A topic id that follows from the entry that makes the topic.
    pub(crate) fn derived_topic_id(&self, index: u64) -> TopicId {
        let cluster = u64::from_le_bytes(self.cluster.0[..8].try_into().expect("a cluster id has 16 bytes"));
        let mut id = [0; 16];
        id[..8].copy_from_slice(&hash64(&[cluster, index, 1]).to_be_bytes());
        id[8..].copy_from_slice(&hash64(&[cluster, index, 2]).to_be_bytes());
        TopicId(id)
    }
}
