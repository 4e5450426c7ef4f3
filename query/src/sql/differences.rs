//! Warns where a result differs from PostgreSQL's, but released programs may rely on it.
//!
//! The values are watched while the query runs, so that only a query that meets such a value gets the warning.

use datafusion::arrow::array::{Array, ArrayRef, AsArray};
use datafusion::arrow::compute::{DatePart, date_part};
use datafusion::arrow::datatypes::{DataType, Float64Type, Int32Type};
use datafusion::common::tree_node::TreeNode;
use datafusion::common::{DFSchema, ScalarValue};
use datafusion::error::Result;
use datafusion::logical_expr::{
    ColumnarValue, Expr, ExprSchemable, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature, Volatility,
};

use crate::report;

#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
enum Difference {
    /// PostgreSQL takes `0.1` for a decimal.
    InexactLiteral,
    /// PostgreSQL rounds half of a double to the even neighbour.
    RoundedHalf,
    WholeSeconds,
    /// PostgreSQL's empty array has no dimension.
    LengthOfEmpty,
}

impl Difference {
    fn warning(self) -> &'static str {
        match self {
            Difference::InexactLiteral => {
                "a number such as 0.1 is a double here, and has caused a rounding error; write 0.1::numeric to avoid that"
            }
            Difference::RoundedHalf => {
                "half of a double was rounded away from zero; PostgreSQL takes the even neighbour"
            }
            Difference::LengthOfEmpty => {
                "array_length of an empty list is 0 here, and null in PostgreSQL; cardinality is 0 in both"
            }
            Difference::WholeSeconds => {
                "extract has cut off a fraction that PostgreSQL keeps; extract microseconds to get it"
            }
        }
    }

    fn shows_in(self, values: &ArrayRef) -> bool {
        let any_double = |is_it: fn(f64) -> bool| {
            values.as_primitive_opt::<Float64Type>().is_some_and(|values| values.iter().flatten().any(is_it))
        };
        match self {
            // The result is next to a short decimal, as 0.30000000000000004 is.
            Difference::InexactLiteral => any_double(|value| {
                let short = (value * 1e6).round() / 1e6;
                value.abs() < 1e6 && short != value && (short - value).abs() < 1e-13 * value.abs().max(1.0)
            }),
            Difference::RoundedHalf => {
                any_double(|value| value.round() != value.round_ties_even() && value.is_finite())
            }
            Difference::LengthOfEmpty => {
                values.as_list_opt::<i32>().is_some_and(|lists| lists.iter().flatten().any(|list| list.is_empty()))
            }
            Difference::WholeSeconds => date_part(values, DatePart::Microsecond)
                .is_ok_and(|micros| micros.as_primitive::<Int32Type>().iter().flatten().any(|it| it % 1_000_000 != 0)),
        }
    }
}

/// Adds the watches that an expression needs. Its types have been coerced.
pub fn watch(mut expr: Expr, schema: &DFSchema) -> Expr {
    // PostgreSQL calculates with doubles too once one of them is involved.
    let has_double = |expr: &Expr| {
        let is_double =
            |part: &Expr| matches!(part, Expr::Column(_)) && part.get_type(schema).is_ok_and(|it| it.is_floating());
        expr.exists(|part| Ok(is_double(part))).unwrap_or(false)
    };
    match &mut expr {
        Expr::BinaryExpr(it) if it.op.is_numerical_operators() => {
            let has_literal =
                [&it.left, &it.right].iter().any(|it| matches!(it.as_literal(), Some(ScalarValue::Float64(_))));
            if has_literal && !has_double(&expr) {
                return watched(expr, Difference::InexactLiteral);
            }
        }
        Expr::ScalarFunction(call) => match (call.func.name(), &mut call.args[..]) {
            ("round", [value]) if has_double(value) || !has_bare_literal(value) => {
                *value = watched(std::mem::take(value), Difference::RoundedHalf)
            }
            ("array_length", [list, _]) => *list = watched(std::mem::take(list), Difference::LengthOfEmpty),
            ("date_part", [Expr::Literal(unit, _), time]) if has_fraction(&unit.to_string()) => {
                *time = watched(std::mem::take(time), Difference::WholeSeconds);
            }
            _ => {}
        },
        _ => {}
    }
    expr
}

/// Whether a number such as 0.1 goes into it without a cast, which makes it a decimal in PostgreSQL.
fn has_bare_literal(expr: &Expr) -> bool {
    let is_double = |expr: &Expr| matches!(expr.as_literal(), Some(ScalarValue::Float64(_)));
    let has = |wanted: &dyn Fn(&Expr) -> bool| expr.exists(|part| Ok(wanted(part))).unwrap_or(false);
    has(&is_double)
        && !has(&|part| matches!(part, Expr::Cast(it) if it.field.data_type().is_floating() && is_double(&it.expr)))
}

/// Whether PostgreSQL's `extract` gives this part of a time with a fraction.
fn has_fraction(unit: &str) -> bool {
    ["second", "millisecond"].contains(&unit.to_lowercase().trim_end_matches('s'))
}

fn watched(value: Expr, difference: Difference) -> Expr {
    if matches!(&value, Expr::ScalarFunction(call) if call.name() == NAME) {
        return value;
    }
    ScalarUDF::from(Watch(difference, Signature::any(1, Volatility::Immutable))).call(vec![value])
}

const NAME: &str = "watched";

/// Looks at its argument, and returns it.
#[derive(PartialEq, Eq, Hash, Debug)]
struct Watch(Difference, Signature);

impl ScalarUDFImpl for Watch {
    fn name(&self) -> &str {
        NAME
    }

    fn signature(&self) -> &Signature {
        &self.1
    }

    fn return_type(&self, arguments: &[DataType]) -> Result<DataType> {
        Ok(arguments[0].clone())
    }

    fn invoke_with_args(&self, mut call: ScalarFunctionArgs) -> Result<ColumnarValue> {
        let value = call.args.swap_remove(0);
        let values = value.to_array(if matches!(value, ColumnarValue::Scalar(_)) { 1 } else { call.number_rows })?;
        if !values.is_empty() && self.0.shows_in(&values) {
            report::warn(self.0.warning().to_owned());
        }
        Ok(value)
    }
}
