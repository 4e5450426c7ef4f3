//! What a configuration file says, however an editor has saved it.
//!
//! Files come as UTF-8 with or without a byte-order mark, in UTF-16, with curly quotes and no-break spaces from a web page or
//! a word processor. All of that can be read without guessing. Letters outside ASCII in another code page cannot: each becomes
//! U+FFFD, which is harmless in a comment and refused in a value.

use std::borrow::Cow;

use toml::de::DeTable;

/// The same text as TOML, line by line: one that is valid stays as it is.
pub(super) fn straighten(text: &str) -> Cow<'_, str> {
    if DeTable::parse(text).is_ok() {
        return Cow::Borrowed(text);
    }
    let lines = text.replace("\r\n", "\n").replace('\r', "\n");
    Cow::Owned(lines.split_inclusive('\n').map(straight_line).collect())
}

/// A line with straight quotes around its strings and plain spaces between them. What is inside a string stays.
fn straight_line(line: &str) -> String {
    let mut out = String::with_capacity(line.len());
    let mut rest = line.chars();
    // The quote that ends the string at hand, and whether it began with a straight one.
    let mut open: Option<(char, bool)> = None;
    while let Some(c) = rest.next() {
        match open {
            None if c == '#' => {
                out.push(c);
                out.push_str(rest.as_str());
                break;
            }
            None => {
                let plain = straight(c);
                open = plain.filter(|plain| matches!(plain, '"' | '\'')).map(|quote| (quote, quote == c));
                out.extend(plain);
            }
            Some(('"', _)) if c == '\\' => out.extend([c].into_iter().chain(rest.next())),
            // A string that began with a straight quote ends with one, if there is one.
            Some((quote, begun_straight)) if straight(c) == Some(quote) => {
                let ends = c == quote || !begun_straight || !rest.as_str().contains(quote);
                open = if ends { None } else { open };
                out.push(if ends { quote } else { c });
            }
            Some(_) => out.push(c),
        }
    }
    out
}

/// What a character stands for between strings; `None` for one that is not seen.
fn straight(c: char) -> Option<char> {
    Some(match c {
        '\u{201c}'..='\u{201f}' | '\u{ab}' | '\u{bb}' | '\u{2033}' | '\u{ff02}' => '"',
        '\u{2018}'..='\u{201b}' | '\u{2032}' | '\u{b4}' => '\'',
        '\u{200b}'..='\u{200f}' | '\u{2060}' | '\u{feff}' | '\u{ad}' => return None,
        '\n' | '\t' => c,
        _ if c.is_whitespace() => ' ',
        _ => c,
    })
}

/// Why a line is not TOML, and what to write. `said` is what the parser says, and `at` what it points to.
pub(super) fn explain(line: &str, said: &str, at: &str) -> String {
    let text = line.split('#').next().unwrap_or_default().trim();
    let quoted = |value: &str| value.starts_with(['"', '\'', '[', '{']);
    match text.split_once('=').map(|(key, value)| (key.trim(), value.trim())) {
        _ if said == "duplicate key" => format!("\"{at}\" is there twice: keep one of them"),
        _ if said.contains("expected `=`") => {
            "this is no setting: write KEY = VALUE, such as name = \"node1\"".to_owned()
        }
        Some((key, "")) if !key.is_empty() => {
            format!("{key} has no value: write it after the \"=\", or remove the line")
        }
        // A token and the login of a proxy are secrets, and errors end up in logs.
        Some(("join", value)) if !quoted(value) => {
            "the value of join must be in quotes: join = \"muster1_...\"".to_owned()
        }
        Some(("proxy", value)) if !quoted(value) => {
            "the value of proxy must be in quotes: proxy = \"http://HOST:PORT\"".to_owned()
        }
        Some((key, value)) if !key.is_empty() && !quoted(value) => {
            format!("the value of {key} must be in quotes: {key} = {value:?}")
        }
        _ if said.contains("escape") => "in double quotes a backslash is written twice: \\\\".to_owned(),
        _ if said.contains("expected `\"`") || said.contains("expected `'`") => {
            "the quote that ends a text is missing".to_owned()
        }
        _ if said.contains("quoted") || said.contains("float") => {
            "text must be in quotes, such as \"node1\"".to_owned()
        }
        _ if said.contains("expected newline") => "write one setting per line, with nothing after its value".to_owned(),
        _ => format!("this is not TOML: {said}"),
    }
}
