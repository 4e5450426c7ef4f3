//! A statement with its parameters, and the rows that it has yet to send.

use std::collections::VecDeque;

use bytes::{BufMut, Bytes, BytesMut};
use futures::StreamExt;
use pgwire::messages::data::{DataRow, FieldDescription, RowDescription};
use pgwire::messages::extendedquery::Bind;
use query_protocol::SqlType;
use rpc::ItemStream;
use serde_json::{Value, json};

use crate::error::{Error, INVALID_VALUE, Result};
use crate::settings::Command;
use crate::{arrays, values};

pub(crate) type Columns = Vec<(String, SqlType)>;

#[derive(Clone)]
pub(crate) struct Statement {
    pub text: String,
    pub command: Command,
    /// 0 stands for a type that is not known yet.
    pub parameter_oids: Vec<u32>,
    /// As a client was told them. It may decode all later results by them.
    pub columns: Option<Columns>,
}

impl Statement {
    pub fn new(text: &str, parameter_oids: Vec<u32>) -> Result<Statement> {
        if text.starts_with(arrays::ASYNCPGS_LOOKUP) {
            return Statement::new(arrays::LOOKUP, vec![arrays::OF_OIDS]);
        }
        Ok(Statement { text: text.to_owned(), command: Command::of(text)?, parameter_oids, columns: None })
    }

    /// The text for the engine.
    pub fn query(&self) -> &str {
        if let Command::Copy(copy) = &self.command { &copy.query } else { &self.text }
    }
}

pub(crate) struct Portal {
    pub statement: Statement,
    /// The name under which it was prepared.
    pub name: Option<String>,
    parameters: Vec<Option<String>>,
    pub formats: Vec<i16>,
    pub rows: Option<Rows>,
}

/// One code stands for all values.
fn is_binary(formats: &[i16], at: usize) -> bool {
    formats.get(if formats.len() == 1 { 0 } else { at }) == Some(&1)
}

impl Portal {
    /// With null for each parameter.
    pub fn unbound(statement: Statement) -> Portal {
        Portal {
            parameters: vec![None; statement.parameter_oids.len()],
            statement,
            name: None,
            formats: Vec::new(),
            rows: None,
        }
    }

    pub fn bound(statement: Statement, bind: &Bind) -> Result<Portal> {
        let text = |at: usize, bytes: &Bytes| {
            let unreadable = || {
                Error::new(
                    INVALID_VALUE,
                    format!("parameter ${} cannot be read; pass a string, and cast it in the query", at + 1),
                )
            };
            let sql_type = match statement.parameter_oids.get(at) {
                Some(&values::UUID) if bytes.len() == 16 => return Ok(values::uuid_text(bytes)),
                _ if !is_binary(&bind.parameter_format_codes, at) => Some(SqlType::Text),
                Some(&oid) if oid == arrays::OF_UUIDS || arrays::item_type(oid).is_some() => {
                    return arrays::from_binary(bytes).ok_or_else(unreadable);
                }
                oid => oid.copied().and_then(values::type_of),
            };
            sql_type.and_then(|it| values::from_binary(bytes, it)).ok_or_else(unreadable)
        };
        let parameters = bind
            .parameters
            .iter()
            .enumerate()
            .map(|(at, bytes)| bytes.as_ref().map(|it| text(at, it)).transpose())
            .collect::<Result<_>>()?;
        Ok(Portal {
            statement,
            name: bind.statement_name.clone(),
            parameters,
            formats: bind.result_column_format_codes.clone(),
            rows: None,
        })
    }

    /// Its rows, if they are sent as rows. Those of `COPY` are not.
    pub fn described_rows(&self) -> Option<&Rows> {
        self.rows.as_ref().filter(|_| !matches!(self.statement.command, Command::Copy(_)))
    }

    /// The input of `sql.query`.
    pub fn input(&self, dry_run: bool, timeout_s: Option<u64>, is_strict: bool) -> Value {
        let type_name = |oid: &u32| values::type_of(*oid).or(arrays::item_type(*oid)).map(SqlType::name);
        let types: Vec<_> = self.statement.parameter_oids.iter().map(type_name).collect();
        json!({
            "query": self.statement.query(), "parameter": self.parameters, "parameter_type": types,
            "as_text": true, "dry_run": dry_run, "timeout_s": timeout_s, "strict": is_strict,
        })
    }
}

pub(crate) struct Rows {
    pub columns: Columns,
    pub parameter_oids: Vec<u32>,
    pub waiting: VecDeque<Value>,
    /// `None` after the summary.
    pub items: Option<ItemStream>,
}

pub(crate) fn list(value: &Value) -> impl Iterator<Item = &Value> {
    value.as_array().into_iter().flatten()
}

impl Rows {
    pub async fn begin(mut items: ItemStream) -> Result<Rows> {
        let first = items.next().await.transpose()?.unwrap_or_default();
        let type_of = |name: &Value| name.as_str().and_then(SqlType::named).unwrap_or(SqlType::Text);
        let column = |it: &Value| {
            (values::to_text(it["name"].as_str().unwrap_or_default(), SqlType::Text), type_of(&it["type"]))
        };
        let oid = |name: &Value| match name.as_str().and_then(|name| name.strip_suffix("[]")) {
            Some(item) => type_of(&item.into()).in_postgres().array_oid,
            None => type_of(name).in_postgres().oid,
        };
        Ok(Rows {
            columns: list(&first["columns"]).map(column).collect(),
            parameter_oids: list(&first["parameter_types"]).map(oid).collect(),
            waiting: VecDeque::new(),
            items: Some(items),
        })
    }

    pub fn single(name: &str, value: &str) -> Rows {
        Rows {
            columns: vec![(name.into(), SqlType::Text)],
            parameter_oids: Vec::new(),
            waiting: [json!([value])].into(),
            items: None,
        }
    }

    /// Takes over the columns that a client was told, if the rows can be sent as those. Any value can be sent as text.
    pub fn conform_to(&mut self, told: &Columns) -> bool {
        let fits = told.len() == self.columns.len()
            && told
                .iter()
                .zip(&self.columns)
                .all(|(told, now)| told.0 == now.0 && [now.1, SqlType::Text].contains(&told.1));
        if fits {
            self.columns.clone_from(told);
        }
        fits
    }

    pub fn description(&self, formats: &[i16]) -> RowDescription {
        let field = |(at, (name, sql_type)): (usize, &(String, SqlType))| {
            let known = sql_type.in_postgres();
            FieldDescription::new(name.clone(), 0, 0, known.oid, known.bytes, -1, is_binary(formats, at).into())
        };
        RowDescription::new(self.columns.iter().enumerate().map(field).collect())
    }

    pub fn encode(&self, row: &Value, formats: &[i16]) -> Result<DataRow> {
        let mut data = BytesMut::new();
        for (at, (name, sql_type)) in self.columns.iter().enumerate() {
            let Some(text) = row[at].as_str() else {
                data.put_i32(-1);
                continue;
            };
            let bytes = if is_binary(formats, at) {
                values::to_binary(text, *sql_type)
                    .ok_or_else(|| Error::new(INVALID_VALUE, format!("{text} in {name} is out of range")))?
            } else {
                values::to_text(text, *sql_type).into()
            };
            data.put_i32(bytes.len() as i32);
            data.put_slice(&bytes);
        }
        Ok(DataRow::new(data, self.columns.len() as i16))
    }
}
