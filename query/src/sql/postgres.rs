//! Rewrites the parts of PostgreSQL's SQL that DataFusion lacks: JSON operators, and the idioms of catalog queries.

use datafusion::error::{DataFusionError, Result};
use datafusion::sql::sqlparser::ast::{
    BinaryOperator, DataType, Expr, Function, FunctionArguments, GroupByExpr, Ident, JoinOperator, Query, Select,
    SelectItem, SetExpr, TableFactor, VisitorMut,
};
use itertools::Itertools;
use query_protocol::{POSTGRES_SETTINGS, SqlType};

use super::catalog;
use super::relations::{TableNames, Target};
use super::syntax::{self, idents, last_name, null, template};
use super::walk::{Flow, flow, has_expression, rewrite_expressions, walk_mut};

pub fn translate(query: &mut Query, user: &str, names: &TableNames) -> Result<()> {
    walk_mut(query, &mut Translator { user, names })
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
            rewrite_expressions(&mut items, |expr| {
                if matches!(expr, Expr::Identifier(_) | Expr::CompoundIdentifier(_)) {
                    *expr = syntax::null();
                }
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
                template("json_get(as_json($1), $2::text)", vec![*left, *right])
            }
            Expr::BinaryOp { left, op: BinaryOperator::LongArrow, right } => {
                template("json_get_text(as_json($1), $2::text)", vec![*left, *right])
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
            Expr::Subquery(query) => Ok(Expr::Subquery(self.aggregated(query)?)),
            Expr::Identifier(name) if name.quote_style.is_none() && syntax::normalized(&name) == "current_schema" => {
                Ok(syntax::string("public"))
            }
            other => Ok(other),
        }
    }

    /// Clients look a value up in the catalog with a correlated subquery, which DataFusion runs only if it has an aggregate.
    fn aggregated(&self, mut query: Box<Query>) -> Result<Box<Query>> {
        let is_plain = query.limit_clause.is_none() && query.order_by.is_none();
        if let SetExpr::Select(select) = &mut *query.body
            && let [from] = &select.from[..]
            && let TableFactor::Table { name, alias, .. } = &from.relation
            && matches!(self.names.target(&idents(name)), Target::Catalog(..))
            && is_plain
            && names_other_table(
                &select.selection,
                &alias.as_ref().map_or(syntax::last_name(name), |it| syntax::normalized(&it.name)),
            )
            && let [SelectItem::UnnamedExpr(column @ (Expr::Identifier(_) | Expr::CompoundIdentifier(_)))] =
                &mut select.projection[..]
        {
            *column = template("max($1)", vec![std::mem::replace(column, null())])?;
        }
        Ok(query)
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
            ("regtype", Expr::Identifier(_) | Expr::CompoundIdentifier(_)) => template(&type_names(), vec![expr]),
            ("regtype", Expr::Value(name)) if name.to_string().starts_with('\'') => template(&type_oids(), vec![expr]),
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
            "pg_table_is_visible" | "pg_type_is_visible" | "pg_collation_is_visible" | "has_schema_privilege" => "true",
            // The catalog lists only what the caller may read, and nobody may write.
            "has_table_privilege" | "has_any_column_privilege" | "has_column_privilege" => {
                let is_for_reading = function.args.to_string().to_lowercase().contains("'select");
                if is_for_reading { "true" } else { "false" }
            }
            "pg_get_expr"
            | "obj_description"
            | "col_description"
            | "shobj_description"
            | "pg_size_pretty"
            | "pg_get_partkeydef"
            | "pg_get_constraintdef"
            | "pg_get_indexdef"
            | "pg_get_viewdef"
            | "pg_get_serial_sequence" => "null::text",
            "pg_advisory_unlock_all" => "''",
            "set_config" if function.args.to_string().starts_with("('jit'") => "'off'",
            "pg_is_in_recovery" => "false",
            // Each query has a process of its own.
            "pg_backend_pid" => &std::process::id().to_string(),
            "quote_ident" => r#"regexp_replace('"' || replace($1, '"', '""') || '"', '^"([a-z_][a-z0-9_]*)"$', '\1')"#,
            "parse_ident" => r#"string_to_array(replace($1, '"', ''), '.')"#,
            "current_setting" => &lookup(
                "lower($1)",
                POSTGRES_SETTINGS.map(|(name, value)| (format!("'{}'", name.to_lowercase()), format!("'{value}'"))),
            ),
            "to_regtype" => &type_oids(),
            // psql shows privileges and options in this way.
            "array_to_string" if is_qualified => "''",
            "format_type" => &type_names(),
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

fn names_other_table(condition: &Option<Expr>, own: &str) -> bool {
    has_expression(condition, |expr| match expr {
        Expr::CompoundIdentifier(parts) => parts.iter().all(|part| syntax::normalized(part) != own),
        _ => false,
    })
}

/// An expression that gives the value for a key, or else null.
fn lookup(key: &str, table: impl IntoIterator<Item = (String, String)>) -> String {
    format!("case {key} {} end", table.into_iter().map(|(key, value)| format!("when {key} then {value}")).join(" "))
}

fn type_names() -> String {
    lookup("$1", SqlType::ALL.map(SqlType::in_postgres).map(|it| (it.oid.to_string(), format!("'{}'", it.name))))
}

fn type_oids() -> String {
    let types = SqlType::ALL.map(SqlType::in_postgres).into_iter();
    let names = types.flat_map(|it| [it.name, it.short_name].map(|name| (format!("'{name}'"), it.oid.to_string())));
    lookup("lower($1)", names.dedup())
}
