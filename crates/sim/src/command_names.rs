//! The name of every command. A new command does not compile until it stands here, and a test fails until some run commits it.

use metadata::Command;

macro_rules! commands {
    ($($name:ident)*) => {
        pub const COMMANDS: &[&str] = &[$(stringify!($name)),*];

        pub fn name_of(command: &Command) -> &'static str {
            match command {
                $(Command::$name { .. } => stringify!($name),)*
            }
        }
    };
}

commands! {
    AddReplica AdmitNode AssignVm ChangeAccess ChangeAcme ChangeAlert ChangeApp ChangeAuthority ChangeBackups ChangeBeam ChangeImages ChangeJob
    Balance ChangeTiers MoveVm ReportNode ReviveGroup
    ChangeLink ChangeSchemas ChangeSecrets ChangeSso ChangeVolume ChangeWebhook ConfigureBroker ConfigureCluster ConfigureGroup ConfigureTopic
    CreateAcls CreateAssignedTopic CreateCoordinators CreateOffsetsTopic CreateToken CreateTopic CreateVm DeleteAcls
    DeleteKeys DeleteOrphanVm DeleteTopic DeleteVm DrainNode EndLease EraseDeletedValues EvictVm ExpireVm ExplainVm
    Fenced FinishVolumeTask ForgetNode ForgetPreviousVmSpec GrantLease GrantOwnedLease GrowAssignedTopic GrowTopic
    HoldVersion NodeLost Once OpenSession PutKey Reassign RemoveNode RemoveReplica ReplaceReplica ReplicaVoter
    ReportVm RetireReplica RevokeToken SetClusterVersion SetQuotas SetScramCredentials StartAudit StartVm StopVm SuspendVm
    TrimOutbox UpdateNode UpdateVm CreateHistoryTopic RestartVm AdvanceVolumeTask
}
