//! JSON Schema's types as those of columns. A reference to another document is [`FieldType::Json`].

use serde_json::Value;

use crate::formats::{FieldType, TYPE_DEPTH_MAX};

/// References and alternatives that are followed in a row, which may form a circle.
const HOPS_MAX: usize = 4;

impl FieldType {
    #[must_use]
    pub fn of_json_schema(schema: &Value) -> FieldType {
        FieldType::bounded(|depth| type_of(schema, schema, depth, 0))
    }
}

fn type_of(root: &Value, schema: &Value, depth: usize, hops: usize) -> FieldType {
    let same_level = |schema| type_of(root, schema, depth, hops + 1);
    let inner = |schema| type_of(root, schema, depth + 1, 0);
    if hops > HOPS_MAX {
        return FieldType::Json;
    }
    if let Some(reference) = schema["$ref"].as_str() {
        return reference
            .strip_prefix('#')
            .and_then(|pointer| root.pointer(pointer))
            .map_or(FieldType::Json, same_level);
    }
    let names: Vec<_> = match (&schema["type"], schema["oneOf"].as_array().or(schema["anyOf"].as_array())) {
        (Value::String(name), _) => vec![name.as_str()],
        (Value::Array(names), _) => names.iter().filter_map(Value::as_str).filter(|name| *name != "null").collect(),
        _ if schema["properties"].is_object() => vec!["object"],
        (_, alternatives) => {
            return FieldType::common(
                alternatives.into_iter().flatten().filter(|it| it["type"] != "null").map(same_level),
            );
        }
    };
    match names[..] {
        ["boolean"] => FieldType::Boolean,
        ["integer"] => FieldType::Integer,
        ["number"] | ["integer", "number"] | ["number", "integer"] => FieldType::Double,
        ["string"] if schema["format"] == "date-time" => FieldType::Timestamp,
        ["string"] if schema["format"] == "date" => FieldType::Date,
        ["string"] => FieldType::Text,
        ["array"] if depth < TYPE_DEPTH_MAX => FieldType::List(Box::new(inner(&schema["items"]))),
        ["object"] if depth < TYPE_DEPTH_MAX => {
            let properties = schema["properties"].as_object().into_iter().flatten();
            FieldType::record(properties.map(|(name, schema)| (name.clone(), inner(schema))))
        }
        _ => FieldType::Json,
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_schema_that_contains_itself_many_times_gets_few_levels() {
        let properties: Value = (0..20).map(|at| (at.to_string(), json!({ "$ref": "#" }))).collect();
        assert_eq!(FieldType::of_json_schema(&json!({ "properties": properties })).count(), 1 + 20 + 400);
    }
}
