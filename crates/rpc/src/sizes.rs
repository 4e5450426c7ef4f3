//! Numbers of bytes as text. [`bytes`] and [`limit`] are exact, the others round.

const KIB: u64 = 1 << 10;
const MIB: u64 = 1 << 20;
const GIB: u64 = 1 << 30;
const UNITS: [(u64, &str); 3] = [(GIB, "GiB"), (MIB, "MiB"), (KIB, "KiB")];

/// A size that is compared with a limit: `3 MiB` if it is that exactly, otherwise `1,048,577 bytes`.
#[must_use]
pub fn bytes(bytes: usize) -> String {
    let bytes = bytes as u64;
    if bytes > 0 && bytes.is_multiple_of(MIB) {
        return format!("{} MiB", bytes / MIB);
    }
    format!("{} bytes", grouped(bytes))
}

/// A limit in the largest unit that divides it: `64 KiB`, `2 GiB`, `1,500 bytes`.
#[must_use]
pub fn limit(bytes: u64) -> String {
    let divisor = UNITS.into_iter().find(|(unit, _)| bytes > 0 && bytes.is_multiple_of(*unit));
    let (unit, name) = divisor.unwrap_or((1, "bytes"));
    format!("{} {name}", grouped(bytes / unit))
}

/// A measured size with one decimal: `2.7 KiB`, `41.0 MiB`.
#[must_use]
pub fn size(bytes: u64) -> String {
    let (unit, name) = UNITS.into_iter().find(|(unit, _)| bytes >= *unit).unwrap_or((KIB, "KiB"));
    format!("{:.1} {name}", bytes as f64 / unit as f64)
}

/// The size of stored data, which is `0 KiB` only if there is none: `3 KiB`, `41 MiB`, `1.5 GiB`.
#[must_use]
pub fn size_rounded_up(bytes: u64) -> String {
    if bytes < MIB { format!("{} KiB", bytes.div_ceil(KIB)) } else { mebibytes(bytes.div_ceil(MIB)) }
}

/// Mebibytes as MiB, GiB or TiB.
#[must_use]
pub fn mebibytes(mib: u64) -> String {
    match mib {
        0..1_024 => format!("{mib} MiB"),
        1_024..1_048_576 => format!("{:.1} GiB", mib as f64 / 1_024.0),
        _ => format!("{:.1} TiB", mib as f64 / 1_048_576.0),
    }
}

/// A number with commas between its thousands: `65,536`.
#[must_use]
pub fn grouped(number: u64) -> String {
    let digits = number.to_string();
    let mut text = String::new();
    for (at, digit) in digits.chars().enumerate() {
        if at > 0 && (digits.len() - at).is_multiple_of(3) {
            text.push(',');
        }
        text.push(digit);
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_form_picks_its_unit() {
        for (number, as_limit, measured, stored) in [
            (0, "0 bytes", "0.0 KiB", "0 KiB"),
            (2_765, "2,765 bytes", "2.7 KiB", "3 KiB"),
            (41 * MIB, "41 MiB", "41.0 MiB", "41 MiB"),
            (1_536 * MIB, "1,536 MiB", "1.5 GiB", "1.5 GiB"),
        ] {
            assert_eq!([limit(number), size(number), size_rounded_up(number)], [as_limit, measured, stored]);
        }
    }
}
