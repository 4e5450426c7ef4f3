//! Gives dates, times and intervals PostgreSQL's rules where Arrow's differ.
//!
//! Arrow adds only whole days to a date, compares intervals field by field, and compares times of different types in nanoseconds,
//! which end in the year 2262.

use std::sync::Arc;

use datafusion::arrow::array::AsArray;
use datafusion::arrow::compute::try_binary;
use datafusion::arrow::datatypes::{
    DataType, Float64Type, Int64Type, IntervalMonthDayNano, IntervalMonthDayNanoType, IntervalUnit, TimeUnit,
};
use datafusion::arrow::error::ArrowError;
use datafusion::common::tree_node::TreeNode;
use datafusion::common::{DFSchema, ScalarValue};
use datafusion::error::Result;
use datafusion::logical_expr::planner::{ExprPlanner, PlannerResult, RawBinaryExpr};
use datafusion::logical_expr::simplify::{ExprSimplifyResult, SimplifyContext};
use datafusion::logical_expr::{
    ColumnarValue, Expr, ExprSchemable, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature, Volatility, cast,
    create_udf,
};
use datafusion::sql::sqlparser::ast::BinaryOperator;

pub const INTERVAL: DataType = DataType::Interval(IntervalUnit::MonthDayNano);
const DAY_NS: i128 = 86_400_000_000_000;
/// PostgreSQL compares a month as so many days.
const MONTH_DAYS: i128 = 30;

/// Casts the operands of an operator before DataFusion chooses their common type.
#[derive(Debug)]
pub struct TimePlanner;

impl ExprPlanner for TimePlanner {
    fn plan_binary_op(&self, mut expr: RawBinaryExpr, schema: &DFSchema) -> Result<PlannerResult<RawBinaryExpr>> {
        use BinaryOperator::{Eq, Gt, GtEq, Lt, LtEq, Minus, Multiply, NotEq, Plus};
        if expr.op == Multiply
            && let Some(product) =
                multiple(&expr.left, &expr.right, schema).or_else(|| multiple(&expr.right, &expr.left, schema))
        {
            return Ok(PlannerResult::Planned(product));
        }
        let is_sum = matches!(expr.op, Plus | Minus);
        if !is_sum && !matches!(expr.op, Eq | NotEq | Lt | LtEq | Gt | GtEq) {
            return Ok(PlannerResult::Original(expr));
        }
        let needed = |own: &Expr, other: &Expr| match (own.get_type(schema).ok()?, other.get_type(schema).ok()?) {
            (DataType::Date32, DataType::Interval(_) | DataType::Duration(_))
                if is_sum && !has_whole_days(other, schema) =>
            {
                Some(DataType::Timestamp(TimeUnit::Microsecond, None))
            }
            (DataType::Date32, DataType::Timestamp(_, zone)) => Some(DataType::Timestamp(TimeUnit::Microsecond, zone)),
            (
                DataType::Timestamp(TimeUnit::Nanosecond, zone),
                DataType::Date32 | DataType::Timestamp(TimeUnit::Microsecond, _),
            ) => Some(DataType::Timestamp(TimeUnit::Microsecond, zone)),
            (DataType::Utf8 | DataType::Utf8View, exact @ DataType::Timestamp(TimeUnit::Microsecond, _)) if !is_sum => {
                Some(exact)
            }
            _ => None,
        };
        let types = [needed(&expr.left, &expr.right), needed(&expr.right, &expr.left)];
        for (operand, data_type) in [&mut expr.left, &mut expr.right].into_iter().zip(types) {
            if let Some(data_type) = data_type {
                *operand = cast(std::mem::take(operand), data_type);
            }
        }
        Ok(PlannerResult::Original(expr))
    }
}

/// Casts the texts and dates that are compared with a time in microseconds to its type. Returns whether there were any.
pub fn keep_microseconds(operands: Vec<&mut Expr>, schema: &DFSchema) -> bool {
    let types: Vec<_> = operands.iter().map(|it| it.get_type(schema).ok()).collect();
    let Some(exact) = types.iter().flatten().find(|it| matches!(it, DataType::Timestamp(TimeUnit::Microsecond, _)))
    else {
        return false;
    };
    let others = operands
        .into_iter()
        .zip(&types)
        .filter(|(_, it)| it.as_ref().is_some_and(|it| it.is_string() || *it == DataType::Date32));
    others.map(|(operand, _)| *operand = cast(std::mem::take(operand), exact.clone())).count() > 0
}

/// Whether an interval is sure to have no hours. A date plus such an interval stays a date.
fn has_whole_days(interval: &Expr, schema: &DFSchema) -> bool {
    use datafusion::logical_expr::Operator::{Minus, Plus};
    let may_have_hours = |part: &Expr| {
        let is_whole = |value: &ScalarValue| matches!(value.cast_to(&INTERVAL), Ok(ScalarValue::IntervalMonthDayNano(it)) if it.is_none_or(|it| it.nanoseconds == 0));
        Ok(match (part, part.get_type(schema)?) {
            (_, DataType::Duration(_)) => true,
            (Expr::Literal(value, _), DataType::Interval(_)) => !is_whole(value),
            (Expr::Cast(it), DataType::Interval(_)) => !it.expr.as_literal().is_some_and(is_whole),
            (Expr::BinaryExpr(it), DataType::Interval(_)) => !matches!(it.op, Plus | Minus),
            (Expr::Negative(_) | Expr::Case(_), _) => false,
            (_, other) => matches!(other, DataType::Interval(_)),
        })
    };
    interval.exists(may_have_hours).is_ok_and(|found| !found)
}

const BY_LENGTH: &str = "interval_by_length";

pub fn is_by_length(interval: &Expr) -> bool {
    matches!(interval, Expr::ScalarFunction(call) if call.name() == BY_LENGTH)
}

/// An interval of the same length in days and less than a day, so that Arrow's order of fields is that of lengths.
pub fn by_length(interval: Expr) -> Expr {
    if is_by_length(&interval) {
        return interval;
    }
    let run = |arguments: &[ColumnarValue]| {
        let arrays = ColumnarValue::values_to_arrays(arguments)?;
        let even =
            arrays[0].as_primitive::<IntervalMonthDayNanoType>().try_unary::<_, IntervalMonthDayNanoType, _>(|it| {
                let length =
                    (i128::from(it.months) * MONTH_DAYS + i128::from(it.days)) * DAY_NS + i128::from(it.nanoseconds);
                let days = i32::try_from(length / DAY_NS).map_err(|_| too_long())?;
                Ok::<_, ArrowError>(IntervalMonthDayNano::new(0, days, (length % DAY_NS) as i64))
            })?;
        Ok(ColumnarValue::Array(Arc::new(even)))
    };
    create_udf(BY_LENGTH, vec![INTERVAL], INTERVAL, Volatility::Immutable, Arc::new(run)).call(vec![interval])
}

pub fn is_interval(expr: &Expr, schema: &DFSchema) -> bool {
    expr.get_type(schema).is_ok_and(|it| it == INTERVAL)
}

/// Arrow cannot multiply an interval by an integer.
fn multiple(interval: &Expr, factor: &Expr, schema: &DFSchema) -> Option<Expr> {
    let is_interval = matches!(interval.get_type(schema).ok()?, DataType::Interval(_) | DataType::Duration(_));
    if !is_interval || !factor.get_type(schema).ok()?.is_integer() {
        return None;
    }
    let times = |it: IntervalMonthDayNano, factor: i64| {
        let part = |part: i32| i32::try_from(factor.checked_mul(part.into())?).ok();
        Some(IntervalMonthDayNano::new(part(it.months)?, part(it.days)?, it.nanoseconds.checked_mul(factor)?))
    };
    let run = move |arguments: &[ColumnarValue]| {
        let arrays = ColumnarValue::values_to_arrays(arguments)?;
        let products = try_binary::<_, _, _, IntervalMonthDayNanoType>(
            arrays[0].as_primitive::<IntervalMonthDayNanoType>(),
            arrays[1].as_primitive::<Int64Type>(),
            |it, factor| times(it, factor).ok_or_else(too_long),
        )?;
        Ok(ColumnarValue::Array(Arc::new(products)))
    };
    let function =
        create_udf("multiple", vec![INTERVAL, DataType::Int64], INTERVAL, Volatility::Immutable, Arc::new(run));
    Some(function.call(vec![cast(interval.clone(), INTERVAL), cast(factor.clone(), DataType::Int64)]))
}

fn too_long() -> ArrowError {
    ArrowError::ComputeError("an interval is too long".into())
}

/// The epoch of an interval, in which PostgreSQL counts a year as 365.25 days.
pub fn seconds(interval: Expr) -> Expr {
    let run = |arguments: &[ColumnarValue]| {
        let arrays = ColumnarValue::values_to_arrays(arguments)?;
        let seconds = arrays[0].as_primitive::<IntervalMonthDayNanoType>().unary::<_, Float64Type>(|it| {
            let days =
                f64::from(it.months / 12) * 365.25 + f64::from(it.months % 12 * MONTH_DAYS as i32) + f64::from(it.days);
            days * 86_400.0 + it.nanoseconds as f64 / 1e9
        });
        Ok(ColumnarValue::Array(Arc::new(seconds)))
    };
    create_udf("seconds", vec![INTERVAL], DataType::Float64, Volatility::Immutable, Arc::new(run)).call(vec![interval])
}

/// `epoch_as_time`, which goes before a cast to microseconds. Such a cast would take an integer for microseconds, and not for seconds.
#[derive(PartialEq, Eq, Hash, Debug)]
pub struct EpochAsTime(Signature);

impl EpochAsTime {
    pub fn function() -> ScalarUDF {
        EpochAsTime(Signature::any(1, Volatility::Immutable)).into()
    }
}

impl ScalarUDFImpl for EpochAsTime {
    fn name(&self) -> &str {
        "epoch_as_time"
    }

    fn signature(&self) -> &Signature {
        &self.0
    }

    fn return_type(&self, arguments: &[DataType]) -> Result<DataType> {
        Ok(match &arguments[0] {
            DataType::Int64 => DataType::Timestamp(TimeUnit::Second, None),
            number if number.is_numeric() => DataType::Timestamp(TimeUnit::Nanosecond, None),
            other => other.clone(),
        })
    }

    fn simplify(&self, mut arguments: Vec<Expr>, context: &SimplifyContext) -> Result<ExprSimplifyResult> {
        let given = context.get_data_type(&arguments[0])?;
        let (value, needed) = (arguments.swap_remove(0), self.return_type(std::slice::from_ref(&given))?);
        Ok(ExprSimplifyResult::Simplified(if needed == given { value } else { cast(value, needed) }))
    }

    fn invoke_with_args(&self, call: ScalarFunctionArgs) -> Result<ColumnarValue> {
        call.args[0].cast_to(call.return_type(), None)
    }
}
