//! The columns of a topic's table, and batches of its rows.

use std::mem::take;
use std::sync::Arc;

use datafusion::arrow::array::{
    ArrayRef, Float64Array, Int64Array, RecordBatch, RecordBatchOptions, StringViewBuilder, TimestampMillisecondArray,
};
use datafusion::arrow::compute::cast;
use datafusion::arrow::datatypes::{DataType, Field, Schema, SchemaRef, TimeUnit};
use datafusion::error::Result;
use itertools::Itertools;
use schemas::FieldType;
use serde::{Deserialize, Serialize};
use serde_json::json;
use stream::record::RecordRef;

use super::decoder::Decoded;
use super::fields::MisfitKind;
use super::layout::Layout;
use super::{Decoder, Fields, Marked, Problems, arrow_type, as_text, connect};

pub const BATCH_ROWS: usize = 8_192;
const BATCH_CELLS: usize = 1 << 19;
const BATCH_BYTES: usize = 4 << 20;
const OWN_NAMES: [&str; 7] = ["_partition", "_offset", "_timestamp", "_key", "_value", "_headers", "_score"];

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Column {
    Partition,
    Offset,
    Timestamp,
    Key,
    Value,
    Headers,
    Score,
    Field(String, FieldType),
}

impl Column {
    pub fn all(fields: Vec<(String, FieldType)>) -> Vec<Column> {
        let fields = fields.into_iter().map(|(name, it)| Column::Field(name, it));
        [Column::Partition, Column::Offset, Column::Timestamp, Column::Key]
            .into_iter()
            .chain(fields)
            .chain([Column::Value, Column::Headers])
            .collect()
    }

    pub fn field_name(&self) -> Option<&str> {
        if let Column::Field(name, _) = self { Some(name) } else { None }
    }

    pub fn arrow_field(&self) -> Field {
        let [partition, offset, timestamp, key, value, headers, score] = OWN_NAMES;
        match self {
            Column::Partition => Field::new(partition, DataType::Int64, false),
            Column::Offset => Field::new(offset, DataType::Int64, false),
            Column::Timestamp => {
                Field::new(timestamp, DataType::Timestamp(TimeUnit::Millisecond, Some("UTC".into())), false)
            }
            Column::Key => Field::new(key, DataType::Utf8View, true),
            Column::Value => Field::new(value, DataType::Utf8View, true),
            Column::Headers => Field::new(headers, DataType::Utf8View, true),
            Column::Score => Field::new(score, DataType::Float64, false),
            Column::Field(name, field_type) => {
                let stem = name.trim_end_matches('_');
                let name = if stem.is_empty() || OWN_NAMES.contains(&stem) { format!("{name}_") } else { name.clone() };
                let data_type = match arrow_type(field_type) {
                    DataType::Utf8 => DataType::Utf8View,
                    other => other,
                };
                Marked::apply(Field::new(name, data_type, true), field_type)
            }
        }
    }
}

pub fn schema_of(columns: &[Column]) -> SchemaRef {
    Arc::new(Schema::new(columns.iter().map(Column::arrow_field).collect_vec()))
}

/// A null takes memory too, so a wide table has smaller batches.
pub fn batch_rows(columns: &[Column]) -> usize {
    let width: usize = columns.iter().map(|it| if let Column::Field(_, it) = it { it.count() } else { 1 }).sum();
    (BATCH_CELLS / width.max(1)).clamp(1, BATCH_ROWS)
}

/// Collects records of one partition.
pub struct Rows<'a> {
    columns: &'a [Column],
    schema: SchemaRef,
    rows_max: usize,
    layout: Layout,
    partition: u32,
    pub decoder: Decoder,
    pub problems: Problems,
    /// Whether values are parsed, and their problems noted.
    pub parses: bool,
    /// Whether a column could be a field of Kafka Connect's payload.
    unwraps: bool,
    pub scores: Vec<f64>,
    /// Of the records in this batch.
    pub bytes: usize,
    offsets: Vec<i64>,
    timestamps: Vec<i64>,
    keys: Option<StringViewBuilder>,
    values: Option<StringViewBuilder>,
    headers: Option<StringViewBuilder>,
    fields: Fields,
}

impl<'a> Rows<'a> {
    pub fn new(columns: &'a [Column], partition: u32, decoder: Decoder) -> Self {
        let texts = |column| columns.contains(&column).then(StringViewBuilder::new);
        let fields = columns
            .iter()
            .filter_map(|it| if let Column::Field(name, it) = it { Some((name.clone(), it.clone())) } else { None })
            .collect_vec();
        Rows {
            columns,
            schema: schema_of(columns),
            rows_max: batch_rows(columns),
            layout: Layout::default(),
            partition,
            decoder,
            problems: Problems::default(),
            parses: !fields.is_empty(),
            unwraps: fields.iter().any(|(name, _)| !connect::OWN_FIELDS.contains(&name.as_str())),
            scores: Vec::new(),
            bytes: 0,
            offsets: Vec::new(),
            timestamps: Vec::new(),
            keys: texts(Column::Key),
            values: texts(Column::Value),
            headers: texts(Column::Headers),
            fields: Fields::new(&fields),
        }
    }

    pub fn has_room(&self) -> bool {
        self.offsets.len() < self.rows_max && self.bytes < BATCH_BYTES
    }

    /// Returns whether there is room for more.
    pub fn push(&mut self, record: &RecordRef<'_>) -> Result<bool> {
        self.bytes += record.key.map_or(0, <[u8]>::len) + record.value.map_or(0, <[u8]>::len);
        if let Some(keys) = &mut self.keys {
            keys.append_option(self.decoder.key(record));
        }
        if let Some(column) = &mut self.headers {
            let headers = record.headers().map_err(crate::error::corrupt)?;
            let members =
                headers.iter().map(|(name, value)| format!("{}:{}", json!(name), json!(value.map(as_text)))).join(",");
            self.bytes += members.len();
            column.append_option((!headers.is_empty()).then(|| format!("{{{members}}}")));
        }
        if self.parses || self.values.is_some() {
            let value = self.decoder.value(record);
            if let Some(values) = &mut self.values {
                values.append_option(value.as_ref().map(Decoded::text));
            }
            if let Some(value) = &value
                && self.parses
            {
                self.parse(value, record.offset);
            }
        }
        self.offsets.push(record.offset);
        self.timestamps.push(record.timestamp);
        Ok(self.has_room())
    }

    /// For a row of which no column needs the record.
    pub fn push_offset(&mut self, offset: i64) {
        self.offsets.push(offset);
    }

    fn parse(&mut self, value: &Decoded<'_>, offset: i64) {
        let unwrapped =
            if let (Decoded::Plain(json), true) = (value, self.unwraps) { connect::unwrapped(json) } else { None };
        if let (Decoded::Plain(json), None) = (value, &unwrapped)
            && self.layout.read(&mut self.fields, self.offsets.len(), json)
        {
            return;
        }
        let place = (self.partition, offset);
        let has_quoted_numbers = unwrapped.is_some() || matches!(value, Decoded::Registered { is_json: false, .. });
        let json = unwrapped.as_deref().map(str::as_bytes).or(value.fields());
        let Some(misfits) = json.and_then(|json| self.fields.set_row(self.offsets.len(), json, has_quoted_numbers))
        else {
            let reason = match value {
                Decoded::Failed(_, Some(id)) => format!("does not fit schema {id}"),
                Decoded::Failed(_, None) => "names no schema that you may read".to_owned(),
                _ => "is no JSON object".to_owned(),
            };
            return self.problems.note(format!("the value {reason}, so its fields are null"), None, place);
        };
        if let Decoded::Registered { resolved: Some(schemas::Resolved { lacks_field: true, .. }), .. } = value {
            let words = "a field of the latest schema is missing and has neither an alias nor a default, so it is null";
            self.problems.note(words.to_owned(), None, place);
        }
        for misfit in misfits {
            let (what, may_fit_later) = match misfit.kind {
                MisfitKind::OtherType => ("does not have its column's type, and is null", false),
                MisfitKind::WiderNumber => ("does not have its column's type, and is null", true),
                MisfitKind::ReadAsText { was_unknown } => {
                    ("does not have its column's type, and was read as text", was_unknown)
                }
                MisfitKind::NotFinite => ("is NaN or infinite, which JSON does not have, and is null", false),
                MisfitKind::MoreFields => ("has fields that its column lacks; only _value has them", true),
            };
            self.problems.outgrows_sample |= may_fit_later;
            let words = format!("`{}` {what}", misfit.path.join("."));
            self.problems.note(words, Some(&misfit.path[0]), place);
        }
    }

    /// Begins the next batch.
    pub fn finish(&mut self) -> Result<RecordBatch> {
        let count = self.offsets.len();
        let mut fields = self.fields.finish(count)?.into_iter();
        let texts = |builder: &mut Option<StringViewBuilder>| Arc::new(builder.get_or_insert_default().finish());
        let mut arrays = Vec::<ArrayRef>::new();
        for (column, field) in self.columns.iter().zip(self.schema.fields()) {
            arrays.push(match column {
                Column::Partition => Arc::new(Int64Array::from_value(self.partition.into(), count)),
                Column::Offset => Arc::new(Int64Array::from(take(&mut self.offsets))),
                Column::Timestamp => {
                    Arc::new(TimestampMillisecondArray::from(take(&mut self.timestamps)).with_timezone("UTC"))
                }
                Column::Key => texts(&mut self.keys),
                Column::Value => texts(&mut self.values),
                Column::Headers => texts(&mut self.headers),
                Column::Score => Arc::new(Float64Array::from(take(&mut self.scores))),
                Column::Field(..) => cast(&fields.next().expect("each has a builder"), field.data_type())?,
            });
        }
        self.offsets.clear();
        self.timestamps.clear();
        self.scores.clear();
        self.bytes = 0;
        Ok(RecordBatch::try_new_with_options(
            self.schema.clone(),
            arrays,
            &RecordBatchOptions::new().with_row_count(Some(count)),
        )?)
    }
}
