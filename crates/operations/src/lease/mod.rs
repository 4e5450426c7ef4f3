//! Leases: times to live that keys are bound to.

pub(crate) mod grant;
pub(crate) mod keep;
pub(crate) mod list;
pub(crate) mod revoke;

use base::{GroupId, LeaseId};
use engine::{Reply, Request, Target};
use ports::{Ports, failure, unexpected};
use rpc::{Call, OpError};

use crate::common::ask_core;

pub(crate) fn operations() -> Vec<rpc::Operation<ports::Ports>> {
    vec![grant::operation(), keep::operation(), list::operation(), revoke::operation()]
}

/// Renews a lease, and returns for how many milliseconds it lasts from when this was called.
pub(crate) async fn renew(call: &Call<Ports>, lease: LeaseId, deadline: base::Mono) -> Result<u64, OpError> {
    let asked = ask_core(call, Target::Leader(GroupId::META), deadline, Request::KeepLease { lease });
    match asked.await.map_err(failure)? {
        Reply::LeaseKept { ttl_ms } => Ok(ttl_ms),
        _ => Err(unexpected()),
    }
}
