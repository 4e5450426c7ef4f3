//! Sizes and durations as people type them: `512M`, `1.5 GiB`, `90s`, `1h30m`.

/// Names of a unit, and how much it is.
type Unit = (&'static [&'static str], u64);

/// In milliseconds.
const TIMES: &[Unit] = &[
    (&["ms", "msec", "millisecond", "milliseconds"], 1),
    (&["s", "sec", "secs", "second", "seconds"], 1_000),
    (&["m", "min", "mins", "minute", "minutes"], 60_000),
    (&["h", "hr", "hrs", "hour", "hours"], 3_600_000),
    (&["d", "day", "days"], 86_400_000),
    (&["w", "week", "weeks"], 604_800_000),
];

/// In bytes. `512M` and `512MB` mean MiB, as for QEMU, Docker and whoever buys memory.
const SIZES: &[Unit] = &[
    (&["b", "byte", "bytes"], 1),
    (&["k", "kb", "kib"], 1 << 10),
    (&["m", "mb", "mib"], 1 << 20),
    (&["g", "gb", "gib"], 1 << 30),
    (&["t", "tb", "tib"], 1 << 40),
];

/// What an operation's field counts in, as its name tells.
#[derive(Clone, Copy, Debug)]
pub struct Measure {
    /// Such as `seconds`.
    pub name: &'static str,
    /// A value with a unit.
    pub example: &'static str,
    parse: fn(&str) -> Option<u64>,
    /// In bytes or milliseconds.
    one: u64,
}

impl Measure {
    /// The measure of a field that is called like `memory_mib` or `ttl_s`; `None` for one without a unit in its name.
    #[must_use]
    pub fn of(field: &str) -> Option<Measure> {
        let (name, example, parse, one): (_, _, fn(&str) -> Option<u64>, _) = match field.rsplit('_').next()? {
            _ if !field.contains('_') => return None,
            "bytes" => ("bytes", "64K", parse_size, 1),
            "mib" => ("MiB", "512M", parse_size, 1 << 20),
            "ms" => ("milliseconds", "2s", parse_time, 1),
            "s" => ("seconds", "10m", parse_time, 1_000),
            "minutes" => ("minutes", "2h", parse_time, 60_000),
            _ => return None,
        };
        Some(Measure { name, example, parse, one })
    }

    /// `text`, which names its unit, in this measure. `None` if it is no such quantity, or no whole number of units.
    #[must_use]
    pub fn count(self, text: &str) -> Option<u64> {
        (self.parse)(text).filter(|amount| amount.is_multiple_of(self.one)).map(|amount| amount / self.one)
    }
}

/// A duration in milliseconds. It must name its units: `90s`, `1h30m`, `1.5 days`.
#[must_use]
pub fn parse_time(text: &str) -> Option<u64> {
    parse(text, TIMES)
}

/// A size in bytes. It must name its unit: `512M`, `1.5GiB`.
#[must_use]
pub fn parse_size(text: &str) -> Option<u64> {
    parse(text, SIZES)
}

/// The value of one of Kafka's settings without its unit: `1d` becomes `86400000` for `retention.ms`. Other values stay.
#[must_use]
pub fn plain_setting(key: &str, value: &str) -> String {
    let amount = match key.rsplit('.').next() {
        // `1M` may be meant as a month, and a minute of retention would delete the records.
        Some("ms") if value.split(|c: char| !c.is_alphabetic()).any(|unit| unit == "M") => None,
        Some("ms") => parse_time(value),
        Some("bytes" | "rate") => parse_size(value),
        _ => None,
    };
    amount.map_or_else(|| value.to_owned(), |amount| amount.to_string())
}

/// The sum of numbers, each followed by its unit.
fn parse(text: &str, units: &[Unit]) -> Option<u64> {
    let mut rest = text.trim();
    let mut total: Option<u64> = None;
    while !rest.is_empty() {
        let (number, after) = rest.split_at(rest.find(|c: char| !c.is_ascii_digit() && c != '.')?);
        let after = after.trim_start();
        let (unit, next) = after.split_at(after.find(|c: char| !c.is_alphabetic()).unwrap_or(after.len()));
        let (_, one) = units.iter().find(|(names, _)| names.iter().any(|name| name.eq_ignore_ascii_case(unit)))?;
        total = Some(total.unwrap_or(0).checked_add(times(number, *one)?)?);
        rest = next.trim_start();
    }
    total
}

/// A decimal number of units, if that is a whole number.
fn times(number: &str, one: u64) -> Option<u64> {
    let (whole, fraction) = number.split_once('.').unwrap_or((number, ""));
    let scale = 10u64.checked_pow(u32::try_from(fraction.len()).ok()?)?;
    let digits: u128 = format!("{whole}{fraction}").parse().ok()?;
    let amount = digits.checked_mul(u128::from(one))?;
    let scale = u128::from(scale);
    if amount.is_multiple_of(scale) { u64::try_from(amount / scale).ok() } else { None }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_are_read_as_typed() {
        for (text, ms) in [
            ("30s", 30_000),
            ("500ms", 500),
            ("10m", 600_000),
            ("10 min", 600_000),
            ("2H", 7_200_000),
            ("1h30m", 5_400_000),
            ("1.5h", 5_400_000),
            (" 7 days ", 604_800_000),
            ("0s", 0),
        ] {
            assert_eq!(parse_time(text), Some(ms), "{text:?}");
        }
        for wrong in ["", " ", "10", "s", "10x", "-5s", "1,5h", "1.2.3s", "10m5", "1h-3m", "99999999999999999w"] {
            assert_eq!(parse_time(wrong), None, "{wrong:?}");
        }
    }

    #[test]
    fn a_setting_that_may_mean_months_is_not_taken_for_minutes() {
        assert_eq!(
            ["1m", "1M", "2 M", "1MIN"].map(|value| plain_setting("retention.ms", value)),
            ["60000", "1M", "2 M", "60000"]
        );
        assert_eq!(plain_setting("retention.bytes", "1M"), "1048576");
    }

    #[test]
    fn sizes_are_read_as_typed() {
        for (text, mib) in
            [("512M", 512), ("512MB", 512), ("512 MiB", 512), ("1g", 1_024), ("1.5G", 1_536), ("0.5T", 1 << 19)]
        {
            assert_eq!(parse_size(text), Some(mib << 20), "{text:?}");
        }
        assert_eq!(parse_size("64k"), Some(65_536));
        for wrong in ["512", "M", "512X", "1..5G", "20000000T", "\u{ff15}M"] {
            assert_eq!(parse_size(wrong), None, "{wrong:?}");
        }
    }

    #[test]
    fn a_field_is_counted_in_the_unit_of_its_name() {
        let count = |field: &str, text: &str| Measure::of(field).and_then(|measure| measure.count(text));
        assert_eq!(count("memory_mib", "2G"), Some(2_048));
        assert_eq!(count("memory_mib", "1K"), None);
        assert_eq!(count("ttl_s", "10m"), Some(600));
        assert_eq!(count("expires_in_minutes", "1d"), Some(1_440));
        assert_eq!(count("value_bytes", "1M"), Some(1 << 20));
        for plain in ["cpus", "s", "from_revision"] {
            assert!(Measure::of(plain).is_none(), "{plain}");
        }
    }
}
