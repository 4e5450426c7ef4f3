//! Rewrites `from orders cross join unnest(tags) as t(tag)`, which DataFusion cannot run, as
//! `from (select *, unnest(tags) as tag from orders) orders`.

use std::collections::BTreeMap;

use datafusion::error::{DataFusionError, Result};
use datafusion::sql::sqlparser::ast::{
    Expr, Ident, Join, JoinConstraint, JoinOperator, Query, Select, SelectItem, SelectItemQualifiedWildcardKind,
    SetExpr, TableAlias, TableFactor, TableWithJoins, VisitMut, VisitorMut,
};

use super::syntax::{self, last_name, normalized};
use super::walk::{Flow, flow, has_expression, rewrite_expressions, walk_mut};
use crate::error::invalid;

pub fn move_into_tables(query: &mut Query) -> Result<()> {
    walk_mut(query, &mut Mover::default())
}

#[derive(Default)]
struct Mover {
    /// For the alias and the column of each `unnest` in one `select`, the table that has taken it.
    moved: BTreeMap<(String, String), Ident>,
}

/// An `unnest` of a column.
struct Lateral {
    list: Expr,
    alias: Ident,
    column: Ident,
}

impl VisitorMut for Mover {
    type Break = DataFusionError;

    fn pre_visit_query(&mut self, query: &mut Query) -> Flow {
        // The keys of `order by` belong to the query's own `select`.
        if let SetExpr::Select(select) = &mut *query.body {
            flow(self.rewrite_select(select))?;
            self.rename(&mut query.order_by);
        }
        Flow::Continue(())
    }

    fn pre_visit_select(&mut self, select: &mut Select) -> Flow {
        flow(self.rewrite_select(select))
    }
}

impl Mover {
    fn rewrite_select(&mut self, select: &mut Select) -> Result<()> {
        self.moved.clear();
        self.rewrite(&mut select.from)?;
        let is_involved =
            |name: &str| self.moved.iter().any(|((alias, _), owner)| alias == name || normalized(owner) == name);
        for item in &select.projection {
            if let SelectItem::QualifiedWildcard(SelectItemQualifiedWildcardKind::ObjectName(table), _) = item
                && is_involved(&last_name(table))
            {
                return Err(invalid(format!("not supported beside `unnest`: {table}.*; name the columns, or write *")));
            }
        }
        self.rename(select);
        Ok(())
    }

    /// The column now belongs to the table that it was made from.
    fn rename(&self, part: &mut impl VisitMut) {
        if self.moved.is_empty() {
            return;
        }
        rewrite_expressions(part, |expr| {
            if let Expr::CompoundIdentifier(parts) = expr
                && let [table, column, ..] = &mut parts[..]
                && let Some(owner) = self.moved.get(&(normalized(table), normalized(column)))
            {
                *table = owner.clone();
            }
        });
    }

    fn rewrite(&mut self, from: &mut Vec<TableWithJoins>) -> Result<()> {
        let mut done: Vec<TableWithJoins> = Vec::new();
        for TableWithJoins { relation, joins } in std::mem::take(from) {
            match lateral(&relation)?.filter(|_| !done.is_empty()) {
                Some(lateral) => self.attach(&mut done, lateral)?,
                None => done.push(TableWithJoins { relation, joins: Vec::new() }),
            }
            for join in joins {
                match lateral(&join.relation)? {
                    Some(lateral) if is_cross(&join) => self.attach(&mut done, lateral)?,
                    Some(_) => {
                        return Err(invalid(
                            "a column can be unnested only with `cross join`; put conditions into `where`",
                        ));
                    }
                    None => done.last_mut().expect("a table comes first").joins.push(join),
                }
            }
        }
        *from = done;
        Ok(())
    }

    fn attach(&mut self, tables: &mut [TableWithJoins], Lateral { mut list, alias, column }: Lateral) -> Result<()> {
        let mut named = None;
        rewrite_expressions(&mut list, |expr| {
            if let Expr::CompoundIdentifier(parts) = expr {
                if let Some(owner) = self.moved.get(&(normalized(&parts[0]), normalized(&parts[1]))) {
                    parts[0] = owner.clone();
                }
                named.get_or_insert(normalized(&parts[0]));
            }
        });
        // Rows that an outer join has filled with nulls must vanish too, which they would not if their table were unnested first.
        let mut candidates = Vec::new();
        for TableWithJoins { relation, joins } in tables {
            let fills_left = joins.iter().any(|it| {
                matches!(
                    it.join_operator,
                    JoinOperator::Right(_) | JoinOperator::RightOuter(_) | JoinOperator::FullOuter(_)
                )
            });
            candidates.push((relation, fills_left));
            for join in joins {
                let is_inner = matches!(
                    join.join_operator,
                    JoinOperator::Join(_) | JoinOperator::Inner(_) | JoinOperator::CrossJoin(_)
                );
                candidates.push((&mut join.relation, fills_left || !is_inner));
            }
        }
        let at = candidates.iter().position(|(table, _)| alias_of(table).map(normalized) == named);
        let at = at.or((candidates.len() == 1).then_some(0));
        let at =
            at.ok_or_else(|| invalid("name the table of the column that is unnested, as in unnest(orders.items)"))?;
        let (table, is_outer) = candidates.swap_remove(at);
        let owner = alias_of(table).filter(|_| !is_outer).cloned();
        let owner = owner.ok_or_else(|| {
            invalid("this column cannot be unnested here; write `from (select unnest(items) as item ...)`")
        })?;
        let mut subquery = syntax::query("select * from placeholder")?;
        let SetExpr::Select(select) = &mut *subquery.body else { unreachable!("it is a select") };
        select.projection.push(SelectItem::ExprWithAlias {
            expr: syntax::template("unnest($1)", vec![list])?,
            alias: column.clone(),
        });
        std::mem::swap(&mut select.from[0].relation, table);
        let name = TableAlias { explicit: true, name: owner.clone(), columns: Vec::new(), at: None };
        *table = TableFactor::Derived { lateral: false, subquery: Box::new(subquery), alias: Some(name), sample: None };
        self.moved.insert((normalized(&alias), normalized(&column)), owner);
        Ok(())
    }
}

fn alias_of(table: &TableFactor) -> Option<&Ident> {
    match table {
        TableFactor::Table { alias: Some(alias), .. } | TableFactor::Derived { alias: Some(alias), .. } => {
            Some(&alias.name)
        }
        TableFactor::Table { name, .. } => name.0.last()?.as_ident(),
        _ => None,
    }
}

fn is_cross(join: &Join) -> bool {
    match &join.join_operator {
        JoinOperator::Join(JoinConstraint::On(always)) | JoinOperator::Inner(JoinConstraint::On(always)) => {
            always.to_string() == "true"
        }
        other => matches!(other, JoinOperator::CrossJoin(_)),
    }
}

fn lateral(table: &TableFactor) -> Result<Option<Lateral>> {
    let (lists, alias, is_numbered) = match table {
        TableFactor::UNNEST { array_exprs, alias, with_ordinality, with_offset, .. } => {
            (array_exprs.clone(), alias, *with_ordinality || *with_offset)
        }
        TableFactor::Function { name, args, alias, with_ordinality, .. } if last_name(name) == "unnest" => {
            (syntax::plain_arguments(args), alias, *with_ordinality)
        }
        _ => return Ok(None),
    };
    let names_column = |expr: &Expr| matches!(expr, Expr::Identifier(_) | Expr::CompoundIdentifier(_));
    let is_subquery = matches!(lists[..], [Expr::Subquery(_)]);
    if is_subquery || !has_expression(&lists, names_column) {
        return Ok(None);
    }
    let (Ok([list]), false) = (<[Expr; 1]>::try_from(lists), is_numbered) else {
        return Err(invalid("not supported: unnesting several columns at once, or WITH ORDINALITY"));
    };
    let name = alias.as_ref().map_or_else(|| Ident::new("unnest"), |alias| alias.name.clone());
    let column =
        alias.as_ref().and_then(|alias| alias.columns.first()).map_or_else(|| name.clone(), |it| it.name.clone());
    Ok(Some(Lateral { list, alias: name, column }))
}
