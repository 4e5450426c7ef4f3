//! The connection to one member.

use base::{Mesh, Millis, SplitMix64};

/// In a sparse mesh, a connection that has carried nothing for this long is closed. Work that comes once a minute keeps it.
pub const UNUSED_MAX: Millis = Millis(75_000);
/// In a sparse mesh, a lane opens its TCP connection only when it carries this much.
pub const TCP_AFTER_BYTES_PER_SECOND: usize = 64 << 10;

pub(crate) const HANDSHAKE_MIN: Millis = Millis(1_000);
/// The handshakes of a voter wait for each other.
const SPARSE_HANDSHAKE_MIN: Millis = Millis(4_000);
const HANDSHAKE_MAX: Millis = Millis(8_000);
const PAUSE_MIN: Millis = Millis(50);
const FULL_PAUSE_MAX: Millis = Millis(1_000);
/// A copy of a node ends only if members refuse it at least every 5 s.
const SPARSE_PAUSE_MAX: Millis = Millis(4_000);
const SPARSE_EARLY_PAUSE: Millis = Millis(1_000);
/// In a sparse mesh, a connection that ends sooner counts as a failed attempt.
const STABLE_AFTER: Millis = Millis(10_000);
/// In a sparse mesh, so many failed attempts take about three minutes. Overload is usually over by then.
const FAILURES_PER_FRESH_START: u32 = 24;

/// How long one attempt, and the connection that comes of it, waits for the other side.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Patience {
    /// From the first packet to the end of the handshake.
    pub handshake: Millis,
    /// From the hello to its answer.
    pub answer: Millis,
    /// For so long the attempt is not given up in favour of a fresh one.
    pub undisturbed: Millis,
    /// The connection ends after so much silence.
    pub idle: Millis,
    pub keep_alive: Millis,
    /// The other side is asked to acknowledge each packet at once. Where packets come singly, a delay only wakes it again.
    pub wants_prompt_acks: bool,
}

impl Patience {
    /// The longest silence that any connection survives. The called side offers it, and the caller may ask for less.
    pub const IDLE_MAX: Millis = Millis(4_000);
}

/// The attempts to connect to one member.
#[derive(Debug)]
pub struct Dialler {
    /// Since the last connection that was stable.
    failures: u32,
    /// Since that, or since the last fresh start.
    failures_in_vain: u32,
    random: SplitMix64,
}

impl Dialler {
    /// The seed is for jitter.
    #[must_use]
    pub fn new(seed: u64) -> Dialler {
        Dialler { failures: 0, failures_in_vain: 0, random: SplitMix64::new(seed) }
    }

    #[must_use]
    pub fn failures(&self) -> u32 {
        self.failures
    }

    /// For the next attempt.
    #[must_use]
    pub fn patience(&self, mesh: Mesh) -> Patience {
        match mesh {
            // The silence is well below an election timeout plus the time to elect.
            Mesh::Full => Patience {
                handshake: HANDSHAKE_MIN,
                answer: Millis(2 * HANDSHAKE_MIN.0),
                undisturbed: Millis(100),
                idle: Millis(1_250),
                keep_alive: Millis(250),
                wants_prompt_acks: false,
            },
            Mesh::Sparse => self.patience_from(SPARSE_HANDSHAKE_MIN),
        }
    }

    /// The patience of a sparse mesh, in which the time for a handshake doubles from `first`.
    pub(crate) fn patience_from(&self, first: Millis) -> Patience {
        let handshake = doubled(first, self.failures, HANDSHAKE_MAX);
        Patience {
            handshake,
            answer: Millis(handshake.0 + HANDSHAKE_MIN.0),
            undisturbed: HANDSHAKE_MIN,
            idle: Patience::IDLE_MAX,
            // Neighbours gossip more often than this, so only other connections pay for it.
            keep_alive: Millis(1_250),
            wants_prompt_acks: true,
        }
    }

    /// An attempt has failed. Returns the pause before the next one, from which jitter takes up to a half.
    pub fn failed(&mut self, mesh: Mesh) -> Millis {
        let pause =
            doubled(PAUSE_MIN, self.failures, if mesh == Mesh::Full { FULL_PAUSE_MAX } else { SPARSE_PAUSE_MAX });
        self.failures_in_vain = self.failures_in_vain.min(self.failures).saturating_add(1);
        self.failures = self.failures.saturating_add(1);
        Millis(self.random.between(pause.0 / 2, pause.0))
    }

    /// The member has refused an attempt, because it is starting or does not know of this node yet. That took a whole
    /// handshake. Returns the pause before the next one, which a call of the member ends early.
    pub fn came_early(&mut self, mesh: Mesh) -> Millis {
        let pause = self.failed(mesh);
        if mesh == Mesh::Full { pause } else { Millis(pause.0 + SPARSE_EARLY_PAUSE.0).min(SPARSE_PAUSE_MAX) }
    }

    /// A connection that had `lasted` so long is lost. Returns the pause before the next attempt.
    pub fn lost(&mut self, mesh: Mesh, lasted: Millis) -> Millis {
        if mesh == Mesh::Full || lasted >= STABLE_AFTER {
            self.failures = 0;
        }
        self.failed(mesh)
    }

    /// The connection was closed because nobody used it.
    pub fn hung_up(&mut self) {
        self.failures = 0;
    }

    /// The member calls, but has not answered the last attempt. Should its own connection be closed too? That helps if it
    /// has moved, which takes a new process, and only makes more work if it is slow.
    #[must_use]
    pub fn starts_afresh(&mut self, mesh: Mesh, is_new_process: bool) -> bool {
        let is_due = self.failures_in_vain.min(self.failures) >= FAILURES_PER_FRESH_START;
        if is_due {
            self.failures_in_vain = 0;
        }
        mesh == Mesh::Full || is_new_process || is_due
    }
}

fn doubled(first: Millis, times: u32, most: Millis) -> Millis {
    Millis(first.0 << times.min(16)).min(most)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The time for each handshake, and the pause after the last failure.
    fn fail(dialler: &mut Dialler, mesh: Mesh, times: usize) -> (Vec<u64>, u64) {
        let attempts: Vec<_> =
            (0..times).map(|_| (dialler.patience(mesh).handshake.0, dialler.failed(mesh).0)).collect();
        (attempts.iter().map(|(handshake, _)| *handshake).collect(), attempts[times - 1].1)
    }

    #[test]
    fn a_small_cluster_keeps_trying_every_second() {
        let mut dialler = Dialler::new(1);
        let (handshakes, pause) = fail(&mut dialler, Mesh::Full, 100);
        assert!(handshakes.iter().all(|it| *it == 1_000) && (500..=1_000).contains(&pause));
        assert!(dialler.lost(Mesh::Full, Millis(1)) <= PAUSE_MIN);
    }

    #[test]
    fn only_a_large_cluster_leaves_a_starting_node_alone() {
        assert!(Dialler::new(1).came_early(Mesh::Full) <= PAUSE_MIN);
        let mut dialler = Dialler::new(1);
        assert!((0..20).all(|_| (1_000..=4_000).contains(&dialler.came_early(Mesh::Sparse).0)));
    }

    #[test]
    fn a_large_cluster_backs_off_until_a_connection_has_lasted() {
        let mut dialler = Dialler::new(1);
        assert!(!dialler.starts_afresh(Mesh::Sparse, false) && dialler.starts_afresh(Mesh::Sparse, true));
        let (handshakes, pause) = fail(&mut dialler, Mesh::Sparse, 8);
        assert_eq!(handshakes[..3], [4_000, 8_000, 8_000]);
        assert!((2_000..=4_000).contains(&pause) && !dialler.starts_afresh(Mesh::Sparse, false));
        fail(&mut dialler, Mesh::Sparse, 17);
        assert!(dialler.starts_afresh(Mesh::Sparse, false) && !dialler.starts_afresh(Mesh::Sparse, false));
        assert!(dialler.lost(Mesh::Sparse, Millis(5_000)).0 >= 2_000);
        assert!(dialler.lost(Mesh::Sparse, STABLE_AFTER) <= PAUSE_MIN);
    }
}
