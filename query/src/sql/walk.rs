//! Walks a syntax tree. Use these functions instead of `Visit::visit` and `visit_expressions`.
//!
//! The parser's walk is generic over its visitor, so each visitor compiles a copy for all types of nodes. Twenty copies would
//! double this crate's code and the compiler's memory. Here all visitors are trait objects, so there are two.

use std::ops::ControlFlow;

use datafusion::error::{DataFusionError, Result};
use datafusion::sql::sqlparser::ast::{
    Expr, GroupByExpr, Ident, ObjectName, OrderBy, OrderByExpr, Query, Select, Statement, TableFactor, ValueWithSpan,
    Visit, VisitMut, Visitor, VisitorMut,
};

pub type Flow = ControlFlow<DataFusionError>;

pub fn flow(outcome: Result<()>) -> Flow {
    outcome.map_or_else(Flow::Break, Flow::Continue)
}

pub fn walk(node: &impl Visit, visitor: &mut dyn Visitor<Break = DataFusionError>) -> Result<()> {
    node.visit(&mut AnyVisitor(visitor)).break_value().map_or(Ok(()), Err)
}

pub fn walk_mut(node: &mut impl VisitMut, visitor: &mut dyn VisitorMut<Break = DataFusionError>) -> Result<()> {
    node.visit(&mut AnyVisitorMut(visitor)).break_value().map_or(Ok(()), Err)
}

/// Calls `look` for each expression, before those that it contains.
pub fn for_each_expression(node: &impl Visit, look: impl FnMut(&Expr)) {
    walk(node, &mut Expressions(look)).expect("this visitor never fails");
}

pub fn has_expression(node: &impl Visit, is_wanted: impl Fn(&Expr) -> bool) -> bool {
    let mut is_found = false;
    for_each_expression(node, |expr| is_found = is_found || is_wanted(expr));
    is_found
}

/// Calls `rewrite` for each expression, after those that it contains, until it fails.
pub fn try_rewrite_expressions(node: &mut impl VisitMut, rewrite: impl FnMut(&mut Expr) -> Result<()>) -> Result<()> {
    walk_mut(node, &mut Expressions(rewrite))
}

/// Calls `rewrite` for each expression, after those that it contains.
pub fn rewrite_expressions(node: &mut impl VisitMut, mut rewrite: impl FnMut(&mut Expr)) {
    let infallible = |expr: &mut Expr| {
        rewrite(expr);
        Ok(())
    };
    try_rewrite_expressions(node, infallible).expect("this visitor never fails");
}

struct Expressions<F>(F);

impl<F: FnMut(&Expr)> Visitor for Expressions<F> {
    type Break = DataFusionError;

    fn pre_visit_expr(&mut self, expr: &Expr) -> Flow {
        (self.0)(expr);
        Flow::Continue(())
    }
}

impl<F: FnMut(&mut Expr) -> Result<()>> VisitorMut for Expressions<F> {
    type Break = DataFusionError;

    fn post_visit_expr(&mut self, expr: &mut Expr) -> Flow {
        flow((self.0)(expr))
    }
}

struct AnyVisitor<'a>(&'a mut dyn Visitor<Break = DataFusionError>);
struct AnyVisitorMut<'a>(&'a mut dyn VisitorMut<Break = DataFusionError>);

/// Implements both traits by forwarding their methods. Clippy reports one that a newer parser adds.
macro_rules! forward {
    ($($node:ty: $($method:ident),+;)+) => {
        #[deny(clippy::missing_trait_methods)]
        impl Visitor for AnyVisitor<'_> {
            type Break = DataFusionError;

            $($(fn $method(&mut self, node: &$node) -> Flow {
                self.0.$method(node)
            })+)+
        }

        #[deny(clippy::missing_trait_methods)]
        impl VisitorMut for AnyVisitorMut<'_> {
            type Break = DataFusionError;

            $($(fn $method(&mut self, node: &mut $node) -> Flow {
                self.0.$method(node)
            })+)+
        }
    };
}

forward! {
    Statement: pre_visit_statement, post_visit_statement;
    Query: pre_visit_query, post_visit_query;
    Select: pre_visit_select, post_visit_select;
    TableFactor: pre_visit_table_factor, post_visit_table_factor;
    ObjectName: pre_visit_relation, post_visit_relation;
    GroupByExpr: pre_visit_group_by, post_visit_group_by;
    OrderBy: pre_visit_order_by, post_visit_order_by;
    OrderByExpr: pre_visit_order_by_expr, post_visit_order_by_expr;
    Expr: pre_visit_expr, post_visit_expr;
    ValueWithSpan: pre_visit_value, post_visit_value;
    Ident: pre_visit_ident, post_visit_ident;
}
