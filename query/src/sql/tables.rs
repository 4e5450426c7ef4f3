//! Opens the tables of a query, and registers them with its session.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use datafusion::arrow::array::RecordBatch;
use datafusion::arrow::datatypes::{DataType, Field, Schema};
use datafusion::catalog::{MemTable, TableProvider};
use datafusion::common::TableReference;
use datafusion::error::Result;
use datafusion::prelude::SessionContext;
use query_protocol::{Answer, Question};
use schemas::FieldType;
use serde_json::Value;

use super::catalog;
use super::relations::{Relation, TableNames, Target};
use crate::error::at;
use crate::records::{Fields, arrow_type};
use crate::table::{Effort, TopicTable};
use crate::{node, report};

/// Offsets decide within a partition, and times between partitions. Only the keys are kept in memory, at the price of two scans.
const LATEST: &str = "
    with ends as (
        select _partition as p, _key as k, max(_offset) as o, last_value(_timestamp order by _offset) as t
        from \"all records\" where _key is not null group by 1, 2
    ), winners as (
        select last_value(p order by t, p) as p, last_value(o order by t, p) as o from ends group by k
    )
    select r.* from winners right semi join \"all records\" r on winners.p = r._partition and winners.o = r._offset
    where r._value is not null";

pub type Table = Arc<dyn TableProvider>;

pub struct Tables {
    session: SessionContext,
    user: String,
    effort: Effort,
    topics: BTreeMap<String, TopicTable>,
    pub names: TableNames,
    /// Of all registered tables, with the nested fields.
    pub column_names: BTreeSet<String>,
    pub has_nested_fields: bool,
}

impl Tables {
    pub async fn new(session: SessionContext, user: &str, effort: Effort) -> Result<Tables> {
        let (Answer::Tables { topics, system }, _) = node::ask(Question::Tables).await? else {
            return node::wrong_answer();
        };
        Ok(Tables {
            session,
            user: user.to_owned(),
            effort,
            topics: BTreeMap::new(),
            names: TableNames { topics, system },
            column_names: BTreeSet::new(),
            has_nested_fields: false,
        })
    }

    pub async fn register(&mut self, relations: Vec<Relation>) -> Result<()> {
        for Relation { name, target, span } in relations {
            let table = self.open(target).await.map_err(|error| at(span, error))?;
            self.note_names(&DataType::Struct(table.schema().fields().clone()));
            self.put(&name, table)?;
        }
        Ok(())
    }

    fn put(&self, name: &str, table: Table) -> Result<()> {
        self.session.deregister_table(TableReference::bare(name))?;
        self.session.register_table(TableReference::bare(name), table).map(drop)
    }

    async fn open(&mut self, target: Target) -> Result<Table> {
        Ok(match target {
            Target::Topic(name) => Arc::new(self.topic(name).await?),
            Target::Search(name, search) => Arc::new(self.topic(name).await?.searched(search)),
            Target::Latest(name) => {
                let all = self.topic(name).await?;
                self.put("all records", Arc::new(all))?;
                self.session.sql(LATEST).await?.into_view()
            }
            Target::System(name) => system_table(&name, false).await?,
            Target::Catalog(name, narrowings) => catalog::table(&name, &self.names, &self.user, &narrowings).await?,
        })
    }

    async fn topic(&mut self, name: String) -> Result<TopicTable> {
        if !self.topics.contains_key(&name) {
            self.topics.insert(name.clone(), TopicTable::open(name.clone(), self.effort).await?);
        }
        Ok(self.topics[&name].clone())
    }

    fn note_names(&mut self, data_type: &DataType) {
        match data_type {
            DataType::List(item) => self.note_names(item.data_type()),
            DataType::Struct(fields) => {
                for field in fields {
                    self.column_names.insert(field.name().clone());
                    self.has_nested_fields |= field.data_type().is_nested();
                    self.note_names(field.data_type());
                }
            }
            _ => {}
        }
    }
}

pub async fn system_table(name: &str, is_schema_only: bool) -> Result<Table> {
    let mut rows = Vec::new();
    let mut after = None;
    loop {
        let (Answer::Objects(page), _) =
            node::ask(Question::Objects { table: name.to_owned(), after, is_schema_only }).await?
        else {
            return node::wrong_answer();
        };
        page.warnings.iter().for_each(|reason| report::warn(format!("system.{name} may lack rows: {reason}")));
        rows.extend(page.rows);
        after = page.next;
        if after.is_none() {
            let FieldType::Record(mut fields) = FieldType::of_json_schema(&page.schema) else {
                return node::wrong_answer();
            };
            fields.sort_by_key(|(name, _)| name != "name" && name != "key");
            return memory_table(&fields, &rows);
        }
    }
}

pub fn memory_table(fields: &[(String, FieldType)], rows: &[Value]) -> Result<Table> {
    let mut columns = Fields::new(fields);
    for (at, row) in rows.iter().enumerate() {
        for misfit in columns.set_row(at, row.to_string().as_bytes(), false).unwrap_or_default() {
            report::warn(format!("a value of `{}` does not have its column's type", misfit.path.join(".")));
        }
    }
    let schema = Arc::new(Schema::new(
        fields.iter().map(|(name, it)| Field::new(name, arrow_type(it), true)).collect::<Vec<_>>(),
    ));
    let batch = RecordBatch::try_new(schema.clone(), columns.finish(rows.len())?)?;
    Ok(Arc::new(MemTable::try_new(schema, vec![vec![batch]])?))
}
