//! While many nodes join a large cluster, the election timeout of `__meta` runs more slowly.
//!
//! The voters then shake hands with every joiner, and some have only just started themselves. A second of silence does not mean
//! that one has failed, and a new leader would have to find out again what each learner lacks. The grace grows with the number
//! of joiners, and a few of them delay no failover.

use base::Mesh;
use base::limits::TICK;

const TICKS_PER_JOINER: u64 = 1_000 / TICK.0;
/// The last ticks, which are those of three joiners, all count.
const TICKS_WITHOUT_EFFECT: u64 = 3 * TICKS_PER_JOINER;
const TICKS_MAX: u64 = TICKS_WITHOUT_EFFECT + 20 * TICKS_PER_JOINER;
/// During the grace, one of so many ticks counts.
const SLOWDOWN: u64 = 3;

#[derive(Debug, Default)]
pub(crate) struct JoinGrace {
    ticks_left: u64,
    ticks_passed: u64,
}

impl JoinGrace {
    /// Takes the number of members before and after a change.
    pub(crate) fn extend(&mut self, before: usize, after: usize) {
        let joiners = (before + 1..=after).filter(|size| Mesh::of(*size) == Mesh::Sparse).count();
        self.ticks_left = (self.ticks_left + joiners as u64 * TICKS_PER_JOINER).min(TICKS_MAX);
    }

    pub(crate) fn needs_ticks(&self) -> bool {
        self.ticks_left > 0
    }

    /// Lets a tick pass, and returns whether it counts towards the election timeout.
    pub(crate) fn tick(&mut self) -> bool {
        let Some(left) = self.ticks_left.checked_sub(1) else { return true };
        self.ticks_left = left;
        self.ticks_passed += 1;
        left < TICKS_WITHOUT_EFFECT || self.ticks_passed.is_multiple_of(SLOWDOWN)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_grace_grows_with_the_joiners_and_ends() {
        let uncounted_ms = |(before, after)| {
            let mut grace = JoinGrace::default();
            grace.extend(before, after);
            (0..10_000).filter(|_| !grace.tick()).count() as u64 * TICK.0
        };
        assert_eq!([(1, 12), (100, 103), (100, 90), (100, 106), (1, 500)].map(uncounted_ms), [0, 0, 0, 2_000, 13_350]);
    }
}
