//! Finds the tables that a query names, and replaces each name with the one under which the table will be registered.

use std::collections::BTreeSet;

use datafusion::error::{DataFusionError, Result};
use datafusion::execution::SessionState;
use datafusion::sql::sqlparser::ast::{
    BinaryOperator, Expr, GroupByExpr, Ident, LimitClause, Query, Select, TableAlias, TableFactor, VisitorMut,
};
use datafusion::sql::sqlparser::tokenizer::Span;
use itertools::Itertools;
use query_protocol::Sql;

use super::catalog::{self, Narrowing};
use super::parameters::constant;
use super::syntax::{self, idents, last_name, normalized};
use super::walk::{Flow, flow, has_expression, walk_mut};
use crate::error::{at, invalid};
use crate::search::Search;

/// The tables that the caller may read.
pub struct TableNames {
    pub topics: Vec<String>,
    pub system: Vec<String>,
}

pub enum Target {
    Topic(String),
    Latest(String),
    Search(String, Search),
    System(String),
    Catalog(String, Vec<Narrowing>),
}

pub struct Relation {
    pub name: String,
    pub target: Target,
    pub span: Span,
}

impl TableNames {
    /// The dots in a topic's name need no quotes.
    fn topic(&self, parts: &[Ident]) -> Option<String> {
        let spelled = parts.iter().map(|part| &part.value).join(".");
        let lowered = parts.iter().map(normalized).join(".");
        [spelled, lowered].into_iter().find(|name| self.topics.contains(name))
    }

    pub fn target(&self, parts: &[Ident]) -> Target {
        let words = parts.iter().map(normalized).collect_vec();
        let is_system = |name: &str| self.system.iter().any(|known| known == name);
        match (&words.iter().map(String::as_str).collect_vec()[..], self.topic(parts)) {
            (["system", name], _) | ([name], None) if is_system(name) => Target::System((*name).to_owned()),
            (["pg_catalog" | "information_schema", name], _) => Target::Catalog((*name).to_owned(), Vec::new()),
            (_, Some(topic)) => Target::Topic(topic),
            ([name], _) if catalog::is_postgres_table(name) => Target::Catalog((*name).to_owned(), Vec::new()),
            (["public", _, ..] | ["muster", "public" | "system" | "pg_catalog" | "information_schema", _], _) => {
                self.target(&parts[1..])
            }
            _ => Target::Topic(parts.iter().map(|part| &part.value).join(".")),
        }
    }
}

pub fn resolve(query: &mut Query, names: &TableNames, state: &SessionState, sql: &Sql) -> Result<Vec<Relation>> {
    let mut resolver =
        Resolver { names, state, sql, subqueries: BTreeSet::new(), narrowings: Vec::new(), relations: Vec::new() };
    walk_mut(query, &mut resolver)?;
    Ok(resolver.relations)
}

struct Resolver<'a> {
    names: &'a TableNames,
    state: &'a SessionState,
    sql: &'a Sql,
    /// The names that `with` has given.
    subqueries: BTreeSet<String>,
    /// For each `select` around the current place.
    narrowings: Vec<Vec<Narrowing>>,
    relations: Vec<Relation>,
}

impl VisitorMut for Resolver<'_> {
    type Break = DataFusionError;

    fn pre_visit_query(&mut self, query: &mut Query) -> Flow {
        self.subqueries
            .extend(query.with.iter().flat_map(|with| &with.cte_tables).map(|table| normalized(&table.alias.name)));
        Flow::Continue(())
    }

    fn post_visit_query(&mut self, query: &mut Query) -> Flow {
        self.put_best_first(query);
        Flow::Continue(())
    }

    fn pre_visit_select(&mut self, select: &mut Select) -> Flow {
        self.narrowings.push(select.selection.as_ref().map(|it| self.narrowings_of(it)).unwrap_or_default());
        Flow::Continue(())
    }

    fn post_visit_select(&mut self, _: &mut Select) -> Flow {
        self.narrowings.pop();
        Flow::Continue(())
    }

    fn pre_visit_table_factor(&mut self, factor: &mut TableFactor) -> Flow {
        flow(self.replace(factor))
    }
}

impl Resolver<'_> {
    fn replace(&mut self, factor: &mut TableFactor) -> Result<()> {
        let TableFactor::Table { name, alias, args, .. } = factor else { return Ok(()) };
        let mut parts = idents(name);
        let span = Span::union_iter(parts.iter().map(|part| part.span));
        let mut target = match (&*args, last_name(name).as_str()) {
            (None, _) => self.names.target(&parts),
            (Some(args), function @ ("latest" | "search")) => self
                .function(function, &syntax::plain_arguments(&args.args), &mut parts)
                .map_err(|error| at(span, error))?,
            (Some(_), function) if self.state.table_functions().contains_key(function) => return Ok(()),
            (Some(_), function) => {
                return Err(at(
                    span,
                    invalid(format!(
                        "there is no table function {function}; there are latest, search and generate_series"
                    )),
                ));
            }
        };
        if let ([one], None) = (&parts[..], &args)
            && self.subqueries.contains(&normalized(one))
        {
            // DataFusion knows whether the subquery hides a table here.
            if !matches!(&target, Target::Topic(topic) if !self.names.topics.contains(topic)) {
                self.relations.push(Relation { name: normalized(one), target, span });
            }
            return Ok(());
        }
        if let Target::Catalog(_, narrowings) = &mut target {
            *narrowings = self.narrowings.last().cloned().unwrap_or_default();
        }
        let registered = format!("table {}", self.relations.len());
        *name = vec![Ident::with_quote('"', &registered)].into();
        *args = None;
        *alias =
            alias.take().or(parts.pop().map(|name| TableAlias { explicit: true, name, columns: Vec::new(), at: None }));
        self.relations.push(Relation { name: registered, target, span });
        Ok(())
    }

    /// Sets `parts` to the name of the topic.
    fn function(&self, function: &str, arguments: &[Expr], parts: &mut Vec<Ident>) -> Result<Target> {
        let misused =
            || invalid("write latest(TOPIC) or search(TOPIC, 'words'), and a name with a hyphen in double quotes");
        let (topic, rest) = arguments.split_first().ok_or_else(misused)?;
        *parts = match topic {
            Expr::Identifier(name) => vec![name.clone()],
            Expr::CompoundIdentifier(parts) => parts.clone(),
            other => vec![Ident::with_quote('"', constant(other, self.sql).ok_or_else(misused)?)],
        };
        match (function, self.names.target(parts), rest) {
            ("latest", Target::Topic(topic), []) => Ok(Target::Latest(topic)),
            ("search", Target::Topic(topic), [text]) => {
                let text =
                    constant(text, self.sql).or(self.sql.is_dry_run.then(|| "any".to_owned())).ok_or_else(misused)?;
                Ok(Target::Search(topic, Search::new(&text, None)?))
            }
            _ => Err(misused()),
        }
    }

    /// Orders a plain list of one search's hits by score. With a `limit`, only so many are ranked.
    fn put_best_first(&mut self, query: &mut Query) -> Option<()> {
        let select = query.body.as_select()?;
        let from = select.from.iter().exactly_one().ok().filter(|from| from.joins.is_empty())?;
        let TableFactor::Table { name, .. } = &from.relation else { return None };
        let is_plain = self.keeps_rows(select);
        let Target::Search(_, search) =
            &mut self.relations.iter_mut().find(|it| is_plain && it.name == last_name(name))?.target
        else {
            return None;
        };
        let best_first = syntax::query("select 1 order by _score desc, _partition, _offset").ok()?.order_by?;
        let order = query.order_by.get_or_insert(best_first.clone());
        let is_by_score = *order == best_first || order.to_string() == "ORDER BY _score DESC";
        if let Some(LimitClause::LimitOffset { limit: Some(limit), offset, .. }) = &query.limit_clause
            && is_by_score
            && select.selection.is_none()
        {
            let number = |expr| constant(expr, self.sql)?.parse::<usize>().ok();
            search.limit = number(limit)?.checked_add(offset.as_ref().map_or(Some(0), |it| number(&it.value))?)?;
        }
        Some(())
    }

    /// Whether each row of the result comes from one row of the table alone.
    fn keeps_rows(&self, select: &Select) -> bool {
        let combines = has_expression(&select.projection, |expr| match expr {
            Expr::Function(it) => !self.state.scalar_functions().contains_key(&last_name(&it.name)),
            _ => false,
        });
        let hides_score = select.projection.iter().any(|item| item.to_string().ends_with("AS _score"));
        let is_ungrouped = matches!(&select.group_by, GroupByExpr::Expressions(keys, _) if keys.is_empty());
        !combines
            && !hides_score
            && is_ungrouped
            && select.distinct.is_none()
            && select.having.is_none()
            && select.qualify.is_none()
    }

    fn narrowings_of(&self, condition: &Expr) -> Vec<Narrowing> {
        let (column, value, is_pattern) = match condition {
            Expr::Nested(inner) => return self.narrowings_of(inner),
            Expr::BinaryOp { left, op: BinaryOperator::And, right } => {
                return [self.narrowings_of(left), self.narrowings_of(right)].concat();
            }
            Expr::BinaryOp { left, op: BinaryOperator::Eq, right } => (left, &**right, false),
            Expr::InList { expr, list, negated: false } if list.len() == 1 => (expr, &list[0], false),
            Expr::Like { negated: false, expr, pattern, escape_char: None, .. } => (expr, &**pattern, true),
            _ => return Vec::new(),
        };
        let column = match &**column {
            Expr::Identifier(name) => Some(name),
            Expr::CompoundIdentifier(parts) => parts.last(),
            _ => None,
        };
        column
            .map(normalized)
            .zip(constant(value, self.sql))
            .map(|(column, value)| Narrowing { column, value, is_pattern })
            .into_iter()
            .collect()
    }
}
