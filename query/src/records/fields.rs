//! Parses JSON objects straight into columns, and skips the fields that nobody wants.
//!
//! Arrow's own reader fails a whole batch for one bad record, and its builders cannot take back half of a row.

use std::sync::Arc;

use datafusion::arrow::array::timezone::Tz;
use datafusion::arrow::array::{
    ArrayRef, BooleanArray, Decimal128Array, Float64Array, Int64Array, ListArray, StringArray, StructArray,
};
use datafusion::arrow::buffer::{NullBuffer, OffsetBuffer};
use datafusion::arrow::compute::cast;
use datafusion::arrow::compute::kernels::cast_utils::{Parser, string_to_datetime};
use datafusion::arrow::datatypes::{DataType, Date32Type, Field, TimeUnit};
use datafusion::error::Result;
use jiter::{Jiter, JiterError, Peek};
use schemas::FieldType;

use super::layout::Simple;
use super::shape::{DECIMAL_END, EXACT_DOUBLE_MAX};
use super::survey::{is_not_finite, lenient};

pub fn arrow_type(field_type: &FieldType) -> DataType {
    match field_type {
        FieldType::Boolean => DataType::Boolean,
        FieldType::Integer => DataType::Int64,
        FieldType::Double => DataType::Float64,
        FieldType::Decimal { scale } => DataType::Decimal128(38, *scale),
        FieldType::Text | FieldType::Number | FieldType::Json | FieldType::Unknown => DataType::Utf8,
        FieldType::Date => DataType::Date32,
        FieldType::Timestamp => DataType::Timestamp(TimeUnit::Microsecond, Some("UTC".into())),
        FieldType::List(item) => DataType::new_list(arrow_type(item), true),
        FieldType::Record(fields) => DataType::Struct(
            fields.iter().map(|(name, it)| Marked::apply(Field::new(name, arrow_type(it), true), it)).collect(),
        ),
    }
}

/// The columns of text that queries treat in their own way.
#[derive(Clone, Copy)]
pub enum Marked {
    Number,
    /// Only null was seen in it.
    Unknown,
}

impl Marked {
    fn key(self) -> &'static str {
        match self {
            Marked::Number => "muster.number",
            Marked::Unknown => "muster.unknown",
        }
    }

    pub(super) fn apply(field: Field, field_type: &FieldType) -> Field {
        let mark = match field_type {
            FieldType::Number => Marked::Number,
            FieldType::Unknown => Marked::Unknown,
            _ => return field,
        };
        field.with_metadata(
            [(mark.key().to_owned(), String::new())].into_iter().collect::<std::collections::HashMap<_, _>>(),
        )
    }

    pub fn is_on(self, field: &Field) -> bool {
        field.metadata().contains_key(self.key()) && matches!(field.data_type(), DataType::Utf8 | DataType::Utf8View)
    }
}

/// A value of another type than its column.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Misfit {
    pub path: Vec<String>,
    pub kind: MisfitKind,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum MisfitKind {
    OtherType,
    WiderNumber,
    ReadAsText { was_unknown: bool },
    MoreFields,
    NotFinite,
}

struct Source<'a> {
    json: Jiter<'a>,
    bytes: &'a [u8],
    /// Avro and Protobuf write some numbers as strings.
    has_quoted_numbers: bool,
    misfits: Vec<Misfit>,
}

impl Source<'_> {
    fn note(&mut self, path: &[String], kind: MisfitKind) {
        if !self.misfits.iter().any(|it| it.kind == kind && it.path == path) {
            self.misfits.push(Misfit { path: path.to_vec(), kind });
        }
    }
}

/// The builders for the fields of an object.
pub struct Fields(Vec<(String, Builder)>);

impl Fields {
    pub fn new(fields: &[(String, FieldType)]) -> Fields {
        Fields::below(&[], fields)
    }

    fn below(path: &[String], fields: &[(String, FieldType)]) -> Fields {
        Fields(
            fields
                .iter()
                .map(|(name, it)| (name.clone(), Builder::new([path, std::slice::from_ref(name)].concat(), it)))
                .collect(),
        )
    }

    /// Rows that are left out are null. So is this one if `json` is no object, and the result is then `None`.
    pub fn set_row(&mut self, row: usize, json: &[u8], has_quoted_numbers: bool) -> Option<Vec<Misfit>> {
        let mut source = Source { json: lenient(json), bytes: json, has_quoted_numbers, misfits: Vec::new() };
        if self.read(row, &mut source).is_ok() && source.json.finish().is_ok() {
            return Some(source.misfits);
        }
        self.resize(row);
        None
    }

    pub(super) fn position(&self, name: &str) -> Option<usize> {
        self.0.iter().position(|(known, _)| known == name)
    }

    /// Takes the value at the start of `json` for one field, and returns its length. `None` if it is wrong or does not fit.
    #[inline]
    pub(super) fn set_value(
        &mut self,
        at: usize,
        row: usize,
        json: &[u8],
        simple: Option<(Simple<'_>, usize)>,
    ) -> Option<usize> {
        let builder = &mut self.0[at].1;
        if builder.valid.len() != row {
            builder.resize(row);
        }
        match (&mut builder.values, simple) {
            (Values::Integers(values), Some((Simple::Integer(number), _)))
                if matches!(builder.field_type, FieldType::Integer) =>
            {
                values.push(number)
            }
            (Values::Texts { offsets, bytes }, Some((Simple::Text(text), _))) => {
                bytes.extend_from_slice(text);
                offsets.push(bytes.len() as i32);
            }
            _ => {
                let mut source =
                    Source { json: Jiter::new(json), bytes: json, has_quoted_numbers: false, misfits: Vec::new() };
                return (builder.set(row, &mut source).is_ok() && source.misfits.is_empty())
                    .then(|| source.json.current_index());
            }
        }
        builder.valid.push(true);
        simple.map(|(_, length)| length)
    }

    /// Returns whether it skipped a field.
    fn read(&mut self, row: usize, source: &mut Source<'_>) -> Result<bool, JiterError> {
        let mut has_skipped = false;
        let mut next = source.json.next_object_bytes()?;
        // Records tend to have their fields in the same order.
        let mut guess = 0;
        while let Some(name) = next {
            let unescaped = if name.contains(&b'\\') {
                serde_json::from_slice::<String>(&[b"\"", name, b"\""].concat()).ok()
            } else {
                None
            };
            let name = unescaped.as_ref().map_or(name, String::as_bytes);
            let is_named = |field: &(String, Builder)| field.0.as_bytes() == name;
            match if self.0.get(guess).is_some_and(is_named) { Some(guess) } else { self.0.iter().position(is_named) } {
                Some(at) => {
                    self.0[at].1.set(row, source)?;
                    guess = at + 1;
                }
                None => {
                    has_skipped = true;
                    source.json.next_skip()?;
                }
            }
            next = source.json.next_key_bytes()?;
        }
        Ok(has_skipped)
    }

    pub(super) fn resize(&mut self, rows: usize) {
        self.0.iter_mut().for_each(|(_, builder)| builder.resize(rows));
    }

    /// Leaves the builders empty.
    pub fn finish(&mut self, rows: usize) -> Result<Vec<ArrayRef>> {
        self.0.iter_mut().map(|(_, builder)| builder.finish(rows)).collect()
    }
}

struct Builder {
    path: Vec<String>,
    field_type: FieldType,
    valid: Vec<bool>,
    values: Values,
}

/// `offsets` begin with 0.
enum Values {
    Booleans(Vec<bool>),
    /// Also days and microseconds.
    Integers(Vec<i64>),
    Doubles(Vec<f64>),
    Decimals(Vec<i128>, i8),
    Texts {
        offsets: Vec<i32>,
        bytes: Vec<u8>,
    },
    Lists {
        offsets: Vec<i32>,
        items: Box<Builder>,
    },
    Records(Fields),
}

impl Builder {
    fn new(path: Vec<String>, field_type: &FieldType) -> Builder {
        let values = match field_type {
            FieldType::Boolean => Values::Booleans(Vec::new()),
            FieldType::Integer | FieldType::Date | FieldType::Timestamp => Values::Integers(Vec::new()),
            FieldType::Double => Values::Doubles(Vec::new()),
            FieldType::Decimal { scale } => Values::Decimals(Vec::new(), *scale),
            FieldType::Text | FieldType::Number | FieldType::Json | FieldType::Unknown => {
                Values::Texts { offsets: vec![0], bytes: Vec::new() }
            }
            FieldType::List(item) => {
                Values::Lists { offsets: vec![0], items: Box::new(Builder::new(path.clone(), item)) }
            }
            FieldType::Record(fields) => Values::Records(Fields::below(&path, fields)),
        };
        Builder { path, field_type: field_type.clone(), valid: Vec::new(), values }
    }

    /// Cuts off rows, or adds nulls.
    fn resize(&mut self, rows: usize) {
        let end = |offsets: &mut Vec<i32>| {
            offsets.resize(rows + 1, offsets[offsets.len() - 1]);
            offsets[rows] as usize
        };
        self.valid.resize(rows, false);
        match &mut self.values {
            Values::Booleans(values) => values.resize(rows, false),
            Values::Integers(values) => values.resize(rows, 0),
            Values::Doubles(values) => values.resize(rows, 0.0),
            Values::Decimals(values, _) => values.resize(rows, 0),
            Values::Texts { offsets, bytes } => bytes.truncate(end(offsets)),
            Values::Lists { offsets, items } => items.resize(end(offsets)),
            Values::Records(fields) => fields.resize(rows),
        }
    }

    /// Of two values for one row, the second stays.
    fn set(&mut self, row: usize, source: &mut Source<'_>) -> Result<(), JiterError> {
        if self.valid.len() != row {
            self.resize(row);
        }
        let peek = source.json.peek()?;
        if peek == Peek::Null {
            return source.json.known_null();
        }
        if is_not_finite(&source.bytes[source.json.current_index()..]) {
            source.note(&self.path, MisfitKind::NotFinite);
            return source.json.known_skip(peek);
        }
        let is_kept = self.push(row, peek, source)?;
        if is_kept {
            self.valid.push(true);
        }
        let kind = match &self.field_type {
            it @ (FieldType::Text | FieldType::Unknown) if peek != Peek::String => {
                MisfitKind::ReadAsText { was_unknown: *it == FieldType::Unknown }
            }
            _ if is_kept => return Ok(()),
            it if peek.is_num() && arrow_type(it).is_numeric() => MisfitKind::WiderNumber,
            _ => MisfitKind::OtherType,
        };
        source.note(&self.path, kind);
        Ok(())
    }

    /// Consumes the value, and returns whether it was added.
    fn push(&mut self, row: usize, peek: Peek, source: &mut Source<'_>) -> Result<bool, JiterError> {
        let json = &mut source.json;
        let is_time = matches!(self.field_type, FieldType::Date | FieldType::Timestamp);
        match (&mut self.values, peek) {
            (Values::Texts { offsets, bytes }, _) => {
                let start = json.current_index();
                bytes.extend_from_slice(if peek == Peek::String {
                    json.known_str()?.as_bytes()
                } else {
                    json.known_skip(peek)?;
                    json.slice_to_current(start)
                });
                offsets.push(bytes.len() as i32);
            }
            (Values::Booleans(values), Peek::True | Peek::False) => values.push(json.known_bool(peek)?),
            (Values::Records(fields), Peek::Object) => {
                if fields.read(row, source)? {
                    source.note(&self.path, MisfitKind::MoreFields);
                }
            }
            (Values::Lists { offsets, items }, Peek::Array) => {
                let mut end = offsets[row];
                let mut next = json.known_array()?;
                while next.is_some() {
                    items.set(end as usize, source)?;
                    end += 1;
                    next = source.json.array_step()?;
                }
                offsets.push(end);
            }
            (_, Peek::String) if is_time || source.has_quoted_numbers => {
                return Ok(self.push_parsed(json.known_str()?).is_some());
            }
            _ if peek.is_num() && !is_time => {
                let digits = std::str::from_utf8(json.known_number_bytes(peek)?).unwrap_or_default();
                return Ok(self.push_parsed(digits).is_some());
            }
            _ => return json.known_skip(peek).map(|()| false),
        }
        Ok(true)
    }

    fn push_parsed(&mut self, text: &str) -> Option<()> {
        match (&mut self.values, &self.field_type) {
            (Values::Integers(values), FieldType::Date) => values.push(Date32Type::parse(text)?.into()),
            (Values::Integers(values), FieldType::Timestamp) => {
                values.push(string_to_datetime(&"+00:00".parse::<Tz>().ok()?, text).ok()?.timestamp_micros())
            }
            (Values::Integers(values), _) => {
                values.push(text.parse().ok().or_else(|| scaled(text, 0)?.try_into().ok())?)
            }
            (Values::Decimals(values, scale), _) => values.push(scaled(text, *scale)?),
            (Values::Doubles(values), _) => {
                let is_rounded = |it: &f64| {
                    it.abs() >= EXACT_DOUBLE_MAX as f64 && text.parse::<i128>().is_ok_and(|exact| exact != *it as i128)
                };
                values.push(text.parse().ok().filter(|it| !is_rounded(it))?);
            }
            _ => return None,
        }
        Some(())
    }

    fn finish(&mut self, rows: usize) -> Result<ArrayRef> {
        use std::mem::{replace, take};
        self.resize(rows);
        let nulls = self.valid.contains(&false).then(|| NullBuffer::from(&self.valid[..]));
        self.valid.clear();
        let buffer = |offsets: &mut Vec<i32>| OffsetBuffer::new(replace(offsets, vec![0]).into());
        Ok(match (&mut self.values, arrow_type(&self.field_type)) {
            (Values::Booleans(values), _) => Arc::new(BooleanArray::new(take(values).into(), nulls)),
            (Values::Integers(values), data_type) => cast(&Int64Array::new(take(values).into(), nulls), &data_type)?,
            (Values::Doubles(values), _) => Arc::new(Float64Array::new(take(values).into(), nulls)),
            (Values::Decimals(values, _), data_type) => {
                Arc::new(Decimal128Array::new(take(values).into(), nulls).with_data_type(data_type))
            }
            (Values::Texts { offsets, bytes }, _) => {
                Arc::new(StringArray::try_new(buffer(offsets), take(bytes).into(), nulls)?)
            }
            (Values::Lists { offsets, items }, DataType::List(item)) => {
                let items = items.finish(offsets[rows] as usize)?;
                Arc::new(ListArray::try_new(item, buffer(offsets), items, nulls)?)
            }
            (Values::Records(builders), DataType::Struct(fields)) => {
                Arc::new(StructArray::try_new(fields, builders.finish(rows)?, nulls)?)
            }
            _ => unreachable!("the values were made for the type"),
        })
    }
}

/// A number times ten to the power of `scale`, if that is a whole number of up to 38 digits.
fn scaled(text: &str, scale: i8) -> Option<i128> {
    let (mantissa, exponent) = text.split_once(['e', 'E']).unwrap_or((text, "0"));
    let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, ""));
    let fraction = fraction.trim_end_matches('0');
    let digits: i128 = [whole, fraction].concat().parse().ok()?;
    let shift = i32::from(exponent.parse::<i16>().ok()?) + i32::from(scale) - i32::try_from(fraction.len()).ok()?;
    let factor = 10_i128.checked_pow(shift.unsigned_abs())?;
    let number =
        if shift >= 0 { digits.checked_mul(factor)? } else { (digits % factor == 0).then(|| digits / factor)? };
    (number.unsigned_abs() < DECIMAL_END).then_some(number)
}
