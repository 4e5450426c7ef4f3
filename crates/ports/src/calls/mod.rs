//! Every [`HostCall`](crate::HostCall) that an operation sends, with its answer. Released nodes speak these too, so their
//! service names and field numbers must not change.

mod activity;
mod backup;
mod balance;
mod disk;
mod doctor;
#[cfg(test)]
mod encodings;
mod erlang;
mod guest;
mod link;
mod load;
mod node;
mod query;
mod reports;
mod tier;
mod vm;
mod volume;

pub use self::activity::{Activity, GetActivity, NodeLoad, Process, ProcessKind, Rank};
pub use self::backup::{
    BACKUP_SNAPSHOT, BackupAction, BackupOptions, BackupRequest, BackupStep, BackupView, RestoreOptions, Restored,
    RunBackup, StoreAccess,
};
pub use self::balance::{BalanceReport, GetBalance, NodeShare};
pub use self::disk::{DiskItem, DiskItemKind, FileUsage, GetFiles, disk_percent};
pub use self::doctor::{Examination, Examine, Finding, GetTime, Link, Severity};
pub use self::erlang::{AskHolder, BeamOutcome, BeamRequest, ProbeCluster, TraceOnHolder, known_nodes};
pub use self::guest::{GuestCommand, ReadConsole, WriteConsole};
pub use self::link::{GetLinkLags, LinkLag, ProbeSource, ProbedSource};
pub use self::load::{GetLoad, Load, NodeUsage, Reading, VmReading};
pub use self::node::{
    GetMetrics, GetNodeReport, GetOutgoing, GetPeerPaths, GetPortProblems, NodeReport, Outgoing, PeerPaths,
};
pub use self::query::{GetQueryFiles, QueryFiles, RunQuery, SYSTEM_TABLES, keeper, system_table_names, wanted_kinds};
pub use self::reports::{
    AccessReport, CertificateReport, GetAccessReport, GetCertificate, GetHealth, GetHostReports, HealthReport,
    HostReports, ServedCertificate,
};
pub use self::tier::{GetTierReport, ProbeTierStore, TierReport};
pub use self::vm::{
    AwaitEgress, Confinement, CountRelays, GetConfinement, GetMoveProgress, GetVmSamples, HostLimit, MoveProgress,
    SaveVm, VmSample,
};
pub use self::volume::{VolumeFile, VolumeFiles, VolumeProgress, VolumeSpace};
