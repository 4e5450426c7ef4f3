//! JSON values as CSV: a column for each field, and JSON in the cells of nested values.
//!
//! Columns come from the schema where there is one, so that they do not depend on the data.

use std::collections::BTreeSet;

use serde_json::{Map, Value};

/// The column that says to which list of an output a row belongs.
const SECTION: &str = "section";

/// A row for each item.
pub(crate) fn of_list(schema: &Value, list: &Value) -> String {
    table(&[&schema["items"]], list.as_array().map_or(&[], Vec::as_slice))
}

/// One row for the object's own fields, then the rows of its lists of objects. If it is just one list, only that.
pub(crate) fn of_object(schema: &Value, value: &Value) -> String {
    let Some(fields) = value.as_object() else { return of_list(schema, value) };
    let item_schema = |name: &str| &schema["properties"][name]["items"];
    let is_table = |(name, value): &(String, Value)| value[0].is_object() || item_schema(name)["type"] == "object";
    let (lists, own): (Map<_, _>, Map<_, _>) = fields.clone().into_iter().partition(is_table);
    if lists.is_empty() {
        return table(&[schema], std::slice::from_ref(value));
    }
    let schemas: Vec<&Value> = lists.keys().map(|name| item_schema(name)).collect();
    let has_sections = fields.len() > 1;
    let section = |name: &str, mut row: Map<_, _>| {
        row.extend(has_sections.then(|| (SECTION.to_owned(), name.into())));
        Value::Object(row)
    };
    let mut rows = Vec::from_iter((!own.is_empty()).then(|| section("", own)));
    for (name, list) in &lists {
        let items = list.as_array().into_iter().flatten().filter_map(Value::as_object);
        rows.extend(items.map(|row| section(name, row.clone())));
    }
    table(&schemas, &rows)
}

/// The row for an item of a stream. A header comes first, unless the last one has all of its fields.
pub(crate) fn next_row(header: &mut Vec<String>, schema: &Value, item: &Value) -> String {
    if !header.is_empty() && keys(item).all(|key| header.contains(key)) {
        return write([cells(header, item)]);
    }
    let rows = std::slice::from_ref(item);
    *header = columns(&[schema], rows);
    table(&[schema], rows)
}

fn table(schemas: &[&Value], rows: &[Value]) -> String {
    let columns = columns(schemas, rows);
    let header = (!columns.is_empty()).then(|| columns.iter().map(|name| as_text(name)).collect());
    write(header.into_iter().chain(rows.iter().map(|row| cells(&columns, row))))
}

fn keys(value: &Value) -> impl Iterator<Item = &String> {
    value.as_object().into_iter().flat_map(Map::keys)
}

/// What identifies a row first, the others in alphabetical order.
fn columns(schemas: &[&Value], rows: &[Value]) -> Vec<String> {
    let variants =
        schemas.iter().filter_map(|schema| schema.get("oneOf").or(schema.get("anyOf"))?.as_array()).flatten();
    let declared = schemas.iter().copied().chain(variants).map(|schema| &schema["properties"]);
    let names: BTreeSet<&String> = declared.chain(rows).flat_map(keys).collect();
    let mut names: Vec<String> = names.into_iter().cloned().collect();
    names.sort_by_key(|name| [SECTION, "name", "key"].map(|first| first != name));
    names
}

fn cells(columns: &[String], row: &Value) -> Vec<String> {
    let cell = |name: &String| match &row[name] {
        Value::Null => String::new(),
        Value::String(text) => as_text(text),
        other => other.to_string(),
    };
    columns.iter().map(cell).collect()
}

/// Puts `'` before what a spreadsheet would run as a formula. Also before a `'`, so that removing one restores any text.
#[must_use]
pub fn as_text(text: &str) -> String {
    let visible = text.trim_start_matches(|c: char| c.is_whitespace() || c.is_control());
    let is_formula = visible.starts_with(['=', '+', '-', '@', '＝', '＋', '－', '＠']);
    if is_formula || text.starts_with(['\'', '\t', '\r']) { format!("'{text}") } else { text.to_owned() }
}

/// Lines of CSV, without a newline after the last.
pub fn write(records: impl IntoIterator<Item = Vec<String>>) -> String {
    let mut writer = csv::Writer::from_writer(Vec::new());
    for record in records {
        writer.write_record(record).expect("each record has one cell for each column");
    }
    let mut bytes = writer.into_inner().expect("it writes to memory");
    bytes.pop();
    String::from_utf8_lossy(&bytes).into_owned()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn lists_become_rows() {
        let csv = |value| of_object(&Value::Null, &value);
        assert_eq!(csv(json!({ "a": -1, "name": "x,y", "z": [1] })), "name,a,z\n\"x,y\",-1,[1]");
        assert_eq!(csv(json!({ "rows": [{ "a": 1 }, { "b": "=1" }] })), "a,b\n1,\n,'=1");
        assert_eq!(csv(json!({ "id": 7, "rows": [{ "a": 1 }] })), "section,a,id\n,,7\nrows,1,");
        assert_eq!(of_list(&json!({ "items": { "properties": { "a": {}, "b": {} } } }), &json!([])), "a,b");
    }

    #[test]
    fn a_stream_has_one_header() {
        let (mut header, schema) = (Vec::new(), json!({ "properties": { "a": {}, "b": {} } }));
        let rows = [json!({ "a": 1 }), json!({ "b": 2 })].map(|item| next_row(&mut header, &schema, &item));
        assert_eq!(rows, ["a,b\n1,", ",2"]);
    }
}
