//! Which changes of a JSON Schema are compatible.

use metadata::schemas::Format::Json;
use schemas::Source;

use crate::{check_changes, directions, parse, source};

#[test]
fn changes() {
    let table = r##"
        backward | "type":"integer" | "type":"number"
        full     | "type":["null","string"] | "oneOf":[{"type":"string"},{"type":"null"}],"title":"t"
        backward | "const":"a" | "enum":["a","b"]
        backward | "enum":["a","bb"] | "type":"string","maxLength":2
        none     | "pattern":"a" | "pattern":"b"
        backward | "exclusiveMinimum":1 | "minimum":1
        full     | "exclusiveMaximum":1 | "maximum":1,"exclusiveMaximum":true
        backward | "multipleOf":0.3 | "multipleOf":0.1
        forward  | | "properties":{"a":INT}
        full     | | "properties":{"a":{}}
        backward | CLOSED | CLOSED,"properties":{"a":INT}
        none     | CLOSED | CLOSED,"properties":{"a":INT},"required":["a"]
        backward | CLOSED | CLOSED,"properties":{"a":{"default":1}},"required":["a"]
        backward | "unevaluatedProperties":false | "unevaluatedProperties":false,"properties":{"a":INT}
        full     | "additionalProperties":INT | "additionalProperties":INT,"properties":{"a":INT}
        backward | CLOSED,"properties":{"a1":INT} | CLOSED,"patternProperties":{"^a.?\\d":INT}
        forward  | "dependencies":{"a":["b"]} | "dependentRequired":{"a":["b","c"]}
        forward  | "items":INT | "items":INT,"uniqueItems":true
        backward | "items":[INT],"additionalItems":false | "prefixItems":[INT,INT],"items":false
        forward  | "not":INT | "not":{"type":"number"}
        backward | "allOf":[INT,{"minimum":1}] | "allOf":[INT]
        backward | "items":{"$ref":"#"},"maxItems":1 | "items":{"$ref":"#"},"maxItems":2
        full     | "$ref":"#/$defs/a%20b","$defs":{"a b":INT} | "$ref":"#x","$defs":{"b":{"$anchor":"x","allOf":[INT]}}
    "##;
    let table = table.replace("INT", r#"{"type":"integer"}"#).replace("CLOSED", r#""additionalProperties":false"#);
    check_changes(Json, |keywords| format!("{{{keywords}}}"), &table);
}

#[test]
fn unchanged_keywords_depend_on_their_neighbours() {
    let table = r##"
        forward  | NO_ITEMS,"prefixItems":[INT,INT] | NO_ITEMS,"prefixItems":[INT]
        forward  | NO_ITEMS,"items":[INT,INT] | NO_ITEMS,"items":[INT]
        forward  | NO_ITEMS,"items":INT | NO_ITEMS
        none     | NO_ITEMS,"contains":INT | NO_ITEMS
        forward  | NO_ITEMS,"allOf":[{"prefixItems":[true,true]}] | NO_ITEMS,"allOf":[{"prefixItems":[true]}]
        full     | "unevaluatedItems":INT,"prefixItems":[INT] | "unevaluatedItems":INT
        forward  | NO_OTHERS,"allOf":[HAS_A,HAS_B] | NO_OTHERS,"allOf":[HAS_A]
        full     | NO_OTHERS,"allOf":[HAS_A,HAS_B] | NO_OTHERS,"allOf":[HAS_B,HAS_A]
        forward  | NO_OTHERS,"anyOf":[HAS_A,HAS_B] | NO_OTHERS,"anyOf":[HAS_A]
        forward  | NO_OTHERS,"allOf":[REF],"$defs":{"x":HAS_A} | NO_OTHERS,"allOf":[REF],"$defs":{"x":{}}
        none     | NO_OTHERS,"if":HAS_A,"then":HAS_B | NO_OTHERS,"allOf":[HAS_A]
        full     | NO_OTHERS,"if":HAS_A,"then":HAS_B | NO_OTHERS,"if":HAS_A,"then":HAS_B,"title":"t"
        none     | NO_OTHERS,"dependentSchemas":{"a":HAS_A} | NO_OTHERS,"allOf":[true]
        forward  | "contains":REF,"$defs":{"x":{}} | "contains":REF,"$defs":{"x":INT}
        forward  | "if":true,"then":REF,"$defs":{"x":{}} | "if":true,"then":REF,"$defs":{"x":INT}
        none     | "if":REF,"then":false,"$defs":{"x":INT} | "if":REF,"then":false,"$defs":{"x":{}}
        none     | NO_OTHERS,DYNAMIC,"$defs":{"x":HAS_A} | NO_OTHERS
        forward  | DYNAMIC,"$defs":{"x":{}} | DYNAMIC,"$defs":{"x":INT}
        forward  | "$dynamicRef":"#x","$defs":{"a":{"$dynamicAnchor":"x"}} | "$dynamicRef":"#x","$defs":{"b":{"$dynamicAnchor":"x","type":"integer"}}
        none     | NO_OTHERS,DYNAMIC,"$defs":{"x":HAS_A} | NO_OTHERS,DYNAMIC,"$defs":{"x":{}}
        none     | NO_ITEMS,DYNAMIC,"$defs":{"x":{"prefixItems":[true]}} | NO_ITEMS,DYNAMIC,"$defs":{"x":{}}
        none     | NO_OTHERS | DRAFT_2020,NO_OTHERS
        none     | DRAFT_7,"$ref":"#/$defs/x","maximum":3,"$defs":{"x":INT} | DRAFT_2020,"$ref":"#/$defs/x","maximum":3,"$defs":{"x":INT}
        full     | DRAFT_7,"$ref":"#/$defs/x","title":"a","$defs":{"x":INT} | DRAFT_2020,"$ref":"#/$defs/x","title":"a","$defs":{"x":INT}
        none     | DRAFT_7,NO_OTHERS | DRAFT_2020,NO_OTHERS
        full     | DRAFT_7,"contains":INT | DRAFT_2020,"contains":INT
    "##;
    let words = [
        ("DYNAMIC", r##""$dynamicRef":"#/$defs/x""##),
        ("DRAFT_7", r#""$schema":"http://json-schema.org/draft-07/schema""#),
        ("DRAFT_2020", r#""$schema":"https://json-schema.org/draft/2020-12/schema""#),
        ("NO_ITEMS", r#""unevaluatedItems":false"#),
        ("NO_OTHERS", r#""unevaluatedProperties":false"#),
        ("HAS_A", r#"{"properties":{"a":true}}"#),
        ("HAS_B", r#"{"properties":{"b":true}}"#),
        ("INT", r#"{"type":"integer"}"#),
        ("REF", r##"{"$ref":"#/$defs/x"}"##),
    ];
    let table = words.iter().fold(table.to_owned(), |table, (word, text)| table.replace(word, text));
    check_changes(Json, |keywords| format!("{{{keywords}}}"), &table);
}

#[test]
fn a_change_within_a_reference_counts() {
    let with = |text: &str| Source {
        imports: vec![("a.json".into(), text.into())],
        ..source(Json, r#"{"$ref":"./a.json#/items"}"#)
    };
    assert_eq!(directions(with(r#"{"items":{"maximum":1}}"#), with(r#"{"items":{"maximum":2}}"#)), "backward");
}

#[test]
fn only_white_space_is_removed() {
    let checked = parse(source(Json, r#"{ "title": "a \" b \\", "maximum": 0.10000000000000000001 }"#)).unwrap();
    assert_eq!(checked.text, r#"{"title":"a \" b \\","maximum":0.10000000000000000001}"#);
}

#[test]
fn invalid_schemas() {
    for text in ["[]", r#"{"type":"record"}"#, r#"{"items":{"required":"a"}}"#, r#"{"$ref":"other.json"}"#] {
        assert!(parse(source(Json, text)).is_err(), "{text}");
    }
}
