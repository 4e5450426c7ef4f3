//! Turns the failures of the libraries into errors with a code, a place in the query and a hint.

use base::ErrorCode;
use datafusion::arrow::error::ArrowError;
use datafusion::common::{Diagnostic, SchemaError};
use datafusion::error::DataFusionError;
use datafusion::sql::sqlparser::parser::ParserError;
use datafusion::sql::sqlparser::tokenizer::Span;
use itertools::Itertools;
use query_protocol::Error;
use query_protocol::limits::QUERY_NESTING_MAX;
use query_protocol::text::with_place;

const MESSAGE_CHARS_MAX: usize = 600;

const NO_FIELDS_HINT: &str = "the topic may be empty, or have no JSON objects; _value ->> 'NAME' works even then";
const UNNEST_HINT: &str = "unnest in a subquery: select item.sku from (select unnest(items) as item from orders)";
/// For DataFusion's messages that contain the first text.
const HINTS: [(&str, &str); 6] = [
    ("an expression, found: from", "a column of that name is written \"from\", and a list ends without a comma"),
    ("OuterReferenceColumn", UNNEST_HINT),
    ("UNNEST(outer_ref", UNNEST_HINT),
    ("automatically convert Struct", "a nested field is written with a dot, as in address.city"),
    ("PGAbs", "put a name with an @ into double quotes"),
    ("to Nanosecond", "times in a query must be between the years 1678 and 2261"),
];

pub fn external(error: impl std::error::Error + Send + Sync + 'static) -> DataFusionError {
    DataFusionError::External(Box::new(error))
}

pub fn invalid(message: impl Into<String>) -> DataFusionError {
    external(Error::new(ErrorCode::InvalidArgument, message))
}

pub fn corrupt(reason: impl std::fmt::Display) -> DataFusionError {
    external(Error::new(ErrorCode::Corrupt, reason.to_string()))
}

pub fn at(span: Span, error: DataFusionError) -> DataFusionError {
    error.with_diagnostic(Diagnostic::new_error("", datafusion::common::Span::try_from_sqlparser_span(span)))
}

pub fn out_of_memory() -> Error {
    let message =
        format!("the query needs more than its limit of {} MiB of memory", crate::watchdog::memory_bytes_max() >> 20);
    Error::new(ErrorCode::TooLarge, message)
        .hint("read fewer records or columns, add a `limit` to an `order by`, or raise the nodes' query_memory_mib")
}

pub fn overflow() -> Error {
    Error::new(
        ErrorCode::InvalidArgument,
        "a result does not fit into its type, such as a 64-bit integer or the 38 digits of a numeric",
    )
    .hint("compute with more digits, as in sum(x::numeric(38, 0)), or inexactly with x::float")
}

pub fn too_deep() -> Error {
    Error::new(ErrorCode::TooLarge, format!("the query is nested deeper than its limit of {QUERY_NESTING_MAX} levels"))
}

pub fn of_panic(panic: &std::panic::PanicHookInfo<'_>) -> Error {
    if panic.payload_as_str() == Some("capacity overflow") {
        return out_of_memory();
    }
    Error::new(ErrorCode::Internal, shortened(&format!("the query engine {panic}")))
        .hint("this is a bug: please report it with the query")
}

pub fn shortened(text: &str) -> String {
    text.char_indices()
        .nth(MESSAGE_CHARS_MAX)
        .map_or_else(|| text.to_owned(), |(end, _)| format!("{}...", &text[..end]))
}

/// Whether more records might have shown the field or type that the query wants.
pub fn may_be_about_fields(failure: &DataFusionError) -> bool {
    !matches!(failure.find_root(), DataFusionError::External(_) | DataFusionError::NotImplemented(_))
}

pub fn explain(failure: &DataFusionError, query: &str) -> Error {
    let wrong = |message: &str| Error::new(ErrorCode::InvalidArgument, message);
    let mut place =
        failure.diagnostic().and_then(|it| it.span).map(|span| (span.start.line as usize, span.start.column as usize));
    let mut error = match failure.find_root() {
        DataFusionError::External(error) => error.downcast_ref().cloned().unwrap_or_else(|| wrong(&error.to_string())),
        DataFusionError::ResourcesExhausted(_) => out_of_memory(),
        DataFusionError::SQL(error, _) => match &**error {
            ParserError::RecursionLimitExceeded => too_deep(),
            ParserError::ParserError(message) | ParserError::TokenizerError(message) => {
                let (message, location) = message.rsplit_once(" at Line: ").unwrap_or((message, ""));
                let told = location.split(", Column: ").filter_map(|number| number.parse().ok()).collect_tuple();
                let end =
                    query.trim_end().lines().enumerate().last().map(|(at, line)| (at + 1, line.chars().count() + 1));
                place = place.or(told).or(end.filter(|_| message.ends_with("EOF")));
                let error = wrong(&format!("syntax error: {message}"));
                if message.ends_with("found: -") {
                    error.hint("put a name with a hyphen into double quotes")
                } else {
                    error
                }
            }
        },
        DataFusionError::SchemaError(error, _) => match &**error {
            SchemaError::FieldNotFound { field, valid_fields } => {
                place = place.or_else(|| crate::sql::place_of_word(query, &field.name));
                let known = shortened(&valid_fields.iter().map(|it| &it.name).unique().join(", "));
                let hint =
                    format!("the columns are: {known}. A field that few records have is read with _value ->> 'NAME'");
                let is_quoted = valid_fields.is_empty() || query.contains(&format!("= \"{}\"", field.name));
                wrong(&format!("there is no column {field}")).hint(if is_quoted {
                    "text is written in 'single quotes'"
                } else if valid_fields.iter().all(|it| it.name.starts_with('_')) {
                    NO_FIELDS_HINT
                } else {
                    &hint
                })
            }
            other => wrong(&other.to_string()),
        },
        DataFusionError::ArrowError(error, _) if matches!(**error, ArrowError::ArithmeticOverflow(_)) => overflow(),
        DataFusionError::IoError(error) => Error::new(ErrorCode::FailedPrecondition, error.to_string()),
        DataFusionError::NotImplemented(what) => wrong(&format!("not supported: {what}")),
        DataFusionError::Internal(message) => wrong(message),
        other => wrong(&other.message()),
    };
    let told = format!("{} {:?}", error.message, error.hint);
    if let Some((_, hint)) = HINTS.iter().find(|(sign, _)| told.contains(sign)) {
        error = error.hint(*hint);
    }
    error.message = shortened(&error.message);
    if let Some((line, column)) = place {
        error.message = with_place(&error.message, query, line, column);
    }
    error
}
