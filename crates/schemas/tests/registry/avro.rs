//! Avro's schema resolution, and which spellings are one schema.

use metadata::schemas::Format::Avro;
use schemas::Source;

use crate::{check_changes, directions, parse, source};

fn record(fields: &str) -> String {
    format!(r#"{{"type":"record","name":"R","namespace":"my-app","fields":[{fields}]}}"#)
}

#[test]
fn changes_of_types() {
    let table = r#"
        backward | "int" | "long"
        full     | "string" | "bytes"
        none     | "int" | "string"
        full     | "long" | {"type":"long","logicalType":"timestamp-millis"}
        backward | "int" | ["null","int"]
        forward  | ["null","int","string"] | ["string","null"]
        backward | {"type":"map","values":"float"} | {"type":"map","values":"double"}
        none     | {"type":"map","values":"int"} | {"type":"array","items":"int"}
        backward | {"type":"enum","name":"E","symbols":["A"]} | {"type":"enum","name":"E","symbols":["A","B"]}
        full     | {"type":"enum","name":"E","symbols":["A"],"default":"A"} | {"type":"enum","name":"E","symbols":["A","B"]}
        none     | {"type":"fixed","name":"F","size":1} | {"type":"fixed","name":"F","size":2}
        backward | {"type":"fixed","name":"F","size":1} | {"type":"fixed","name":"G","aliases":["F"],"size":1}
        full     | {"type":"record","name":"a.R","fields":[]} | {"type":"record","name":"b.R","fields":[]}
        none     | {"type":"record","name":"R","fields":[]} | {"type":"record","name":"S","fields":[]}
    "#;
    check_changes(Avro, str::to_owned, table);
}

#[test]
fn documentation_and_aliases_of_the_wrong_type_are_ignored() {
    for note in [r#""doc":null"#, r#""doc":["a"]"#, r#""aliases":null"#, r#""aliases":"old""#, r#""aliases":["a",1]"#] {
        let table = format!(
            r#"full | {{"type":"record","name":"R",{note},"fields":[{{"name":"b",{note},"type":"int"}}]}} | {{"type":"record","name":"R","fields":[{{"name":"b","type":"int"}}]}}
            full | {{"type":"enum","name":"E",{note},"symbols":["A"]}} | {{"type":"enum","name":"E","symbols":["A"]}}"#
        );
        check_changes(Avro, str::to_owned, &table);
    }
}

#[test]
fn changes_of_fields() {
    let table = r#"
        forward  | | {"name":"a","type":"int"}
        full     | | {"name":"a","type":["null","int"],"default":null}
        full     | | {"name":"a","type":"string","default":null}
        backward | {"name":"a","type":"int"} | {"name":"b","aliases":["a"],"type":"int"}
        backward | {"name":"next","type":["null","R"]},{"name":"a","type":"int"} | {"name":"next","type":["null","R"]}
        backward | {"name":"a","type":FIXED},{"name":"b","type":"F"} | {"name":"b","type":FIXED}
    "#;
    check_changes(Avro, record, &table.replace("FIXED", r#"{"type":"fixed","name":"F","size":1}"#));
}

#[test]
fn a_change_within_a_reference_counts() {
    let with = |field| Source { imports: vec![("R".into(), record(field))], ..source(Avro, r#"["null","my-app.R"]"#) };
    assert_eq!(directions(with(r#"{"name":"a","type":"int"}"#), with(r#"{"name":"a","type":"long"}"#)), "backward");
}

#[test]
fn spelling_does_not_count_but_attributes_do() {
    let identity = |text: &str| parse(source(Avro, text)).unwrap().canonical;
    let short = r#"{"type":"record","name":"R","namespace":"n","fields":[{"name":"a","type":["int","R"]}]}"#;
    let long = r#"{"name": "n.R", "fields": [{"type": [{"type": "int"}, "n.R"], "name": "a"}], "type": "record"}"#;
    assert_eq!(identity(short), identity(long));
    for attribute in [r#""a","default":1"#, r#""a","doc":"d""#, r#""a","custom":1"#] {
        assert_ne!(identity(short), identity(&short.replace(r#""a""#, attribute)));
    }
}

#[test]
fn invalid_schemas() {
    let fields =
        ["1", r#"{"name":"a"}"#, r#"{"name":"a b","type":"int"}"#, &format!(r#"{{"name":"a","type":{}}}"#, record(""))];
    let others = ["{", "{}", "1", r#""unknown""#, r#"["int","int"]"#, r#"{"type":"array"}"#];
    for text in fields.map(record).into_iter().chain(others.map(Into::into)) {
        assert!(parse(source(Avro, &text)).is_err(), "{text}");
    }
}
