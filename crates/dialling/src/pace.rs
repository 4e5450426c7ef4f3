//! How quickly a node of a large cluster begins handshakes.
//!
//! One thread does all handshakes and reads all packets, in the order of their arrival. If a voter began fifty handshakes at
//! once, the answers to its heartbeats would wait behind them, and `__meta` would elect. So handshakes take turns, and each turn
//! lasts longer than the thread was busy in it. A fixed rate would be too high for a starved host, or too low for a good one.

use base::Millis;

/// A thread that is always busy still begins a handshake so often.
const TURN_MAX: Millis = Millis(50);
/// Turns are shorter if a voter could otherwise not begin one with each member in this time.
const ALL_TURNS_MAX: Millis = Millis(5_000);
/// A call that has waited so long for its turn gets none, because the caller may be gone by then.
pub const CALL_WAIT_MAX: Millis = Millis(750);
/// Most of a handshake's work comes later, with the answers of the other side.
const TURN_PER_BUSY: u64 = 3;

/// The time from one handshake to the next, if the thread was `busy` for so long after the first one began.
#[must_use]
pub fn turn(busy: Millis, members: usize) -> Millis {
    Millis(busy.0.saturating_mul(TURN_PER_BUSY)).min(turn_max(members))
}

/// The longest turn in a cluster of this size.
#[must_use]
pub fn turn_max(members: usize) -> Millis {
    Millis(ALL_TURNS_MAX.0 / members.max(1) as u64).min(TURN_MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_busy_voter_still_gets_to_all_members() {
        let turns = [(0, 100), (4, 100), (900, 10), (900, 100), (900, 500)];
        assert_eq!(turns.map(|(busy, members)| turn(Millis(busy), members).0), [0, 12, 50, 50, 10]);
    }
}
