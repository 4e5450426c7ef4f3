//! Decodes the output of an operation, which a node of another release may have sent.
//!
//! The command line can be older or newer than the node. `#[serde(default)]` would tolerate the fields that an older node
//! lacks, but would also mark them as optional in the published schemas. So the output types stay strict, and an output that
//! does not fit is first adapted to the schema.

use serde::de::DeserializeOwned;
use serde_json::{Map, Value};

use crate::Spec;

/// Decodes an output of the operation, or one item of its stream.
///
/// Unknown fields are ignored. A missing field is empty, zero or false.
///
/// # Errors
/// If a field has another type, or a value that its enum does not have.
pub fn decode_output<O: DeserializeOwned>(spec: &Spec, output: &Value) -> serde_json::Result<O> {
    O::deserialize(output).or_else(|_| O::deserialize(&adapted(spec.output(), output)))
}

/// The value with all fields that the schema requires, and none that it forbids.
fn adapted(schema: &Value, value: &Value) -> Value {
    match value {
        Value::Null => empty(schema),
        Value::Array(items) => items.iter().map(|item| adapted(&schema["items"], item)).collect(),
        Value::Object(fields) => adapted_object(schema, fields),
        _ => value.clone(),
    }
}

fn adapted_object(schema: &Value, fields: &Map<String, Value>) -> Value {
    let mut object = Map::new();
    for (name, value) in fields {
        let field_schema = schema["properties"].get(name).unwrap_or(&schema["additionalProperties"]);
        let is_forbidden = *field_schema == false;
        if !is_forbidden {
            object.insert(name.clone(), adapted(field_schema, value));
        }
    }
    for name in schema["required"].as_array().into_iter().flatten().filter_map(Value::as_str) {
        object.entry(name).or_insert_with(|| empty(&schema["properties"][name]));
    }
    Value::Object(object)
}

/// The empty value of a schema's type. It is null if the schema allows several types, as that of an `Option` does.
fn empty(schema: &Value) -> Value {
    match schema["type"].as_str() {
        Some("string") => "".into(),
        Some("integer" | "number") => 0.into(),
        Some("boolean") => false.into(),
        Some("array") => Value::Array(Vec::new()),
        Some("object") => adapted_object(schema, &Map::new()),
        _ => Value::Null,
    }
}

#[cfg(test)]
mod tests {
    use schemars::JsonSchema;
    use serde::{Deserialize, Serialize};
    use serde_json::json;

    use crate::{Call, Method, NoInput, OpError, Operation};

    #[derive(Serialize, Deserialize, JsonSchema)]
    struct Pool {
        #[serde(flatten)]
        size: Size,
        disks: Vec<Disk>,
        spare: Option<Disk>,
    }

    #[derive(Serialize, Deserialize, JsonSchema)]
    struct Size {
        bytes: u64,
    }

    #[derive(Debug, Serialize, Deserialize, JsonSchema)]
    #[serde(deny_unknown_fields)]
    struct Disk {
        name: String,
        full: bool,
    }

    async fn run(_: Call<()>, _: NoInput) -> Result<Pool, OpError> {
        Ok(Pool { size: Size { bytes: 0 }, disks: Vec::new(), spare: None })
    }

    fn shown(output: serde_json::Value) -> String {
        let operation = Operation::new("pool.show", "", (Method::Get, "/pool"), run)
            .text(|pool: Pool| format!("{} {:?} {:?}", pool.size.bytes, pool.disks, pool.spare));
        operation.spec().text(&output)
    }

    #[test]
    fn missing_fields_are_empty() {
        assert_eq!(shown(json!({})), "0 [] None");
        assert_eq!(shown(json!({ "bytes": 7, "spare": {} })), r#"7 [] Some(Disk { name: "", full: false })"#);
    }

    #[test]
    fn unknown_fields_are_ignored() {
        let output = json!({ "bytes": 7, "new": 1, "disks": [{ "name": "a", "full": true, "new": 1 }] });
        assert_eq!(shown(output), r#"7 [Disk { name: "a", full: true }] None"#);
    }

    #[test]
    fn an_output_that_cannot_be_decoded_is_shown_as_json() {
        assert_eq!(shown(json!({ "bytes": "many" })), "{\n  \"bytes\": \"many\"\n}");
    }
}
