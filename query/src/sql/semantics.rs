//! Rewrites or refuses the SQL to which DataFusion gives another meaning than PostgreSQL, or none.

use datafusion::error::{DataFusionError, Result};
use datafusion::sql::sqlparser::ast::{
    AccessExpr, BinaryOperator, DataType, Distinct, ExactNumberInfo, Expr, Function, FunctionArguments, LimitClause,
    OrderByKind, Query, SelectItem, SetExpr, SetOperator, SetQuantifier, TableFactor, TypedString, UnaryOperator,
    Value, VisitorMut,
};
use query_protocol::SqlType;

use super::syntax::{last_name, normalized, null, plain_arguments, string, template};
use super::walk::{Flow, flow, walk_mut};
use crate::error::invalid;

/// Their results have no sign, so that differences would fail, and quotients have fractions.
const UNSIGNED: [&str; 9] = [
    "row_number",
    "rank",
    "dense_rank",
    "ntile",
    "approx_distinct",
    "regr_count",
    "cardinality",
    "array_length",
    "array_position",
];

pub fn align(query: &mut Query) -> Result<()> {
    walk_mut(query, &mut Aligner)
}

struct Aligner;

impl VisitorMut for Aligner {
    type Break = DataFusionError;

    fn pre_visit_query(&mut self, query: &mut Query) -> Flow {
        if counts_duplicates(&query.body) {
            return Flow::Break(invalid("not supported: EXCEPT ALL and INTERSECT ALL"));
        }
        if let Some(fetch) = query.fetch.take_if(|it| !it.percent && !it.with_ties) {
            let offset = if let Some(LimitClause::LimitOffset { offset, .. }) = query.limit_clause.take() {
                offset
            } else {
                None
            };
            query.limit_clause = Some(LimitClause::LimitOffset {
                limit: fetch.quantity.or(Some(number(1))),
                offset,
                limit_by: Vec::new(),
            });
        }
        order_distinct_by_position(query);
        Flow::Continue(())
    }

    fn pre_visit_table_factor(&mut self, factor: &mut TableFactor) -> Flow {
        match factor {
            TableFactor::Table { sample: Some(_), .. } | TableFactor::Derived { sample: Some(_), .. } => {
                Flow::Break(invalid("not supported: TABLESAMPLE; use `where random() < 0.01`"))
            }
            _ => Flow::Continue(()),
        }
    }

    fn pre_visit_expr(&mut self, expr: &mut Expr) -> Flow {
        flow(keep_nanoseconds(expr))
    }

    fn post_visit_expr(&mut self, expr: &mut Expr) -> Flow {
        flow(align_expression(expr))
    }
}

fn number(value: usize) -> Expr {
    Expr::value(Value::Number(value.to_string(), false))
}

fn digits(expr: &Expr) -> Option<String> {
    match expr {
        Expr::Value(it) if matches!(it.value, Value::Number(..)) => Some(it.to_string()),
        Expr::Nested(inner) => digits(inner),
        Expr::UnaryOp { op: UnaryOperator::Minus, expr } => {
            digits(expr).filter(|it| !it.starts_with('-')).map(|it| format!("-{it}"))
        }
        _ => None,
    }
}

fn counts_duplicates(body: &SetExpr) -> bool {
    let SetExpr::SetOperation { op, set_quantifier, left, right } = body else { return false };
    *op != SetOperator::Union && *set_quantifier == SetQuantifier::All
        || counts_duplicates(left)
        || counts_duplicates(right)
}

fn order_distinct_by_position(query: &mut Query) -> Option<()> {
    let select = query.body.as_select().filter(|it| it.distinct == Some(Distinct::Distinct))?;
    let OrderByKind::Expressions(keys) = &mut query.order_by.as_mut()?.kind else { return None };
    for key in keys.iter_mut().filter(|key| !matches!(key.expr, Expr::Identifier(_) | Expr::Value(_))) {
        let mut selected = select.projection.iter().map_while(|item| match item {
            SelectItem::UnnamedExpr(expr) | SelectItem::ExprWithAlias { expr, .. } => Some(expr),
            _ => None,
        });
        key.expr = number(selected.position(|expr| *expr == key.expr)? + 1);
    }
    Some(())
}

fn is_now(call: &Function) -> bool {
    ["now", "current_timestamp"].contains(&last_name(&call.name).as_str())
}

/// A time that is cast to a number gives nanoseconds, as in the released versions.
fn keep_nanoseconds(expr: &mut Expr) -> Result<()> {
    let Expr::Cast { expr: operand, data_type, .. } = expr else { return Ok(()) };
    if !matches!(
        super::parameters::type_named(&data_type.to_string()),
        Some(SqlType::Bigint | SqlType::Double | SqlType::Numeric)
    ) {
        return Ok(());
    }
    let mut time = &mut **operand;
    while let Expr::Nested(inner) = time {
        time = inner;
    }
    match time {
        Expr::Cast { data_type: DataType::Timestamp(digits @ None, _), .. }
        | Expr::TypedString(TypedString { data_type: DataType::Timestamp(digits @ None, _), .. }) => *digits = Some(9),
        Expr::Function(call) if is_now(call) => {
            *time = template("$1::timestamptz(9)", vec![std::mem::replace(time, null())])?
        }
        _ => {}
    }
    Ok(())
}

fn align_expression(expr: &mut Expr) -> Result<()> {
    match expr {
        Expr::Cast { data_type: data_type @ DataType::Float(ExactNumberInfo::None), .. } => {
            *data_type = DataType::DoublePrecision
        }
        // Nanoseconds would end in the year 2262.
        Expr::Cast { expr, data_type: DataType::Timestamp(digits @ None, _), .. } => {
            *digits = Some(6);
            if !matches!(&**expr, Expr::Value(it) if !matches!(it.value, Value::Number(..))) {
                **expr = template("epoch_as_time($1)", vec![std::mem::replace(expr, null())])?;
            }
        }
        Expr::TypedString(TypedString { data_type: DataType::Timestamp(digits @ None, _), .. }) => *digits = Some(6),
        Expr::Function(call) if is_now(call) => {
            *expr = template("$1::timestamptz(6)", vec![std::mem::replace(expr, null())])?
        }
        // These literals would pass through a double.
        Expr::Cast { expr, data_type: DataType::Numeric(_) | DataType::Decimal(_), .. } => {
            if let Some(digits) = digits(expr).filter(|it| !it.contains(['e', 'E'])) {
                **expr = string(&digits);
            }
        }
        Expr::Value(_) => {
            if let Some(digits) =
                digits(expr).filter(|it| it.parse::<u128>().is_ok_and(|it| it > 1 << 63 && it < 10_u128.pow(38)))
            {
                *expr = template("$1::numeric(38, 0)", vec![string(&digits)])?;
            }
        }
        // DataFusion would put the sign before the first number of the text.
        Expr::UnaryOp { op: UnaryOperator::Minus, expr } if matches!(**expr, Expr::Interval(_)) => {
            **expr = Expr::Nested(Box::new(std::mem::replace(expr, null())));
        }
        // An empty list has nothing, not even null. One with a null may have anything.
        Expr::AnyOp { right, compare_op: BinaryOperator::Eq, .. }
            if matches!(**right, Expr::Identifier(_) | Expr::CompoundIdentifier(_)) =>
        {
            let arguments = vec![(**right).clone(), (**right).clone(), expr.clone(), expr.clone()];
            *expr = template(
                "case when $3 then true when empty($1) then false when array_position($2, null) is null then $4 end",
                arguments,
            )?;
        }
        Expr::Function(call) if UNSIGNED.contains(&last_name(&call.name).as_str()) => {
            *expr = template("$1::bigint", vec![std::mem::replace(expr, null())])?
        }
        Expr::Function(call) if last_name(&call.name) == "to_char" => {
            if let FunctionArguments::List(list) = &call.args
                && let [_, Expr::Value(format)] = &plain_arguments(&list.args)[..]
                && !format.to_string().contains(['%', '$'])
            {
                return Err(invalid("to_char takes a format of strftime, such as '%Y-%m-%d %H:%M'"));
            }
        }
        Expr::CompoundFieldAccess { access_chain, .. } => {
            for step in access_chain.iter_mut().skip_while(|step| matches!(step, AccessExpr::Dot(_))) {
                if let AccessExpr::Dot(Expr::Identifier(name)) = step {
                    *step = AccessExpr::Dot(string(&normalized(name)));
                }
            }
        }
        _ => {}
    }
    Ok(())
}
