//! `cluster.doctor`: each node checks its own host, and their views of each other are compared here.

mod between;
mod finding;

use base::{Millis, Mono, NodeId, Wall};
use engine::RequestError;
use minicbor::{Decode, Encode};
use rpc::{Call, Example, Limits, Method, NoInput, OpError, Operation, Permission, Scope};

pub use self::between::is_loopback;
pub use self::finding::{Diagnosis, Finding, Severity, clock_lead_ms};
use crate::limits::DOCTOR_DISK_TIMEOUT;
use crate::survey::survey;
use crate::{HostCall, Ports};

/// A node reports a disk that hangs before this is over.
const ANSWER_WITHIN: Millis = Millis(DOCTOR_DISK_TIMEOUT.0 + 8_000);

/// Asks a node for the time of day.
#[derive(Encode, Decode)]
pub struct GetTime;

impl HostCall for GetTime {
    const SERVICE: &'static str = "doctor.time";
    const IS_QUESTION: bool = true;
    type Answer = Wall;
}

/// Asks a node to check its host and its connections.
#[derive(Encode, Decode)]
pub struct Examine;

impl HostCall for Examine {
    const SERVICE: &'static str = "doctor.examine";
    const IS_QUESTION: bool = true;
    type Answer = Examination;
}

#[derive(Default, Encode, Decode)]
pub struct Examination {
    /// About its own host.
    #[n(0)]
    pub findings: Vec<Finding>,
    /// One for each other member.
    #[n(1)]
    pub links: Vec<Link>,
}

/// How one node reaches another.
#[derive(Encode, Decode)]
pub struct Link {
    #[n(0)]
    pub to: NodeId,
    /// The round trip in microseconds, or why there is no connection.
    #[n(1)]
    pub round_trip_us: Result<u64, String>,
    /// Why the address that the other gives to Kafka clients does not accept a connection.
    #[n(2)]
    pub kafka_error: Option<String>,
    /// Why the TCP port that the other offers for replication does not accept a connection.
    #[n(3)]
    pub tcp_error: Option<String>,
}

struct Examined {
    /// How far its clock is ahead of this node's.
    clock_lead_ms: i64,
    examination: Examination,
}

pub(crate) fn operation() -> Operation<Ports> {
    let summary = "Check the hosts and the network, and say what to do";
    Operation::new("cluster.doctor", summary, (Method::Get, "/v1/doctor"), run)
        .docs(
            "Every node checks its clock, disk, limits, QEMU and KVM, and its connections to other nodes. It writes \
             and syncs a small temporary file, and changes nothing else. No leader is needed.",
        )
        .examples(&[Example { command: "muster doctor", says: "check the cluster" }])
        .permission(Permission::Operate)
        .scope(Scope::EveryNode)
        .limits(Limits { concurrent: 4, per_second: 5, burst: 10, ..Limits::default() })
        .errors(&[base::ErrorCode::NoLeader])
        .words(&["doctor"])
        .escaped_text(|it: Diagnosis| it.text(false))
}

async fn run(call: Call<Ports>, _: NoInput) -> Result<Diagnosis, OpError> {
    let metadata = call.context.core.metadata();
    let nodes = survey(&call, &metadata, None, ANSWER_WITHIN, |node, deadline| examine(&call, node, deadline)).await?;
    Ok(Diagnosis::new(between::findings(&nodes)))
}

async fn examine(call: &Call<Ports>, node: NodeId, deadline: Mono) -> Result<Examined, RequestError> {
    let (hosts, before) = (&call.context.hosts, call.clock.now().wall);
    let theirs = hosts.call(node, deadline, GetTime).await?;
    let clock_lead_ms = clock_lead_ms(before, theirs, call.clock.now().wall);
    Ok(Examined { clock_lead_ms, examination: hosts.call(node, deadline, Examine).await? })
}
