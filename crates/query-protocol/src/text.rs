//! The little that is done with SQL outside the engine: finding the ends of statements, and places in them.

const PLACE: &str = "\n  at line ";
/// An error quotes so many characters on either side of its place.
const CONTEXT_CHARS: usize = 50;

/// The statements of a text, without their semicolons and the comments before them.
#[derive(PartialEq, Eq, Debug, Default)]
pub struct Statements<'a> {
    pub all: Vec<&'a str>,
    /// The last one lacks its semicolon.
    pub is_open: bool,
}

#[must_use]
pub fn statements(text: &str) -> Statements<'_> {
    let mut all = Vec::new();
    let mut start = None;
    let mut at = 0;
    while at < text.len() {
        let token = &text[at..at + token_bytes(&text[at..]).unwrap_or(text.len() - at)];
        let is_comment = token.starts_with("--") || token.starts_with("/*") && comment_bytes(token).is_some();
        if token == ";" {
            all.extend(start.take().map(|start| &text[start..at]));
        } else if !is_comment && !token.trim().is_empty() {
            start.get_or_insert(at);
        }
        at += token.len();
    }
    all.extend(start.map(|start| &text[start..]));
    Statements { all, is_open: start.is_some() }
}

/// The part of `text` before one of its [`statements`].
#[must_use]
pub fn before<'a>(text: &'a str, statement: &str) -> &'a str {
    &text[..statement.as_ptr().addr() - text.as_ptr().addr()]
}

/// `None` if the first token lasts to the end. A doubled quote counts as two strings in a row.
fn token_bytes(text: &str) -> Option<usize> {
    let until = |from: usize, end: &str| Some(from + text[from..].find(end)? + end.len());
    let is_word = |c: char| c.is_alphanumeric() || c == '_';
    match text.as_bytes() {
        [b'-', b'-', ..] => text.find(['\n', '\r']),
        [b'/', b'*', ..] => comment_bytes(text),
        [b'\'' | b'"', ..] => until(1, &text[..1]),
        [b'e' | b'E', b'\'', ..] => escaped_string_bytes(text.as_bytes()),
        [b'$', ..] => {
            let tag_end = 1 + text[1..].find(|c| !is_word(c))?;
            if text[tag_end..].starts_with('$') { until(tag_end + 1, &text[..=tag_end]) } else { Some(tag_end) }
        }
        _ if text.starts_with(is_word) => text.find(|c| !is_word(c) && c != '$'),
        _ => text.chars().next().map(char::len_utf8),
    }
}

fn escaped_string_bytes(text: &[u8]) -> Option<usize> {
    let mut at = 2;
    loop {
        match text.get(at..)? {
            [b'\\', ..] | [b'\'', b'\'', ..] => at += 2,
            [b'\'', ..] => return Some(at + 1),
            _ => at += 1,
        }
    }
}

/// Comments nest.
fn comment_bytes(text: &str) -> Option<usize> {
    let mut depth = 1;
    let mut at = 2;
    while depth > 0 {
        let step = match text.as_bytes().get(at..at + 2)? {
            b"/*" => 1,
            b"*/" => -1,
            _ => 0,
        };
        depth += step;
        at += if step == 0 { 1 } else { 2 };
    }
    Some(at)
}

/// Adds the place in `query` to an error's message. Lines and columns count from 1.
#[must_use]
pub fn with_place(message: &str, query: &str, line: usize, column: usize) -> String {
    let before = column.saturating_sub(1);
    let skipped = before.saturating_sub(CONTEXT_CHARS);
    let text = query.lines().nth(line.saturating_sub(1)).unwrap_or_default().replace('\t', " ");
    let excerpt: String = text.chars().take(before + CONTEXT_CHARS).skip(skipped).collect();
    format!("{message}{PLACE}{line}, column {column}:\n    {excerpt}\n    {}^", " ".repeat(before - skipped))
}

/// Undoes [`with_place`], and returns the place as the number of a character, from 1.
#[must_use]
pub fn split_place<'a>(message: &'a str, query: &str) -> Option<(&'a str, usize)> {
    let (message, place) = message.rsplit_once(PLACE)?;
    let (line, column) = place.split_once(':')?.0.split_once(", column ")?;
    let lines_before = query.split_inclusive('\n').take(line.parse::<usize>().ok()?.checked_sub(1)?);
    Some((message, lines_before.flat_map(str::chars).count().checked_add(column.parse().ok()?)?))
}

/// Turns a message's place in one of the [`statements`] of `text` into the place in all of it.
#[must_use]
pub fn with_place_in(text: &str, statement: &str, message: &str) -> Option<String> {
    let (message, position) = split_place(message, statement)?;
    let earlier: String =
        before(text, statement).chars().chain(statement.chars().take(position.checked_sub(1)?)).collect();
    Some(with_place(message, text, earlier.split('\n').count(), earlier.rsplit('\n').next()?.chars().count() + 1))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_semicolon_ends_a_statement_only_outside_of_quotes_and_comments() {
        for one in [
            "select 'a;''b'",
            "select \"é;\"",
            r"select e'a''b\';'",
            r"select date'\'",
            "select $a$;$$;$a$, $1",
            "a /* /* ; */ ; */ b",
            "a -- ;\n",
        ] {
            assert_eq!(
                statements(&format!("-- first\n{one};; {one}; /* last */")),
                Statements { all: vec![one, one], is_open: false }
            );
        }
        for open in ["select 1", "select ';", "/* ;", "e'\\", "$"] {
            assert_eq!(statements(open), Statements { all: vec![open], is_open: true });
        }
    }

    #[test]
    fn a_place_counts_characters() {
        let query = "select 'é',\r\n  cent from orders";
        let message = with_place("no such column", query, 2, 3);
        assert_eq!(message, "no such column\n  at line 2, column 3:\n      cent from orders\n      ^");
        assert_eq!(split_place(&message, query), Some(("no such column", 16)));
    }
}
