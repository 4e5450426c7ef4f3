//! How long a replica waits before it stands for election.
//!
//! If votes take longer than the timeout, as on overloaded machines, each election is overtaken by the next and adds to the load.
//! So the timeout doubles while terms pass without a leader. A replica that is merely cut off never gets that far, because
//! pre-votes raise no term.

/// Split votes happen by chance, so this many terms without a leader change nothing.
const TERMS_BEFORE_BACK_OFF: u64 = 3;
const DOUBLINGS_MAX: u64 = 2;
/// Every timeout is shorter than this many times the configured one.
pub(crate) const FACTOR_MAX: usize = 2 << DOUBLINGS_MAX;

#[derive(Debug, Default)]
pub(crate) struct ElectionTimeout {
    /// The terms that have begun since a leader was known.
    leaderless_terms: u64,
    /// The term of the last draw, and the ticks that it gave.
    drawn: Option<(u64, usize)>,
}

impl ElectionTimeout {
    /// The timeout in ticks. `draw` gives a random one for the term, from the configured timeout to its double.
    pub(crate) fn ticks(&mut self, term: u64, has_leader: bool, draw: impl FnOnce() -> usize) -> usize {
        let kept = self.drawn.filter(|(of, _)| *of == term).map(|(_, ticks)| ticks);
        self.leaderless_terms = if has_leader { 0 } else { self.leaderless_terms + u64::from(kept.is_none()) };
        let ticks = kept.unwrap_or_else(draw);
        self.drawn = Some((term, ticks));
        ticks << self.leaderless_terms.saturating_sub(TERMS_BEFORE_BACK_OFF).min(DOUBLINGS_MAX)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn it_doubles_after_three_failed_terms_until_there_is_a_leader() {
        let mut timeout = ElectionTimeout::default();
        let ticks: Vec<_> = (71..77).map(|term| timeout.ticks(term, false, || 25)).collect();
        assert_eq!(ticks, [25, 25, 25, 50, 100, 100]);
        assert_eq!([timeout.ticks(76, true, || 0), timeout.ticks(77, false, || 30)], [25, 30]);
    }
}
