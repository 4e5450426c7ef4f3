//! Warns when a part of a time is divided and a fraction is lost.
//!
//! `extract` gives an integer here and a decimal in PostgreSQL, so only PostgreSQL's quotient has a fraction. The part may have
//! passed through subqueries, aggregates and other calculations on its way to the division.

use std::collections::HashSet;

use datafusion::arrow::compute::kernels::{cmp, numeric};
use datafusion::arrow::datatypes::DataType;
use datafusion::common::tree_node::{Transformed, TransformedResult, TreeNode, TreeNodeRecursion};
use datafusion::common::{Column, DFSchema, ScalarValue};
use datafusion::config::ConfigOptions;
use datafusion::error::Result;
use datafusion::logical_expr::expr_rewriter::NamePreserver;
use datafusion::logical_expr::utils::merge_schema;
use datafusion::logical_expr::{
    BinaryExpr, ColumnarValue, Distinct, Expr, ExprSchemable, LogicalPlan, Operator, ScalarFunctionArgs, ScalarUDF,
    ScalarUDFImpl, Signature, Volatility,
};
use datafusion::optimizer::AnalyzerRule;
use datafusion::physical_expr_common::datum;

use crate::report;

/// The name of the function that takes the place of such a division.
pub const QUOTIENT: &str = "quotient";
const WARNING: &str = "extract gives an integer here, so a division has cut off a fraction that PostgreSQL keeps; cast it \
                       to float or to int";
/// These give an integer in PostgreSQL whatever their arguments are.
const COUNTING: [&str; 5] = ["count", "approx_distinct", "cardinality", "array_length", "array_position"];

/// Runs before the types are coerced, while every cast is one that the query has asked for.
#[derive(Debug)]
pub struct DividedParts;

impl AnalyzerRule for DividedParts {
    fn name(&self) -> &str {
        "divided_parts"
    }

    fn analyze(&self, plan: LogicalPlan, _: &ConfigOptions) -> Result<LogicalPlan> {
        let parts = Parts::of(&plan)?;
        plan.transform_up_with_subqueries(|step| {
            let schema = merge_schema(&step.inputs());
            let names = NamePreserver::new(&step);
            let keeping_name = |expr: Expr| {
                let name = names.save(&expr);
                let watched = expr.transform_up(|expr| Ok(parts.watch_division(expr, &schema)))?;
                Ok(watched.update_data(|expr| name.restore(expr)))
            };
            step.map_expressions(|expr| match expr {
                Expr::GroupingSet(_) => expr.map_children(keeping_name),
                _ => keeping_name(expr),
            })
        })
        .data()
    }
}

/// The columns of a plan, with all its subqueries, whose values come from `extract`.
#[derive(Default)]
struct Parts(HashSet<Column>);

impl Parts {
    /// A recursive or correlated subquery uses columns before they are defined, so this repeats until it finds no more.
    fn of(plan: &LogicalPlan) -> Result<Parts> {
        let mut steps = Vec::new();
        plan.apply_with_subqueries(|step| {
            steps.push(step.clone());
            Ok(TreeNodeRecursion::Continue)
        })?;
        let mut parts = Parts::default();
        loop {
            let known = parts.0.len();
            for step in steps.iter().rev() {
                let found = parts.defined_by(step);
                parts.0.extend(found);
            }
            if parts.0.len() == known {
                return Ok(parts);
            }
        }
    }

    /// Filters, joins and the like pass columns on under the names that they had.
    fn defined_by(&self, step: &LogicalPlan) -> Vec<Column> {
        let computed = |exprs: &mut dyn Iterator<Item = &Expr>| {
            let names = exprs.filter(|expr| self.flow_into(expr)).map(Expr::qualified_name);
            names.map(|(table, name)| Column::new(table, name)).collect()
        };
        let at = |is_part: &dyn Fn(usize) -> bool| {
            let columns = step.schema().columns().into_iter().enumerate();
            columns.filter_map(|(index, column)| is_part(index).then_some(column)).collect()
        };
        match step {
            LogicalPlan::Projection(it) => at(&|index| self.flow_into(&it.expr[index])),
            LogicalPlan::Distinct(Distinct::On(it)) => at(&|index| self.flow_into(&it.select_expr[index])),
            LogicalPlan::Aggregate(it) => {
                computed(&mut it.group_expr.iter().flat_map(grouping_keys).chain(&it.aggr_expr))
            }
            LogicalPlan::Window(it) => computed(&mut it.window_expr.iter()),
            // The planner has cast the rows to a common type.
            LogicalPlan::Values(it) => at(&|index| it.values.iter().any(|row| self.flow_into(uncast(&row[index])))),
            LogicalPlan::Unnest(it) => at(&|index| self.has_column(&it.input, it.dependency_indices[index])),
            LogicalPlan::SubqueryAlias(_) | LogicalPlan::Union(_) | LogicalPlan::RecursiveQuery(_) => {
                at(&|index| step.inputs().into_iter().any(|input| self.has_column(input, index)))
            }
            _ => Vec::new(),
        }
    }

    fn has_column(&self, step: &LogicalPlan, index: usize) -> bool {
        step.schema().iter().nth(index).is_some_and(|field| self.0.contains(&Column::from(field)))
    }

    /// Whether a part decides the type of the expression. It does not in a condition, or under a cast.
    fn flow_into(&self, expr: &Expr) -> bool {
        let through = |name: &str, arguments: &[Expr]| {
            !COUNTING.contains(&name) && arguments.iter().any(|argument| self.flow_into(argument))
        };
        match expr {
            Expr::Column(column) | Expr::OuterReferenceColumn(_, column) => self.0.contains(column),
            Expr::ScalarSubquery(it) => self.has_column(&it.subquery, 0),
            Expr::Alias(it) => self.flow_into(&it.expr),
            Expr::Negative(operand) => self.flow_into(operand),
            Expr::BinaryExpr(it) => {
                it.op.is_numerical_operators() && (self.flow_into(&it.left) || self.flow_into(&it.right))
            }
            Expr::Case(it) => {
                it.when_then_expr.iter().map(|(_, then)| then).chain(&it.else_expr).any(|it| self.flow_into(it))
            }
            Expr::ScalarFunction(call) => call.name() == "date_part" || through(call.name(), &call.args),
            Expr::AggregateFunction(call) => through(call.func.name(), &call.params.args),
            Expr::WindowFunction(call) => through(call.fun.name(), &call.params.args),
            _ => false,
        }
    }

    fn watch_division(&self, expr: Expr, schema: &DFSchema) -> Transformed<Expr> {
        let is_divided = matches!(&expr, Expr::BinaryExpr(it) if it.op == Operator::Divide) && self.flow_into(&expr);
        match (is_divided.then(|| expr.get_type(schema)), expr) {
            (Some(Ok(integer)), Expr::BinaryExpr(BinaryExpr { left, right, .. })) if integer.is_integer() => {
                let quotient = Quotient(Signature::exact(vec![integer; 2], Volatility::Immutable));
                Transformed::yes(ScalarUDF::from(quotient).call(vec![*left, *right]))
            }
            (_, expr) => Transformed::no(expr),
        }
    }
}

fn grouping_keys(expr: &Expr) -> Vec<&Expr> {
    if let Expr::GroupingSet(set) = expr { set.distinct_expr() } else { vec![expr] }
}

fn uncast(expr: &Expr) -> &Expr {
    if let Expr::Cast(cast) = expr { &cast.expr } else { expr }
}

/// Divides integers, and warns if there is a remainder.
#[derive(PartialEq, Eq, Hash, Debug)]
struct Quotient(Signature);

impl ScalarUDFImpl for Quotient {
    fn name(&self) -> &str {
        QUOTIENT
    }

    fn signature(&self) -> &Signature {
        &self.0
    }

    fn return_type(&self, operands: &[DataType]) -> Result<DataType> {
        Ok(operands[0].clone())
    }

    fn invoke_with_args(&self, call: ScalarFunctionArgs) -> Result<ColumnarValue> {
        let quotient = datum::apply(&call.args[0], &call.args[1], numeric::div)?;
        let remainders = datum::apply(&call.args[0], &call.args[1], numeric::rem)?.into_array(call.number_rows)?;
        let zero = ScalarValue::new_zero(remainders.data_type())?.to_scalar()?;
        if cmp::neq(&remainders, &zero)?.true_count() > 0 {
            report::warn(WARNING.to_owned());
        }
        Ok(quotient)
    }
}
