//! Sends a result as rows of text.

use base::ErrorCode;
use datafusion::arrow::array::{Array, ArrayRef, RecordBatch};
use datafusion::arrow::compute::cast;
use datafusion::arrow::datatypes::{DataType, FieldRef};
use datafusion::arrow::json::writer::{EncoderOptions, make_encoder};
use datafusion::arrow::util::display::{ArrayFormatter, FormatOptions};
use datafusion::error::Result;
use itertools::Itertools;
use query_protocol::limits::QUERY_ROW_BYTES_MAX;
use query_protocol::{Error, Output, SqlType, Summary};

use crate::error::external;
use crate::node;

const MESSAGE_BYTES: usize = 48 << 10;
/// Rows that are turned into text at once.
const SLICE_ROWS: usize = 256;

pub fn sql_type(data_type: &DataType) -> SqlType {
    match data_type {
        DataType::Boolean => SqlType::Boolean,
        DataType::Date32 => SqlType::Date,
        DataType::Timestamp(..) => SqlType::Timestamp,
        _ if data_type.is_integer() => SqlType::Bigint,
        _ if data_type.is_floating() => SqlType::Double,
        _ if data_type.is_numeric() => SqlType::Numeric,
        _ if data_type.is_nested() => SqlType::Json,
        _ => SqlType::Text,
    }
}

/// As `describe` shows it.
pub fn type_name(data_type: &DataType) -> String {
    match data_type {
        DataType::List(item) => format!("{}[]", type_name(item.data_type())),
        DataType::Struct(fields) => format!(
            "struct({})",
            fields.iter().map(|it| format!("{} {}", it.name(), type_name(it.data_type()))).join(", ")
        ),
        DataType::Decimal128(digits, scale) => format!("numeric({digits}, {scale})"),
        other => sql_type(other).name().to_owned(),
    }
}

#[derive(Default)]
pub struct Results {
    /// Until they are sent.
    columns: Option<Output>,
    rows: Vec<Vec<Option<String>>>,
    bytes: usize,
    rows_max: Option<u64>,
    summary: Summary,
}

impl Results {
    pub fn begin(
        columns: Vec<(String, SqlType)>,
        parameters: Vec<SqlType>,
        lists: Vec<usize>,
        rows_max: Option<u64>,
    ) -> Results {
        node::emit(&Output::Planned);
        Results { columns: Some(Output::Columns { columns, parameters, lists }), rows_max, ..Results::default() }
    }

    pub fn is_unsent(&self) -> bool {
        self.columns.is_some()
    }

    pub fn add_batch(&mut self, batch: &RecordBatch) -> Result<()> {
        for start in (0..batch.num_rows()).step_by(SLICE_ROWS) {
            let slice = batch.slice(start, SLICE_ROWS.min(batch.num_rows() - start));
            let mut columns: Vec<_> = slice
                .schema()
                .fields()
                .iter()
                .zip(slice.columns())
                .map(|(field, array)| texts(field, array))
                .try_collect()?;
            for row in 0..slice.num_rows() {
                self.add_row(columns.iter_mut().map(|column| column[row].take()).collect())?;
            }
        }
        Ok(())
    }

    pub fn add_row(&mut self, row: Vec<Option<String>>) -> Result<()> {
        if self.rows_max == Some(self.summary.rows) {
            self.summary.is_truncated = true;
            return Ok(());
        }
        let bytes = 3 + row.iter().map(|text| 5 + text.as_ref().map_or(0, String::len)).sum::<usize>();
        // In JSON, a byte takes up to six.
        if 6 * bytes > QUERY_ROW_BYTES_MAX && serde_json::to_vec(&row).map_err(external)?.len() > QUERY_ROW_BYTES_MAX {
            let message = format!("a row of the result is larger than its limit of {} MiB", QUERY_ROW_BYTES_MAX >> 20);
            return Err(external(
                Error::new(ErrorCode::TooLarge, message).hint("select less of it, as with left(_value, 1000)"),
            ));
        }
        self.rows.push(row);
        self.bytes += bytes;
        self.summary.rows += 1;
        if self.bytes >= MESSAGE_BYTES {
            self.flush();
        }
        Ok(())
    }

    fn flush(&mut self) {
        self.columns.take().inspect(node::emit);
        if std::mem::take(&mut self.bytes) > 0 {
            node::emit(&Output::Rows(std::mem::take(&mut self.rows)));
        }
    }

    pub fn finish(mut self) -> Summary {
        self.flush();
        self.summary
    }
}

pub fn texts(field: &FieldRef, array: &ArrayRef) -> Result<Vec<Option<String>>> {
    let nulls = array.logical_nulls();
    let rows = (0..array.len()).map(|row| nulls.as_ref().is_none_or(|nulls| nulls.is_valid(row)).then_some(row));
    if array.data_type().is_nested() {
        let options = EncoderOptions::default().with_explicit_nulls(true);
        let mut encoder = make_encoder(field, array, &options)?;
        let mut json = |row| {
            let mut bytes = Vec::new();
            encoder.encode(row, &mut bytes);
            String::from_utf8_lossy(&bytes).into_owned()
        };
        return Ok(rows.map(|row| row.map(&mut json)).collect());
    }
    let array = match array.data_type() {
        DataType::Timestamp(unit, _) => cast(array, &DataType::Timestamp(*unit, Some("+00:00".into())))?,
        _ => array.clone(),
    };
    let options = FormatOptions::new();
    let formatter = ArrayFormatter::try_new(&array, &options)?;
    let text = |row| {
        formatter
            .value(row)
            .try_to_string()
            .map(|text| if array.data_type().is_floating() { text.replace("inf", "Infinity") } else { text })
    };
    Ok(rows.map(|row| row.map(text).transpose()).try_collect()?)
}
