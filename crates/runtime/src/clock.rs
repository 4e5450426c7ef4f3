//! The two clocks of a node, read together.

use std::sync::atomic::{AtomicI64, Ordering};

use base::{ClockOffset, Mono, Now, Wall};
use rustix::time::{ClockId, Timespec, clock_gettime};

/// The [`ClockOffset`] on which the cluster of this process agrees.
static AGREED: AtomicI64 = AtomicI64::new(NO_AGREEMENT);
const NO_AGREEMENT: i64 = i64::MIN;

/// The clocks of this machine.
#[derive(Clone, Copy, Debug, Default)]
pub struct Clock;

impl Clock {
    /// Like [`Clock::system`], but with the cluster's time if a majority of its members shows that this machine's is wrong.
    #[must_use]
    pub fn now(self) -> Now {
        let agreed = AGREED.load(Ordering::Relaxed);
        self.system().corrected((agreed != NO_AGREEMENT).then_some(ClockOffset(agreed)))
    }

    /// Sets the cluster's clock for the whole process.
    pub fn follow(self, agreed: Option<ClockOffset>) {
        AGREED.store(agreed.map_or(NO_AGREEMENT, |offset| offset.0), Ordering::Relaxed);
    }

    /// Both clocks at this moment: `mono` is CLOCK_BOOTTIME, which goes on while the machine sleeps (a lease must not
    /// outlive a suspend); `wall` is CLOCK_REALTIME, which may jump.
    #[must_use]
    pub fn system(self) -> Now {
        Now { mono: Mono(nanos(clock_gettime(ClockId::Boottime))), wall: time_of_day() }
    }
}

fn nanos(time: Timespec) -> u64 {
    let seconds = u64::try_from(time.tv_sec).unwrap_or(0);
    let nanos = u64::try_from(time.tv_nsec).unwrap_or(0);
    seconds.saturating_mul(1_000_000_000).saturating_add(nanos)
}

/// Reads the clock through the C library, where tests can shift it with libfaketime.
fn time_of_day() -> Wall {
    let elapsed = std::time::UNIX_EPOCH.elapsed().unwrap_or_default();
    Wall(i64::try_from(elapsed.as_millis()).unwrap_or(i64::MAX))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_monotonic_clock_advances_and_the_wall_clock_is_the_system_s() {
        let before = std::time::SystemTime::now();
        let first = Clock.now();
        let second = Clock.now();
        assert!(second.mono >= first.mono);
        let unix = before.duration_since(std::time::UNIX_EPOCH).expect("after 1970").as_millis();
        let off = i128::from(first.wall.0) - i128::try_from(unix).expect("fits");
        assert!((0..10_000).contains(&off), "off by {off} ms");
    }
}
