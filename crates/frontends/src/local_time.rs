//! Times on the caller's clock, such as `03:12`. The command line completes them, because a node may be in another zone.

use std::path::Path;

use jiff::Timestamp;
use jiff::civil::{Date, Time};
use jiff::tz::TimeZone;

use crate::local::LocalError;

const ZONES: &str = "/usr/share/zoneinfo";

/// A local time in RFC 3339. Any other text is returned as it is, for the operation to judge.
pub(crate) fn complete(text: &str) -> Result<String, LocalError> {
    complete_in(text, std::env::var("TZ").ok(), Timestamp::now())
}

fn complete_in(text: &str, zone_name: Option<String>, now: Timestamp) -> Result<String, LocalError> {
    // Other texts need no zone, so they also work where its file is missing, as in the container image.
    if resolve(text, &TimeZone::UTC, now).is_none() {
        return Ok(text.to_owned());
    }
    let zone = match zone_name {
        Some(name) => named_zone(&name).ok_or(LocalError::UnknownTimeZone { name })?,
        None => named_zone("/etc/localtime").unwrap_or(TimeZone::UTC),
    };
    Ok(resolve(text, &zone, now).unwrap_or_else(|| text.to_owned()))
}

/// The zone for a value of `TZ`, as tzset(3) describes it.
fn named_zone(name: &str) -> Option<TimeZone> {
    let name = name.trim_start_matches(':');
    let file = Path::new(ZONES).join(name);
    match name {
        "" | "UTC" => Some(TimeZone::UTC),
        _ if file.is_file() => TimeZone::tzif(name, &textfiles::files::read_small(file).ok()?).ok(),
        _ => TimeZone::posix(name).ok(),
    }
}

/// A time without a day is the most recent one.
fn resolve(text: &str, zone: &TimeZone, now: Timestamp) -> Option<String> {
    let (day, clock) = text.trim().rsplit_once([' ', 'T']).unwrap_or(("", text.trim()));
    let numbers: Vec<i8> = clock.split(':').map(|number| number.parse().ok()).collect::<Option<_>>()?;
    let time = match numbers[..] {
        [hour, minute] => Time::new(hour, minute, 0, 0).ok()?,
        [hour, minute, second] => Time::new(hour, minute, second, 0).ok()?,
        _ => return None,
    };
    let today = zone.to_datetime(now).date();
    let on = |date: Date| zone.to_timestamp(date.to_datetime(time)).ok();
    let at = match day.trim() {
        "today" => on(today)?,
        "" if on(today)? <= now => on(today)?,
        "" | "yesterday" => on(today.yesterday().ok()?)?,
        date => on(date.parse().ok()?)?,
    };
    Some(at.display_with_offset(zone.to_offset(at)).to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_local_time_needs_its_zone() {
        let without_zone = |text| complete_in(text, Some("No/Where".to_owned()), Timestamp::UNIX_EPOCH);
        for text in ["1h", "2026-01-31T10:00:00Z"] {
            assert_eq!(without_zone(text).unwrap(), text);
        }
        assert!(matches!(without_zone("03:12"), Err(LocalError::UnknownTimeZone { .. })));
    }

    #[test]
    fn local_times_get_their_day_and_offset() {
        // The morning on which summer time began.
        let (zone, now) = (named_zone("CET-1CEST,M3.5.0,M10.5.0/3").unwrap(), "2026-03-29T07:00:00Z".parse().unwrap());
        for (text, expected) in [
            ("03:12", "2026-03-29T03:12:00+02:00"),
            ("1:12:30", "2026-03-29T01:12:30+01:00"),
            ("23:50", "2026-03-28T23:50:00+01:00"),
            ("yesterday 03:12", "2026-03-28T03:12:00+01:00"),
            ("2026-01-31 10:00", "2026-01-31T10:00:00+01:00"),
            ("2026-01-31T10:00", "2026-01-31T10:00:00+01:00"),
        ] {
            assert_eq!(resolve(text, &zone, now).as_deref(), Some(expected));
        }
        for other in ["", "3", "25:00", "2h ago", "someday 03:12", "2026-01-31T10:00:00Z", "2026-01-31T10:00+01:00"] {
            assert_eq!(resolve(other, &zone, now), None, "{other}");
        }
    }
}
