//! Puts the values of `$1`, `$2` and so on into a query. They are never parsed as SQL.

use datafusion::arrow::datatypes::DataType;
use datafusion::common::ScalarValue;
use datafusion::error::Result;
use datafusion::logical_expr::LogicalPlan;
use datafusion::sql::sqlparser::ast::{Expr, Query, Value};
use query_protocol::{Parameter, Sql, SqlType};

use super::output::sql_type;
use super::syntax::{self, placeholder};
use super::walk::{for_each_expression, try_rewrite_expressions};
use crate::error::invalid;

/// PostgreSQL's protocol counts them in 16 bits.
pub const PARAMETERS_MAX: usize = i16::MAX as usize;

/// The text of a literal or a parameter.
pub fn constant(expr: &Expr, sql: &Sql) -> Option<String> {
    match (placeholder(expr), expr) {
        (Some(at), _) => sql.parameters.get(at)?.text.clone(),
        (_, Expr::Value(value)) => match &value.value {
            Value::Number(digits, _) => Some(digits.clone()),
            other => other.clone().into_string(),
        },
        (_, Expr::Cast { expr, .. } | Expr::Nested(expr)) => constant(expr, sql),
        _ => None,
    }
}

pub fn insert_typed(query: &mut Query, parameters: &[Parameter]) -> Result<()> {
    let insert = |expr: &mut Expr| {
        if placeholder(expr) >= Some(PARAMETERS_MAX) {
            return Err(invalid(format!("a query has at most {PARAMETERS_MAX} parameters")));
        }
        if let Some(Parameter { text, sql_type: Some(sql_type) }) = placeholder(expr).and_then(|at| parameters.get(at))
        {
            let name = match sql_type {
                SqlType::Numeric => format!("numeric(38, {})", text.as_deref().map_or(0, scale)),
                SqlType::Json => "text".to_owned(),
                other => other.in_postgres().name.to_owned(),
            };
            *expr = syntax::template(
                &format!("cast($1 as {name})"),
                text.iter().map(|text| syntax::string(text)).collect(),
            )?;
        }
        Ok(())
    };
    try_rewrite_expressions(query, insert)
}

/// Gives a parameter without a type that of the cast around it.
pub fn take_types_of_casts(query: &Query, parameters: &mut [Parameter]) {
    for_each_expression(query, |expr| {
        if let Expr::Cast { expr, data_type, .. } = expr
            && let Some(parameter) = placeholder(expr).and_then(|at| parameters.get_mut(at))
        {
            parameter.sql_type = parameter.sql_type.or(type_named(&data_type.to_string()));
        }
    });
}

/// The type of results that stands for a type of PostgreSQL.
pub fn type_named(name: &str) -> Option<SqlType> {
    Some(match name.to_lowercase().split(['(', ' ']).next()? {
        "bool" | "boolean" => SqlType::Boolean,
        "smallint" | "int" | "integer" | "bigint" | "int2" | "int4" | "int8" => SqlType::Bigint,
        "real" | "float" | "float4" | "float8" | "double" => SqlType::Double,
        "numeric" | "decimal" => SqlType::Numeric,
        "date" => SqlType::Date,
        "timestamp" | "timestamptz" => SqlType::Timestamp,
        "text" | "varchar" => SqlType::Text,
        "json" => SqlType::Json,
        _ => return None,
    })
}

fn scale(number: &str) -> i64 {
    let (mantissa, exponent) = number.split_once(['e', 'E']).unwrap_or((number, "0"));
    (mantissa.split_once('.').map_or(0, |(_, digits)| digits.len() as i64)
        - exponent.parse::<i32>().map_or(0, i64::from))
    .clamp(0, 38)
}

/// Gives the remaining parameters the types that the plan needs. Returns the types of all.
pub fn bind(plan: LogicalPlan, parameters: &[Parameter]) -> Result<(LogicalPlan, Vec<SqlType>)> {
    let needed = plan.get_parameter_types()?;
    let mut types = Vec::new();
    let mut values = Vec::new();
    for (at, parameter) in parameters.iter().enumerate() {
        let data_type = needed.get(&format!("${}", at + 1)).cloned().flatten().unwrap_or(DataType::Utf8);
        types.push(parameter.sql_type.unwrap_or(sql_type(&data_type)));
        values.push(ScalarValue::Utf8(parameter.text.clone()).cast_to(&data_type)?);
    }
    Ok((if needed.is_empty() { plan } else { plan.with_param_values(values)? }, types))
}
