//! A VM that belongs to a lease of this process, and so is deleted however this process ends.

use std::time::{Duration, Instant};

use anyhow::bail;
use base::ErrorCode;
use operations::outputs::{ReportedPhase, VmPhase};
use rpc::{OpError, human};

use super::api::Api;
use crate::requests::{LeaseGrant, LeaseKeep, VmInspect};
use crate::terminal;

pub(crate) const LEASE_TTL_S: u64 = 20;
const RENEW_EVERY: Duration = Duration::from_secs(2);
pub(super) const LOOK_EVERY: Duration = Duration::from_millis(25);
/// How long a VM may wait for a node.
const PENDING_MAX: Duration = Duration::from_secs(10);
const SLOW_START: Duration = Duration::from_secs(5);

/// A new lease, which is renewed until it is revoked.
pub(crate) fn hold(api: &Api) -> Result<u64, OpError> {
    let lease = api.once(&LeaseGrant { ttl_s: LEASE_TTL_S })?.lease;
    let api = api.clone();
    let renew = LeaseKeep { lease, once: true };
    std::thread::spawn(move || {
        while !api.once(&renew).is_err_and(|error| error.code == ErrorCode::NotFound) {
            std::thread::sleep(RENEW_EVERY);
        }
    });
    Ok(lease)
}

pub(crate) fn wait_until_running(api: &Api, name: &str) -> anyhow::Result<()> {
    let began = Instant::now();
    // A VM that one node cannot start waits for another.
    let mut placed = began;
    let mut may_tell = std::io::IsTerminal::is_terminal(&std::io::stderr());
    loop {
        let vm = api.retrying(&VmInspect { name })?.vm;
        match vm.phase {
            ReportedPhase::Known(VmPhase::Running) => return Ok(()),
            ReportedPhase::Known(VmPhase::Starting) if may_tell && began.elapsed() > SLOW_START => {
                may_tell = false;
                terminal::complain("muster: the node is fetching the guest's kernel or image");
            }
            ReportedPhase::Known(VmPhase::Starting | VmPhase::Booting) => placed = Instant::now(),
            ReportedPhase::Known(VmPhase::Pending) if placed.elapsed() < PENDING_MAX => {}
            phase => bail!("the VM did not start ({}): {}", phase.as_str(), human::one_line(&vm.reason)),
        }
        std::thread::sleep(LOOK_EVERY);
    }
}
