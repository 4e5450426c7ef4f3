//! Reads the text of a search. All of its words must match, unless it says OR.

use base::ErrorCode;
use datafusion::error::{DataFusionError, Result};
use query_protocol::Error;
use tantivy::Term;
use tantivy::query::{AllQuery, BooleanQuery, BoostQuery, Occur, PhraseQuery, Query, TermQuery};
use tantivy::query_grammar::{Delimiter, UserInputAst, UserInputLeaf, UserInputLiteral};
use tantivy::schema::IndexRecordOption;

use super::indexer::{LAYOUT, analyzer};
use crate::error::external;

/// The library's parser takes twice as long for each level of parentheses.
const GROUPS_MAX: usize = 12;

fn wrong(problem: &str) -> DataFusionError {
    let hint =
        "a search has words, \"phrases\", field:word, -word, OR and parentheses; put other signs into double quotes";
    external(Error::new(ErrorCode::InvalidArgument, format!("the search {problem}")).hint(hint))
}

/// Adds the words that a match may have to `words`.
pub(super) fn parse(text: &str, words: &mut Vec<String>) -> Result<Box<dyn Query>> {
    if text.matches('(').count() > GROUPS_MAX {
        return Err(wrong(&format!("has more than its limit of {GROUPS_MAX} parentheses")));
    }
    // An apostrophe would begin a phrase.
    let tree =
        tantivy::query_grammar::parse_query(&text.replace('\'', "\u{2019}")).map_err(|_| wrong("cannot be read"))?;
    convert(tree, words)?.ok_or_else(|| wrong("has no word"))
}

fn convert(tree: UserInputAst, words: &mut Vec<String>) -> Result<Option<Box<dyn Query>>> {
    match tree {
        UserInputAst::Clause(all) => {
            let mut clauses = Vec::new();
            for (occur, inner) in all {
                let occur = occur.unwrap_or(Occur::Must);
                let query =
                    if occur == Occur::MustNot { convert(inner, &mut Vec::new())? } else { convert(inner, words)? };
                clauses.extend(query.map(|query| (occur, query)));
            }
            if clauses.is_empty() {
                return Ok(None);
            }
            if clauses.iter().all(|(occur, _)| *occur == Occur::MustNot) {
                clauses.push((Occur::Must, Box::new(AllQuery)));
            }
            Ok(Some(Box::new(BooleanQuery::new(clauses))))
        }
        UserInputAst::Boost(inner, factor) => {
            Ok(convert(*inner, words)?
                .map(|query| Box::new(BoostQuery::new(query, factor.min(1e3.into()).0 as f32)) as _))
        }
        UserInputAst::Leaf(leaf) => match *leaf {
            UserInputLeaf::Literal(it)
                if !(it.prefix || it.delimiter == Delimiter::None && it.phrase.contains('*')) =>
            {
                Ok(literal(&it, words))
            }
            _ => Err(wrong("has a range or a pattern, which only SQL's `where` can match")),
        },
    }
}

fn literal(literal: &UserInputLiteral, words: &mut Vec<String>) -> Option<Box<dyn Query>> {
    let mut terms = Vec::new();
    analyzer().token_stream(&literal.phrase).process(&mut |token| {
        let term = literal.field_name.as_ref().map_or_else(
            || Term::from_field_text(LAYOUT.text, &token.text),
            |path| {
                let mut term = Term::from_field_json_path(LAYOUT.fields, path, false);
                term.append_type_and_str(&token.text);
                term
            },
        );
        terms.push((token.position, term));
        words.push(token.text.clone());
    });
    if terms.len() > 1 {
        return Some(Box::new(PhraseQuery::new_with_offset_and_slop(terms, literal.slop)));
    }
    Some(Box::new(TermQuery::new(terms.pop()?.1, IndexRecordOption::WithFreqs)))
}
