//! Text for people: tables, durations, sizes. Whatever the values hold, a row stays one line that can be read.

use std::collections::BTreeMap;

use itertools::Itertools;
use serde::Serialize;
use serde_json::Value;
use unicode_width::UnicodeWidthChar;

pub use crate::sizes::{bytes, grouped, limit, mebibytes, size, size_rounded_up};
use crate::{Cell, Column};

/// A cell that is wider than this does not widen its column; the rest of its row moves to the right instead.
const COLUMN_WIDTH_MAX: usize = 64;
/// Cells and fields are shortened to this. The longest names, those of keys, fit.
const CELL_WIDTH_MAX: usize = 1_024;

/// Rows under a header, each column as wide as its widest cell (up to a limit), two spaces between, no trailing spaces.
#[must_use]
pub fn table(header: &[&str], rows: &[Vec<String>]) -> String {
    let rows: Vec<Vec<String>> =
        rows.iter().map(|row| row.iter().map(|cell| shorten(cell, CELL_WIDTH_MAX)).collect()).collect();
    let cells = |at: usize| rows.iter().filter_map(move |row| row.get(at)).map(|cell| width(cell));
    let widths: Vec<usize> = header
        .iter()
        .enumerate()
        .map(|(at, title)| cells(at).filter(|width| *width <= COLUMN_WIDTH_MAX).fold(width(title), usize::max))
        .collect();
    let line = |row: Vec<&str>| {
        let padded = row.iter().zip(&widths).map(|(text, width)| pad(text, *width));
        padded.collect::<Vec<_>>().join("  ").trim_end().to_owned()
    };
    let head = line(header.to_vec());
    let body = rows.iter().map(|row| line(row.iter().map(String::as_str).collect()));
    [head].into_iter().chain(body).join("\n")
}

/// A table drawn from JSON rows.
#[must_use]
pub fn json_table(columns: &[Column], rows: &[Value]) -> String {
    let header: Vec<&str> = columns.iter().map(|column| column.title).collect();
    let rows: Vec<Vec<String>> = rows
        .iter()
        .map(|row| columns.iter().map(|column| cell(row.pointer(column.pointer), column.cell)).collect())
        .collect();
    table(&header, &rows)
}

/// A table drawn from typed rows.
#[must_use]
pub fn table_of<T: Serialize>(columns: &[Column], rows: &[T]) -> String {
    let rows: Vec<Value> = rows.iter().map(|row| serde_json::to_value(row).unwrap_or_default()).collect();
    json_table(columns, &rows)
}

/// One line for each column that has a value in a typed output.
#[must_use]
pub fn record_of<T: Serialize>(columns: &[Column], output: &T) -> String {
    record(columns, &serde_json::to_value(output).unwrap_or_default())
}

/// One line for each field of an object that has a value.
#[must_use]
pub fn fields(value: &Value) -> String {
    let Some(object) = value.as_object() else { return text(value) };
    lines(object.iter().map(|(name, value)| (name.replace('_', " "), text(value))))
}

/// One line for each column that has a value.
#[must_use]
pub fn record(columns: &[Column], value: &Value) -> String {
    lines(columns.iter().map(|column| (column.title.to_owned(), cell(value.pointer(column.pointer), column.cell))))
}

fn lines(named: impl Iterator<Item = (String, String)>) -> String {
    let shown: Vec<_> = named.filter(|(_, value)| !value.is_empty()).collect();
    let widest = shown.iter().map(|(name, _)| width(name)).max().unwrap_or(0).min(COLUMN_WIDTH_MAX);
    let line = |(name, value): &(String, String)| format!("{}  {}", pad(name, widest), shorten(value, CELL_WIDTH_MAX));
    shown.iter().map(line).join("\n")
}

fn cell(value: Option<&Value>, cell: Cell) -> String {
    let number = value.and_then(Value::as_u64);
    match (cell, number, value) {
        (Cell::Duration, Some(ms), _) => duration(ms),
        (Cell::Mebibytes, Some(mib), _) => mebibytes(mib),
        (Cell::Bytes, Some(bytes), _) => size(bytes),
        (Cell::Percent, _, Some(Value::Number(percent))) => format!("{:.0}%", percent.as_f64().unwrap_or(0.0)),
        (Cell::Excerpt, _, Some(Value::String(text))) => shorten(text, COLUMN_WIDTH_MAX),
        _ => value.map(text).unwrap_or_default(),
    }
}

/// A JSON value in one line.
#[must_use]
pub fn text(value: &Value) -> String {
    match value {
        Value::Null => String::new(),
        Value::String(text) => one_line(text),
        Value::Array(items) => items.iter().map(text).join(","),
        Value::Object(object) => {
            object.iter().map(|(name, value)| format!("{}={}", one_line(name), text(value))).join(" ")
        }
        other => other.to_string(),
    }
}

/// A list in one line: `a,b`.
#[must_use]
pub fn list(items: &[String]) -> String {
    one_line(&items.join(","))
}

/// A map in one line: `a=1 b=2`.
#[must_use]
pub fn pairs(map: &BTreeMap<String, String>) -> String {
    one_line(&map.iter().map(|(key, value)| format!("{key}={value}")).join(" "))
}

/// An optional value in one line, or `absent`.
#[must_use]
pub fn optional(value: Option<impl ToString>, absent: &str) -> String {
    value.map_or_else(|| absent.to_owned(), |value| one_line(&value.to_string()))
}

/// The text in one line, with everything escaped that would move the cursor.
#[must_use]
pub fn one_line(text: &str) -> String {
    let mut out = String::with_capacity(text.len());
    text.chars().for_each(|c| push_visible(&mut out, c));
    out
}

/// The text with its lines and tabs as they are, and everything else escaped that would move the cursor.
#[must_use]
pub fn many_lines(text: &str) -> String {
    let mut out = String::with_capacity(text.len());
    for c in text.replace("\r\n", "\n").chars() {
        if matches!(c, '\n' | '\t') { out.push(c) } else { push_visible(&mut out, c) }
    }
    out
}

/// The text in one line of at most so many columns of a terminal; what was shortened ends with `…`.
#[must_use]
pub fn shorten(text: &str, columns: usize) -> String {
    let mut out = String::new();
    let (mut used, mut cut) = (0, 0);
    for (count, c) in text.chars().enumerate() {
        let before = out.len();
        push_visible(&mut out, c);
        used += width(&out[before..]);
        // Combining characters take no columns, but must not go on forever either.
        if used > columns || count > 4 * columns {
            out.truncate(cut);
            out.push('…');
            return out;
        }
        if used < columns {
            cut = out.len();
        }
    }
    out
}

fn push_visible(out: &mut String, c: char) {
    if moves_cursor(c) { out.extend(c.escape_default()) } else { out.push(c) }
}

/// Control characters, marks that change the direction of what follows, and other ends of lines.
#[must_use]
pub fn moves_cursor(c: char) -> bool {
    c.is_control()
        || matches!(c, '\u{61c}' | '\u{200e}' | '\u{200f}' | '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
}

/// Columns that a text takes on a terminal.
fn width(text: &str) -> usize {
    text.chars().map(|c| c.width().unwrap_or(0)).sum()
}

/// The text with spaces behind it. Formatting by `{:<width$}` panics above 65,535, and counts wide characters as one.
fn pad(text: &str, columns: usize) -> String {
    format!("{text}{}", " ".repeat(columns.saturating_sub(width(text))))
}

/// Milliseconds as the two largest units: `850ms`, `12s`, `5m12s`, `3h4m`, `2d7h`.
#[must_use]
pub fn duration(ms: u64) -> String {
    let seconds = ms / 1_000;
    match seconds {
        0 => format!("{ms}ms"),
        1..60 => format!("{seconds}s"),
        60..3_600 => format!("{}m{}s", seconds / 60, seconds % 60),
        3_600..86_400 => format!("{}h{}m", seconds / 3_600, seconds % 3_600 / 60),
        _ => format!("{}d{}h", seconds / 86_400, seconds % 86_400 / 3_600),
    }
}

/// `1 node`, `2 nodes`.
pub fn count(number: usize, what: &str) -> String {
    if number == 1 { format!("1 {what}") } else { format!("{number} {what}s") }
}

/// Joins the parts that are not empty.
pub fn paragraphs(parts: impl IntoIterator<Item = String>) -> String {
    parts.into_iter().filter(|part| !part.is_empty()).collect::<Vec<_>>().join("\n\n")
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn tables_line_up() {
        const COLUMNS: &[Column] = &[
            Column::plain("NAME", "/name"),
            Column::duration("AGE", "/age_ms"),
            Column { title: "MEMORY", pointer: "/memory_mib", cell: Cell::Mebibytes },
            Column::plain("REASON", "/why/reason"),
        ];
        let rows = [
            json!({"name": "a", "age_ms": 312_000, "memory_mib": 1536, "why": {"reason": "none\u{1b}[2J"}}),
            json!({"name": "longer", "age_ms": 5, "memory_mib": 80}),
        ];
        assert_eq!(
            json_table(COLUMNS, &rows),
            "NAME    AGE    MEMORY   REASON\na       5m12s  1.5 GiB  none\\u{1b}[2J\nlonger  5ms    80 MiB"
        );
        assert_eq!(fields(&json!({"b_c": [1, 2], "a": null})), "b c  1,2");
        assert_eq!(record(COLUMNS, &rows[1]), "NAME    longer\nAGE     5ms\nMEMORY  80 MiB");
    }

    /// Every value at once, in a table and in a record.
    fn shown(value: &str) -> (String, String) {
        const COLUMNS: &[Column] = &[
            Column::plain("KEY", "/key"),
            Column { title: "VALUE", pointer: "/value", cell: Cell::Excerpt },
            Column::plain("PLAIN", "/value"),
            Column::plain("AGE", "/age"),
        ];
        let rows = [json!({ "key": "k", "value": value, "age": 1 }), json!({ "key": "other", "value": "b", "age": 2 })];
        (json_table(COLUMNS, &rows), record(COLUMNS, &rows[0]))
    }

    #[test]
    fn any_value_leaves_a_readable_table() {
        let long = ["x".repeat(65_535), "x".repeat(65_536), "x".repeat(1 << 20), "\u{301}".repeat(1 << 20)];
        let strange = ["a\nb\r\u{1b}[2J\u{9b}A", "\u{202e}abc", "\u{2028}", "日本語", "👩‍💻", ""];
        for value in long.iter().map(String::as_str).chain(strange) {
            let (table, record) = shown(value);
            assert_eq!(table.lines().count(), 3, "{table:.200}");
            assert!(table.len() < 20_000 && record.len() < 20_000, "{} bytes", table.len());
            assert!(!table.chars().chain(record.chars()).any(|c| c.is_control() && c != '\n'), "{table:.200}");
            assert!(
                table.ends_with("other  b") || table.lines().last().unwrap().starts_with("other  b "),
                "{table:.200}"
            );
        }
        let (table, _) = shown(&"x".repeat(1 << 20));
        let last = table.lines().last().unwrap_or_default();
        assert!(last.len() < 100, "one long value pads the other rows: {last}");
    }

    #[test]
    fn wide_characters_take_two_columns() {
        let rows = [vec!["日本".to_owned(), "1".to_owned()], vec!["abcd".to_owned(), "2".to_owned()]];
        assert_eq!(table(&["N", "V"], &rows), "N     V\n日本  1\nabcd  2");
        assert_eq!(
            (shorten("日本語", 6), shorten("日本語", 5), shorten("日本語", 4)),
            ("日本語".into(), "日本…".into(), "日…".into())
        );
    }

    #[test]
    fn what_is_too_long_ends_with_an_ellipsis() {
        for (text, columns, expect) in
            [("abc", 3, "abc"), ("abcd", 3, "ab…"), ("a\nb", 4, "a\\nb"), ("a\nb", 3, "a…"), ("", 0, ""), ("a", 0, "…")]
        {
            assert_eq!(shorten(text, columns), expect, "{text:?} in {columns}");
        }
        assert_eq!(many_lines("a\tb\r\nc\rd\u{1b}"), "a\tb\nc\\rd\\u{1b}");
    }

    #[test]
    fn sizes_are_exact() {
        for (size, expect) in [
            (0, "0 bytes"),
            (999, "999 bytes"),
            (1_000, "1,000 bytes"),
            (1 << 20, "1 MiB"),
            ((1 << 20) + 1, "1,048,577 bytes"),
        ] {
            assert_eq!(bytes(size), expect);
        }
    }

    #[test]
    fn durations_show_two_units() {
        for (ms, expect) in [
            (0, "0ms"),
            (999, "999ms"),
            (59_999, "59s"),
            (3_599_000, "59m59s"),
            (86_399_000, "23h59m"),
            (90_000_000, "1d1h"),
        ] {
            assert_eq!(duration(ms), expect);
        }
    }
}
