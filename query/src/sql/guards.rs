//! Lets the other conditions of a filter protect one that can fail, as in `kind = 'price' and value::int > 20`.
//!
//! DataFusion evaluates the second condition for all rows, unless the first has excluded most of a batch. Only the
//! outermost `and` of a filter is rewritten.

use datafusion::common::DFSchema;
use datafusion::common::tree_node::TreeNode;
use datafusion::logical_expr::utils::{conjunction, split_conjunction};
use datafusion::logical_expr::{BinaryExpr, Case, Expr, ExprSchemable, Operator};

use super::quotients::QUOTIENT;

pub fn guarded(condition: Expr, schema: &DFSchema) -> Expr {
    let (fallible, safe): (Vec<_>, _) =
        split_conjunction(&condition).into_iter().cloned().partition(|it| can_fail(it, schema));
    if fallible.is_empty() {
        return condition;
    }
    let only_if = |guard, next| Expr::Case(Case::new(None, vec![(Box::new(guard), Box::new(next))], None));
    conjunction(safe).into_iter().chain(fallible).reduce(only_if).unwrap_or(condition)
}

fn can_fail(condition: &Expr, schema: &DFSchema) -> bool {
    let is_fallible = |expr: &Expr| match expr {
        Expr::Cast(cast) => {
            cast.expr.get_type(schema).is_ok_and(|it| it.is_string()) && !cast.field.data_type().is_string()
        }
        Expr::BinaryExpr(BinaryExpr { op: Operator::Divide | Operator::Modulo, right, .. }) => {
            right.as_literal().is_none()
        }
        Expr::ScalarFunction(call) if call.name() == QUOTIENT => call.args[1].as_literal().is_none(),
        _ => false,
    };
    condition.exists(|expr| Ok(is_fallible(expr))).unwrap_or(false)
}
