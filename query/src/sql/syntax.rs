//! Parses PostgreSQL's dialect, and makes pieces of syntax for rewriting.

use base::ErrorCode;
use datafusion::error::{DataFusionError, Result};
use datafusion::sql::sqlparser::ast::{
    Expr, FunctionArg, FunctionArgExpr, Ident, ObjectName, Query, Statement, Value, Visitor,
};
use datafusion::sql::sqlparser::dialect::PostgreSqlDialect;
use datafusion::sql::sqlparser::keywords::Keyword;
use datafusion::sql::sqlparser::parser::{Parser, ParserError};
use datafusion::sql::sqlparser::tokenizer::{Token, TokenWithSpan, Tokenizer};
use query_protocol::Error;
use query_protocol::limits::{QUERY_CHAIN_MAX, QUERY_NESTING_MAX};

use super::walk::{Flow, rewrite_expressions, walk};
use crate::error::{at, external, invalid, too_deep};

const DIALECT: &PostgreSqlDialect = &PostgreSqlDialect {};

fn tokens(text: &str) -> Result<Vec<TokenWithSpan>> {
    Ok(Tokenizer::new(DIALECT, text).tokenize_with_location().map_err(ParserError::from)?)
}

pub fn statement(text: &str) -> Result<Statement> {
    let mut tokens = tokens(text)?;
    let mut depth = 0_usize;
    for TokenWithSpan { token, span } in &mut tokens {
        match token {
            // Many records have a field of this name, and `current_user` remains.
            Token::Word(word) if word.keyword == Keyword::USER => word.keyword = Keyword::NoKeyword,
            Token::LParen | Token::LBracket if depth == QUERY_NESTING_MAX => {
                return Err(at(*span, external(too_deep())));
            }
            Token::LParen | Token::LBracket => depth += 1,
            Token::RParen | Token::RBracket => depth = depth.saturating_sub(1),
            _ => {}
        }
    }
    // The parser counts several levels for each subquery.
    let all = Parser::new(DIALECT)
        .with_recursion_limit(4 * QUERY_NESTING_MAX)
        .with_tokens_with_locations(tokens)
        .parse_statements()?;
    walk(&all, &mut Depth(0))?;
    <[_; 1]>::try_from(all)
        .map(|[one]| one)
        .map_err(|all| invalid(format!("a query is one statement, and this text has {}", all.len())))
}

/// A chain of operators is a deep tree too, and takes long to plan.
struct Depth(usize);

impl Visitor for Depth {
    type Break = DataFusionError;

    fn pre_visit_expr(&mut self, _: &Expr) -> Flow {
        self.0 += 1;
        if self.0 <= QUERY_CHAIN_MAX + QUERY_NESTING_MAX {
            return Flow::Continue(());
        }
        let message = format!("the query has more than its limit of {QUERY_CHAIN_MAX} operators in a row");
        Flow::Break(external(Error::new(ErrorCode::TooLarge, message).hint("compare with many values by `in (...)`")))
    }

    fn post_visit_expr(&mut self, _: &Expr) -> Flow {
        self.0 -= 1;
        Flow::Continue(())
    }
}

/// The line and column at which a word first appears.
pub fn place_of_word(text: &str, name: &str) -> Option<(usize, usize)> {
    let found = tokens(text)
        .ok()?
        .into_iter()
        .find(|it| matches!(&it.token, Token::Word(word) if word.value.eq_ignore_ascii_case(name)))?;
    Some((found.span.start.line as usize, found.span.start.column as usize))
}

/// The result has no places, because the text is not the user's.
fn own_parser(text: &str) -> Result<Parser<'static>> {
    Ok(Parser::new(DIALECT).with_tokens(tokens(text)?.into_iter().map(|it| it.token).collect()))
}

pub fn query(text: &str) -> Result<Query> {
    Ok(*own_parser(text)?.parse_query()?)
}

/// An expression in which `$1`, `$2` and so on are replaced.
pub fn template(text: &str, arguments: Vec<Expr>) -> Result<Expr> {
    let mut arguments: Vec<_> = arguments.into_iter().map(Some).collect();
    let mut whole = own_parser(text)?.parse_expr()?;
    rewrite_expressions(&mut whole, |expr| {
        if let Some(at) = placeholder(expr) {
            *expr = arguments.get_mut(at).and_then(Option::take).unwrap_or_else(null);
        }
    });
    Ok(whole)
}

pub fn null() -> Expr {
    Expr::value(Value::Null)
}

pub fn string(text: &str) -> Expr {
    Expr::value(Value::SingleQuotedString(text.to_owned()))
}

/// Counts from 0.
pub fn placeholder(expr: &Expr) -> Option<usize> {
    let Expr::Value(value) = expr else { return None };
    let Value::Placeholder(name) = &value.value else { return None };
    name.strip_prefix('$')?.parse::<usize>().ok()?.checked_sub(1)
}

pub fn normalized(ident: &Ident) -> String {
    if ident.quote_style.is_some() { ident.value.clone() } else { ident.value.to_ascii_lowercase() }
}

pub fn idents(name: &ObjectName) -> Vec<Ident> {
    name.0.iter().filter_map(|part| part.as_ident().cloned()).collect()
}

pub fn last_name(name: &ObjectName) -> String {
    idents(name).last().map(normalized).unwrap_or_default()
}

/// Arguments with names, and `*`, become null.
pub fn plain_arguments(arguments: &[FunctionArg]) -> Vec<Expr> {
    arguments
        .iter()
        .map(|it| if let FunctionArg::Unnamed(FunctionArgExpr::Expr(expr)) = it { expr.clone() } else { null() })
        .collect()
}

/// The highest number of a parameter.
pub fn parameter_count(text: &str) -> usize {
    let number = |it: TokenWithSpan| {
        if let Token::Placeholder(name) = it.token { name.strip_prefix('$')?.parse().ok() } else { None }
    };
    tokens(text).into_iter().flatten().filter_map(number).max().unwrap_or(0)
}
