//! Variables as Compose reads and expands them. Unlike `--env-file`, its files have escapes, references and values of several
//! lines.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use textfiles::files;

const DEPTH_MAX: usize = 16;
/// Of all expansions together. Variables that refer to each other can double in every line.
const EXPANDED_BYTES_MAX: usize = 16 << 20;

type Values = BTreeMap<String, String>;
type Result<T> = std::result::Result<T, VariableError>;

#[derive(Debug, thiserror::Error)]
pub(crate) enum VariableError {
    #[error("has a malformed `${{...}}`; write `$$` for a dollar sign")]
    Malformed,
    #[error("needs the variable {name}; set it in the environment or in .env{message}")]
    Required { name: String, message: String },
    #[error("expands to too much text, or too deeply")]
    TooLarge,
    #[error("cannot be read: {0}")]
    Unreadable(#[from] std::io::Error),
    #[error("has no NAME=VALUE in its line {0}, or lacks a closing quote")]
    BadLine(usize),
}

pub(crate) struct Variables {
    values: Values,
    unset: RefCell<BTreeSet<String>>,
    expanded_bytes: Cell<usize>,
}

impl Variables {
    pub fn new(values: Values) -> Variables {
        Variables { values, unset: RefCell::default(), expanded_bytes: Cell::new(0) }
    }

    /// The same values for an included file, which adds its own defaults.
    pub fn inherited(&self) -> Variables {
        Variables::new(self.values.clone())
    }

    pub fn add_defaults(&mut self, defaults: Values) {
        for (name, value) in defaults {
            self.values.entry(name).or_insert(value);
        }
    }

    pub fn get(&self, name: &str) -> Option<&String> {
        self.values.get(name)
    }

    /// The variables that were used without a value or a default.
    pub fn unset(&self) -> BTreeSet<String> {
        self.unset.borrow().clone()
    }

    pub fn expand(&self, text: &str) -> Result<String> {
        self.expand_with(text, &[], 0)
    }

    /// `earlier` are further variables that an env file can use, those that count most first.
    fn expand_with(&self, mut text: &str, earlier: &[&Values], depth: usize) -> Result<String> {
        let mut expanded = String::new();
        while let Some((before, rest)) = text.split_once('$') {
            expanded += before;
            let reference;
            (reference, text) = match rest.strip_prefix('{') {
                Some(inner) => split_at_closing_brace(inner).ok_or(VariableError::Malformed)?,
                None => split_name(rest),
            };
            if text.len() == rest.len() {
                expanded.push('$');
                text = rest.strip_prefix('$').unwrap_or(rest);
                continue;
            }
            if depth > DEPTH_MAX || self.expanded_bytes.get() > EXPANDED_BYTES_MAX {
                return Err(VariableError::TooLarge);
            }
            let value = self.resolve(reference, earlier, depth)?;
            self.expanded_bytes.set(self.expanded_bytes.get() + value.len());
            expanded += &value;
        }
        Ok(expanded + text)
    }

    fn look_up<'a>(&'a self, name: &str, earlier: &[&'a Values]) -> Option<&'a String> {
        self.get(name).or_else(|| earlier.iter().find_map(|values| values.get(name)))
    }

    /// `NAME`, or that with `-`, `?` or `+` and a text. After a colon, an empty value counts as none.
    fn resolve(&self, reference: &str, earlier: &[&Values], depth: usize) -> Result<String> {
        let (name, rest) = split_name(reference);
        let value = self.look_up(name, earlier).filter(|value| !(rest.starts_with(':') && value.is_empty()));
        if name.is_empty() {
            return Err(VariableError::Malformed);
        }
        if rest.is_empty() {
            if value.is_none() {
                self.unset.borrow_mut().insert(name.to_owned());
            }
            return Ok(value.cloned().unwrap_or_default());
        }
        let (operator, text) =
            rest.strip_prefix(':').unwrap_or(rest).split_at_checked(1).ok_or(VariableError::Malformed)?;
        match (operator, value) {
            ("-" | "?", Some(value)) => Ok(value.clone()),
            ("-", None) | ("+", Some(_)) => self.expand_with(text, earlier, depth + 1),
            ("+", None) => Ok(String::new()),
            ("?", None) => Err(VariableError::Required {
                name: name.to_owned(),
                message: if text.is_empty() { String::new() } else { format!(" ({text})") },
            }),
            _ => Err(VariableError::Malformed),
        }
    }

    /// Adds the variables of `.env` or an `env_file` to the `values` of earlier files. `is_raw` keeps them as they are written.
    /// Otherwise they can also refer to the service's `own`.
    pub fn read_file(&self, path: &Path, is_raw: bool, own: &Values, mut values: Values) -> Result<Values> {
        let text = files::text(&files::read_small(path)?)?.replace('\r', "\n");
        let mut lines = (1..).zip(text.lines());
        while let Some((number, line)) = lines.next() {
            let line = line.trim_start_matches('\u{feff}').trim_start();
            if line.is_empty() || line.starts_with('#') {
                continue;
            }
            let line = line.strip_prefix("export ").unwrap_or(line);
            let (name, written) = line.split_once(['=', ':']).map_or((line, None), |(name, value)| (name, Some(value)));
            let name = Some(name.trim()).filter(|name| !name.is_empty() && !name.contains(char::is_whitespace));
            let name = name.ok_or(VariableError::BadLine(number))?;
            let value = match written {
                None => self.look_up(name, &[own]).cloned(),
                Some(written) if is_raw => Some(written.to_owned()),
                Some(written) => {
                    let template =
                        unquote(written, lines.by_ref().map(|(_, line)| line)).ok_or(VariableError::BadLine(number))?;
                    Some(self.expand_with(&template, &[own, &values], 0)?)
                }
            };
            if let Some(value) = value {
                values.insert(name.to_owned(), value);
            }
        }
        Ok(values)
    }
}

fn split_name(text: &str) -> (&str, &str) {
    let end = text.find(|c: char| !c.is_ascii_alphanumeric() && c != '_').unwrap_or(text.len());
    text.split_at(if text.starts_with(|c: char| c.is_ascii_digit()) { 0 } else { end })
}

fn split_at_closing_brace(text: &str) -> Option<(&str, &str)> {
    let mut open = 0;
    for (at, c) in text.char_indices() {
        match c {
            '{' => open += 1,
            '}' if open == 0 => return Some((&text[..at], &text[at + 1..])),
            '}' => open -= 1,
            _ => {}
        }
    }
    None
}

/// A value without its quotes or comment, with each literal `$` doubled. A quoted one may continue in `next_lines`.
fn unquote<'a>(written: &'a str, next_lines: impl Iterator<Item = &'a str>) -> Option<String> {
    let mut first = written.trim_start().chars();
    let Some(quote @ ('"' | '\'')) = first.next() else { return Some(written.split(" #").next()?.trim().to_owned()) };
    let mut chars = first.chain(next_lines.flat_map(|line| ['\n'].into_iter().chain(line.chars())));
    let mut value = String::new();
    loop {
        match chars.next()? {
            c if c == quote => return Some(value),
            '$' if quote == '\'' => value += "$$",
            '\\' => match (quote, chars.next()?) {
                ('"', 'n') => value.push('\n'),
                ('"', 'r') => value.push('\r'),
                ('"', 't') => value.push('\t'),
                ('"', '$') => value += "$$",
                ('"', c @ ('"' | '\\')) | ('\'', c @ '\'') => value.push(c),
                (_, '$') => value += "\\$$",
                (_, c) => value.extend(['\\', c]),
            },
            c => value.push(c),
        }
    }
}
