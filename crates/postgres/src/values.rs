//! Values in PostgreSQL's text and binary formats.

use jiff::SignedDuration;
use jiff::civil::DateTime;
use query_protocol::SqlType;

/// PostgreSQL counts time from here. Civil times reach to the end of 9999, unlike a `Timestamp`.
const EPOCH: DateTime = DateTime::constant(2000, 1, 1, 0, 0, 0, 0);
const DAY_MICROS: i64 = 86_400_000_000;
const NEGATIVE: u16 = 0x4000;
pub(crate) const UUID: u32 = 2950;

pub(crate) fn uuid_text(bytes: &[u8]) -> String {
    [0..4, 4..6, 6..8, 8..10, 10..16].map(|group| data_encoding::HEXLOWER.encode(&bytes[group])).join("-")
}

/// The type for a parameter's OID. `None` leaves it to the query.
pub(crate) fn type_of(oid: u32) -> Option<SqlType> {
    const ALIASES: [(u32, SqlType); 8] = [
        (19, SqlType::Text),
        (21, SqlType::Bigint),
        (23, SqlType::Bigint),
        (26, SqlType::Bigint),
        (700, SqlType::Double),
        (1042, SqlType::Text),
        (1043, SqlType::Text),
        (1114, SqlType::Timestamp),
    ];
    SqlType::ALL
        .map(|it| (it.in_postgres().oid, it))
        .into_iter()
        .chain(ALIASES)
        .find(|(known, _)| *known == oid)
        .map(|(_, it)| it)
}

pub(crate) fn to_text(text: &str, sql_type: SqlType) -> String {
    match sql_type {
        SqlType::Boolean => text.chars().take(1).collect(),
        SqlType::Timestamp => text.replace('T', " ").replace('Z', "+00"),
        // Clients in C would end the value there.
        _ => text.replace('\0', "\u{fffd}"),
    }
}

/// `None` if the value is out of range.
pub(crate) fn to_binary(text: &str, sql_type: SqlType) -> Option<Vec<u8>> {
    let micros = |text: &str| {
        i64::try_from(text.trim_end_matches('Z').parse::<DateTime>().ok()?.duration_since(EPOCH).as_micros()).ok()
    };
    Some(match sql_type {
        SqlType::Boolean => vec![u8::from(text == "true")],
        SqlType::Bigint => text.parse::<i64>().ok()?.to_be_bytes().into(),
        SqlType::Double => text.parse::<f64>().ok()?.to_be_bytes().into(),
        SqlType::Numeric => numeric_to_binary(text)?,
        SqlType::Date => i32::try_from(micros(&format!("{text}T00:00:00Z"))? / DAY_MICROS).ok()?.to_be_bytes().into(),
        SqlType::Timestamp => micros(text)?.to_be_bytes().into(),
        SqlType::Text | SqlType::Json => text.into(),
    })
}

pub(crate) fn from_binary(bytes: &[u8], sql_type: SqlType) -> Option<String> {
    let integer = || {
        let sign = if *bytes.first()? < 0x80 { 0 } else { -1 };
        (bytes.len() <= 8).then(|| bytes.iter().fold(sign, |number, byte| number << 8 | i64::from(*byte)))
    };
    let time = |micros: i64| EPOCH.checked_add(SignedDuration::from_micros(micros)).ok();
    Some(match sql_type {
        SqlType::Boolean => (integer()? != 0).to_string(),
        SqlType::Bigint => integer()?.to_string(),
        SqlType::Double if bytes.len() == 4 => f32::from_be_bytes(bytes.try_into().ok()?).to_string(),
        SqlType::Double => f64::from_be_bytes(bytes.try_into().ok()?).to_string(),
        SqlType::Numeric => numeric_from_binary(bytes)?,
        SqlType::Date => time(integer()?.checked_mul(DAY_MICROS)?)?.strftime("%F").to_string(),
        SqlType::Timestamp => format!("{}Z", time(integer()?)?),
        SqlType::Text | SqlType::Json => String::from_utf8(bytes.into()).ok()?,
    })
}

/// The words are the count of digits, the exponent of the first, the sign, the scale, and digits in base 10,000.
fn numeric_to_binary(text: &str) -> Option<Vec<u8>> {
    let unsigned = text.trim_start_matches('-');
    let (whole, fraction) = unsigned.split_once('.').unwrap_or((unsigned, ""));
    let padded =
        format!("{whole:0>0$}{fraction:0<1$}", whole.len().next_multiple_of(4), fraction.len().next_multiple_of(4));
    let all: Vec<u16> =
        (0..padded.len()).step_by(4).map(|at| padded.get(at..at + 4)?.parse().ok()).collect::<Option<_>>()?;
    let leading = all.iter().take_while(|digit| **digit == 0).count();
    let digits = &all[leading..all.iter().rposition(|digit| *digit != 0).map_or(leading, |last| last + 1)];
    let weight = if digits.is_empty() { 0 } else { whole.len().div_ceil(4).wrapping_sub(1 + leading) as u16 };
    let head = [digits.len() as u16, weight, if unsigned == text { 0 } else { NEGATIVE }, fraction.len() as u16];
    Some(head.iter().chain(digits).flat_map(|word| word.to_be_bytes()).collect())
}

fn numeric_from_binary(bytes: &[u8]) -> Option<String> {
    let words: Vec<_> = bytes.as_chunks().0.iter().map(|word| u16::from_be_bytes(*word)).collect();
    let [_, weight, sign @ (0 | NEGATIVE), scale @ 0..=76, ref digits @ ..] = words[..] else { return None };
    let weight = Some(i32::from(weight as i16)).filter(|weight| *weight < 20)?;
    let digit = |exponent: i32| {
        format!("{:04}", usize::try_from(weight - exponent).ok().and_then(|at| digits.get(at)).unwrap_or(&0))
    };
    let whole: String = (0..=weight).rev().map(digit).collect();
    let fraction: String = (1..=i32::from(scale.div_ceil(4))).map(|place| digit(-place)).collect();
    let text = format!(
        "{}{:0>1}.{}",
        if sign == 0 { "" } else { "-" },
        whole.trim_start_matches('0'),
        &fraction[..scale.into()]
    );
    Some(text.trim_end_matches('.').to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn binary_values_have_the_layout_of_postgres() {
        for (text, sql_type, hex) in [
            ("-12345.60", SqlType::Numeric, "0003000140000002000109291770"),
            ("0.00001", SqlType::Numeric, "0001fffe0000000503e8"),
            ("0", SqlType::Numeric, "0000000000000000"),
            ("10000", SqlType::Numeric, "00010001000000000001"),
            ("-9223372036854775807", SqlType::Bigint, "8000000000000001"),
            ("1999-12-31", SqlType::Date, "ffffffff"),
            ("2000-01-01T00:00:00.001Z", SqlType::Timestamp, "00000000000003e8"),
            ("9999-12-31T23:59:59Z", SqlType::Timestamp, "0380e70b912c3dc0"),
            ("1.5", SqlType::Double, "3ff8000000000000"),
        ] {
            let bytes = to_binary(text, sql_type).unwrap();
            assert_eq!(data_encoding::HEXLOWER.encode(&bytes), hex, "{text}");
            assert_eq!(from_binary(&bytes, sql_type).unwrap(), text);
        }
    }
}
