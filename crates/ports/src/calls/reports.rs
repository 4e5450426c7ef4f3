//! The reports from which `status` and alerts are made.

use std::collections::BTreeMap;

use auth::AnonymousClient;
use base::{GroupId, Mono, NodeId, Wall};
use futures::future::join4;
use minicbor::{Decode, Encode};

use crate::{GetLoad, HostCall, Hosts, Load};

/// Asks a node for all its reports at once. In a large cluster, relaying a question costs more than answering it.
#[derive(Encode, Decode)]
pub struct GetHostReports;

impl HostCall for GetHostReports {
    const SERVICE: &'static str = "status/reports";
    const IS_QUESTION: bool = true;
    type Answer = HostReports;
}

/// A report is missing if it came late, or the node's release does not have it.
#[derive(Default, Encode, Decode)]
pub struct HostReports {
    #[n(0)]
    pub access: Option<AccessReport>,
    #[n(1)]
    pub certificate: Option<CertificateReport>,
    #[n(2)]
    pub health: Option<HealthReport>,
    #[n(3)]
    pub load: Option<Load>,
}

impl HostReports {
    /// Asks for each report in a call of its own, as released nodes expect.
    pub async fn collect(hosts: &(dyn Hosts + 'static), node: NodeId, deadline: Mono) -> HostReports {
        let (access, certificate, health, load) = join4(
            hosts.call(node, deadline, GetAccessReport { applied: 0 }),
            hosts.call(node, deadline, GetCertificate),
            hosts.call(node, deadline, GetHealth),
            hosts.call(node, deadline, GetLoad),
        )
        .await;
        HostReports { access: access.ok(), certificate: certificate.ok(), health: health.ok(), load: load.ok() }
    }
}

/// Asks a node for its [`AccessReport`].
#[derive(Encode, Decode)]
pub struct GetAccessReport {
    /// It answers once it has applied this index of `__meta`.
    #[n(0)]
    pub applied: u64,
}

impl HostCall for GetAccessReport {
    const SERVICE: &'static str = "access/report";
    const IS_QUESTION: bool = true;
    type Answer = AccessReport;
}

#[derive(Encode, Decode)]
pub struct AccessReport {
    /// Listeners beyond loopback that admit anyone until logins are enforced, such as `Kafka on 0.0.0.0:9092`.
    #[n(0)]
    pub exposed: Vec<String>,
    /// With the number of open connections.
    #[n(1)]
    pub clients: Vec<(AnonymousClient, u32)>,
}

/// Asks a node which certificate it presents.
#[derive(Encode, Decode)]
pub struct GetCertificate;

impl HostCall for GetCertificate {
    const SERVICE: &'static str = "tls.certificate";
    const IS_QUESTION: bool = true;
    type Answer = CertificateReport;
}

/// A node's answer.
#[derive(Clone, Default, PartialEq, Eq, Encode, Decode)]
pub struct CertificateReport {
    #[n(0)]
    pub certificate: Option<ServedCertificate>,
    /// What the operator has to fix.
    #[n(1)]
    pub problems: Vec<String>,
}

/// The certificate that clients get, unless they pin the cluster's authority.
#[derive(Clone, PartialEq, Eq, Encode, Decode)]
pub struct ServedCertificate {
    /// `None` if the cluster's authority issued it.
    #[n(0)]
    pub file: Option<String>,
    #[n(1)]
    pub fingerprint: String,
    #[n(2)]
    pub names: Vec<String>,
    #[n(3)]
    pub valid_from: Wall,
    #[n(4)]
    pub expires: Wall,
}

/// Asks a node for what alerts need to know of it.
#[derive(Encode, Decode)]
pub struct GetHealth;

impl HostCall for GetHealth {
    const SERVICE: &'static str = "alert.health";
    const IS_QUESTION: bool = true;
    type Answer = HealthReport;
}

/// A node's answer.
#[derive(Clone, Default, Encode, Decode)]
pub struct HealthReport {
    /// Of the file system with the data directory.
    #[n(0)]
    pub disk_used_bytes: u64,
    #[n(1)]
    pub disk_free_bytes: u64,
    /// Whether the node refuses writes for lack of space.
    #[n(2)]
    pub disk_full: bool,
    #[n(3)]
    pub certificate: Option<ServedCertificate>,
    /// The time on its own clock, which it may have found wrong.
    #[n(4)]
    pub system_time: Option<Wall>,
    /// The partitions with damaged records that no other node has.
    #[n(5)]
    #[cbor(default)]
    pub damaged: Vec<GroupId>,
    /// Of the Erlang clusters that it samples.
    #[n(6)]
    #[cbor(default)]
    pub beam_problems: BTreeMap<String, Vec<String>>,
    #[n(7)]
    pub disk_full_in_ms: Option<u64>,
    /// The largest items on a disk that [is filling](Self::is_filling).
    #[n(8)]
    #[cbor(default)]
    pub largest: Vec<crate::DiskItem>,
    /// For each secret with an app's own certificate that is not valid for much longer: from when and until when it is.
    #[n(9)]
    #[cbor(default)]
    pub expiring_secrets: BTreeMap<String, (Wall, Wall)>,
    /// Its running replicas of volumes.
    #[n(10)]
    #[cbor(default)]
    pub volumes: BTreeMap<GroupId, volume::Status>,
    #[n(11)]
    pub tier: Option<crate::TierReport>,
    /// How full the volumes of its guests are, in percent, if that may need an alert.
    #[n(12)]
    pub filled_volumes: Option<BTreeMap<String, u8>>,
    /// The share groups that it coordinates and that have missed records.
    #[n(13)]
    pub missed_by_queues: Option<BTreeMap<String, coordinator::share::Missed>>,
    /// It makes the scheduled backups, in a directory that is no network share.
    #[n(14)]
    pub has_backups_on_own_disk: Option<bool>,
}

impl HealthReport {
    /// Whether the disk may have an alert.
    #[must_use]
    pub fn is_filling(&self) -> bool {
        self.disk_full
            || crate::disk_percent(self.disk_used_bytes, self.disk_free_bytes)
                >= crate::limits::DISK_ALERT_CLEARED_PERCENT
    }
}
