//! The tables of `information_schema` and `pg_catalog` through which clients list tables and columns.

use base::ErrorCode;
use datafusion::arrow::array::StringArray;
use datafusion::arrow::compute::like;
use datafusion::catalog::TableProvider;
use datafusion::error::Result;
use query_protocol::{Error, SqlType};
use schemas::FieldType;
use serde_json::{Value, json};

use super::output::sql_type;
use super::relations::TableNames;
use super::tables::{Table, memory_table, system_table};
use crate::error::external;
use crate::table::{Effort, TopicTable};

const SCHEMAS: [(&str, u32); 3] = [("pg_catalog", 11), ("public", 2_200), ("system", 2_201)];

/// Each table with its columns. `=` gives a column its usual value in JSON, and `#` marks a number that is usually null.
const TABLES: [(&str, &str); 13] = [
    (
        "columns",
        r#"table_catalog="muster" table_schema table_name column_name ordinal_position# column_default is_nullable
           data_type character_maximum_length# numeric_precision# numeric_scale# udt_name"#,
    ),
    ("schemata", r#"catalog_name="muster" schema_name"#),
    ("tables", r#"table_catalog="muster" table_schema table_name table_type"#),
    (
        "pg_attribute",
        r#"attrelid# attname atttypid# attlen# attnum# atttypmod=-1 attnotnull=false atthasdef=false attidentity=""
           attgenerated="" attisdropped=false attcollation=0 attstorage="p" attcompression="" attstattarget=-1"#,
    ),
    (
        "pg_class",
        r#"oid# relname relnamespace# relkind="r" relowner=10 relam=0 reloftype=0 reltablespace=0 reltoastrelid=0
           reltuples=-1 relchecks=0 relhasindex=false relhasrules=false relhastriggers=false relrowsecurity=false
           relforcerowsecurity=false relispartition=false relpersistence="p" relreplident="d" relacl"#,
    ),
    (
        "pg_database",
        r#"oid=1 datname="muster" datdba=10 encoding=6 datlocprovider="c" datistemplate=false datallowconn=true
           datcollate="C" datctype="C" daticulocale datacl"#,
    ),
    ("pg_settings", r#"name="max_index_keys" setting="32""#),
    ("pg_namespace", "oid# nspname nspowner=10 nspacl"),
    (
        "pg_type",
        r#"oid# typname typnamespace=11 typlen# typtype="b" typdelim="," typrelid=0 typelem=0 typarray=0 typinput=""
           typnotnull=false typbasetype=0 typtypmod=-1 typcollation=0"#,
    ),
    // These have no rows, but clients join them.
    ("pg_am", "oid# amname"),
    ("pg_attrdef", "oid# adrelid# adnum# adbin"),
    ("pg_description", "objoid# classoid# objsubid# description"),
    ("pg_index", "indexrelid# indrelid#"),
];
const TABLES_WITH_ROWS: usize = 9;

pub fn is_postgres_table(name: &str) -> bool {
    name.starts_with("pg_") && TABLES.iter().any(|(known, _)| *known == name)
}

/// There are no indexes, triggers, policies and the like.
pub fn is_empty(name: &str) -> bool {
    name.starts_with("pg_") && TABLES[..TABLES_WITH_ROWS].iter().all(|(known, _)| *known != name)
}

/// A condition of the query. Finding a topic's columns means reading records, which is spared for tables that it excludes.
#[derive(Clone)]
pub struct Narrowing {
    pub column: String,
    pub value: String,
    pub is_pattern: bool,
}

impl Narrowing {
    /// `None` if it is about something else.
    fn admits(&self, table: &Value) -> Option<bool> {
        let text = match self.column.as_str() {
            "relname" | "table_name" => table["relname"].as_str()?.to_owned(),
            "attrelid" => table["oid"].to_string(),
            _ => return None,
        };
        if !self.is_pattern {
            return Some(text == self.value);
        }
        Some(like(&StringArray::new_scalar(text), &StringArray::new_scalar(&self.value)).ok()?.value(0))
    }
}

/// Depends on the name alone, so that it holds from one query to the next.
pub fn oid(schema: &str, name: &str) -> u32 {
    crc32c::crc32c(format!("{schema}.{name}").as_bytes()) >> 1
}

pub async fn table(name: &str, names: &TableNames, narrowings: &[Narrowing]) -> Result<Table> {
    let missing = || external(Error::new(ErrorCode::NotFound, format!("muster's catalog has no table {name}")));
    let (_, layout) = TABLES.iter().find(|(known, _)| *known == name).ok_or_else(missing)?;
    let mut rows = match name {
        "columns" | "pg_attribute" => columns(names, narrowings).await?,
        "tables" | "pg_class" => tables(names),
        "schemata" | "pg_namespace" => {
            SCHEMAS.map(|(name, oid)| json!({ "oid": oid, "nspname": name, "schema_name": name })).into()
        }
        "pg_database" | "pg_settings" => vec![json!({})],
        "pg_type" => SqlType::ALL
            .map(SqlType::in_postgres)
            .map(|it| json!({ "oid": it.oid, "typname": it.short_name, "typlen": it.bytes }))
            .into(),
        _ => Vec::new(),
    };
    let mut fields = Vec::new();
    for column in layout.split_whitespace() {
        let (name, usual) = column.split_once(['=', '#']).unwrap_or((column, ""));
        let usual: Value = serde_json::from_str(usual).unwrap_or_default();
        rows.iter_mut().filter(|row| row[name].is_null()).for_each(|row| row[name] = usual.clone());
        fields.push((
            name.to_owned(),
            match usual {
                Value::Bool(_) => FieldType::Boolean,
                _ if usual.is_number() || column.ends_with('#') => FieldType::Integer,
                _ => FieldType::Text,
            },
        ));
    }
    memory_table(&fields, &rows)
}

fn tables(names: &TableNames) -> Vec<Value> {
    let [_, public, system] = SCHEMAS;
    let row = |(schema, schema_oid), name: &String| {
        json!({
            "oid": oid(schema, name), "relname": name, "relnamespace": schema_oid,
            "table_schema": schema, "table_name": name, "table_type": "BASE TABLE",
        })
    };
    names.topics.iter().map(|name| row(public, name)).chain(names.system.iter().map(|name| row(system, name))).collect()
}

async fn columns(names: &TableNames, narrowings: &[Narrowing]) -> Result<Vec<Value>> {
    let mut rows = Vec::new();
    for table in tables(names) {
        // Two conditions may be about two uses of the catalog.
        if narrowings.iter().filter_map(|it| it.admits(&table)).max() == Some(false) {
            continue;
        }
        let name = table["relname"].as_str().unwrap_or_default();
        let schema = if table["table_schema"] == "system" {
            system_table(name, true).await?.schema()
        } else {
            TopicTable::open(name.to_owned(), Effort::QUICK).await?.schema()
        };
        for (field, number) in schema.fields().iter().zip(1..) {
            let known = sql_type(field.data_type()).in_postgres();
            rows.push(json!({
                "attrelid": table["oid"], "attname": field.name(), "attnum": number, "atttypid": known.oid,
                "attlen": known.bytes, "attnotnull": !field.is_nullable(),
                "table_schema": table["table_schema"], "table_name": name, "column_name": field.name(),
                "ordinal_position": number, "data_type": known.name, "udt_name": known.short_name,
                "is_nullable": if field.is_nullable() { "YES" } else { "NO" },
            }));
        }
    }
    Ok(rows)
}
