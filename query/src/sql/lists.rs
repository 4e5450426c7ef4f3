//! Lists in PostgreSQL's notation, such as `{a,"b c",NULL}`, as parameters and literals.

use datafusion::error::Result;
use datafusion::sql::sqlparser::ast::{ArrayElemTypeDef, BinaryOperator, DataType, Expr, Query, Value};
use query_protocol::{Parameter, Sql};

use super::syntax::{self, null, placeholder};
use super::walk::try_rewrite_expressions;
use crate::error::invalid;

/// Spells out each list of a query. The items of a parameter become further parameters, which get their type as any other does.
pub struct Lists {
    /// The query's own parameters, and then the items.
    pub parameters: Vec<Parameter>,
    /// The position of each parameter that is a list, and that of its first item.
    pub first_items: Vec<(usize, usize)>,
    is_dry_run: bool,
}

impl Lists {
    pub fn expand(query: &mut Query, sql: &Sql) -> Result<Lists> {
        let count = syntax::parameter_count(&sql.text);
        if count > sql.parameters.len() && !sql.is_dry_run {
            return Err(invalid(format!("the query uses ${count}, but has {} parameters", sql.parameters.len())));
        }
        let mut lists =
            Lists { parameters: sql.parameters.clone(), first_items: Vec::new(), is_dry_run: sql.is_dry_run };
        lists.parameters.resize(count.min(super::parameters::PARAMETERS_MAX), Parameter::default());
        try_rewrite_expressions(query, |expr| lists.rewrite(expr))?;
        Ok(lists)
    }

    fn rewrite(&mut self, expr: &mut Expr) -> Result<()> {
        match expr {
            Expr::Cast {
                expr: list,
                data_type: DataType::Array(ArrayElemTypeDef::SquareBracket(item_type, _)),
                ..
            } => {
                let parameter = placeholder(list).and_then(|at| self.parameters.get(at));
                if !self.is_dry_run && parameter.is_some_and(|it| it.text.is_none()) {
                    **list = null();
                } else if let Some(items) = self.items(list)? {
                    let cast = |item| syntax::template(&format!("$1::{item_type}"), vec![item]);
                    let items = items.into_iter().map(cast).collect::<Result<_>>()?;
                    **list = Expr::Array(datafusion::sql::sqlparser::ast::Array { elem: items, named: true });
                }
            }
            Expr::AnyOp { left, compare_op: BinaryOperator::Eq, right, .. }
            | Expr::AllOp { left, compare_op: BinaryOperator::NotEq, right } => {
                if let Some(list) = self.items(right)? {
                    let tested = std::mem::replace(left, Box::new(null()));
                    let negated = matches!(expr, Expr::AllOp { .. });
                    *expr = if list.is_empty() {
                        Expr::value(Value::Boolean(negated))
                    } else {
                        Expr::InList { expr: tested, list, negated }
                    };
                }
            }
            _ => {}
        }
        Ok(())
    }

    /// `None` if it is neither a parameter nor a string.
    fn items(&mut self, list: &Expr) -> Result<Option<Vec<Expr>>> {
        if let Expr::Value(value) = list
            && let Value::SingleQuotedString(text) = &value.value
        {
            return Ok(parse(text)
                .map(|items| items.iter().map(|item| item.as_deref().map_or_else(null, syntax::string)).collect()));
        }
        let Some((at, Parameter { text, sql_type })) =
            placeholder(list).and_then(|at| Some((at, self.parameters.get(at)?.clone())))
        else {
            return Ok(None);
        };
        let items = match text.filter(|_| !self.is_dry_run) {
            Some(text) => {
                parse(&text).ok_or_else(|| invalid(format!("${} must be a list such as {{a,\"b c\"}}", at + 1)))?
            }
            None => vec![None],
        };
        let first = self.parameters.len();
        self.first_items.push((at, first));
        self.parameters.extend(items.into_iter().map(|text| Parameter { text, sql_type }));
        Ok(Some(
            (first..self.parameters.len()).map(|at| Expr::value(Value::Placeholder(format!("${}", at + 1)))).collect(),
        ))
    }
}

/// `None` if it is malformed or nested.
fn parse(list: &str) -> Option<Vec<Option<String>>> {
    let mut rest = list.trim().strip_prefix('{')?.strip_suffix('}')?.trim();
    let mut items = Vec::new();
    while !rest.is_empty() {
        if let Some(quoted) = rest.strip_prefix('"') {
            let mut characters = quoted.chars();
            let mut item = String::new();
            loop {
                match characters.next()? {
                    '"' => break,
                    '\\' => item.push(characters.next()?),
                    other => item.push(other),
                }
            }
            items.push(Some(item));
            rest = characters.as_str().trim_start();
        } else {
            let item;
            (item, rest) = rest.split_at(rest.find([',', '{', '"', '\\']).unwrap_or(rest.len()));
            let item = Some(item.trim()).filter(|item| !item.is_empty())?;
            items.push((!item.eq_ignore_ascii_case("null")).then(|| item.to_owned()));
        }
        if !rest.is_empty() {
            rest = Some(rest.strip_prefix(',')?.trim_start()).filter(|rest| !rest.is_empty())?;
        }
    }
    Some(items)
}
