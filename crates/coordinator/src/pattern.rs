//! Subscriptions by pattern, in the syntax of RE2. A pattern has to match the whole name of a topic.

use regex::bytes::{Regex, RegexBuilder};

use crate::limits::TOPIC_PATTERN_BYTES_MAX;

/// A compiled pattern.
#[derive(Debug)]
pub struct Pattern(Regex);

impl Pattern {
    /// `None`: it is broken, or too large.
    #[must_use]
    pub fn new(pattern: &str) -> Option<Pattern> {
        let pattern = unquoted(pattern);
        let build =
            |pattern: &str| RegexBuilder::new(pattern).unicode(false).size_limit(TOPIC_PATTERN_BYTES_MAX).build().ok();
        // By itself as well: `a)(b` is correct only in parentheses.
        build(&pattern)?;
        build(&format!(r"\A(?:{pattern})\z")).map(Pattern)
    }

    #[must_use]
    pub fn matches(&self, topic: &str) -> bool {
        self.0.is_match(topic.as_bytes())
    }
}

/// RE2 takes what is between `\Q` and `\E` literally, which the library does not know.
fn unquoted(pattern: &str) -> String {
    let mut out = String::with_capacity(pattern.len());
    let mut rest = pattern;
    while let Some((before, after)) = rest.split_once('\\') {
        out.push_str(before);
        rest = if let Some(quoted) = after.strip_prefix('Q') {
            let (literal, after) = quoted.split_once(r"\E").unwrap_or((quoted, ""));
            out.push_str(&regex::escape(literal));
            after
        } else {
            let escaped = after.chars().next().map_or(0, char::len_utf8);
            out.push('\\');
            out.push_str(&after[..escaped]);
            &after[escaped..]
        };
    }
    out + rest
}

#[cfg(test)]
mod tests {
    use super::*;

    #[track_caller]
    fn check(pattern: &str, matching: &[&str], others: &[&str]) {
        let pattern = Pattern::new(pattern).expect("a correct pattern");
        for topic in matching {
            assert!(pattern.matches(topic), "{pattern:?} does not match {topic}");
        }
        for topic in others {
            assert!(!pattern.matches(topic), "{pattern:?} matches {topic}");
        }
    }

    #[test]
    fn whole_names_have_to_match() {
        check("orders", &["orders"], &["orders-eu", "my-orders", ""]);
        check("orders.*|bills", &["orders-eu", "bills"], &["bills-eu"]);
        check("(?i)ORDERS-[[:alpha:]]{2}", &["orders-eu"], &["orders-e1"]);
    }

    #[test]
    fn quoted_texts_are_taken_literally() {
        check(r"\Qa.b\E.*", &["a.b", "a.bc"], &["axb"]);
        check(r"\Qa.b", &["a.b"], &["axb"]);
        check(r"a\\Q|a\.b", &[r"a\Q", "a.b"], &["a", "axb"]);
    }

    #[test]
    fn broken_and_large_patterns_are_refused() {
        for pattern in ["(", "a)(b", r"(a)\1", "(?=a)", r"a\", "((a{100}){100}){100}"] {
            assert!(Pattern::new(pattern).is_none(), "{pattern}");
        }
    }
}
