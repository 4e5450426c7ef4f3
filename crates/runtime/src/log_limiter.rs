//! Keeps a repeated warning from flooding the log.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use parking_lot::Mutex;

/// Allows one log line per key and interval, and counts the lines that it holds back.
#[derive(Debug)]
pub struct LogLimiter<K = ()> {
    interval: Duration,
    keys_max: usize,
    logged: Mutex<BTreeMap<K, LastLine>>,
}

#[derive(Debug)]
struct LastLine {
    at: Instant,
    held_back: u64,
}

impl LogLimiter {
    /// A limiter for one kind of line. Its key is `()`.
    #[must_use]
    pub fn new(interval: Duration) -> LogLimiter {
        LogLimiter::with_keys(interval, 1)
    }
}

impl<K: Ord> LogLimiter<K> {
    /// A limiter that allows lines for at most `keys_max` different keys within an interval.
    #[must_use]
    pub fn with_keys(interval: Duration, keys_max: usize) -> LogLimiter<K> {
        LogLimiter { interval, keys_max, logged: Mutex::default() }
    }

    /// Whether a line about `key` may be written now. If so, returns how many were held back since the last one.
    pub fn allow(&self, key: K) -> Option<u64> {
        self.allow_at(key, Instant::now())
    }

    fn allow_at(&self, key: K, now: Instant) -> Option<u64> {
        let is_recent = |last: &LastLine| now.duration_since(last.at) < self.interval;
        let mut logged = self.logged.lock();
        if let Some(last) = logged.get_mut(&key) {
            if is_recent(last) {
                last.held_back += 1;
                return None;
            }
            last.at = now;
            return Some(std::mem::take(&mut last.held_back));
        }
        if logged.len() >= self.keys_max {
            logged.retain(|_, last| is_recent(last));
        }
        if logged.len() >= self.keys_max {
            // A client that makes up keys must not fill the log or the memory.
            return None;
        }
        logged.insert(key, LastLine { at: now, held_back: 0 });
        Some(0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    #[test]
    fn one_line_in_a_second_and_the_others_are_counted() {
        let limiter = LogLimiter::new(SECOND);
        let start = Instant::now();
        assert_eq!(limiter.allow_at((), start), Some(0));
        assert_eq!(limiter.allow_at((), start), None);
        assert_eq!(limiter.allow_at((), start + SECOND - Duration::from_millis(1)), None);
        assert_eq!(limiter.allow_at((), start + SECOND), Some(2));
        assert_eq!(limiter.allow_at((), start + SECOND * 2), Some(0));
    }

    #[test]
    fn repeated_lines_are_held_back_and_counted_and_different_ones_are_bounded() {
        let limiter = LogLimiter::with_keys(SECOND, 256);
        let start = Instant::now();
        assert_eq!(limiter.allow_at(1, start), Some(0));
        assert_eq!(limiter.allow_at(1, start), None);
        assert_eq!(limiter.allow_at(1, start), None);
        assert_eq!(limiter.allow_at(2, start), Some(0));
        assert_eq!(limiter.allow_at(1, start + SECOND), Some(2));
        let later = start + SECOND * 3;
        let allowed = (10..1_000).filter(|key| limiter.allow_at(*key, later).is_some()).count();
        assert_eq!(allowed, 256);
    }
}
