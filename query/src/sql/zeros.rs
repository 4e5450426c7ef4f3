//! Makes 0 and -0 peers when rows are ordered. DataFusion sorts doubles by their bits, which puts -0 first.

use datafusion::arrow::datatypes::DataType;
use datafusion::common::DFSchema;
use datafusion::common::tree_node::{Transformed, TransformedResult, TreeNode};
use datafusion::config::ConfigOptions;
use datafusion::error::Result;
use datafusion::logical_expr::expr_rewriter::NamePreserver;
use datafusion::logical_expr::utils::merge_schema;
use datafusion::logical_expr::{Distinct, Expr, ExprSchemable, LogicalPlan, SortExpr, lit};
use datafusion::optimizer::AnalyzerRule;

/// Runs after the types were coerced.
#[derive(Debug)]
pub struct EqualZeros;

impl AnalyzerRule for EqualZeros {
    fn name(&self) -> &str {
        "equal_zeros"
    }

    fn analyze(&self, plan: LogicalPlan, _: &ConfigOptions) -> Result<LogicalPlan> {
        plan.transform_up_with_subqueries(|mut plan| {
            let schema = merge_schema(&plan.inputs());
            match &mut plan {
                LogicalPlan::Sort(sort) => drop_signs_before_last(&mut sort.expr, &schema),
                LogicalPlan::Distinct(Distinct::On(it)) => {
                    let keys = it.sort_expr.iter_mut().flatten().map(|key| &mut key.expr);
                    keys.chain(&mut it.on_expr).for_each(|key| drop_sign(key, &schema));
                }
                LogicalPlan::Window(_) | LogicalPlan::Aggregate(_) => return in_calls(plan, &schema),
                _ => return Ok(Transformed::no(plan)),
            }
            Ok(Transformed::yes(plan))
        })
        .data()
    }
}

fn in_calls(plan: LogicalPlan, schema: &DFSchema) -> Result<Transformed<LogicalPlan>> {
    let names = NamePreserver::new(&plan);
    plan.map_expressions(|expr| {
        let name = names.save(&expr);
        let rewritten = expr.transform_up(|mut part| {
            match &mut part {
                Expr::WindowFunction(call) => {
                    let keys = call.params.order_by.iter_mut().map(|key| &mut key.expr);
                    keys.chain(&mut call.params.partition_by).for_each(|key| drop_sign(key, schema));
                }
                Expr::AggregateFunction(call) => drop_signs_before_last(&mut call.params.order_by, schema),
                _ => return Ok(Transformed::no(part)),
            }
            Ok(Transformed::yes(part))
        })?;
        Ok(rewritten.update_data(|expr| name.restore(expr)))
    })
}

/// Peers in the last key may come in any order, and a bare column is what makes `limit` fast.
fn drop_signs_before_last(keys: &mut [SortExpr], schema: &DFSchema) {
    keys.iter_mut().rev().skip(1).for_each(|key| drop_sign(&mut key.expr, schema));
}

/// Adding zero turns -0 into 0, and changes no other value.
fn drop_sign(key: &mut Expr, schema: &DFSchema) {
    let zero = match key.get_type(schema) {
        Ok(DataType::Float64) => lit(0_f64),
        Ok(DataType::Float32) => lit(0_f32),
        _ => return,
    };
    *key = std::mem::take(key) + zero;
}
