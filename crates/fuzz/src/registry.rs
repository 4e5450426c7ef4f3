//! Requests to the schema registry, and JSON Schema. Avro and Protobuf are parsed by libraries, in a process that may die.

use metadata::schemas::{Format, Store};
use schemas::{Check, Checked, Request, Source};

/// Method, path, query and body, separated by spaces.
pub(crate) fn request(input: &[u8]) -> bool {
    let mut parts = input.splitn(4, |byte| *byte == b' ');
    let mut text = || String::from_utf8_lossy(parts.next().unwrap_or_default()).into_owned();
    let (method, path, query) = (text(), text(), text());
    let query = query.split('&').filter_map(|pair| pair.split_once('=')).map(|(key, value)| (key.into(), value.into()));
    let body = parts.next().unwrap_or_default().to_vec().into();
    let request =
        Request { method, path, query: query.collect(), body, extended: true, caller: auth::Principal::local() };
    schemas::plan(&Store::default(), &request, &|_| Ok(Checked::default())).is_ok()
}

pub(crate) fn requests() -> Vec<Vec<u8>> {
    let all = [
        "GET /schemas offset=1&limit=2&subjectPrefix=a",
        r#"PUT /config/a%2Fb  {"compatibility": "FULL", "normalize": true}"#,
        r#"PUT /mode force=true {"mode": "IMPORT"}"#,
        r#"POST /subjects/a/versions normalize=true {"schema": "{}", "schemaType": "JSON", "references": []}"#,
    ];
    all.map(Vec::from).into()
}

/// A schema, and on a second line an earlier one to compare it with.
pub(crate) fn json_schemas(input: &[u8]) -> bool {
    let text = String::from_utf8_lossy(input);
    let (new, earlier) = text.split_once('\n').unwrap_or((&text, &text));
    let source = |text: &str| Source { format: Format::Json, text: text.to_owned(), imports: Vec::new() };
    // A union that refers to itself is compared until the stack ends, which a node reports as "too complex".
    let compares = !(text.contains("$ref") && text.contains("Of"));
    Check { new: source(new), earlier: vec![(1, source(earlier))], backward: compares, forward: compares }.run().is_ok()
}

pub(crate) fn json_examples() -> Vec<Vec<u8>> {
    let all = [
        r##"{"type":"object","properties":{"a":{"$ref":"#"}},"required":["a"],"additionalProperties":false}"##,
        r##"{"anyOf":[{"$ref":"#/$defs/n"},{"enum":[1,"a"]}],"$defs":{"n":{"minimum":1,"multipleOf":0.5}}}"##,
        r#"{"type":["array","null"],"items":{"not":{"maxLength":3}},"maxItems":9,"patternProperties":{"^a":true}}"#,
    ];
    all.iter().flat_map(|new| all.map(|earlier| format!("{new}\n{earlier}").into_bytes())).collect()
}
