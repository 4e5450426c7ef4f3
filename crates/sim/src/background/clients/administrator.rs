//! Sends the commands that no other client needs, so that their tables also pass through checkpoints, crashes and backups.

use auth::acl::{Acl, AclOperation, AclPermission, PatternType, ResourceType};
use auth::scram::ScramMechanism;
use base::{TopicId, Wall};
use compute::{VmOptions, VmSpec};
use engine::Reply;
use metadata::schemas::{Change, Level, Settings};
use metadata::{
    AccessChange, AuthorityChange, AuthorityRecord, Command, CommandResult, KeyLife, QuotaEntity, QuotaKind, QuotaName,
    SsoChange,
};

use super::Client;
use crate::background::twins::sealed;

pub async fn run(client: Client) {
    let mut round = 0;
    while !client.is_closing() {
        round += 1;
        for command in commands(&client, round) {
            if client.chance(50) && !client.is_closing() {
                client.command(command).await;
                client.count("commands of the administrator");
                client.pause(20, 200).await;
            }
        }
        abandon_vm(&client, round).await;
    }
}

fn commands(client: &Client, round: u64) -> Vec<Command> {
    let user = format!("user-{}", round % 3);
    let acls = vec![Acl {
        user: user.clone(),
        resource_type: ResourceType::Topic,
        name: "orders".into(),
        pattern_type: PatternType::Prefixed,
        operation: AclOperation::Read,
        permission: AclPermission::Allow,
        host: None,
    }];
    let entity = QuotaEntity { user: QuotaName::Named(user.clone()), client_id: QuotaName::Default };
    let authority = AuthorityRecord { certificate: round.to_be_bytes().into(), key: sealed(b"key"), created: Wall(0) };
    let settings = Settings { level: Some(Level::Full), normalize: None, mode: None };
    let log_level = client.chance(50).then(|| "warn".to_owned());
    vec![
        Command::CreateAcls { acls: acls.clone() },
        Command::DeleteAcls { acls },
        Command::SetQuotas { entity, changes: vec![(QuotaKind::ProducedBytes, Some(1_024 * round))] },
        Command::SetScramCredentials { user: user.clone(), set: Vec::new(), remove: vec![ScramMechanism::Sha256] },
        Command::ChangeAccess { change: AccessChange::DeleteUser { name: user.clone() } },
        Command::ChangeAuthority { change: AuthorityChange::Prepare(authority) },
        Command::ChangeAuthority { change: AuthorityChange::Finish },
        Command::ChangeSso { change: SsoChange::Disable },
        Command::ChangeSchemas {
            seen: client.state().applied,
            change: Change::Configure { subject: Some(user), settings },
        },
        Command::ConfigureCluster { changes: vec![("log.level".to_owned(), log_level)] },
        Command::PutKey { key: format!("settings/{round}"), value: "on".into(), expect: None, life: KeyLife::Lasting },
        Command::GrantLease { ttl_ms: 1_000 },
        Command::ForgetPreviousVmSpec { vm: client.state().vms.keys().next().copied().unwrap_or_default() },
        Command::CreateAssignedTopic {
            name: "assigned".into(),
            topic_id: TopicId([0xa5; 16]),
            assignments: vec![client.some_member().into_iter().collect()],
            config: Vec::new(),
        },
        Command::DeleteTopic { name: "assigned".into() },
    ]
}

/// Creates a VM that belongs to a lease, as `muster run` does, and lets the lease expire.
async fn abandon_vm(client: &Client, round: u64) {
    let granted = client.command(Command::GrantOwnedLease { ttl_ms: 1_000, owner: "runner".into() }).await;
    let Some(Reply::Command { result: CommandResult::LeaseGranted { lease }, .. }) = granted else { return };
    let mut options = VmOptions::default();
    options.policy.owner = Some(lease.0);
    let spec =
        VmSpec { cpus: 1, memory_mib: 128, image: "minimal".into(), node: None, options: Some(Box::new(options)) };
    client.command(Command::CreateVm { name: format!("owned-{round}"), spec }).await;
}
