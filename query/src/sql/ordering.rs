//! Compares by their meaning the values whose stored form has another order: intervals, text that is a number, and late times.

use datafusion::arrow::datatypes::DataType;
use datafusion::common::DFSchema;
use datafusion::common::tree_node::{Transformed, TransformedResult, TreeNode};
use datafusion::config::ConfigOptions;
use datafusion::error::Result;
use datafusion::functions_aggregate::first_last::first_value_udaf;
use datafusion::logical_expr::expr::WindowFunction;
use datafusion::logical_expr::expr_rewriter::NamePreserver;
use datafusion::logical_expr::utils::merge_schema;
use datafusion::logical_expr::{Case, Expr, ExprSchemable, LogicalPlan, Operator, binary_expr, cast, lit, try_cast};
use datafusion::optimizer::AnalyzerRule;

use super::{number_keys, times};
use crate::report;

const EXTREMES: [&str; 4] = ["min", "max", "least", "greatest"];

#[derive(Clone, Copy, Debug)]
pub enum Comparable {
    /// Runs before the types are coerced, which would compare them as text.
    Numbers,
    /// Runs before that too, because it would choose nanoseconds.
    Times,
    /// Runs afterwards, when the difference of two times has become an interval too.
    Intervals,
}

impl AnalyzerRule for Comparable {
    fn name(&self) -> &str {
        match self {
            Comparable::Numbers => "comparable_numbers",
            Comparable::Times => "comparable_times",
            Comparable::Intervals => "comparable_intervals",
        }
    }

    fn analyze(&self, plan: LogicalPlan, _: &ConfigOptions) -> Result<LogicalPlan> {
        let mut has_changed = false;
        plan.transform_up_with_subqueries(|plan| {
            let schema = merge_schema(&plan.inputs());
            let names = NamePreserver::new(&plan);
            if let Comparable::Intervals = self {
                warn_of_equal_intervals(&plan, &schema)?;
            }
            let is_sort = matches!(plan, LogicalPlan::Sort(_));
            let rewritten = plan.map_expressions(|mut expr| {
                let name = names.save(&expr);
                let is_key = is_sort && self.convert(vec![&mut expr], &schema);
                let mut inner = expr.transform_up(|mut expr| {
                    if let Some(rewritten) = self.replace(&expr, &schema) {
                        return Ok(Transformed::yes(rewritten));
                    }
                    let is_converted = compared(&mut expr)
                        .into_iter()
                        .fold(false, |any, operands| self.convert(operands, &schema) | any);
                    Ok(Transformed::new_transformed(expr, is_converted))
                })?;
                inner.transformed |= is_key;
                Ok(if inner.transformed { inner.update_data(|expr| name.restore(expr)) } else { inner })
            })?;
            has_changed |= rewritten.transformed;
            if has_changed { rewritten.map_data(LogicalPlan::recompute_schema) } else { Ok(rewritten) }
        })
        .data()
    }
}

impl Comparable {
    /// Whether its values have another order than their stored form.
    fn needs_key(self, value: &Expr, schema: &DFSchema) -> bool {
        match self {
            Comparable::Numbers => number_keys::is_number(value, schema),
            Comparable::Times => false,
            Comparable::Intervals => times::is_interval(value, schema) && !times::is_by_length(value),
        }
    }

    fn key(self, value: Expr) -> Expr {
        if let Comparable::Numbers = self { number_keys::key(value) } else { times::by_length(value) }
    }

    /// Converts values that are compared with each other if one of them needs that, and returns whether it did.
    fn convert(self, operands: Vec<&mut Expr>, schema: &DFSchema) -> bool {
        if let Comparable::Times = self {
            return times::keep_microseconds(operands, schema);
        }
        if !operands.iter().any(|it| self.needs_key(it, schema)) || operands.iter().any(|it| number_keys::is_word(it)) {
            return false;
        }
        operands.into_iter().for_each(|operand| *operand = self.key(std::mem::take(operand)));
        true
    }

    /// Replaces a function that takes such values apart, or that picks one, and so must return that one and not its key.
    fn replace(self, expr: &Expr, schema: &DFSchema) -> Option<Expr> {
        let picks = |name: &str, arguments: &[Expr]| {
            EXTREMES.contains(&name) && arguments.iter().any(|it| self.needs_key(it, schema))
        };
        let in_order = |name: &str, value: &Expr| vec![self.key(value.clone()).sort(name == "min", false)];
        match (self, expr) {
            (_, Expr::ScalarFunction(call)) if picks(call.name(), &call.args) => {
                let keys: Vec<_> = call.args.iter().map(|it| self.key(it.clone())).collect();
                let picked = Box::new(call.func.call(keys.clone()));
                let choices = keys.into_iter().zip(&call.args).map(|(key, it)| (Box::new(key), Box::new(it.clone())));
                Some(Expr::Case(Case::new(Some(picked), choices.collect(), None)))
            }
            (_, Expr::AggregateFunction(call)) if picks(call.func.name(), &call.params.args) => {
                let mut first = call.clone();
                first.func = first_value_udaf();
                first.params.distinct = false;
                first.params.order_by = in_order(call.func.name(), &call.params.args[0]);
                Some(Expr::AggregateFunction(first))
            }
            // A window has no order of its own for that, so its result is a double, or an interval without months.
            (Comparable::Numbers, Expr::WindowFunction(call)) if picks(call.fun.name(), &call.params.args) => {
                let mut of_doubles = call.clone();
                of_doubles.params.args[0] = try_cast(call.params.args[0].clone(), DataType::Float64);
                compared_in_window(&mut of_doubles).into_iter().for_each(|keys| _ = self.convert(keys, schema));
                Some(Expr::WindowFunction(of_doubles))
            }
            // A cast to text asks for the order of text, but would keep the column's mark.
            (Comparable::Numbers, Expr::Cast(it))
                if it.field.data_type().is_string() && self.needs_key(&it.expr, schema) =>
            {
                Some(binary_expr(expr.clone(), Operator::StringConcat, lit("")))
            }
            (Comparable::Intervals, Expr::ScalarFunction(call))
                if let ("date_part", [unit, span]) = (call.name(), &call.args[..]) =>
            {
                match (span.get_type(schema).ok()?, unit.to_string().to_lowercase().contains("epoch")) {
                    // The hours of the time between two others are those beyond its days.
                    (DataType::Duration(_), false) => {
                        Some(call.func.call(vec![unit.clone(), times::by_length(cast(span.clone(), times::INTERVAL))]))
                    }
                    (times::INTERVAL, true) => Some(times::seconds(span.clone())),
                    _ => None,
                }
            }
            _ => None,
        }
    }
}

/// Grouping, `distinct` and the like have no operands that could be converted.
fn warn_of_equal_intervals(plan: &LogicalPlan, schema: &DFSchema) -> Result<()> {
    let is_interval = |expr: &Expr| times::is_interval(expr, schema);
    let mut found = match plan {
        LogicalPlan::Aggregate(it) => it.group_expr.iter().any(is_interval),
        LogicalPlan::Join(it) => it.on.iter().any(|(key, _)| is_interval(key)),
        LogicalPlan::Distinct(_) => plan.schema().fields().iter().any(|it| *it.data_type() == times::INTERVAL),
        _ => false,
    };
    for expr in plan.expressions() {
        found |= expr.exists(|part| {
            Ok(match part {
                Expr::InSubquery(it) => is_interval(&it.expr),
                Expr::Case(it) => {
                    it.expr.as_deref().is_some_and(|it| is_interval(it) && !matches!(it, Expr::ScalarFunction(_)))
                }
                Expr::ScalarFunction(call) => call.name() == "nullif" && call.args.iter().any(is_interval),
                Expr::AggregateFunction(call) => call.params.distinct && call.params.args.iter().any(is_interval),
                _ => false,
            })
        })?;
    }
    if found {
        report::warn(
            "intervals such as '1 day' and '24 hours' count as different ones here; use extract(epoch from ...)"
                .to_owned(),
        );
    }
    Ok(())
}

fn compared_in_window(call: &mut WindowFunction) -> Vec<Vec<&mut Expr>> {
    let extreme = EXTREMES.contains(&call.fun.name()).then(|| call.params.args.iter_mut().collect());
    call.params.order_by.iter_mut().map(|key| vec![&mut key.expr]).chain(extreme).collect()
}

/// The groups of values that an expression compares with each other.
fn compared(expr: &mut Expr) -> Vec<Vec<&mut Expr>> {
    use Operator::{Eq, Gt, GtEq, IsDistinctFrom, IsNotDistinctFrom, Lt, LtEq, NotEq};
    match expr {
        Expr::BinaryExpr(it)
            if matches!(it.op, Eq | NotEq | Lt | LtEq | Gt | GtEq | IsDistinctFrom | IsNotDistinctFrom) =>
        {
            vec![vec![&mut *it.left, &mut *it.right]]
        }
        Expr::Between(it) => vec![vec![&mut *it.expr, &mut *it.low, &mut *it.high]],
        Expr::InList(it) => vec![std::iter::once(&mut *it.expr).chain(&mut it.list).collect()],
        Expr::ScalarFunction(call) if EXTREMES.contains(&call.name()) => vec![call.args.iter_mut().collect()],
        Expr::AggregateFunction(call) => call.params.order_by.iter_mut().map(|key| vec![&mut key.expr]).collect(),
        Expr::WindowFunction(call) => compared_in_window(call),
        _ => Vec::new(),
    }
}
