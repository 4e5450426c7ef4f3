//! The time of day, which falls behind whenever the guest is paused.

use std::time::Duration;

use rustix::time::{ClockId, clock_gettime, clock_settime};

use crate::error::{Context, Error};

/// A smaller error is not worth a jump.
const TOLERANCE_US: u64 = 20_000;

pub fn uptime_us() -> u64 {
    read_us(ClockId::Boottime)
}

/// Moves the clock just as far as is needed for the time of boot to lie within these bounds.
pub fn set(earliest_us: u64, latest_us: u64) -> Result<(), Error> {
    let believed = read_us(ClockId::Realtime).saturating_sub(uptime_us());
    let corrected = believed.max(earliest_us).min(latest_us);
    if corrected.abs_diff(believed) < TOLERANCE_US {
        return Ok(());
    }
    let now = Duration::from_micros(corrected.saturating_add(uptime_us()));
    let now = now.try_into().map_err(std::io::Error::other).cannot("set the clock")?;
    clock_settime(ClockId::Realtime, now).cannot("set the clock")
}

fn read_us(clock: ClockId) -> u64 {
    let time = clock_gettime(clock);
    time.tv_sec.unsigned_abs() * 1_000_000 + time.tv_nsec.unsigned_abs() / 1_000
}
