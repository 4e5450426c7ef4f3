//! Slows down the guessing of passwords.
//!
//! Locking an account would let anybody lock out its owner, and blocking an address would lock out everybody behind the
//! same NAT. So attempts are refused only for the pair of address and user name that keeps failing. An address that tries
//! many names is delayed, but never refused.
//!
//! Each failure adds a debt that time pays off. A success pays nothing: otherwise a busy client would keep the way open for
//! a guesser at its address.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv6Addr};

use base::{Millis, Mono};
use parking_lot::Mutex;

use crate::limits::{
    ADDRESS_GUESS_DELAY, ADDRESS_GUESSES_FREE, GUESS_INTERVAL, GUESSES_FREE, GUESSES_TRACKED_MAX, NAME_BYTES_MAX,
};

/// Without a name: all names from that address.
type Key = (IpAddr, Option<String>);

/// The failed logins at one node, through any interface.
#[derive(Default)]
pub struct Throttle(Mutex<Debts>);

#[derive(Default)]
struct Debts {
    paid_at: BTreeMap<Key, Mono>,
    by_time: BTreeSet<(Mono, Key)>,
}

impl Throttle {
    /// How long an attempt from `peer` has to wait before it is looked at.
    #[must_use]
    pub fn delay(&self, peer: IpAddr, now: Mono) -> Millis {
        let excess = self.0.lock().excess(&(network_of(peer), None), ADDRESS_GUESSES_FREE, now);
        excess.map_or(Millis(0), |_| ADDRESS_GUESS_DELAY)
    }

    /// For how long attempts are refused, right or wrong. Ask immediately before checking the password, so that parallel
    /// attempts gain nothing.
    #[must_use]
    pub fn blocked(&self, peer: IpAddr, user: &str, now: Mono) -> Option<Millis> {
        self.0.lock().excess(&pair(peer, user), GUESSES_FREE, now)
    }

    /// Counts a wrong password, or an unknown user.
    pub fn failed(&self, peer: IpAddr, user: &str, now: Mono) {
        let mut debts = self.0.lock();
        debts.add(pair(peer, user), GUESSES_FREE, now);
        debts.add((network_of(peer), None), ADDRESS_GUESSES_FREE, now);
    }
}

impl Debts {
    fn excess(&self, key: &Key, free: u64, now: Mono) -> Option<Millis> {
        let excess = self.paid_at.get(key)?.since(now).0.saturating_sub((free - 1) * GUESS_INTERVAL.0);
        (excess > 0).then_some(Millis(excess))
    }

    fn add(&mut self, key: Key, free: u64, now: Mono) {
        let before = self.paid_at.get(&key).copied().unwrap_or(now);
        let after = before.max(now).plus(GUESS_INTERVAL).min(now.plus(Millis(free * GUESS_INTERVAL.0)));
        self.by_time.remove(&(before, key.clone()));
        // The smallest debt goes, so that a flood of other names does not clear a guesser's record.
        if self.by_time.len() >= GUESSES_TRACKED_MAX
            && let Some((_, smallest)) = self.by_time.pop_first()
        {
            self.paid_at.remove(&smallest);
        }
        self.by_time.insert((after, key.clone()));
        self.paid_at.insert(key, after);
    }
}

fn pair(peer: IpAddr, user: &str) -> Key {
    (network_of(peer), Some(user.chars().take(NAME_BYTES_MAX + 1).collect()))
}

/// What counts as one address: an IPv6 host can pick any in its /64.
#[must_use]
pub fn network_of(peer: IpAddr) -> IpAddr {
    match peer.to_canonical() {
        IpAddr::V6(address) => Ipv6Addr::from_bits(address.to_bits() >> 64 << 64).into(),
        address => address,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_guessing_pair_is_refused() {
        let (throttle, guesser, owner) = (Throttle::default(), [10, 0, 0, 1].into(), [10, 0, 0, 2].into());
        let mut guesses = 0;
        for now in (0..60_000).step_by(10).map(|ms| Mono(0).plus(Millis(ms))) {
            if throttle.blocked(guesser, "ann", now).is_none() {
                throttle.failed(guesser, "ann", now);
                guesses += 1;
            }
            assert_eq!((throttle.blocked(owner, "ann", now), throttle.blocked(guesser, "bob", now)), (None, None));
            assert_eq!(throttle.delay(guesser, now), Millis(0));
        }
        assert_eq!(guesses, GUESSES_FREE + 60_000 / GUESS_INTERVAL.0 - 1);
    }

    #[test]
    fn a_flood_of_names_is_bounded_and_clears_no_record() {
        let (throttle, now) = (Throttle::default(), Mono(0));
        let guesser = |host: u64| IpAddr::from(Ipv6Addr::from_bits((0xfd << 120) + u128::from(host)));
        (0..GUESSES_FREE).for_each(|host| throttle.failed(guesser(host), "ann", now));
        (0..2 * GUESSES_TRACKED_MAX).for_each(|name| throttle.failed(guesser(0), &name.to_string(), now));
        assert_eq!(throttle.0.lock().paid_at.len(), GUESSES_TRACKED_MAX);
        assert_eq!(throttle.blocked(guesser(99), "ann", now), Some(GUESS_INTERVAL));
        assert_eq!(throttle.blocked(guesser(0), "bob", now), None);
        assert_eq!(throttle.delay(guesser(0), now), ADDRESS_GUESS_DELAY);
        assert_eq!(throttle.delay(guesser(0), now.plus(GUESS_INTERVAL)), Millis(0));
    }
}
