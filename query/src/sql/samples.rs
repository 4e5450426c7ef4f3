//! Keeps the sample of a topic's records from deciding what a query means.

use std::collections::BTreeSet;
use std::sync::Arc;

use datafusion::arrow::array::NullArray;
use datafusion::arrow::datatypes::{DataType, Field};
use datafusion::common::tree_node::{TreeNode, TreeNodeRecursion};
use datafusion::common::{Column, DFSchema, TableReference};
use datafusion::error::Result;
use datafusion::logical_expr::planner::{ExprPlanner, PlannerResult, RawAggregateExpr, RawFieldAccessExpr};
use datafusion::logical_expr::{ColumnarValue, Expr, ExprSchemable, LogicalPlan, Volatility, cast, create_udf};
use datafusion::sql::sqlparser::ast::{self, Query};

use super::syntax::normalized;
use super::walk::for_each_expression;
use crate::records::Marked;

/// The names in a query that do not say which table they belong to.
pub fn bare_names(query: &Query) -> BTreeSet<String> {
    let mut names = BTreeSet::new();
    for_each_expression(query, |expr| {
        if let ast::Expr::Identifier(name) = expr {
            names.extend([normalized(name), name.value.clone()]);
        }
    });
    names
}

/// Whether a subquery takes one of these names for a column of the outer query. Its own topic may have a rare field of that name.
pub fn binds_outward(plan: &LogicalPlan, bare_names: &BTreeSet<String>) -> Result<bool> {
    let is_outward =
        |expr: &Expr| Ok(matches!(expr, Expr::OuterReferenceColumn(_, column) if bare_names.contains(&column.name)));
    let mut found = false;
    plan.apply_with_subqueries(|step| {
        step.apply_expressions(|expr| {
            found |= expr.exists(is_outward)?;
            Ok(TreeNodeRecursion::Continue)
        })
    })?;
    Ok(found)
}

/// Makes the members of a field null if only null was seen in it, as in `before.id` of a change topic with only inserts.
#[derive(Debug)]
pub struct MembersOfNull;

impl ExprPlanner for MembersOfNull {
    fn plan_aggregate(&self, mut call: RawAggregateExpr) -> Result<PlannerResult<RawAggregateExpr>> {
        if let ("sum" | "avg", [member]) = (call.func.name(), &mut call.args[..])
            && matches!(member, Expr::ScalarFunction(it) if it.name().starts_with("member "))
        {
            *member = cast(std::mem::take(member), DataType::Int64);
        }
        Ok(PlannerResult::Original(call))
    }

    fn plan_compound_identifier(
        &self,
        field: &Field,
        table: Option<&TableReference>,
        members: &[String],
    ) -> Result<PlannerResult<Vec<Expr>>> {
        let mut inner = field;
        for member in members {
            match inner.data_type() {
                _ if Marked::Unknown.is_on(inner) => {
                    let column = Expr::Column(Column::new(table.cloned(), field.name()));
                    return Ok(PlannerResult::Planned(null_after(
                        column,
                        field.data_type().clone(),
                        &members.join("."),
                    )));
                }
                DataType::Struct(fields) if let Some((_, next)) = fields.find(member) => inner = next,
                _ => break,
            }
        }
        Ok(PlannerResult::Original(Vec::new()))
    }

    fn plan_field_access(
        &self,
        access: RawFieldAccessExpr,
        schema: &DFSchema,
    ) -> Result<PlannerResult<RawFieldAccessExpr>> {
        Ok(match access.expr.to_field(schema) {
            Ok((_, field)) if Marked::Unknown.is_on(&field) || field.data_type().is_null() => PlannerResult::Planned(
                null_after(access.expr, field.data_type().clone(), &format!("{:?}", access.field_access)),
            ),
            _ => PlannerResult::Original(access),
        })
    }
}

/// Null, but the field is still read: a record that has a value there makes the query start over with the types of all records.
fn null_after(field: Expr, data_type: DataType, member: &str) -> Expr {
    let run = |arguments: &[ColumnarValue]| {
        Ok(ColumnarValue::Array(Arc::new(NullArray::new(ColumnarValue::values_to_arrays(arguments)?[0].len()))))
    };
    create_udf(&format!("member {member} of"), vec![data_type], DataType::Null, Volatility::Immutable, Arc::new(run))
        .call(vec![field])
}
