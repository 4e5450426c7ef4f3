//! Forecasts when a disk is full.
//!
//! Free space falls in steps and rises when retention deletes, so the slope between two readings says little. A disk
//! counts as filling only if each third of a window reached a new low.

use std::collections::VecDeque;

const SPACING_MS: u64 = 4_000;
/// Longest first. The short one notices a flood that has just begun.
const WINDOWS_MS: [u64; 2] = [3_600_000, 300_000];
/// A node that catches up after its start is not yet a trend.
const SPAN_MS_MIN: u64 = 120_000;
const READINGS_MIN: usize = 6;
/// A later time is not worth telling.
const FORECAST_MS_MAX: u64 = 365 * 86_400_000;

#[derive(Clone, Copy)]
struct Space {
    at_ms: u64,
    free_bytes: u64,
}

#[derive(Default)]
pub(super) struct DiskTrend {
    readings: VecDeque<Space>,
}

impl DiskTrend {
    /// Adds a reading, and returns the milliseconds until no space is left.
    pub fn observe(&mut self, at_ms: u64, free_bytes: u64) -> Option<u64> {
        if self.readings.back().is_none_or(|last| last.at_ms + SPACING_MS <= at_ms) {
            self.readings.push_back(Space { at_ms, free_bytes });
        }
        self.readings.retain(|it| it.at_ms + WINDOWS_MS[0] >= at_ms);
        let readings = &*self.readings.make_contiguous();
        let forecasts = WINDOWS_MS.iter().filter_map(|window| {
            let (earlier, within) = readings.split_at(readings.partition_point(|it| it.at_ms + window < at_ms));
            // Space that was in use within the hour is probably about to be freed again.
            if lowest(within) >= lowest(earlier) {
                return None;
            }
            forecast(within, free_bytes)
        });
        forecasts.min().filter(|ms| *ms <= FORECAST_MS_MAX)
    }
}

fn lowest(readings: &[Space]) -> u64 {
    readings.iter().map(|it| it.free_bytes).min().unwrap_or(u64::MAX)
}

fn forecast(readings: &[Space], free_bytes: u64) -> Option<u64> {
    if readings.len() < READINGS_MIN || readings.last()?.at_ms - readings[0].at_ms < SPAN_MS_MIN {
        return None;
    }
    let thirds: Vec<_> = readings.rchunks_exact(readings.len() / 3).take(3).collect();
    if free_bytes >= lowest(thirds[2]) {
        return None;
    }
    // The slower of the two slopes counts, so that one large file does not look like a flood.
    let until_full = |later: &[Space], earlier: &[Space]| {
        let lost_bytes = lowest(earlier).checked_sub(lowest(later))?;
        let elapsed_ms = later.last()?.at_ms - earlier.last()?.at_ms;
        u64::try_from((u128::from(free_bytes) * u128::from(elapsed_ms)).checked_div(lost_bytes.into())?).ok()
    };
    Some(until_full(thirds[0], thirds[1])?.max(until_full(thirds[1], thirds[2])?))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The forecast in seconds after two hours in which `used` gives the MiB in use of 100,000.
    fn after_two_hours(used: fn(u64) -> u64) -> Option<u64> {
        let mut trend = DiskTrend::default();
        let forecasts: Vec<_> =
            (0..=7_200).step_by(5).map(|s| trend.observe(s * 1_000, (100_000 - used(s)) << 20)).collect();
        forecasts[forecasts.len() - 1].map(|ms| ms / 1_000)
    }

    #[test]
    fn steady_growth_and_a_new_flood_are_forecast() {
        assert_eq!(after_two_hours(|s| 10 * s), Some(2_800));
        assert_eq!(after_two_hours(|s| 100 * s.saturating_sub(6_900)), Some(700));
    }

    #[test]
    fn retention_one_file_and_a_cleanup_are_not() {
        assert_eq!(after_two_hours(|s| 10 * ((s + 550) % 600)), None);
        assert_eq!(after_two_hours(|s| if s > 7_150 { 50_000 } else { 0 }), None);
        assert_eq!(after_two_hours(|s| if s > 7_190 { 0 } else { 10 * s }), None);
    }
}
