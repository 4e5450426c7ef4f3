//! Avro data as JSON for people: fields in their order, unions unwrapped, times and decimals as text, bytes in base64.

use std::collections::BTreeMap;
use std::io::{self, Read};

use apache_avro::reader::datum::GenericDatumReader;
use apache_avro::schema::ResolvedSchema;
use apache_avro::types::Value;
use apache_avro::{BigDecimal, Schema};
use data_encoding::BASE64;
use jiff::Timestamp;
use serde::{Serialize, Serializer};

use super::Avro;
use crate::formats::DataError;

const DATE: &str = "%F";
const TIME: &str = "%T%.f";
const LOCAL: &str = "%FT%T%.f";
const UTC: &str = "%FT%T%.fZ";
/// In nanoseconds.
const MICROS: i128 = 1_000;
const MILLIS: i128 = 1_000_000;
const DAYS: i128 = 86_400_000 * MILLIS;

impl Avro {
    pub(in crate::formats) fn json(&self, data: &[u8]) -> Result<String, DataError> {
        let names = ResolvedSchema::try_from(&self.all)?;
        let mut input = Input { data, is_exhausted: false };
        let value =
            GenericDatumReader::builder(&self.root).resolved_writer_schemata(names).build()?.read_value(&mut input);
        if input.is_exhausted {
            return Err(DataError::Truncated);
        }
        let value = value?;
        if !input.data.is_empty() {
            return Err(DataError::TrailingBytes(input.data.len()));
        }
        Ok(serde_json::to_string(&Datum { avro: self, schema: &self.root, value: &value })?)
    }
}

/// Notices a read beyond the end, which the library can take for a null.
struct Input<'a> {
    data: &'a [u8],
    is_exhausted: bool,
}

impl Read for Input<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.is_exhausted |= self.data.is_empty() && !buffer.is_empty();
        self.data.read(buffer)
    }
}

struct Datum<'a> {
    avro: &'a Avro,
    schema: &'a Schema,
    value: &'a Value,
}

impl Serialize for Datum<'_> {
    fn serialize<S: Serializer>(&self, out: S) -> Result<S::Ok, S::Error> {
        let inner = |schema, value| Datum { avro: self.avro, schema, value };
        match (self.value, self.avro.definition(self.schema)) {
            (Value::Record(fields), Schema::Record(record)) => out.collect_map(
                fields.iter().zip(&record.fields).map(|((name, value), field)| (name, inner(&field.schema, value))),
            ),
            (Value::Array(items), Schema::Array(array)) => {
                out.collect_seq(items.iter().map(|item| inner(&array.items, item)))
            }
            (Value::Map(entries), Schema::Map(map)) => entries
                .iter()
                .map(|(key, value)| (key, inner(&map.types, value)))
                .collect::<BTreeMap<_, _>>()
                .serialize(out),
            (Value::Union(branch, value), Schema::Union(union)) => {
                inner(&union.variants()[*branch as usize], value).serialize(out)
            }
            (Value::Decimal(digits), Schema::Decimal(decimal)) => {
                BigDecimal::new(digits.clone().into(), decimal.scale as i64).to_plain_string().serialize(out)
            }
            (value, _) => scalar(value, out),
        }
    }
}

fn scalar<S: Serializer>(value: &Value, out: S) -> Result<S::Ok, S::Error> {
    let (count, unit, format) = match *value {
        Value::Date(days) => (days.into(), DAYS, DATE),
        Value::TimeMillis(count) => (count.into(), MILLIS, TIME),
        Value::TimeMicros(count) => (count, MICROS, TIME),
        Value::TimestampMillis(count) => (count, MILLIS, UTC),
        Value::TimestampMicros(count) => (count, MICROS, UTC),
        Value::TimestampNanos(count) => (count, 1, UTC),
        Value::LocalTimestampMillis(count) => (count, MILLIS, LOCAL),
        Value::LocalTimestampMicros(count) => (count, MICROS, LOCAL),
        Value::LocalTimestampNanos(count) => (count, 1, LOCAL),
        Value::Bytes(ref bytes) | Value::Fixed(_, ref bytes) => return BASE64.encode(bytes).serialize(out),
        Value::BigDecimal(ref number) => return out.collect_str(number),
        Value::Float(number) if number.is_finite() => return number.serialize(out),
        Value::Float(number) => return out.collect_str(&number),
        Value::Double(number) if !number.is_finite() => return out.collect_str(&number),
        Value::Duration(span) => {
            return out.collect_map([
                ("months", u32::from(span.months())),
                ("days", span.days().into()),
                ("millis", span.millis().into()),
            ]);
        }
        _ => return serde_json::Value::try_from(value.clone()).map_err(serde::ser::Error::custom)?.serialize(out),
    };
    let nanos = i128::from(count) * unit;
    let valid = if format == TIME { 0..DAYS } else { Timestamp::MIN.as_nanosecond()..Timestamp::MAX.as_nanosecond() };
    match valid.contains(&nanos).then(|| Timestamp::from_nanosecond(nanos)) {
        Some(Ok(time)) => out.collect_str(&time.strftime(format)),
        _ => count.serialize(out),
    }
}
