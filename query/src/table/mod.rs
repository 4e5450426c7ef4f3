//! A topic as a table. All uses of it in one query see the same offsets.

mod bounds;
mod sample;
mod scan;
mod tasks;

use std::ops::Range;
use std::sync::Arc;

use async_trait::async_trait;
use datafusion::arrow::datatypes::SchemaRef;
use datafusion::catalog::{Session, TableProvider};
use datafusion::datasource::source::DataSourceExec;
use datafusion::error::Result;
use datafusion::logical_expr::{Expr, TableProviderFilterPushDown, TableType};
use datafusion::physical_plan::ExecutionPlan;
use query_protocol::limits::QUERY_FIELDS_MAX;
use query_protocol::parts::{Kind, cover};
use query_protocol::{Answer, Partition, Question, Topic};

use self::bounds::Bounds;
pub use self::sample::Effort;
use self::scan::Scan;
use crate::parts::OpenPart;
use crate::records::{Column, load_registry, schema_of};
use crate::search::Search;
use crate::{node, report};

pub async fn ask_for_topic(name: String, partition: Option<u32>) -> Result<Topic> {
    let asked = node::ask(Question::Topic { name, partition });
    load_registry().await?;
    let (Answer::Topic(topic), _) = asked.await? else { return node::wrong_answer() };
    Ok(topic)
}

/// Offsets of a partition, with the part that has them.
pub struct OpenPiece<'a> {
    pub partition: &'a Partition,
    pub offsets: Range<i64>,
    pub part: Option<Arc<OpenPart>>,
}

impl OpenPiece<'_> {
    pub fn length(&self) -> u64 {
        length(&self.offsets)
    }
}

fn length(offsets: &Range<i64>) -> u64 {
    offsets.end.abs_diff(offsets.start)
}

pub fn open_pieces<'a>(topic: &Topic, partition: &'a Partition, kind: Kind) -> impl Iterator<Item = OpenPiece<'a>> {
    cover(&partition.extent, &partition.parts, kind).into_iter().map(move |piece| {
        let part = piece.part.and_then(|part| OpenPart::open(topic, partition.group, &part)).map(Arc::new);
        OpenPiece { partition, offsets: piece.offsets, part }
    })
}

#[derive(Clone, Debug)]
pub struct TopicTable {
    topic: Arc<Topic>,
    columns: Vec<Column>,
    schema: SchemaRef,
    search: Option<Arc<Search>>,
}

impl TopicTable {
    pub async fn open(name: String, effort: Effort) -> Result<TopicTable> {
        let topic = ask_for_topic(name, None).await?;
        let survey = sample::survey(&topic, effort).await?;
        if survey.is_overfull() {
            report::warn(format!(
                "{}: some fields are no columns, because there are more than {QUERY_FIELDS_MAX} or their names are very long",
                topic.name
            ));
        }
        let columns = Column::all(survey.fields(topic.value_schema));
        Ok(TopicTable { topic: Arc::new(topic), schema: schema_of(&columns), columns, search: None })
    }

    /// Only the records that match, with their score.
    pub fn searched(&self, search: Search) -> TopicTable {
        let columns = [&[Column::Score][..], &self.columns].concat();
        TopicTable { topic: self.topic.clone(), schema: schema_of(&columns), columns, search: Some(Arc::new(search)) }
    }
}

#[async_trait]
impl TableProvider for TopicTable {
    fn schema(&self) -> SchemaRef {
        self.schema.clone()
    }

    fn table_type(&self) -> TableType {
        TableType::Base
    }

    fn supports_filters_pushdown(&self, filters: &[&Expr]) -> Result<Vec<TableProviderFilterPushDown>> {
        Ok(vec![TableProviderFilterPushDown::Inexact; filters.len()])
    }

    async fn scan(
        &self,
        session: &dyn Session,
        projection: Option<&[usize]>,
        filters: &[Expr],
        limit: Option<usize>,
    ) -> Result<Arc<dyn ExecutionPlan>> {
        let columns = projection
            .map_or_else(|| self.columns.clone(), |all| all.iter().map(|at| self.columns[*at].clone()).collect());
        let tasks = match &self.search {
            Some(search) => tasks::for_hits(search.rank(&self.topic, u64::MAX).await?),
            None => tasks::for_ranges(&self.topic, &columns, &Bounds::of(filters)).await?,
        };
        let threads = if limit.is_some() { 1 } else { session.config().target_partitions() };
        Ok(DataSourceExec::from_data_source(Scan::new(self.topic.clone(), columns, tasks, threads)))
    }
}
