//! The names of columns: fields in mixed case need no quotes, and a result's columns are called as the query spells them.

use std::collections::BTreeSet;

use datafusion::arrow::datatypes::Fields;
use datafusion::sql::sqlparser::ast::{
    Expr, GroupByExpr, Ident, ObjectNamePart, OrderByKind, Query, Select, SelectItem, SetExpr, VisitorMut,
};
use itertools::Itertools;

use super::syntax::normalized;
use super::walk::{Flow, walk_mut};

/// Sets apart the columns that a query selects twice, which DataFusion refuses.
pub const REPEAT_MARK: char = '\u{1f}';

/// For each selected item, its text, or the name that PostgreSQL gives it, unless it is a column or a `*`.
pub fn as_spelled(query: &Query, is_strict: bool) -> Vec<Option<String>> {
    let mut body = &*query.body;
    while let SetExpr::SetOperation { left, .. } = body {
        body = left;
    }
    let items = body.as_select().map_or(&[][..], |select| &select.projection);
    let spelled = |item: &SelectItem| match item {
        SelectItem::UnnamedExpr(expr) if column_name(expr).is_some() => None,
        SelectItem::UnnamedExpr(expr) if is_strict => {
            Some(as_in_postgres(expr).unwrap_or_else(|| "?column?".to_owned()))
        }
        SelectItem::UnnamedExpr(expr) => Some(crate::error::shortened(&expr.to_string())),
        SelectItem::ExprWithAlias { alias, .. } => Some(normalized(alias)),
        _ => None,
    };
    items.iter().map(spelled).collect()
}

fn as_in_postgres(expr: &Expr) -> Option<String> {
    let word = match expr {
        Expr::Function(call) => return Some(super::syntax::last_name(&call.name)),
        Expr::Nested(inner) | Expr::Collate { expr: inner, .. } => return as_in_postgres(inner),
        Expr::Subquery(query) => {
            return as_spelled(query, true).pop()?.or_else(|| item_name(query.body.as_select()?.projection.first()?));
        }
        Expr::Cast { expr, data_type, .. } => {
            return as_in_postgres(expr).or_else(|| Some(short_type_name(&data_type.to_string())));
        }
        Expr::TypedString(it) => return Some(short_type_name(&it.data_type.to_string())),
        Expr::Case { else_result, .. } => {
            return else_result.as_deref().and_then(as_in_postgres).or(Some("case".to_owned()));
        }
        Expr::Extract { .. } => "extract",
        Expr::Substring { shorthand: true, .. } => "substr",
        Expr::Substring { .. } => "substring",
        Expr::Position { .. } => "position",
        Expr::Trim { .. } => "btrim",
        Expr::Ceil { .. } => "ceil",
        Expr::Floor { .. } => "floor",
        Expr::Exists { negated: false, .. } => "exists",
        Expr::Array(_) => "array",
        Expr::Interval(_) => "interval",
        Expr::AtTimeZone { .. } => "timezone",
        other => return column_name(other),
    };
    Some(word.to_owned())
}

fn short_type_name(spelled: &str) -> String {
    let spelled = spelled.to_lowercase();
    let name = match spelled.split(['(', '[']).next().unwrap_or_default() {
        "int" | "integer" => "int4",
        "bigint" => "int8",
        "smallint" => "int2",
        "float" | "double precision" => "float8",
        "real" => "float4",
        "boolean" => "bool",
        "decimal" => "numeric",
        "timestamp with time zone" => "timestamptz",
        other => other,
    };
    name.to_owned()
}

pub fn of_result(mut spelled: Vec<Option<String>>, fields: &Fields) -> Vec<String> {
    if spelled.len() != fields.len() {
        spelled = vec![None; fields.len()];
    }
    // DataFusion calls a nested field `table.column[field]`.
    let own = |name: &str| {
        name.strip_suffix(']')
            .and_then(|it| it.rsplit_once('['))
            .filter(|(path, _)| path.contains('.'))
            .map_or(name, |(_, field)| field)
            .trim_matches(REPEAT_MARK)
            .to_owned()
    };
    spelled.into_iter().zip(fields).map(|(spelled, field)| spelled.unwrap_or_else(|| own(field.name()))).collect()
}

pub fn adjust(query: &mut Query, columns: &BTreeSet<String>) {
    let _ = walk_mut(query, &mut Adjuster { columns });
}

struct Adjuster<'a> {
    columns: &'a BTreeSet<String>,
}

impl VisitorMut for Adjuster<'_> {
    type Break = datafusion::error::DataFusionError;

    fn pre_visit_expr(&mut self, expr: &mut Expr) -> Flow {
        match expr {
            // A field `Count` must not rename the function.
            Expr::Function(function) => {
                if let [ObjectNamePart::Identifier(name)] = &mut function.name.0[..]
                    && self.spelling(name).is_some()
                {
                    *name = Ident::with_quote_and_span('"', name.span, normalized(name));
                }
            }
            Expr::CompoundIdentifier(parts)
                if parts.len() > 2 && normalized(&parts[0]) == "public" && !self.columns.contains("public") =>
            {
                drop(parts.remove(0))
            }
            _ => {}
        }
        Flow::Continue(())
    }

    fn pre_visit_ident(&mut self, ident: &mut Ident) -> Flow {
        if let Some(name) = self.spelling(ident) {
            *ident = Ident::with_quote_and_span('"', ident.span, name);
        }
        Flow::Continue(())
    }

    /// In a grouped query, DataFusion finds a computed column by its position only if it has an alias.
    fn post_visit_query(&mut self, query: &mut Query) -> Flow {
        let (Some(OrderByKind::Expressions(keys)), SetExpr::Select(select)) =
            (query.order_by.as_ref().map(|it| &it.kind), &mut *query.body)
        else {
            return Flow::Continue(());
        };
        let is_grouped = !matches!(&select.group_by, GroupByExpr::Expressions(keys, _) if keys.is_empty());
        for position in keys.iter().filter_map(|key| key.expr.to_string().parse::<usize>().ok()) {
            if is_grouped
                && let Some(item) = select.projection.get_mut(position.wrapping_sub(1))
                && let SelectItem::UnnamedExpr(expr) = &*item
                && column_name(expr).is_none()
            {
                *item =
                    SelectItem::ExprWithAlias { expr: expr.clone(), alias: Ident::with_quote('"', expr.to_string()) };
            }
        }
        Flow::Continue(())
    }

    fn post_visit_select(&mut self, select: &mut Select) -> Flow {
        let mut taken = BTreeSet::new();
        let has_wildcard = select
            .projection
            .iter()
            .any(|item| matches!(item, SelectItem::Wildcard(_) | SelectItem::QualifiedWildcard(..)));
        if select.projection.iter().any(|item| matches!(item, SelectItem::Wildcard(_))) {
            taken.extend(
                select
                    .projection
                    .iter()
                    .filter(|item| matches!(item, SelectItem::UnnamedExpr(Expr::Identifier(_))))
                    .filter_map(item_name),
            );
        }
        let uses = select.projection.iter().filter_map(item_name).counts();
        for item in &mut select.projection {
            let (expr, mut name, mut needs_alias) = match &*item {
                SelectItem::UnnamedExpr(expr @ Expr::Identifier(name))
                | SelectItem::ExprWithAlias { expr, alias: name } => (expr, normalized(name), false),
                // As in PostgreSQL, a cast of a column and a nested field keep their plain name.
                SelectItem::UnnamedExpr(expr)
                    if !has_wildcard
                        && self.loses_name(expr)
                        && item_name(item).is_some_and(|name| uses[&name] == 1) =>
                {
                    (expr, item_name(item).unwrap_or_default(), true)
                }
                SelectItem::UnnamedExpr(expr) => (expr, expr.to_string(), matches!(expr, Expr::Cast { .. })),
                _ => continue,
            };
            while !taken.insert(name.clone()) {
                name.push(REPEAT_MARK);
                needs_alias = true;
            }
            if needs_alias {
                *item = SelectItem::ExprWithAlias { expr: expr.clone(), alias: Ident::with_quote('"', name) };
            }
        }
        Flow::Continue(())
    }
}

pub fn item_name(item: &SelectItem) -> Option<String> {
    match item {
        SelectItem::UnnamedExpr(expr) => column_name(expr),
        SelectItem::ExprWithAlias { alias, .. } => Some(normalized(alias)),
        _ => None,
    }
}

fn column_name(expr: &Expr) -> Option<String> {
    match expr {
        Expr::Identifier(name) => Some(normalized(name)),
        Expr::CompoundIdentifier(parts) => parts.last().map(normalized),
        Expr::Cast { expr, .. } => column_name(expr),
        _ => None,
    }
}

/// Otherwise it is a column with its table.
pub fn is_nested_field(parts: &[Ident], columns: &BTreeSet<String>) -> bool {
    parts.iter().nth_back(1).is_some_and(|outer| columns.contains(&normalized(outer)))
}

impl Adjuster<'_> {
    fn loses_name(&self, expr: &Expr) -> bool {
        match expr {
            Expr::CompoundIdentifier(parts) => is_nested_field(parts, self.columns),
            other => matches!(other, Expr::Cast { .. }),
        }
    }

    /// The column with capital letters that an unquoted word means.
    fn spelling(&self, ident: &Ident) -> Option<&String> {
        let only_match =
            || self.columns.iter().filter(|name| name.eq_ignore_ascii_case(&ident.value)).exactly_one().ok();
        self.columns
            .get(&ident.value)
            .or_else(only_match)
            .filter(|name| ident.quote_style.is_none() && **name != normalized(ident))
    }
}
