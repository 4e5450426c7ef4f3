//! Gives the text of a YAML tree the types of a schema. Errors quote no values, which may be secrets.

use std::collections::BTreeMap;

use rpc::{Measure, OpError, human};
use serde_json::Value;
use textfiles::yaml::{Content, Node, at_line};

use crate::declaration::items;

/// The value of `field`, which is empty for the whole file. Bounds and required fields are left to `rpc::validate()`.
pub(super) fn value(node: &Node, schema: &Value, field: &str) -> Result<Value, OpError> {
    let must_be = |what: &str| match field {
        "" => at_line(node.line, "this is not a manifest")
            .hint("it has the lists topics, volumes, secrets, vms, apps, users and acls"),
        _ => at_line(node.line, format!("`{}` needs {what} here", human::shorten(field, 64))),
    };
    let item = |node| value(node, &schema["items"], field);
    match (type_of(schema), &*node.content) {
        ("object", Content::Map(fields)) => object(fields, schema),
        ("object", Content::Null) => object(&BTreeMap::new(), schema),
        ("object", _) => Err(must_be("`KEY: VALUE` pairs")),
        ("array", Content::List(nodes)) => nodes.iter().map(item).collect(),
        ("array", Content::Null) => Ok(Value::Array(Vec::new())),
        // Not `command: httpd -f`, which would name a program with a space in it.
        ("array", Content::Text(word)) if !word.contains(char::is_whitespace) => Ok(vec![item(node)?].into()),
        ("array", Content::Map(pairs)) if matches!(field, "env" | "secret") => pairs
            .iter()
            .map(|(name, node)| Ok(format!("{name}={}", item(node)?.as_str().unwrap_or_default())))
            .collect(),
        ("array", _) => Err(must_be("a list").hint("write [a, b], or begin each item with `- ` on a line of its own")),
        ("integer", content) => integer(content, field).ok_or_else(|| must_be("a whole number")),
        ("boolean", content) => boolean(content).ok_or_else(|| must_be("true or false")),
        (_, Content::Text(text)) => Ok(text.as_str().into()),
        (_, Content::Null) => Err(must_be("a value").hint("remove the line, or put the text in quotes")),
        _ => Err(must_be("text").hint("put it in quotes if it has `: ` or begins with a bracket")),
    }
}

fn type_of(schema: &Value) -> &str {
    let types = &schema["type"];
    items(types).chain([types]).filter_map(Value::as_str).find(|name| *name != "null").unwrap_or("string")
}

fn object(fields: &BTreeMap<String, Node>, schema: &Value) -> Result<Value, OpError> {
    let others = schema.get("additionalProperties").filter(|others| others.is_object());
    let field = |(name, node): (&String, &Node)| match schema["properties"].get(name).or(others) {
        Some(schema) => Ok((name.clone(), value(node, schema, name)?)),
        None => Err(unknown(name, node.line, schema)),
    };
    fields.iter().map(field).collect()
}

fn unknown(name: &str, line: usize, schema: &Value) -> OpError {
    let known: Vec<&str> = schema["properties"].as_object().into_iter().flatten().map(|(name, _)| &**name).collect();
    // `NAME=VALUE` outside of its list is taken for a key.
    let name = human::shorten(name.split('=').next().unwrap_or_default(), 64);
    let hint = format!("the fields here are {}", known.join(", "));
    at_line(line, format!("there is no field `{name}`")).hint(hint).suggest(&name, known)
}

fn integer(content: &Content, field: &str) -> Option<Value> {
    let Content::Text(text) = content else { return None };
    let plain = text.strip_suffix(".0").unwrap_or(text).parse::<i64>().ok().map(Value::from);
    plain.or_else(|| Measure::of(field)?.count(text).map(Value::from))
}

fn boolean(content: &Content) -> Option<Value> {
    let Content::Text(text) = content else { return None };
    match text.to_lowercase().as_str() {
        "true" | "yes" | "on" => Some(true.into()),
        "false" | "no" | "off" => Some(false.into()),
        _ => None,
    }
}
