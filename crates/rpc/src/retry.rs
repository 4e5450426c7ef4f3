//! When to repeat a request to a server that is in trouble. Retries are timed and not counted, because an outage lasts
//! no shorter for being asked about more often.

use std::time::Duration;

use jiff::fmt::rfc2822::DateTimeParser;

const PAUSE_MIN: Duration = Duration::from_millis(100);
const PAUSE_MAX: Duration = Duration::from_secs(5);

/// Whether an HTTP status says that the same request may succeed later.
#[must_use]
pub fn is_transient(status: u16) -> bool {
    matches!(status, 408 | 429 | 500 | 502..)
}

/// The pause before the next attempt, or `None` to give up. Pauses double, and are never shorter than the server `asked`.
#[must_use]
pub fn pause(failing_for: Duration, patience: Duration, asked: Option<Duration>) -> Option<Duration> {
    let asked = asked.unwrap_or_default();
    (failing_for < patience && asked <= patience).then(|| failing_for.clamp(PAUSE_MIN, PAUSE_MAX).max(asked))
}

/// The pause that an HTTP response asks for (RFC 9110, section 10.2.3). `header` looks up a header by its name.
///
/// A date counts from the response's own `Date`, so the two clocks need not agree.
pub fn retry_after<'a>(header: impl Fn(&str) -> Option<&'a str>) -> Option<Duration> {
    let asked = header("retry-after")?.trim();
    if let Ok(seconds) = asked.parse() {
        return Some(Duration::from_secs(seconds));
    }
    let second = |text: &str| Some(DateTimeParser::new().parse_timestamp(text).ok()?.as_second());
    u64::try_from(second(asked)? - second(header("date")?)?).ok().map(Duration::from_secs)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pauses_grow_until_the_time_is_up() {
        let ms = Duration::from_millis;
        for (failing_for, asked, expected) in [
            (0, None, Some(100)),
            (800, Some(0), Some(800)),
            (29_999, None, Some(5_000)),
            (30_000, None, None),
            (10, Some(30_000), Some(30_000)),
            (0, Some(31_000), None),
        ] {
            assert_eq!(pause(ms(failing_for), ms(30_000), asked.map(ms)), expected.map(ms), "after {failing_for} ms");
        }
    }

    #[test]
    fn retry_after_is_seconds_or_a_date() {
        for (asked, seconds) in [
            ("3", Some(3)),
            ("Sun, 06 Nov 1994 08:49:47 GMT", Some(10)),
            ("Sun, 06 Nov 1994 08:49:00 GMT", None),
            ("-1", None),
            ("soon", None),
        ] {
            let found = retry_after(|name| Some(if name == "date" { "Sun, 06 Nov 1994 08:49:37 GMT" } else { asked }));
            assert_eq!(found, seconds.map(Duration::from_secs), "{asked}");
        }
    }
}
