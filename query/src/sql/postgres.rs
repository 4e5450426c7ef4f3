//! Rewrites the parts of PostgreSQL's SQL that DataFusion lacks: JSON operators, and the idioms of catalog queries.

use datafusion::error::{DataFusionError, Result};
use datafusion::sql::sqlparser::ast::{
    BinaryOperator, DataType, Expr, Function, FunctionArguments, GroupByExpr, Ident, JoinOperator, Query, Select,
    SelectItem, SetExpr, TableFactor, VisitMut, VisitorMut, visit_expressions_mut,
};
use itertools::Itertools;
use query_protocol::SqlType;

use super::catalog;
use super::relations::{TableNames, Target};
use super::syntax::{self, Flow, flow, idents, last_name, null, outcome, template};

pub fn translate(query: &mut Query, user: &str, names: &TableNames) -> Result<()> {
    outcome(query.visit(&mut Translator { user, names }))
}

struct Translator<'a> {
    user: &'a str,
    names: &'a TableNames,
}

impl VisitorMut for Translator<'_> {
    type Break = DataFusionError;

    fn pre_visit_query(&mut self, query: &mut Query) -> Flow {
        let Some(select) = self.without_rows(&query.body).filter(|_| query.with.is_none()) else {
            return Flow::Continue(());
        };
        let is_count = |item: &SelectItem| item.to_string().to_lowercase().starts_with("count(");
        if select.projection.iter().any(is_count)
            && select.having.is_none()
            && matches!(&select.group_by, GroupByExpr::Expressions(keys, _) if keys.is_empty())
        {
            let mut items = select.projection.clone();
            let _ = visit_expressions_mut(&mut items, |expr| {
                if matches!(expr, Expr::Identifier(_) | Expr::CompoundIdentifier(_)) {
                    *expr = syntax::null();
                }
                Flow::Continue(())
            });
            return flow(
                syntax::query(&format!("select {} where false", items.iter().join(", ")))
                    .map(|zero| (query.body, query.order_by) = (zero.body, None)),
            );
        }
        let name = |item: &SelectItem| match item {
            SelectItem::ExprWithAlias { alias: name, .. } | SelectItem::UnnamedExpr(Expr::Identifier(name)) => {
                Some(name.clone())
            }
            SelectItem::UnnamedExpr(Expr::CompoundIdentifier(parts)) => parts.last().cloned(),
            _ => None,
        };
        let columns = select
            .projection
            .iter()
            .map(|item| format!("null::text as {}", name(item).unwrap_or(Ident::new("unnamed"))))
            .join(", ");
        flow(syntax::query(&format!("select {columns} where false")).map(|empty| *query = empty))
    }

    fn post_visit_expr(&mut self, expr: &mut Expr) -> Flow {
        flow(self.expression(std::mem::replace(expr, null())).map(|new| *expr = new))
    }
}

impl Translator<'_> {
    /// The first `select`, if all need rows of a catalog table that has none. Such queries use much of PostgreSQL's own syntax.
    fn without_rows<'q>(&self, body: &'q SetExpr) -> Option<&'q Select> {
        if let SetExpr::SetOperation { left, right, .. } = body {
            return self.without_rows(right).and_then(|_| self.without_rows(left));
        }
        let select = body.as_select()?;
        let joins = select
            .from
            .iter()
            .flat_map(|from| &from.joins)
            .filter(|join| matches!(join.join_operator, JoinOperator::Join(_) | JoinOperator::Inner(_)));
        let is_empty = |factor: &TableFactor| match factor {
            TableFactor::Table { name, .. } => {
                matches!(self.names.target(&idents(name)), Target::Catalog(name, _) if catalog::is_empty(&name))
            }
            TableFactor::Derived { subquery, .. } => self.without_rows(&subquery.body).is_some(),
            _ => false,
        };
        select
            .from
            .iter()
            .map(|from| &from.relation)
            .chain(joins.map(|join| &join.relation))
            .any(is_empty)
            .then_some(select)
    }

    fn expression(&self, expr: Expr) -> Result<Expr> {
        match expr {
            Expr::BinaryOp { left, op: BinaryOperator::Arrow, right } => {
                template("json_get($1, $2::text)", vec![*left, *right])
            }
            Expr::BinaryOp { left, op: BinaryOperator::LongArrow, right } => {
                template("json_get_text($1, $2::text)", vec![*left, *right])
            }
            Expr::BinaryOp { left, op: BinaryOperator::PGCustomBinaryOperator(name), right }
                if name == ["pg_catalog", "~"] =>
            {
                template("$1 ~ $2", vec![*left, *right])
            }
            Expr::Collate { expr, collation } if ["default", "C"].contains(&last_name(&collation).as_str()) => {
                Ok(*expr)
            }
            Expr::Cast { expr, data_type: DataType::JSON | DataType::JSONB, .. } => Ok(*expr),
            Expr::Cast { expr, data_type: data_type @ (DataType::Regclass | DataType::Custom(..)), .. } => {
                self.cast(*expr, &data_type)
            }
            Expr::Function(function) => self.function(function),
            Expr::Identifier(name) if name.quote_style.is_none() && syntax::normalized(&name) == "current_schema" => {
                Ok(syntax::string("public"))
            }
            other => Ok(other),
        }
    }

    fn cast(&self, expr: Expr, data_type: &DataType) -> Result<Expr> {
        match (data_type.to_string().to_lowercase().trim_start_matches("pg_catalog."), &expr) {
            ("regclass", Expr::Value(value)) => {
                let name = value.clone().into_string().unwrap_or_default().replace('"', "");
                let oid = match self.names.target(&name.split('.').map(Ident::new).collect_vec()) {
                    Target::Topic(name) => catalog::oid("public", &name),
                    Target::System(name) => catalog::oid("system", &name),
                    _ => 0,
                };
                template(&oid.to_string(), Vec::new())
            }
            ("regclass" | "regtype" | "regproc" | "name", _) => Ok(expr),
            ("oid", _) => template("$1::bigint", vec![expr]),
            (other, _) => template(&format!("$1::{other}"), vec![expr]),
        }
    }

    fn function(&self, mut function: Function) -> Result<Expr> {
        let is_qualified = matches!(&idents(&function.name)[..], [schema, _] if schema.value == "pg_catalog");
        if is_qualified {
            function.name.0.remove(0);
        }
        let text = match last_name(&function.name).as_str() {
            "current_user" | "session_user" => return Ok(syntax::string(self.user)),
            "current_database" | "current_catalog" | "pg_get_userbyid" => "'muster'",
            "current_schema" => "'public'",
            "current_schemas" => "array['public', 'system']",
            "version" => "'PostgreSQL 15.0 (muster)'",
            "pg_encoding_to_char" => "'UTF8'",
            "pg_table_is_visible" | "pg_type_is_visible" | "has_schema_privilege" => "true",
            "pg_get_expr" | "obj_description" | "col_description" | "pg_size_pretty" => "null::text",
            // psql shows privileges and options in this way.
            "array_to_string" if is_qualified => "''",
            "format_type" => &format!(
                "case $1 {} end",
                SqlType::ALL
                    .map(SqlType::in_postgres)
                    .map(|it| format!("when {} then '{}'", it.oid, it.name))
                    .join(" ")
            ),
            _ => return Ok(Expr::Function(function)),
        };
        template(
            text,
            if let FunctionArguments::List(list) = &function.args {
                syntax::plain_arguments(&list.args)
            } else {
                Vec::new()
            },
        )
    }
}
