//! Writes and reads the Parquet file of a part, one row group at a time.

use std::fs::File;
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;

use bytes::{Buf, Bytes};
use datafusion::arrow::array::{
    Array, ArrayRef, AsArray, ListArray, RecordBatch, RecordBatchOptions, StructArray, new_null_array,
};
use datafusion::arrow::compute::cast;
use datafusion::arrow::datatypes::{DataType, Int64Type};
use datafusion::error::Result;
use datafusion::parquet::arrow::arrow_reader::{
    ArrowReaderMetadata, ArrowReaderOptions, ParquetRecordBatchReader, ParquetRecordBatchReaderBuilder,
};
use datafusion::parquet::arrow::{ArrowWriter, ProjectionMask};
use datafusion::parquet::basic::{Compression, Encoding, ZstdLevel};
use datafusion::parquet::errors::{ParquetError, Result as ParquetResult};
use datafusion::parquet::file::metadata::ColumnChunkMetaData;
use datafusion::parquet::file::properties::{EnabledStatistics, WriterProperties};
use datafusion::parquet::file::reader::{ChunkReader, Length};
use itertools::Itertools;
use schemas::FieldType;

use super::{OpenPart, RowGroup};
use crate::error::corrupt;
use crate::records::{BATCH_ROWS, Column, LogReader, Rows, batch_rows, schema_of};

const FILE: &str = "records.parquet";
const GROUP_ROWS: usize = 16 * BATCH_ROWS;
pub const GROUP_BYTES: usize = 32 << 20;

/// Fields are read often, and get the faster codec. Whole values are most of the size, and get the better one.
pub fn writer_properties() -> WriterProperties {
    let mut properties = WriterProperties::builder()
        .set_compression(Compression::SNAPPY)
        .set_statistics_enabled(EnabledStatistics::Chunk)
        .set_dictionary_page_size_limit(256 << 10)
        .set_column_compression("_value".into(), Compression::ZSTD(ZstdLevel::default()));
    for rising in ["_offset", "_timestamp"] {
        properties = properties
            .set_column_dictionary_enabled(rising.into(), false)
            .set_column_encoding(rising.into(), Encoding::DELTA_BINARY_PACKED);
    }
    properties.build()
}

pub(super) async fn write(directory: &Path, log: &mut LogReader<'_>, mut rows: Rows<'_>) -> Result<Vec<RowGroup>> {
    // Other parts may have fields even if this one has none.
    rows.parses = true;
    let file = File::create_new(directory.join(FILE))?;
    let mut writer = ArrowWriter::try_new(&file, rows.finish()?.schema(), Some(writer_properties()))?;
    let mut groups = Vec::new();
    while !log.is_done() {
        let start = log.position();
        let (mut earliest, mut latest) = (i64::MAX, i64::MIN);
        let mut bytes = 0;
        while !log.is_done() && writer.in_progress_rows() < GROUP_ROWS && bytes < GROUP_BYTES {
            log.visit(|record| {
                (earliest, latest) = (earliest.min(record.timestamp), latest.max(record.timestamp));
                rows.push(record)
            })
            .await?;
            bytes += rows.bytes;
            writer.write(&rows.finish()?)?;
        }
        let problems = std::mem::take(&mut rows.problems);
        groups.push(RowGroup {
            offsets: start..log.position(),
            times: earliest..=latest,
            rows: writer.in_progress_rows(),
            problems,
            checksums: Vec::new(),
        });
        writer.flush()?;
    }
    groups.retain(|group| group.rows > 0);
    for (group, written) in groups.iter_mut().zip_eq(writer.close()?.row_groups()) {
        group.checksums = written
            .columns()
            .iter()
            .map(|chunk| read_chunk(&file, chunk).map(|(_, bytes)| crc32c::crc32c(&bytes)))
            .try_collect()?;
    }
    Ok(groups)
}

fn read_chunk(file: &File, chunk: &ColumnChunkMetaData) -> Result<(u64, Bytes)> {
    let (start, length) = chunk.byte_range();
    Ok((start, file.get_bytes(start, length.min(file.len()) as usize)?))
}

impl OpenPart {
    /// The index of each column in the file, or `None` for one that is all null. Fails if the log would give other values.
    fn places(&self, columns: &[Column]) -> Option<Vec<Option<usize>>> {
        let place = |wanted: &Column| {
            let serves = |stored: &Column| match (stored, wanted) {
                (Column::Field(name, from), Column::Field(wanted, to)) => name == wanted && widens(from, to),
                _ => stored == wanted,
            };
            let at = self.manifest.columns.iter().position(serves);
            (at.is_some() || self.manifest.survey.lacks(wanted.field_name()?)).then_some(at)
        };
        columns.iter().map(place).collect()
    }

    pub fn has_columns(&self, columns: &[Column]) -> bool {
        self.places(columns).is_some()
    }

    /// Fails before the first row if the file is gone or damaged.
    pub fn read_group(
        &self,
        index: usize,
        columns: &[Column],
        offsets: Range<i64>,
    ) -> Result<impl Iterator<Item = Result<RecordBatch>> + use<>> {
        let group = &self.manifest.groups[index];
        let places = self.places(columns).ok_or_else(|| corrupt("a column is missing"))?;
        let offset_place =
            self.manifest.columns.iter().position(|it| *it == Column::Offset && offsets != group.offsets);
        let roots = places.iter().flatten().copied().chain(offset_place).sorted().dedup().collect_vec();
        let schema = schema_of(columns);
        Ok(self.read_roots(index, &roots, batch_rows(columns))?.map(move |batch| {
            let mut batch = batch?;
            let position = |place| roots.partition_point(|root| *root < place);
            if let Some(place) = offset_place {
                let stored = batch.column(position(place)).as_primitive::<Int64Type>().values();
                let [start, end] =
                    [offsets.start, offsets.end].map(|bound| stored.partition_point(|offset| *offset < bound));
                batch = batch.slice(start, end - start);
            }
            let arrays = places.iter().zip(schema.fields()).map(|(place, field)| {
                widen(place.map(|it| batch.column(position(it))), field.data_type(), batch.num_rows())
            });
            Ok(RecordBatch::try_new_with_options(
                schema.clone(),
                arrays.try_collect()?,
                &RecordBatchOptions::new().with_row_count(Some(batch.num_rows())),
            )?)
        }))
    }

    fn read_roots(&self, index: usize, roots: &[usize], batch_rows: usize) -> Result<ParquetRecordBatchReader> {
        let file = File::open(self.directory().join(FILE))?;
        let footer = self.footer.get_or_init(|| ArrowReaderMetadata::load(&file, ArrowReaderOptions::new()).ok());
        let footer = footer
            .clone()
            .filter(|it| {
                it.metadata()
                    .row_groups()
                    .get(index)
                    .is_some_and(|it| it.num_rows() == self.manifest.groups[index].rows as i64)
            })
            .ok_or_else(|| corrupt("the footer is damaged"))?;
        let mask = ProjectionMask::roots(footer.parquet_schema(), roots.iter().copied());
        let mut chunks = Vec::new();
        for (leaf, chunk) in footer
            .metadata()
            .row_group(index)
            .columns()
            .iter()
            .enumerate()
            .filter(|(leaf, _)| mask.leaf_included(*leaf))
        {
            let (start, bytes) = read_chunk(&file, chunk)?;
            if self.manifest.groups[index].checksums.get(leaf) != Some(&crc32c::crc32c(&bytes)) {
                return Err(corrupt("a checksum is wrong"));
            }
            chunks.push((start, bytes));
        }
        let reader = ParquetRecordBatchReaderBuilder::new_with_metadata(Verified(chunks), footer);
        Ok(reader.with_projection(mask).with_row_groups(vec![index]).with_batch_size(batch_rows).build()?)
    }
}

/// Column chunks in the order of the file, each with its position.
struct Verified(Vec<(u64, Bytes)>);

impl Verified {
    fn from(&self, position: u64, least_bytes: usize) -> ParquetResult<Bytes> {
        let rest = self
            .0
            .iter()
            .rfind(|(start, _)| *start <= position)
            .and_then(|(start, bytes)| Some(bytes.slice_ref(bytes.get((position - start) as usize..)?)));
        rest.filter(|rest| rest.len() >= least_bytes)
            .ok_or_else(|| ParquetError::EOF("a page is outside of its chunk".into()))
    }
}

impl Length for Verified {
    fn len(&self) -> u64 {
        self.0.last().map_or(0, |(start, bytes)| start + bytes.len() as u64)
    }
}

impl ChunkReader for Verified {
    type T = bytes::buf::Reader<Bytes>;

    fn get_read(&self, start: u64) -> ParquetResult<Self::T> {
        Ok(self.from(start, 0)?.reader())
    }

    fn get_bytes(&self, start: u64, length: usize) -> ParquetResult<Bytes> {
        Ok(self.from(start, length)?.slice(..length))
    }
}

/// Whether converting gives the same values as parsing the records again.
fn widens(from: &FieldType, to: &FieldType) -> bool {
    match (from, to) {
        (FieldType::Unknown, _) | (FieldType::Integer, FieldType::Double | FieldType::Decimal { scale: 0..=18 }) => {
            true
        }
        (FieldType::List(from), FieldType::List(to)) => widens(from, to),
        (FieldType::Record(from), FieldType::Record(to)) => {
            from.iter().all(|(name, from)| to.iter().any(|(known, to)| known == name && widens(from, to)))
        }
        _ => from == to,
    }
}

fn widen(array: Option<&ArrayRef>, to: &DataType, rows: usize) -> Result<ArrayRef> {
    let Some(array) = array.filter(|array| array.null_count() < rows) else { return Ok(new_null_array(to, rows)) };
    Ok(match to {
        _ if array.data_type() == to => array.clone(),
        DataType::Struct(fields) => {
            let arrays = fields
                .iter()
                .map(|field| widen(array.as_struct().column_by_name(field.name()), field.data_type(), rows));
            Arc::new(StructArray::try_new(fields.clone(), arrays.try_collect()?, array.nulls().cloned())?)
        }
        DataType::List(item) => {
            let (_, offsets, items, nulls) = array.as_list::<i32>().clone().into_parts();
            Arc::new(ListArray::try_new(
                item.clone(),
                offsets,
                widen(Some(&items), item.data_type(), items.len())?,
                nulls,
            )?)
        }
        _ => cast(array, to)?,
    })
}
