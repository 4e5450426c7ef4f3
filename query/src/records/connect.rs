//! The records of Kafka Connect's JSON converter, which wraps each row as `{"schema": ..., "payload": ...}`.
//!
//! The payload has decimals in base64 and times as numbers. Its fields also become columns of their own, with the schema's types.

use datafusion::arrow::temporal_conversions::timestamp_us_to_datetime;
use schemas::{FieldType, TYPE_DEPTH_MAX};
use serde::Deserialize;
use serde_json::value::RawValue;
use serde_json::{Map, Value};

pub const OWN_FIELDS: [&str; 2] = ["schema", "payload"];

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Envelope<'a> {
    #[serde(borrow)]
    schema: &'a RawValue,
    #[serde(borrow)]
    payload: &'a RawValue,
}

#[derive(Deserialize)]
struct Schema {
    r#type: String,
    field: Option<String>,
    name: Option<String>,
    parameters: Option<Map<String, Value>>,
    fields: Option<Vec<Schema>>,
    items: Option<Box<Schema>>,
}

/// The types whose values are written in another form than SQL's.
enum Logical {
    Decimal {
        scale: i8,
    },
    /// Debezium's decimals without a fixed scale, each with its own.
    VariableDecimal,
    Date,
    /// A count of units of so many nanoseconds, or text.
    Timestamp {
        unit_ns: i128,
    },
}

impl Schema {
    fn logical(&self) -> Option<Logical> {
        let name = self.name.as_deref()?;
        let name = ["org.apache.kafka.connect.data.", "io.debezium.time.", "io.debezium.data."]
            .iter()
            .find_map(|it| name.strip_prefix(it))?;
        Some(match name {
            "Decimal" => Logical::Decimal {
                scale: self
                    .parameters
                    .as_ref()?
                    .get("scale")?
                    .as_str()?
                    .parse()
                    .ok()
                    .filter(|it| (0..=38).contains(it))?,
            },
            "VariableScaleDecimal" => Logical::VariableDecimal,
            "Date" => Logical::Date,
            "Timestamp" | "ZonedTimestamp" => Logical::Timestamp { unit_ns: 1_000_000 },
            "MicroTimestamp" => Logical::Timestamp { unit_ns: 1_000 },
            "NanoTimestamp" => Logical::Timestamp { unit_ns: 1 },
            _ => return None,
        })
    }

    fn members(&self) -> impl Iterator<Item = (&String, &Schema)> {
        self.fields.iter().flatten().filter_map(|member| Some((member.field.as_ref()?, member)))
    }

    fn field_type(&self, depth: usize) -> FieldType {
        match (self.logical(), self.r#type.as_str(), &self.items) {
            (Some(Logical::Decimal { scale }), ..) => FieldType::Decimal { scale },
            (Some(Logical::VariableDecimal), ..) => FieldType::Decimal { scale: 18 },
            (Some(Logical::Date), ..) => FieldType::Date,
            (Some(Logical::Timestamp { .. }), ..) => FieldType::Timestamp,
            (_, "int8" | "int16" | "int32" | "int64", _) => FieldType::Integer,
            (_, "float" | "double", _) => FieldType::Double,
            (_, "boolean", _) => FieldType::Boolean,
            (_, "string" | "bytes", _) => FieldType::Text,
            (_, "array", Some(item)) if depth < TYPE_DEPTH_MAX => FieldType::List(Box::new(item.field_type(depth + 1))),
            (_, "struct", _) if depth < TYPE_DEPTH_MAX => {
                FieldType::record(self.members().map(|(name, it)| (name.clone(), it.field_type(depth + 1))))
            }
            _ => FieldType::Json,
        }
    }

    /// Turns logical values into text. One that is malformed stays as it is, and so counts as a misfit.
    fn convert(&self, value: &mut Value) {
        let time =
            |unit_ns: i128| timestamp_us_to_datetime((i128::from(value.as_i64()?) * unit_ns / 1_000).try_into().ok()?);
        let text = match self.logical() {
            Some(Logical::Decimal { scale }) => decimal(value, scale.into()),
            Some(Logical::VariableDecimal) => value["scale"].as_i64().and_then(|scale| decimal(&value["value"], scale)),
            Some(Logical::Date) => time(86_400_000_000_000).map(|it| it.date().to_string()),
            Some(Logical::Timestamp { unit_ns }) => time(unit_ns).map(|it| it.to_string()),
            None => None,
        };
        match (text, value, &self.items) {
            (Some(text), value, _) => *value = text.into(),
            (_, Value::Array(items), Some(schema)) => items.iter_mut().for_each(|item| schema.convert(item)),
            (_, Value::Object(members), _) => {
                for (name, schema) in self.members() {
                    members.get_mut(name).into_iter().for_each(|member| schema.convert(member));
                }
            }
            _ => {}
        }
    }
}

/// The digits are a two's complement in base64.
fn decimal(digits: &Value, scale: i64) -> Option<String> {
    let bytes = data_encoding::BASE64.decode(digits.as_str()?.as_bytes()).ok().filter(|bytes| bytes.len() <= 16)?;
    let sign = if *bytes.first()? < 0x80 { 0 } else { -1 };
    Some(format!(
        "{}e{}",
        bytes.iter().fold(sign, |number: i128, byte| number << 8 | i128::from(*byte)),
        scale.checked_neg()?
    ))
}

fn open(json: &[u8]) -> Option<(Envelope<'_>, Schema)> {
    // The converter writes the schema first, which spares all other records a second parse.
    json.trim_ascii_start().strip_prefix(b"{")?.trim_ascii_start().strip_prefix(b"\"schema\"")?;
    let envelope: Envelope<'_> = serde_json::from_slice(json).ok()?;
    let schema = serde_json::from_str::<Schema>(envelope.schema.get()).ok().filter(|it| it.r#type == "struct")?;
    Some((envelope, schema))
}

/// The further columns of a record, if it is one of Connect's.
pub fn fields(json: &[u8]) -> Option<Vec<(String, FieldType)>> {
    let (_, schema) = open(json)?;
    let members = schema.members().filter(|(name, _)| !OWN_FIELDS.contains(&name.as_str()));
    Some(members.map(|(name, it)| (name.clone(), it.field_type(1))).collect())
}

/// The record with those fields added. Their decimals are quoted.
pub fn unwrapped(json: &[u8]) -> Option<String> {
    let (Envelope { schema: written, payload }, schema) = open(json)?;
    let mut row: Value = serde_json::from_str(payload.get()).ok()?;
    schema.convert(&mut row);
    let members = row.as_object()?.iter().filter(|(name, _)| !OWN_FIELDS.contains(&name.as_str()));
    let members: String = members.map(|(name, value)| format!(",{}:{value}", Value::from(name.as_str()))).collect();
    Some(format!(r#"{{"schema":{written},"payload":{payload}{members}}}"#))
}
