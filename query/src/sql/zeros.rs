//! Makes 0 and -0 peers when rows are ordered. DataFusion sorts doubles by their bits, which puts -0 first.

use datafusion::arrow::datatypes::DataType;
use datafusion::common::DFSchema;
use datafusion::common::tree_node::{Transformed, TransformedResult, TreeNode};
use datafusion::config::ConfigOptions;
use datafusion::error::Result;
use datafusion::logical_expr::expr_rewriter::NamePreserver;
use datafusion::logical_expr::utils::merge_schema;
use datafusion::logical_expr::{Expr, ExprSchemable, LogicalPlan, SortExpr, lit};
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
                // Peers in the last key may come in any order, and a bare column is what makes `limit` fast.
                LogicalPlan::Sort(sort) => sort.expr.iter_mut().rev().skip(1).for_each(|key| drop_sign(key, &schema)),
                LogicalPlan::Window(_) => return in_windows(plan, &schema),
                _ => return Ok(Transformed::no(plan)),
            }
            Ok(Transformed::yes(plan))
        })
        .data()
    }
}

fn in_windows(plan: LogicalPlan, schema: &DFSchema) -> Result<Transformed<LogicalPlan>> {
    let names = NamePreserver::new(&plan);
    plan.map_expressions(|expr| {
        let name = names.save(&expr);
        let rewritten = expr.transform_up(|mut part| {
            if let Expr::WindowFunction(call) = &mut part {
                call.params.order_by.iter_mut().for_each(|key| drop_sign(key, schema));
            }
            Ok(Transformed::yes(part))
        })?;
        Ok(rewritten.update_data(|expr| name.restore(expr)))
    })
}

/// Adding zero turns -0 into 0, and changes no other value.
fn drop_sign(key: &mut SortExpr, schema: &DFSchema) {
    let zero = match key.expr.get_type(schema) {
        Ok(DataType::Float64) => lit(0_f64),
        Ok(DataType::Float32) => lit(0_f32),
        _ => return,
    };
    key.expr = std::mem::take(&mut key.expr) + zero;
}
