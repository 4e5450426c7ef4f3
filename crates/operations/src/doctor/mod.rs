//! `cluster.doctor`: each node checks its own host, and their views of each other are compared here.

mod between;
mod finding;

use base::{Millis, Mono, NodeId};
use engine::RequestError;
use ports::{Examination, Examine, GetTime, Ports};
use rpc::{Call, Example, Limits, Method, NoInput, OpError, Operation, Permission, Scope};

pub use self::between::is_loopback;
pub use self::finding::{Diagnosis, clock_lead_ms};
use crate::limits::DOCTOR_DISK_TIMEOUT;
use crate::survey::survey;

/// A node reports a disk that hangs before this is over.
const ANSWER_WITHIN: Millis = Millis(DOCTOR_DISK_TIMEOUT.0 + 8_000);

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
