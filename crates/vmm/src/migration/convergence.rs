//! Decides how long a copy of a guest's memory goes on, and how long a pause it accepts. Pure.
//!
//! A guest changes pages while they are copied, so each pass sends what has changed during the one before. QEMU halts the guest
//! once the rest fits into the accepted pause, and slows it down if the passes do not shrink. There is no post-copy, because a
//! broken link would then kill the guest.

use std::time::Duration;

/// A copy that makes no progress for this long is given up.
pub(super) const STALLED_AFTER: Duration = Duration::from_secs(30);
/// The later passes get so many times as long as the first has taken, and at least [`PATIENCE_MIN`].
const PATIENCE_FACTOR: u32 = 5;
const PATIENCE_MIN: Duration = Duration::from_secs(30);
/// The pause that is accepted at first, after [`SHORT_PAUSE_FOR`], and in the second half of the patience.
pub(super) const PAUSES_MS: [u64; 3] = [30, 100, 500];
const SHORT_PAUSE_FOR: Duration = Duration::from_secs(3);

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Verdict {
    GoOn { pause_ms: u64 },
    Stalled,
    Outrun,
}

/// Notices a counter that stands still.
#[derive(Default)]
pub(super) struct Stall {
    count: u64,
    since: Duration,
}

impl Stall {
    pub fn has_stalled(&mut self, now: Duration, count: u64) -> bool {
        if count != self.count {
            *self = Stall { count, since: now };
        }
        now - self.since > STALLED_AFTER
    }
}

#[derive(Default)]
pub(super) struct Convergence {
    stall: Stall,
    first_pass: Option<Duration>,
}

impl Convergence {
    /// `now` counts from the start of the copy, and `pass` from 1.
    pub fn judge(&mut self, now: Duration, pass: u64, sent_bytes: u64) -> Verdict {
        if self.stall.has_stalled(now, sent_bytes) {
            return Verdict::Stalled;
        }
        if pass <= 1 {
            return Verdict::GoOn { pause_ms: PAUSES_MS[0] };
        }
        let first_pass = *self.first_pass.get_or_insert(now);
        let patience = (first_pass * PATIENCE_FACTOR).max(PATIENCE_MIN);
        match now - first_pass {
            later if later > patience => Verdict::Outrun,
            later if later > patience / 2 => Verdict::GoOn { pause_ms: PAUSES_MS[2] },
            later if later > SHORT_PAUSE_FOR => Verdict::GoOn { pause_ms: PAUSES_MS[1] },
            _ => Verdict::GoOn { pause_ms: PAUSES_MS[0] },
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn verdicts(steps: &[(u64, u64, u64)]) -> Vec<Verdict> {
        let mut convergence = Convergence::default();
        steps
            .iter()
            .map(|(seconds, pass, sent)| convergence.judge(Duration::from_secs(*seconds), *pass, *sent))
            .collect()
    }

    #[test]
    fn longer_pauses_are_accepted_before_the_copy_is_given_up() {
        let [short, medium, long] = PAUSES_MS.map(|pause_ms| Verdict::GoOn { pause_ms });
        let quick = verdicts(&[(1, 2, 1), (4, 5, 2), (5, 6, 3), (17, 20, 4), (32, 40, 5)]);
        assert_eq!(quick, [short, short, medium, long, Verdict::Outrun]);
        let large = verdicts(&[(99, 1, 1), (100, 2, 2), (340, 4, 3), (599, 7, 4), (601, 7, 5)]);
        assert_eq!(large, [short, short, medium, long, Verdict::Outrun]);
        assert_eq!(verdicts(&[(1, 1, 7), (31, 1, 7), (32, 1, 7)]), [short, short, Verdict::Stalled]);
    }
}
