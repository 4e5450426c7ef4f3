//! `sql.query`: one SQL statement over topics and system tables.

use std::collections::BTreeMap;
use std::future::ready;

use base::{ErrorCode, Millis};
use futures::{StreamExt, TryStreamExt};
use ports::Ports;
use query_protocol::limits::{QUERY_BYTES_MAX, QUERY_TIME_DEFAULT, QUERY_TIME_MAX, QUERY_WAIT_MAX};
use query_protocol::{Job, Output, Parameter, Sql, SqlType};
use rpc::{Call, Example, Limits, Method, OpError, Operation, Typed};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use serde_json::value::RawValue;

use super::{dispatch, placement};

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct Input {
    /// One statement: `select`, `describe TABLE`, `explain ...` or `show tables`.
    #[schemars(length(min = 1))]
    query: String,
    /// The values of `$1`, `$2` and so on, as text.
    #[serde(default)]
    parameter: Vec<Option<String>>,
    /// The type of each parameter, such as `bigint`, or `bigint[]` for a list such as `{1,2}`. Without one, it is what the query needs there.
    #[serde(default)]
    parameter_type: Vec<Option<String>>,
    /// Return at most this many rows.
    limit: Option<u64>,
    /// End the query after this many seconds; 300 by default.
    #[schemars(range(min = 1, max = QUERY_TIME_MAX.0 / 1_000))]
    timeout_s: Option<u64>,
    /// Only check the query, and return its columns.
    #[serde(default)]
    dry_run: bool,
    /// Return every value as a string, for readers of JSON that round 64-bit integers.
    #[serde(default)]
    as_text: bool,
    /// Name columns as PostgreSQL does, such as `count` for `count(*)`, and give `$1::int` the type of its cast.
    #[serde(default)]
    strict: bool,
    /// Report several times a second how much has been read.
    #[serde(default)]
    progress: bool,
}

/// The columns come first, then any rows, and the summary last. Progress may come at any time.
#[derive(Default, Serialize, Deserialize, JsonSchema)]
pub struct Item {
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub columns: Option<Vec<ResultColumn>>,
    /// With the columns of a query that has parameters: their types.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub parameter_types: Option<Vec<String>>,
    /// Each has one value for each column.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rows: Option<Vec<Vec<Value>>>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub progress: Option<Progress>,
    /// Without it, the result is incomplete.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub summary: Option<Summary>,
}

#[derive(Serialize, Deserialize, JsonSchema)]
pub struct ResultColumn {
    pub name: String,
    /// `boolean`, `bigint`, `double`, `numeric`, `text`, `date`, `timestamp` or `json`. A `numeric` value is a string.
    #[serde(rename = "type")]
    pub sql_type: String,
}

/// In offsets, of which a compacted topic has more than records.
#[derive(Serialize, Deserialize, JsonSchema)]
pub struct Progress {
    pub read: u64,
    pub total: u64,
}

impl From<query_protocol::Progress> for Progress {
    fn from(progress: query_protocol::Progress) -> Progress {
        Progress { read: progress.from_log + progress.from_files, total: progress.total }
    }
}

#[derive(Serialize, Deserialize, JsonSchema)]
pub struct Summary {
    pub rows: u64,
    /// Whether there were more rows than `limit`.
    pub truncated: bool,
    /// How many offsets were read from the log.
    pub read_from_log: u64,
    /// How many were read from columns or a text index.
    pub read_from_files: u64,
    /// Records that could not be decoded, values that do not fit their column, and the like.
    pub warnings: Vec<String>,
}

impl From<query_protocol::Summary> for Summary {
    fn from(query_protocol::Summary { rows, is_truncated, read, warnings }: query_protocol::Summary) -> Summary {
        Summary {
            rows,
            truncated: is_truncated,
            read_from_log: read.from_log,
            read_from_files: read.from_files,
            warnings,
        }
    }
}

pub(crate) fn operation() -> Operation<Ports> {
    dispatch::runs_job(Operation::streaming("sql.query", "Query topics with SQL", (Method::Post, "/v1/sql"), run))
.docs("A topic is a table with the columns _partition, _offset, _timestamp, _key, _value and _headers, and one for \
             each field of its JSON, Avro or Protobuf. `latest(TOPIC)` has the last record of each key, and \
             `search(TOPIC, 'words')` the matching records with their _score. `show tables` also lists the system \
             tables, such as system.vms. A query reads committed records with your rights, and changes nothing.")
.examples(&[
Example { command: "muster sql \"select country, sum(cents) from orders group by 1\"", says: "a sum for each country" },
Example { command: "muster sql \"describe orders\"", says: "the columns of a topic" },
Example { command: "muster sql \"select * from latest(stock)\" -o csv", says: "the last record of each key, for a spreadsheet" },
])
.words(&["sql"])
.positional(&["query"])
.limits(Limits { deadline: QUERY_TIME_DEFAULT, ..Limits::default() })
}

async fn run(mut call: Call<Ports>, input: Input) -> Result<Typed<Item>, OpError> {
    if input.query.len() + input.parameter.iter().map(|text| 1 + text.as_ref().map_or(0, String::len)).sum::<usize>()
        > QUERY_BYTES_MAX
    {
        let message =
            format!("a query with its parameters may have at most {}", rpc::human::limit(QUERY_BYTES_MAX as u64));
        return Err(OpError::new(ErrorCode::TooLarge, message));
    }
    let parameters = parameters(input.parameter, &input.parameter_type)?;
    let time = input.timeout_s.map_or(QUERY_TIME_DEFAULT, |seconds| Millis(seconds * 1_000));
    // Planning may take long, but reaching the leader may not.
    call.deadline = call.deadline.min(call.clock.now().mono.plus(time.min(QUERY_WAIT_MAX)));
    let keeper = placement::keeper_for_text(&*dispatch::state(&call).await?, &input.query);
    let job = Job::Sql(Sql {
        text: input.query,
        parameters,
        is_dry_run: input.dry_run,
        rows_max: input.limit,
        is_strict: input.strict,
    });

    let mut outputs = dispatch::run(&call, keeper, &job, time);
    // A wrong query fails before the stream begins, and so gets its HTTP status, unless progress is due first.
    while let Some(Output::Progress(_)) = outputs.try_next().await?
        && !input.progress
    {}
    let mut items = Items { types: Vec::new(), as_text: input.as_text, wants_progress: input.progress };
    Ok(outputs.try_filter_map(move |output| ready(Ok(items.next(output)))).boxed())
}

fn parameters(values: Vec<Option<String>>, types: &[Option<String>]) -> Result<Vec<Parameter>, OpError> {
    let unknown =
        || OpError::field("parameter_type", format!("must be one of {}", SqlType::ALL.map(SqlType::name).join(", ")));
    let parameter = |(at, text): (usize, _)| {
        let sql_type = types
            .get(at)
            .and_then(Option::as_deref)
            .map(|name| SqlType::named(name.trim_end_matches("[]")).ok_or_else(unknown))
            .transpose()?;
        Ok(Parameter { text, sql_type })
    };
    values.into_iter().enumerate().map(parameter).collect()
}

struct Items {
    types: Vec<SqlType>,
    as_text: bool,
    wants_progress: bool,
}

impl Items {
    fn next(&mut self, output: Output) -> Option<Item> {
        let mut item = Item::default();
        match output {
            Output::Columns { columns, parameters, lists } => {
                self.types = columns.iter().map(|(_, it)| if self.as_text { SqlType::Text } else { *it }).collect();
                item.columns = Some(
                    columns.into_iter().map(|(name, it)| ResultColumn { name, sql_type: it.name().into() }).collect(),
                );
                let name = |(at, it): (usize, &SqlType)| {
                    format!("{}{}", it.name(), if lists.contains(&at) { "[]" } else { "" })
                };
                item.parameter_types =
                    (!parameters.is_empty()).then(|| parameters.iter().enumerate().map(name).collect());
            }
            Output::Rows(rows) => item.rows = Some(rows.into_iter().map(|row| self.row(row)).collect()),
            Output::Progress(progress) if self.wants_progress => item.progress = Some(progress.into()),
            Output::Done(summary) => item.summary = Some(summary.into()),
            _ => return None,
        }
        Some(item)
    }

    fn row(&self, texts: Vec<Option<String>>) -> Vec<Value> {
        texts
            .into_iter()
            .zip(&self.types)
            .map(|(text, it)| text.map_or(Value::Null, |text| typed_value(text, *it)))
            .collect()
    }
}

/// The JSON for the text of a value. Numbers that JSON lacks, such as `NaN`, stay text.
#[must_use]
pub fn typed_value(text: String, sql_type: SqlType) -> Value {
    match sql_type {
        SqlType::Boolean | SqlType::Bigint | SqlType::Double | SqlType::Json => exact(&text, JSON_DEPTH_MAX),
        SqlType::Numeric | SqlType::Text | SqlType::Date | SqlType::Timestamp => text.into(),
    }
}

/// Deeper levels stay text. Common parsers refuse more than 128.
const JSON_DEPTH_MAX: usize = 64;

/// The parser of `serde_json` may get the last digit of a fraction wrong, and rounds integers beyond 64 bits.
fn exact(json: &str, levels: usize) -> Value {
    let inner = |raw: &RawValue| exact(raw.get(), levels - 1);
    let parsed = match json.bytes().next() {
        _ if levels == 0 => None,
        Some(b'[') => {
            serde_json::from_str::<Vec<&RawValue>>(json).ok().map(|items| items.into_iter().map(inner).collect())
        }
        Some(b'{') => serde_json::from_str::<BTreeMap<String, &RawValue>>(json)
            .ok()
            .map(|fields| fields.into_iter().map(|(name, raw)| (name, inner(raw))).collect()),
        Some(b'-' | b'0'..=b'9') if json.contains(['.', 'e', 'E']) => {
            json.parse().ok().and_then(serde_json::Number::from_f64).map(Value::Number)
        }
        _ => serde_json::from_str(json).ok().filter(|value: &Value| !value.is_f64()),
    };
    parsed.unwrap_or_else(|| json.into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_digit_changes() {
        let json = r#"[{"a":9223372036854775807,"b":[0.9856906946328695,null]},true,"1.5"]"#;
        assert_eq!(typed_value(json.into(), SqlType::Json).to_string(), json);
        for text in ["NaN", "-Infinity", "123456789012345678901234567890"] {
            assert_eq!(typed_value(text.into(), SqlType::Json), text);
        }
    }
}
