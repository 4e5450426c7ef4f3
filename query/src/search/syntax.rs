//! Reads the text of a search. All of its parts must match, and OR joins its two neighbours.
//!
//! Tantivy's own grammar makes an OR optional beside another word, and refuses much ordinary text.

use base::ErrorCode;
use datafusion::error::{DataFusionError, Result};
use query_protocol::Error;
use query_protocol::limits::QUERY_NESTING_MAX;
use tantivy::Term;
use tantivy::query::{AllQuery, BooleanQuery, Occur, PhraseQuery, Query, TermQuery};
use tantivy::schema::IndexRecordOption;

use super::indexer::{LAYOUT, analyzer};
use crate::error::external;

#[derive(Debug)]
pub(super) enum Pattern {
    Phrase { field: Option<String>, text: String },
    All(Vec<Pattern>),
    Any(Vec<Pattern>),
    Not(Box<Pattern>),
}

fn wrong(problem: &str) -> DataFusionError {
    let hint =
        "a search has words, \"phrases\", field:word, -word, OR and parentheses; put other signs into double quotes";
    external(Error::new(ErrorCode::InvalidArgument, format!("the search {problem}")).hint(hint))
}

pub(super) fn parse(text: &str) -> Result<Pattern> {
    let mut parser = Parser(text);
    let pattern = parser.sequence(None, 0)?;
    if !parser.0.is_empty() {
        return Err(wrong("has a `)` too many"));
    }
    pattern.ok_or_else(|| wrong("has no word"))
}

/// The rest of the text. Its methods return `None` for signs without a word.
struct Parser<'a>(&'a str);

impl<'a> Parser<'a> {
    fn takes(&mut self, sign: &str) -> bool {
        self.0 = self.0.trim_start();
        self.0.strip_prefix(sign).map(|rest| self.0 = rest).is_some()
    }

    fn takes_keyword(&mut self, word: &str) -> bool {
        self.0 = self.0.trim_start();
        self.0.strip_prefix(word).is_some_and(|rest| rest.starts_with(|c: char| c.is_whitespace() || "(\"".contains(c)))
            && self.takes(word)
    }

    fn sequence(&mut self, field: Option<&'a str>, depth: usize) -> Result<Option<Pattern>> {
        let joined =
            |mut all: Vec<Pattern>, join: fn(_) -> Pattern| if all.len() > 1 { Some(join(all)) } else { all.pop() };
        let mut all = Vec::new();
        while self.takes_keyword("AND") || !(self.0.is_empty() || self.0.starts_with(')')) {
            let mut any = Vec::from_iter(self.item(field, depth)?);
            while self.takes_keyword("OR") {
                any.extend(self.item(field, depth)?);
            }
            all.extend(joined(any, Pattern::Any));
        }
        Ok(joined(all, Pattern::All))
    }

    fn item(&mut self, field: Option<&'a str>, depth: usize) -> Result<Option<Pattern>> {
        if depth > QUERY_NESTING_MAX {
            return Err(wrong(&format!("is nested deeper than its limit of {QUERY_NESTING_MAX} levels")));
        }
        if self.takes_keyword("NOT") || !self.0.starts_with("- ") && self.takes("-") {
            return Ok(self.item(field, depth + 1)?.map(|it| Pattern::Not(Box::new(it))));
        }
        if self.takes("(") {
            let inner = self.sequence(field, depth + 1)?;
            return if self.takes(")") { Ok(inner) } else { Err(wrong("lacks a `)`")) };
        }
        let phrase = |field: Option<&str>, text: &str| {
            Ok((!words(text).is_empty())
                .then(|| Pattern::Phrase { field: field.map(str::to_lowercase), text: text.to_owned() }))
        };
        let text;
        if self.takes("\"") {
            (text, self.0) = self.0.split_once('"').ok_or_else(|| wrong("lacks a closing quote"))?;
            return phrase(field, text);
        }
        (text, self.0) =
            self.0.split_at(self.0.find(|c: char| c.is_whitespace() || "()\"".contains(c)).unwrap_or(self.0.len()));
        match text.split_once(':') {
            _ if ["*", ":>", ":<", ":["].iter().any(|sign| text.contains(sign)) => {
                Err(wrong("has a range or a pattern, which only SQL's `where` can match"))
            }
            Some((name, "")) if self.0.starts_with(['"', '(']) => self.item(Some(name), depth + 1),
            Some((name, value)) if !words(value).is_empty() => phrase(Some(name), value),
            _ => phrase(field, text),
        }
    }
}

/// Each with its position.
fn words(text: &str) -> Vec<(usize, String)> {
    let mut words = Vec::new();
    analyzer().token_stream(text).process(&mut |token| words.push((token.position, token.text.clone())));
    words
}

fn term(field: Option<&str>, word: &str) -> Term {
    let Some(path) = field else { return Term::from_field_text(LAYOUT.text, word) };
    let mut term = Term::from_field_json_path(LAYOUT.fields, path, true);
    term.append_type_and_str(word);
    term
}

impl Pattern {
    /// The words that a match may have.
    pub fn words(&self) -> Vec<String> {
        match self {
            Pattern::Phrase { text, .. } => words(text).into_iter().map(|(_, word)| word).collect(),
            Pattern::All(all) | Pattern::Any(all) => all.iter().flat_map(Pattern::words).collect(),
            Pattern::Not(_) => Vec::new(),
        }
    }

    /// `has_prefix` tells whether any term of the index begins with the given one.
    pub fn query(&self, has_prefix: &dyn Fn(&Term) -> bool) -> Box<dyn Query> {
        let required = |it: &Pattern| match it {
            Pattern::Not(inner) => (Occur::MustNot, inner.query(has_prefix)),
            _ => (Occur::Must, it.query(has_prefix)),
        };
        let mut clauses: Vec<_> = match self {
            Pattern::Phrase { field: Some(name), text } if !has_prefix(&term(Some(name), "")) => {
                crate::report::warn(format!("no record has the field `{name}`, so that was searched for as text"));
                return phrase_query(None, &format!("{name}:{text}"));
            }
            Pattern::Phrase { field, text } => return phrase_query(field.as_deref(), text),
            Pattern::Any(all) => all.iter().map(|it| (Occur::Should, it.query(has_prefix))).collect(),
            Pattern::All(all) => all.iter().map(required).collect(),
            Pattern::Not(_) => vec![required(self)],
        };
        if clauses.iter().all(|(occur, _)| *occur == Occur::MustNot) {
            clauses.push((Occur::Must, Box::new(AllQuery)));
        }
        Box::new(BooleanQuery::new(clauses))
    }
}

fn phrase_query(field: Option<&str>, text: &str) -> Box<dyn Query> {
    let terms: Vec<_> = words(text).into_iter().map(|(at, word)| (at, term(field, &word))).collect();
    match &terms[..] {
        [(_, only)] => Box::new(TermQuery::new(only.clone(), IndexRecordOption::WithFreqs)),
        _ => Box::new(PhraseQuery::new_with_offset(terms)),
    }
}
