//! Lets `order by` reach an input column whose name the result has too, as in `select sum(a) as a ... order by sum(a)`.
//!
//! In PostgreSQL, only a bare name means the result's column. DataFusion prefers that column everywhere, so it gets another
//! name while the rows are sorted.

use std::collections::BTreeSet;

use datafusion::error::{DataFusionError, Result};
use datafusion::sql::sqlparser::ast::{
    Distinct, Expr, Ident, OrderByKind, Query, SelectItem, SetExpr, TableFactor, Visitor, VisitorMut,
};
use itertools::Itertools;

use super::names::{REPEAT_MARK, is_nested_field, item_name};
use super::syntax::{self, normalized};
use super::walk::{Flow, flow, walk, walk_mut};
use crate::error::invalid;

/// Returns the query with the input columns in reach of its own keys, if that is another one. The names of its result have marks.
pub fn uncovered(query: &Query, columns: &BTreeSet<String>) -> Option<Query> {
    let mut query = query.clone();
    rename(outermost(&mut query), columns).then_some(query)
}

pub fn uncover_in_subqueries(query: &mut Query, columns: &BTreeSet<String>) -> Result<()> {
    let outermost = std::ptr::from_mut(outermost(query));
    walk_mut(query, &mut Subqueries { columns, outermost })
}

/// The query that orders the result, which may be in parentheses.
fn outermost(query: &mut Query) -> &mut Query {
    if query.order_by.is_some() || !matches!(*query.body, SetExpr::Query(_)) {
        return query;
    }
    let SetExpr::Query(inner) = &mut *query.body else { unreachable!("it was matched above") };
    outermost(inner)
}

struct Subqueries<'a> {
    columns: &'a BTreeSet<String>,
    outermost: *const Query,
}

impl VisitorMut for Subqueries<'_> {
    type Break = DataFusionError;

    fn post_visit_query(&mut self, query: &mut Query) -> Flow {
        let names = result_names(query);
        if std::ptr::eq(query, self.outermost) || !rename(query, self.columns) {
            return Flow::Continue(());
        }
        let refusal =
            || invalid("a subquery with `*` sorts by a column that an alias hides: give the alias another name");
        flow(names.ok_or_else(refusal).and_then(|names| restore(query, &names)))
    }
}

/// `None` if it has a `*`.
fn result_names(query: &Query) -> Option<Vec<String>> {
    let name_of = |item: &SelectItem| match item {
        SelectItem::UnnamedExpr(expr) => item_name(item).or_else(|| Some(expr.to_string())),
        _ => item_name(item),
    };
    query.body.as_select()?.projection.iter().map(name_of).collect()
}

/// Returns whether it has changed a name.
fn rename(query: &mut Query, columns: &BTreeSet<String>) -> bool {
    let Some(OrderByKind::Expressions(order)) = query.order_by.as_mut().map(|it| &mut it.kind) else { return false };
    let SetExpr::Select(select) = &mut *query.body else { return false };
    let mut keys = order.iter_mut().map(|key| &mut key.expr).collect_vec();
    if let Some(Distinct::On(distinct)) = &mut select.distinct {
        keys.extend(distinct);
    }
    let (mut selected, mut sorted) = (Mentions::new(columns), Mentions::new(columns));
    let _ = walk(&select.projection, &mut selected);
    for key in &mut keys {
        if bare_name(key).is_none() {
            let _ = walk(&**key, &mut sorted);
        }
    }
    let is_input = |name: &str| selected.plain.contains(name) || selected.qualified.contains(name);
    let mut has_renamed = false;
    for item in &mut select.projection {
        let SelectItem::ExprWithAlias { expr, alias } = item else { continue };
        let name = &normalized(alias);
        let is_same_column = matches!(expr, Expr::CompoundIdentifier(parts) if !is_nested_field(parts, columns) && parts.last().map(normalized).as_ref() == Some(name));
        if !is_same_column && (sorted.qualified.contains(name) || sorted.plain.contains(name) && is_input(name)) {
            *alias = Ident::with_quote('"', format!("{REPEAT_MARK}{name}"));
            keys.iter_mut()
                .filter_map(|key| bare_name(key))
                .filter(|key| normalized(key) == *name)
                .for_each(|key| key.clone_from(alias));
            has_renamed = true;
        }
    }
    has_renamed
}

fn bare_name(key: &mut Expr) -> Option<&mut Ident> {
    match key {
        Expr::Identifier(name) => Some(name),
        Expr::Nested(inner) => bare_name(inner),
        _ => None,
    }
}

fn restore(query: &mut Query, names: &[String]) -> Result<()> {
    let names = names.iter().map(|name| format!("\"{}\"", name.replace('"', "\"\""))).join(", ");
    let inner = std::mem::replace(query, syntax::query(&format!("select * from (select 1) as sorted({names})"))?);
    if let SetExpr::Select(select) = &mut *query.body
        && let TableFactor::Derived { subquery, .. } = &mut select.from[0].relation
    {
        **subquery = inner;
    }
    Ok(())
}

/// The columns that some expressions name outside of their subqueries.
struct Mentions<'a> {
    columns: &'a BTreeSet<String>,
    depth: usize,
    plain: BTreeSet<String>,
    qualified: BTreeSet<String>,
}

impl Mentions<'_> {
    fn new(columns: &BTreeSet<String>) -> Mentions<'_> {
        Mentions { columns, depth: 0, plain: BTreeSet::new(), qualified: BTreeSet::new() }
    }
}

impl Visitor for Mentions<'_> {
    type Break = DataFusionError;

    fn pre_visit_query(&mut self, _: &Query) -> Flow {
        self.depth += 1;
        Flow::Continue(())
    }

    fn post_visit_query(&mut self, _: &Query) -> Flow {
        self.depth -= 1;
        Flow::Continue(())
    }

    fn pre_visit_expr(&mut self, expr: &Expr) -> Flow {
        match expr {
            _ if self.depth > 0 => {}
            Expr::Identifier(name) => drop(self.plain.insert(normalized(name))),
            Expr::CompoundIdentifier(parts) if !is_nested_field(parts, self.columns) => {
                self.qualified.extend(parts.last().map(normalized))
            }
            _ => {}
        }
        Flow::Continue(())
    }
}
