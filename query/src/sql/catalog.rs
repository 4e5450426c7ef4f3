//! The tables of `information_schema` and `pg_catalog` through which clients list tables and columns.

use base::ErrorCode;
use datafusion::arrow::array::StringArray;
use datafusion::arrow::compute::like;
use datafusion::catalog::TableProvider;
use datafusion::error::Result;
use query_protocol::{Error, POSTGRES_SETTINGS, SqlType};
use schemas::FieldType;
use serde_json::{Value, json};

use super::output::sql_type;
use super::relations::TableNames;
use super::tables::{Table, memory_table, system_table};
use crate::error::external;
use crate::report;
use crate::table::{Effort, TopicTable};

const SCHEMAS: [(&str, u32); 3] = [("pg_catalog", 11), ("public", 2_200), ("system", 2_201)];

/// Each table with its columns. `=` gives a column its usual value in JSON, and `#` marks a number that is usually null.
const TABLES: &[(&str, &str)] = &[
    (
        "columns",
        r#"table_catalog="muster" table_schema table_name column_name ordinal_position# column_default is_nullable
           data_type character_maximum_length# numeric_precision# numeric_scale# udt_name udt_schema="pg_catalog"
           udt_catalog="muster" datetime_precision# collation_name domain_name is_identity="NO" is_generated="NEVER"
           generation_expression is_updatable="NO""#,
    ),
    ("schemata", r#"catalog_name="muster" schema_name"#),
    ("tables", r#"table_catalog="muster" table_schema table_name table_type"#),
    (
        "pg_attribute",
        r#"attrelid# attname atttypid# attlen# attnum# atttypmod=-1 attnotnull=false atthasdef=false attidentity=""
           attgenerated="" attisdropped=false attcollation=0 attstorage="p" attcompression="" attstattarget=-1 attndims=0
           attinhcount=0 attislocal=true attacl attoptions"#,
    ),
    (
        "pg_class",
        r#"oid# relname relnamespace# relkind="r" relowner=10 relam=0 reloftype=0 reltablespace=0 reltoastrelid=0
           reltuples=-1 relchecks=0 relhasindex=false relhasrules=false relhastriggers=false relrowsecurity=false
           relforcerowsecurity=false relispartition=false relpersistence="p" relreplident="d" relacl reloptions relpartbound
           reltype=0 relpages=0 relhassubclass=false"#,
    ),
    (
        "pg_database",
        r#"oid=1 datname="muster" datdba=10 encoding=6 datlocprovider="c" datistemplate=false datallowconn=true
           datcollate="C" datctype="C" daticulocale datacl datconnlimit=-1 dattablespace=0"#,
    ),
    ("pg_namespace", "oid# nspname nspowner=10 nspacl"),
    (
        "pg_roles",
        r#"oid=16384 rolname rolsuper=false rolinherit=true rolcreaterole=false rolcreatedb=false rolcanlogin=true
           rolreplication=false rolbypassrls=false rolconnlimit=-1 rolvaliduntil"#,
    ),
    ("pg_settings", "name setting unit"),
    ("pg_stat_user_tables", "relid# schemaname relname n_live_tup# n_dead_tup#"),
    (
        "pg_tables",
        r#"schemaname tablename tableowner="muster" tablespace hasindexes=false hasrules=false hastriggers=false
           rowsecurity=false"#,
    ),
    (
        "pg_type",
        r#"oid# typname typnamespace=11 typlen# typtype="b" typdelim="," typrelid=0 typelem=0 typarray=0 typinput=""
           typnotnull=false typbasetype=0 typtypmod=-1 typcollation=0 typdefault"#,
    ),
    ("pg_user", "usename usesysid=16384 usecreatedb=false usesuper=false"),
];

/// Tables of things that muster does not have, with the columns by which clients join them.
const EMPTY_TABLES: &[(&str, &str)] = &[
    ("key_column_usage", "constraint_name constraint_schema table_schema table_name column_name ordinal_position#"),
    ("table_constraints", "constraint_name constraint_schema table_schema table_name constraint_type"),
    ("views", "table_catalog table_schema table_name view_definition"),
    ("pg_am", "oid# amname"),
    ("pg_attrdef", "oid# adrelid# adnum# adbin"),
    ("pg_collation", "oid# collname collnamespace#"),
    ("pg_constraint", "oid# conname contype conrelid# confrelid# contypid# conindid# connamespace#"),
    ("pg_description", "objoid# classoid# objsubid# description"),
    ("pg_enum", "oid# enumtypid# enumsortorder# enumlabel"),
    ("pg_index", "indexrelid# indrelid#"),
    ("pg_inherits", "inhrelid# inhparent# inhseqno#"),
    ("pg_matviews", "schemaname matviewname"),
    ("pg_tablespace", "oid# spcname"),
    ("pg_views", "schemaname viewname viewowner definition"),
];
/// More of them, which clients only list.
const OTHER_EMPTY_TABLES: &str = "pg_auth_members pg_depend pg_event_trigger pg_extension pg_foreign_server pg_foreign_table \
    pg_indexes pg_partitioned_table pg_policies pg_policy pg_publication pg_publication_namespace pg_publication_rel pg_range \
    pg_rewrite pg_sequence pg_sequences pg_shdescription pg_statistic_ext pg_trigger";

fn layout(tables: &[(&str, &'static str)], name: &str) -> Option<&'static str> {
    tables.iter().find(|(known, _)| *known == name).map(|(_, layout)| *layout)
}

fn has_nothing(name: &str) -> bool {
    layout(EMPTY_TABLES, name).is_some() || OTHER_EMPTY_TABLES.split_whitespace().any(|known| known == name)
}

pub fn is_postgres_table(name: &str) -> bool {
    name.starts_with("pg_") && (layout(TABLES, name).is_some() || has_nothing(name))
}

/// Whether a query gets no rows from a table of `pg_catalog`. That is said in a warning if PostgreSQL's table would have some.
pub fn is_empty(name: &str) -> bool {
    let is_empty = name.starts_with("pg_") && layout(TABLES, name).is_none();
    if is_empty && !has_nothing(name) {
        report::warn(format!("muster's catalog has no table {}, so it counts as empty", crate::error::shortened(name)));
    }
    is_empty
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

pub async fn table(name: &str, names: &TableNames, user: &str, narrowings: &[Narrowing]) -> Result<Table> {
    let missing = || external(Error::new(ErrorCode::NotFound, format!("muster's catalog has no table {name}")));
    let layout = layout(TABLES, name).or(layout(EMPTY_TABLES, name)).ok_or_else(missing)?;
    let mut rows = match name {
        "columns" | "pg_attribute" => columns(names, narrowings).await?,
        "tables" | "pg_class" | "pg_tables" | "pg_stat_user_tables" => tables(names),
        "schemata" | "pg_namespace" => {
            SCHEMAS.map(|(name, oid)| json!({ "oid": oid, "nspname": name, "schema_name": name })).into()
        }
        "pg_database" => vec![json!({})],
        "pg_roles" | "pg_user" => vec![json!({ "rolname": user, "usename": user })],
        "pg_settings" => POSTGRES_SETTINGS.map(|(name, setting)| json!({ "name": name, "setting": setting })).into(),
        "pg_type" => SqlType::ALL
            .map(SqlType::in_postgres)
            .map(|it| json!({ "oid": it.oid, "typname": it.short_name, "typlen": it.bytes, "typarray": it.array_oid }))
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
            "relid": oid(schema, name), "schemaname": schema, "tablename": name,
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
