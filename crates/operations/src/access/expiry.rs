//! When tokens and invitations expire, as people type and read it.

use base::{Millis, Wall};
use jiff::Timestamp;
use rpc::OpError;

/// Reads the input field `expires`: a duration, a date (its start in UTC), or a time with an offset.
pub(crate) fn parse(text: &str, now: Wall, longest: Millis) -> Result<Wall, OpError> {
    let at = |text: &str| text.parse::<Timestamp>().ok().map(|time| Wall(time.as_millisecond()));
    let after = rpc::parse_time(text).map(|ms| now.plus(Millis(ms)));
    let problem = match after.or_else(|| at(text)).or_else(|| at(&format!("{text}T00:00:00Z"))) {
        None => "must be a duration such as 12h or 90d, or a date such as 2030-12-31".to_owned(),
        Some(expires) if expires <= now => "must be in the future".to_owned(),
        Some(expires) if expires > now.plus(longest) => format!("must be within {} days", longest.0 / 86_400_000),
        Some(expires) => return Ok(expires),
    };
    Err(OpError::field("expires", problem))
}

/// RFC 3339, to the second.
pub(crate) fn text(time: Wall) -> String {
    Timestamp::from_second(time.0 / 1_000).unwrap_or(Timestamp::MAX).to_string()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_and_dates() {
        let read = |given| parse(given, Wall(0), Millis(3 * 86_400_000)).map(text).ok();
        for given in ["2d", "48h", "1970-01-03", "1970-01-03T01:00:00+01:00"] {
            assert_eq!(read(given).as_deref(), Some("1970-01-03T00:00:00Z"), "{given}");
        }
        for given in ["", "never", "2", "0s", "4d", "1969-12-31", "1970-02-30", "99999999999999999999d"] {
            assert_eq!(read(given), None, "{given}");
        }
    }
}
