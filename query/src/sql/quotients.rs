//! Warns when a division loses digits that PostgreSQL keeps.
//!
//! `extract` and the sum of `bigint`s give integers here and decimals in PostgreSQL. Such a value may pass through subqueries,
//! aggregates and other calculations on its way to the division. A quotient of decimals has only four more digits than its
//! dividend here.

use std::collections::HashSet;

use datafusion::arrow::array::AsArray;
use datafusion::arrow::compute::cast;
use datafusion::arrow::compute::kernels::numeric;
use datafusion::arrow::datatypes::{DataType, Float64Type};
use datafusion::common::tree_node::{Transformed, TransformedResult, TreeNode};
use datafusion::common::{Column, DFSchema, NullEquality};
use datafusion::config::ConfigOptions;
use datafusion::error::Result;
use datafusion::logical_expr::binary::BinaryTypeCoercer;
use datafusion::logical_expr::expr_rewriter::NamePreserver;
use datafusion::logical_expr::utils::merge_schema;
use datafusion::logical_expr::{
    Case, ColumnarValue, Distinct, Expr, ExprSchemable, LogicalPlan, Operator, ScalarFunctionArgs, ScalarUDF,
    ScalarUDFImpl, Signature, Volatility,
};
use datafusion::optimizer::AnalyzerRule;
use datafusion::physical_expr_common::datum;

use crate::report;

/// The name of the function that takes the place of such a division.
pub const QUOTIENT: &str = "quotient";
const OF_INTEGERS: &str = "extract and sum give integers here, so a division has cut off a fraction that PostgreSQL keeps; \
                           cast to float to keep it, or to bigint to drop it";
const OF_DECIMALS: &str =
    "a division of decimals has cut off digits that PostgreSQL keeps; cast the dividend to numeric or float";
const OF_AVERAGE: &str = "an average of decimals has only four more digits than they have, and PostgreSQL keeps more; cast them \
                          to numeric or float";
/// The scale of a plain `numeric`. An average of these has enough digits.
const NUMERIC_SCALE: i8 = 10;
/// A quotient of decimals that is this close to the true one has lost nothing that matters.
const RELATIVE_ERROR_MAX: f64 = 1e-9;
/// These give an integer in PostgreSQL whatever their arguments are.
const COUNTING: [&str; 5] = ["count", "approx_distinct", "cardinality", "array_length", "array_position"];

/// Runs before the types are coerced, while every cast is one that the query has asked for.
#[derive(Debug)]
pub struct WatchQuotients;

impl AnalyzerRule for WatchQuotients {
    fn name(&self) -> &str {
        "watch_quotients"
    }

    fn analyze(&self, plan: LogicalPlan, _: &ConfigOptions) -> Result<LogicalPlan> {
        watch(plan, &Decimals::default()).data()
    }
}

fn watch(step: LogicalPlan, outer: &Decimals) -> Result<Transformed<LogicalPlan>> {
    let visible = outer.within(&step);
    let for_inputs = match &step {
        LogicalPlan::RecursiveQuery(it) => outer.with_work_table(&it.name, &step),
        _ => outer.clone(),
    };
    let schema = merge_schema(&step.inputs());
    let names = NamePreserver::new(&step);
    let keeping_name = |expr: Expr| {
        let name = names.save(&expr);
        Ok(expr.transform_up(|expr| Ok(visible.watched(expr, &schema)))?.update_data(|expr| name.restore(expr)))
    };
    step.map_expressions(|expr| match expr {
        Expr::GroupingSet(_) => expr.map_children(keeping_name),
        _ => keeping_name(expr),
    })?
    .transform_data(|step| step.map_subqueries(|subquery| watch(subquery, &visible)))?
    .transform_data(|step| step.map_children(|input| watch(input, &for_inputs)))
}

/// Those of the columns in scope that PostgreSQL would have as decimals, even if they are integers here.
#[derive(Clone, Default)]
struct Decimals(HashSet<Column>);

impl Decimals {
    /// Adds the columns of the step's inputs to those of the outer queries.
    fn within(&self, step: &LogicalPlan) -> Decimals {
        let mut visible = self.clone();
        for input in step.inputs() {
            for (column, is_decimal) in input.schema().columns().into_iter().zip(self.results(input)) {
                visible.set(column, is_decimal);
            }
        }
        visible
    }

    /// Adds the table through which a recursive query reads its own results.
    fn with_work_table(&self, name: &str, query: &LogicalPlan) -> Decimals {
        let mut visible = self.clone();
        for (field, is_decimal) in query.schema().fields().iter().zip(self.results(query)) {
            visible.set(Column::new(Some(name), field.name()), is_decimal);
        }
        visible
    }

    fn set(&mut self, column: Column, is_decimal: bool) {
        match is_decimal {
            true => self.0.insert(column),
            false => self.0.remove(&column),
        };
    }

    /// Says of each column of the step's result whether it is such a decimal.
    fn results(&self, step: &LogicalPlan) -> Vec<bool> {
        let of = |exprs: Vec<&Expr>| {
            let visible = self.within(step);
            exprs.into_iter().map(|expr| visible.is_decimal(expr)).collect()
        };
        let of_any_input = || {
            let either = |first: Vec<bool>, second: Vec<bool>| first.iter().zip(second).map(|(a, b)| *a || b).collect();
            step.inputs().into_iter().map(|input| self.results(input)).reduce(either).unwrap_or_default()
        };
        match step {
            LogicalPlan::Projection(it) => of(it.expr.iter().collect()),
            LogicalPlan::Distinct(Distinct::On(it)) => of(it.select_expr.iter().collect()),
            LogicalPlan::Aggregate(it) => {
                let mut results: Vec<bool> = of(it.group_expr.iter().flat_map(keys).chain(&it.aggr_expr).collect());
                // Grouping sets add a column between the keys and the aggregates.
                if results.len() < step.schema().fields().len() {
                    results.insert(results.len() - it.aggr_expr.len(), false);
                }
                results
            }
            LogicalPlan::Window(it) => {
                let passed: Vec<Expr> = it.input.schema().columns().into_iter().map(Expr::Column).collect();
                of(passed.iter().chain(&it.window_expr).collect())
            }
            // The planner has cast the rows to a common type.
            LogicalPlan::Values(it) => (0..step.schema().fields().len())
                .map(|index| it.values.iter().any(|row| self.is_decimal(uncast(&row[index]))))
                .collect(),
            LogicalPlan::Unnest(it) => {
                let lists = self.results(&it.input);
                it.dependency_indices.iter().map(|index| lists.get(*index) == Some(&true)).collect()
            }
            LogicalPlan::SubqueryAlias(_) | LogicalPlan::Union(_) | LogicalPlan::RecursiveQuery(_) => of_any_input(),
            // Only `intersect` and `except` are planned like this.
            LogicalPlan::Join(it) if it.null_equality == NullEquality::NullEqualsNull => of_any_input(),
            _ => of(step.schema().columns().into_iter().map(Expr::Column).collect::<Vec<_>>().iter().collect()),
        }
    }

    /// A decimal does not decide the type of an expression from within a condition, or under a cast.
    fn is_decimal(&self, expr: &Expr) -> bool {
        let call = |name: &str, arguments: &[Expr]| match name {
            "date_part" => true,
            "sum" if !arguments.iter().all(is_small_integer) => true,
            _ => !COUNTING.contains(&name) && arguments.iter().any(|argument| self.is_decimal(argument)),
        };
        match expr {
            Expr::Column(column) | Expr::OuterReferenceColumn(_, column) => self.0.contains(column),
            Expr::ScalarSubquery(it) => self.results(&it.subquery).first() == Some(&true),
            Expr::Alias(it) => self.is_decimal(&it.expr),
            Expr::Negative(operand) => self.is_decimal(operand),
            Expr::BinaryExpr(it) => {
                it.op.is_numerical_operators() && (self.is_decimal(&it.left) || self.is_decimal(&it.right))
            }
            Expr::Case(it) => outcomes(it).any(|outcome| self.is_decimal(outcome)),
            Expr::ScalarFunction(it) => call(it.name(), &it.args),
            Expr::AggregateFunction(it) => call(it.func.name(), &it.params.args),
            Expr::WindowFunction(it) => call(it.fun.name(), &it.params.args),
            _ => false,
        }
    }

    fn watched(&self, mut expr: Expr, schema: &DFSchema) -> Transformed<Expr> {
        if is_short_average(&expr, schema) {
            report::warn(OF_AVERAGE.to_owned());
        }
        let can_lose_digits = matches!(&expr, Expr::BinaryExpr(it) if it.op == Operator::Divide)
            && expr.get_type(schema).is_ok_and(|it| it.is_decimal() || it.is_integer() && self.is_decimal(&expr));
        match &mut expr {
            Expr::BinaryExpr(it) if can_lose_digits => {
                let operands = vec![std::mem::take(&mut *it.left), std::mem::take(&mut *it.right)];
                Transformed::yes(Quotient::function(false).call(operands))
            }
            Expr::ScalarFunction(outer) if ["floor", "trunc"].contains(&outer.name()) => match &mut outer.args[..] {
                [Expr::ScalarFunction(inner)] if inner.name() == QUOTIENT => {
                    inner.func = Quotient::function(true).into();
                    Transformed::yes(expr)
                }
                _ => Transformed::no(expr),
            },
            _ => Transformed::no(expr),
        }
    }
}

/// The division of an average happens inside the aggregate and cannot be watched, so its type decides.
fn is_short_average(expr: &Expr, schema: &DFSchema) -> bool {
    let (name, arguments) = match expr {
        Expr::AggregateFunction(call) => (call.func.name(), &call.params.args),
        Expr::WindowFunction(call) => (call.fun.name(), &call.params.args),
        _ => return false,
    };
    let is_short = |value: &Expr| matches!(value.get_type(schema), Ok(DataType::Decimal128(_, ..NUMERIC_SCALE)));
    name == "avg" && arguments.iter().any(is_short)
}

/// Whether PostgreSQL has this as an `int`, whose sum is an integer there too.
fn is_small_integer(expr: &Expr) -> bool {
    match expr {
        Expr::Literal(..) => true,
        Expr::Cast(it) => matches!(it.field.data_type(), DataType::Int16 | DataType::Int32),
        Expr::Case(it) => outcomes(it).all(is_small_integer),
        _ => false,
    }
}

fn outcomes(case: &Case) -> impl Iterator<Item = &Expr> {
    case.when_then_expr.iter().map(|(_, then)| then).chain(&case.else_expr).map(|outcome| &**outcome)
}

fn keys(grouping: &Expr) -> Vec<&Expr> {
    if let Expr::GroupingSet(set) = grouping { set.distinct_expr() } else { vec![grouping] }
}

fn uncast(expr: &Expr) -> &Expr {
    if let Expr::Cast(cast) = expr { &cast.expr } else { expr }
}

/// Divides as `/` does, and warns if digits are lost. Coercion may still turn its operands into doubles.
#[derive(PartialEq, Eq, Hash, Debug)]
struct Quotient {
    /// The query drops the fraction anyway, so only a negative quotient can differ.
    is_floored: bool,
    signature: Signature,
}

impl Quotient {
    fn function(is_floored: bool) -> ScalarUDF {
        ScalarUDF::from(Quotient { is_floored, signature: Signature::user_defined(Volatility::Immutable) })
    }
}

impl ScalarUDFImpl for Quotient {
    fn name(&self) -> &str {
        QUOTIENT
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn coerce_types(&self, operands: &[DataType]) -> Result<Vec<DataType>> {
        let coerced = BinaryTypeCoercer::new(&operands[0], &Operator::Divide, &operands[1]).get_input_types()?;
        Ok(<[DataType; 2]>::from(coerced).into())
    }

    fn return_type(&self, operands: &[DataType]) -> Result<DataType> {
        BinaryTypeCoercer::new(&operands[0], &Operator::Divide, &operands[1]).get_result_type()
    }

    fn invoke_with_args(&self, call: ScalarFunctionArgs) -> Result<ColumnarValue> {
        let quotient = datum::apply(&call.args[0], &call.args[1], numeric::div)?;
        let doubles = |values: &ColumnarValue| -> Result<_> {
            Ok(cast(&values.to_array(call.number_rows)?, &DataType::Float64)?.as_primitive::<Float64Type>().clone())
        };
        let (dividends, divisors, quotients) = (doubles(&call.args[0])?, doubles(&call.args[1])?, doubles(&quotient)?);
        let is_integer = quotient.data_type().is_integer();
        let error_max = if is_integer { 4.0 * f64::EPSILON } else { RELATIVE_ERROR_MAX };
        let has_lost_digits = quotients.iter().enumerate().any(|(row, given)| {
            let exact = dividends.value(row) / divisors.value(row);
            given.is_some_and(|given| match self.is_floored {
                true => given.floor() != exact.floor(),
                false => (given - exact).abs() > error_max * exact.abs(),
            })
        });
        if has_lost_digits && !quotient.data_type().is_floating() {
            report::warn(if is_integer { OF_INTEGERS } else { OF_DECIMALS }.to_owned());
        }
        Ok(quotient)
    }
}
