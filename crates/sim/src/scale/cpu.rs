//! The processor of a simulated machine. It does one thing at a time, in the order of arrival, so too much work makes
//! everything late.

use crate::time::{Nanos, ms, us};

/// Sending or receiving one frame, with the turn of the core that handles it.
pub const FRAME: Nanos = us(60);
/// One side of a handshake.
pub const HANDSHAKE: Nanos = ms(2);
pub const TICK: Nanos = us(50);
/// A machine that is this far behind loses what arrives, because its socket's buffer is full.
pub const BACKLOG_MAX: Nanos = ms(5_000);

/// The costs above are those of a whole core. The nodes of a cluster of this size have one each, and those of a smaller one
/// a part, so that voters are about equally busy in both.
const NODES_WITH_WHOLE_CORES: usize = 300;

pub struct Cpu {
    /// By how much it is slower than a core.
    slowness: u64,
    /// By how much other programs slow it down further.
    pub overload: u64,
    busy_until: Nanos,
}

impl Cpu {
    pub fn for_cluster_of(nodes: usize) -> Cpu {
        Cpu { slowness: (NODES_WITH_WHOLE_CORES / nodes).max(1) as u64, overload: 1, busy_until: 0 }
    }

    /// Returns when the work is done.
    pub fn spend(&mut self, now: Nanos, cost: Nanos) -> Nanos {
        self.busy_until = self.busy_until.max(now) + cost * self.slowness * self.overload;
        self.busy_until
    }

    /// Other programs take the processor away.
    pub fn stall(&mut self, until: Nanos) {
        self.busy_until = self.busy_until.max(until);
    }

    pub fn backlog(&self, now: Nanos) -> Nanos {
        self.busy_until.saturating_sub(now)
    }

    pub fn reset(&mut self) {
        self.busy_until = 0;
    }
}
