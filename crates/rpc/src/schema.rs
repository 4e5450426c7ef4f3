//! JSON Schemas from Rust types.

use std::sync::OnceLock;

use schemars::generate::SchemaSettings;
use schemars::{JsonSchema, Schema, SchemaGenerator};
use serde_json::Value;

/// [`JsonSchema::json_schema`] of a type. Code that takes this pointer is compiled once, not for each type.
pub(crate) type Describe = fn(&mut SchemaGenerator) -> Schema;

/// The JSON Schema (2020-12) of a type, without references, so that it can stand anywhere in another document.
#[must_use]
pub fn schema_of<T: JsonSchema>() -> Value {
    generate(T::json_schema)
}

fn generate(describe: Describe) -> Value {
    let mut generator =
        SchemaSettings::draft2020_12().with(|settings| settings.inline_subschemas = true).into_generator();
    let mut schema = describe(&mut generator);
    let object = schema.ensure_object();
    object.remove("title");
    // Only a recursive type has definitions. `Registry::check_schemas` refuses it.
    if !generator.definitions().is_empty() {
        object.insert("$defs".into(), generator.take_definitions(false).into());
    }
    schema.to_value()
}

/// The schemas of an operation. Each is generated on first use, because a command line needs only a few of the hundreds.
#[derive(Clone, Debug)]
pub(crate) struct Schemas {
    describe_input: Describe,
    describe_output: Describe,
    input: OnceLock<Value>,
    output: OnceLock<Value>,
}

impl Schemas {
    pub fn new(describe_input: Describe, describe_output: Describe) -> Schemas {
        Schemas { describe_input, describe_output, input: OnceLock::new(), output: OnceLock::new() }
    }

    pub fn input(&self) -> &Value {
        self.input.get_or_init(|| {
            let mut schema = generate(self.describe_input);
            schema["additionalProperties"] = Value::Bool(false);
            schema
        })
    }

    pub fn output(&self) -> &Value {
        self.output.get_or_init(|| generate(self.describe_output))
    }
}
