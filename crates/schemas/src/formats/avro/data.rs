//! Avro data as JSON for people: fields in their order, unions unwrapped, times and decimals as text, bytes in base64.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::io::{self, Read};

use apache_avro::error::Details;
use apache_avro::reader::datum::GenericDatumReader;
use apache_avro::schema::{
    DecimalSchema, InnerDecimalSchema, RecordField, RecordSchema, ResolvedSchema, SchemaKind, UnionSchema,
};
use apache_avro::types::Value;
use apache_avro::{BigDecimal, Decimal, Schema};
use data_encoding::BASE64;
use jiff::SignedDuration;
use jiff::civil::DateTime;
use serde::ser::SerializeMap;
use serde::{Serialize, Serializer};

use super::{Avro, HAS_DEFAULT, names_match};
use crate::formats::{DataError, Resolved};

const DATE: &str = "%F";
const TIME: &str = "%T%.f";
const LOCAL: &str = "%FT%T%.f";
const UTC: &str = "%FT%T%.fZ";
/// In nanoseconds.
const MICROS: i128 = 1_000;
const MILLIS: i128 = 1_000_000;
const DAYS: i128 = 86_400_000 * MILLIS;
/// Civil times reach to the end of 9999, which marks "no end" in many databases. A `Timestamp` ends a day earlier.
const EPOCH: DateTime = DateTime::constant(1970, 1, 1, 0, 0, 0, 0);

impl Avro {
    /// With a `later` schema, records also get its fields, as Avro's readers resolve them.
    pub(in crate::formats) fn json(&self, data: &[u8], later: Option<&Avro>) -> Result<Resolved, DataError> {
        let value = match decode(&self.all, &self.root, data) {
            // The library refuses a decimal of no bytes, which muster has always read as zero.
            Err(DataError::Avro(error)) if matches!(error.details(), Details::DecimalIsZeroLength) => {
                decode(&decimals_as_bytes(self.all.clone())?, &decimals_as_bytes(self.root.clone())?, data)?
            }
            decoded => decoded?,
        };
        let (later, lacks_field) = (later.map(|it| (it, &it.root)), &Cell::default());
        let json = serde_json::to_string(&Datum { avro: self, schema: &self.root, value: &value, later, lacks_field })?;
        Ok(Resolved { json, lacks_field: lacks_field.get() })
    }

    /// The default of a field, in the form of its other values.
    fn default_json(&self, schema: &Schema, default: &serde_json::Value) -> serde_json::Value {
        use serde_json::Value as Json;
        let bytes = |text: &str| text.chars().map(|c| c as u8).collect::<Vec<_>>();
        let value = match (self.definition(schema), default, default.as_i64()) {
            (_, Json::Null, _) => return Json::Null,
            (Schema::Union(union), ..) => {
                let branch = union.variants().iter().find(|branch| !matches!(branch, Schema::Null));
                return branch.map_or(Json::Null, |branch| self.default_json(branch, default));
            }
            (Schema::Record(record), Json::Object(given), _) => {
                // A member that is left out has its own default, unless that could contain this one again.
                let own = |field: &RecordField| {
                    field.custom_attributes.get(HAS_DEFAULT).filter(|it| !it.is_object() && !it.is_array()).cloned()
                };
                let member =
                    |field: &RecordField| given.get(&field.name).cloned().or_else(|| own(field)).unwrap_or_default();
                return record
                    .fields
                    .iter()
                    .map(|it| (it.name.clone(), self.default_json(&it.schema, &member(it))))
                    .collect();
            }
            (Schema::Array(array), Json::Array(items), _) => {
                return items.iter().map(|it| self.default_json(&array.items, it)).collect();
            }
            (Schema::Map(map), Json::Object(entries), _) => {
                return entries.iter().map(|(key, it)| (key.clone(), self.default_json(&map.types, it))).collect();
            }
            (Schema::Bytes | Schema::Fixed(_) | Schema::Decimal(_), Json::String(text), _) => Value::Bytes(bytes(text)),
            (Schema::Date, _, Some(days)) => Value::Date(days as i32),
            (Schema::TimeMillis, _, Some(count)) => Value::TimeMillis(count as i32),
            (Schema::TimeMicros, _, Some(count)) => Value::TimeMicros(count),
            (Schema::TimestampMillis, _, Some(count)) => Value::TimestampMillis(count),
            (Schema::TimestampMicros, _, Some(count)) => Value::TimestampMicros(count),
            (Schema::TimestampNanos, _, Some(count)) => Value::TimestampNanos(count),
            (Schema::LocalTimestampMillis, _, Some(count)) => Value::LocalTimestampMillis(count),
            (Schema::LocalTimestampMicros, _, Some(count)) => Value::LocalTimestampMicros(count),
            (Schema::LocalTimestampNanos, _, Some(count)) => Value::LocalTimestampNanos(count),
            _ => return default.clone(),
        };
        serde_json::to_value(Datum { avro: self, schema, value: &value, later: None, lacks_field: &Cell::default() })
            .unwrap_or_default()
    }
}

fn decode(all: &Schema, root: &Schema, data: &[u8]) -> Result<Value, DataError> {
    // The library's default of 32 would refuse a linked list of 16 nodes. The stack of the decoding process is the limit.
    apache_avro::util::max_decode_recursion_depth(usize::MAX);
    let names = ResolvedSchema::try_from(all)?;
    let mut input = Input { data, is_exhausted: false };
    let value = GenericDatumReader::builder(root).resolved_writer_schemata(names).build()?.read_value(&mut input);
    if input.is_exhausted {
        return Err(DataError::Truncated);
    }
    let value = value?;
    if !input.data.is_empty() {
        return Err(DataError::TrailingBytes(input.data.len()));
    }
    Ok(value)
}

fn decimals_as_bytes(mut schema: Schema) -> Result<Schema, apache_avro::Error> {
    let parts = match &mut schema {
        Schema::Decimal(DecimalSchema { inner: InnerDecimalSchema::Bytes, .. }) => return Ok(Schema::Bytes),
        Schema::Union(union) => {
            let branches = union.variants().iter().cloned().map(decimals_as_bytes);
            return Ok(Schema::Union(UnionSchema::new(branches.collect::<Result<_, _>>()?)?));
        }
        Schema::Record(record) => record.fields.iter_mut().map(|field| &mut field.schema).collect(),
        Schema::Array(array) => vec![&mut *array.items],
        Schema::Map(map) => vec![&mut *map.types],
        _ => Vec::new(),
    };
    for part in parts {
        *part = decimals_as_bytes(std::mem::replace(part, Schema::Null))?;
    }
    Ok(schema)
}

/// Notices a read beyond the end, for which the library has a dozen errors.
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
    /// A later schema, and its part for this value.
    later: Option<(&'a Avro, &'a Schema)>,
    /// See [`Resolved::lacks_field`].
    lacks_field: &'a Cell<bool>,
}

impl<'a> Datum<'a> {
    /// The part of the later schema that reads a value of the type `written`, which is no union.
    fn reader(&self, written: &Schema) -> Option<&'a Schema> {
        let (later, schema) = self.later?;
        let branches = match later.definition(schema) {
            Schema::Union(union) => union.variants(),
            one => std::slice::from_ref(one),
        };
        let mut branches = branches.iter().map(|branch| later.definition(branch));
        let is_text = |schema: &Schema| matches!(schema, Schema::String | Schema::Bytes);
        let same =
            branches.clone().find(|it| SchemaKind::from(*it) == SchemaKind::from(written) && names_match(written, it));
        same.or_else(|| branches.find(|it| is_text(written) && is_text(it)))
    }

    fn inner(&self, schema: &'a Schema, value: &'a Value, read: Option<&'a Schema>) -> Datum<'a> {
        Datum { schema, value, later: self.later.map(|(later, _)| later).zip(read), ..*self }
    }

    /// The record's own fields, and then those that only the later schema has: by an alias, or with their default.
    fn record<S: Serializer>(
        &self,
        out: S,
        values: &'a [(String, Value)],
        written: &'a RecordSchema,
        read: &'a [RecordField],
    ) -> Result<S::Ok, S::Error> {
        let mut map = out.serialize_map(None)?;
        let own = || values.iter().zip(&written.fields);
        for ((name, value), field) in own() {
            let same = read.iter().find(|it| it.name == *name).map(|it| &it.schema);
            map.serialize_entry(name, &self.inner(&field.schema, value, same))?;
        }
        for new in read.iter().filter(|it| values.iter().all(|(name, _)| *name != it.name)) {
            if let Some(((_, value), field)) = own().find(|((name, _), _)| new.aliases.contains(name)) {
                map.serialize_entry(&new.name, &self.inner(&field.schema, value, Some(&new.schema)))?;
            } else if let Some(((later, _), default)) = self.later.zip(new.custom_attributes.get(HAS_DEFAULT)) {
                map.serialize_entry(&new.name, &later.default_json(&new.schema, default))?;
            } else {
                self.lacks_field.set(true);
            }
        }
        map.end()
    }
}

impl Serialize for Datum<'_> {
    fn serialize<S: Serializer>(&self, out: S) -> Result<S::Ok, S::Error> {
        let written = self.avro.definition(self.schema);
        let read = self.reader(written);
        let (read_fields, read_items) = match read {
            Some(Schema::Record(record)) => (&record.fields[..], None),
            Some(Schema::Array(array)) => (&[][..], Some(&*array.items)),
            Some(Schema::Map(map)) => (&[][..], Some(&*map.types)),
            _ => (&[][..], None),
        };
        match (self.value, written) {
            (Value::Record(fields), Schema::Record(record)) => self.record(out, fields, record, read_fields),
            (Value::Array(items), Schema::Array(array)) => {
                out.collect_seq(items.iter().map(|item| self.inner(&array.items, item, read_items)))
            }
            (Value::Map(entries), Schema::Map(map)) => entries
                .iter()
                .map(|(key, value)| (key, self.inner(&map.types, value, read_items)))
                .collect::<BTreeMap<_, _>>()
                .serialize(out),
            (Value::Union(branch, value), Schema::Union(union)) => {
                Datum { schema: &union.variants()[*branch as usize], value, ..*self }.serialize(out)
            }
            (Value::Decimal(digits), Schema::Decimal(decimal)) => {
                BigDecimal::new(digits.clone().into(), decimal.scale as i64).to_plain_string().serialize(out)
            }
            (Value::Bytes(bytes), Schema::Decimal(_)) => {
                let digits = Decimal::new(if bytes.is_empty() { &[0] } else { &bytes[..] });
                Datum { value: &Value::Decimal(digits.map_err(serde::ser::Error::custom)?), ..*self }.serialize(out)
            }
            (Value::Bytes(bytes), _) if matches!(read, Some(Schema::String)) => {
                String::from_utf8_lossy(bytes).serialize(out)
            }
            (Value::String(text), _) if matches!(read, Some(Schema::Bytes)) => {
                BASE64.encode(text.as_bytes()).serialize(out)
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
    let time = SignedDuration::try_from_nanos_i128(nanos).and_then(|since| EPOCH.checked_add(since).ok());
    match time.filter(|_| format != TIME || (0..DAYS).contains(&nanos)) {
        Some(time) => out.collect_str(&time.strftime(format)),
        None => count.serialize(out),
    }
}
