//! The REST interface, as scripts of requests and answers.

use metadata::CommandResult;
use metadata::limits::SCHEMA_REGISTRY_BYTES_MAX;
use metadata::schemas::{Change, Store};
use schemas::limits::{SCHEMA_BYTES_MAX, SCHEMA_REFERENCES_MAX};
use serde_json::{Value, json};

use crate::{call, plan};

/// Each line is `REQUEST | BODY | ANSWER`. `!CODE` is an error, and `<int>` the field `schema` with that Avro type.
fn check(script: &str) {
    let mut store = Store::default();
    for line in script.replace('<', r#""schema":"\""#).replace('>', r#"\"""#).trim().lines() {
        let [request, body, expect] = line.split('|').map(str::trim).collect::<Vec<_>>()[..] else { panic!("{line}") };
        match call(&mut store, request, body) {
            Ok(answer) => assert_eq!(Some(answer), serde_json::from_str::<Value>(expect).ok(), "{line}"),
            Err(error) => assert_eq!(format!("!{}", error.code as u16), expect, "{line}: {error:?}"),
        }
    }
}

#[test]
fn registering_and_reading() {
    check(
        r#"
        POST /subjects/a/versions | {<int>} | {"id":1}
        POST /subjects/a/versions | {<long>} | {"id":2}
        POST /subjects/a/versions | {"schema":"\ufeff{\r\n\"type\":\"int\"}\r\n","id":-1,"references":null} | {"id":1}
        POST /subjects/b%2Fc/versions | {<int>} | {"id":1}
        POST /subjects/a/versions | {<string>} | !409
        POST /subjects/a/versions | {"schema":"{}","schemaType":"JSON"} | !409
        POST /subjects/a/versions | {<nothing>} | !42201
        POST /subjects/a/versions | {<int>,"schemaType":"XML"} | !42201
        POST /subjects/a/versions | {} | !42201
        POST /subjects/a/versions | { | !400
        POST /subjects/a%00/versions | {<int>} | !42208
        POST /subjects/a | {<long>} | {"subject":"a","version":2,"id":2,<long>}
        POST /subjects/a | {<float>} | !40403
        POST /subjects/x | {<int>} | !40401
        GET /subjects | | ["a","b/c"]
        GET /subjects?offset=1&limit=-1 | | ["b/c"]
        GET /subjects/a/versions/ | | [1,2]
        GET /subjects/a/versions/latest/schema | | "long"
        GET /subjects/a/versions/3 | | !40402
        GET /subjects/a/versions/0 | | !42202
        GET /schemas/ids/1 | | {<int>}
        GET /schemas/ids/3 | | !40403
        GET /schemas/ids/1/subjects | | ["a","b/c"]
        GET /schemas/ids/2/versions | | [{"subject":"a","version":2}]
        GET /schemas?subjectPrefix=a&latestOnly=True | | [{"subject":"a","version":2,"id":2,<long>}]
        GET /schemas/types | | ["AVRO","JSON","PROTOBUF"]
        POST /compatibility/subjects/a/versions/1?verbose=true | {<int>} | {"is_compatible":true,"messages":[]}
        POST /compatibility/subjects/a/versions/latest | {<int>} | {"is_compatible":false}
        POST /compatibility/subjects/x/versions/latest | {<int>} | {"is_compatible":true}
        GET /nothing | | !404
        PUT /subjects | | !405
    "#,
    );
}

#[test]
fn deleting() {
    check(
        r#"
        POST /subjects/a/versions | {<int>} | {"id":1}
        POST /subjects/a/versions | {<double>} | {"id":2}
        DELETE /subjects/a/versions/2?permanent=true | | !40407
        DELETE /subjects/a/versions/latest | | 2
        DELETE /subjects/a/versions/2 | | !40406
        GET /schemas/ids/2 | | {<double>}
        POST /subjects/a/versions | {<long>} | {"id":3}
        GET /subjects/a/versions | | [1,3]
        GET /subjects/a/versions?deletedOnly=true | | [2]
        DELETE /subjects/a?permanent=true | | !40405
        DELETE /subjects/a | | [1,3]
        DELETE /subjects/a | | !40404
        GET /subjects | | []
        GET /subjects?deleted=true | | ["a"]
        DELETE /subjects/a?permanent=true | | [1,2,3]
        GET /schemas/ids/1 | | !40403
        POST /subjects/a/versions | {<int>} | {"id":4}
    "#,
    );
}

#[test]
fn references() {
    check(
        r#"
        POST /subjects/b/versions | {<F>,"references":[{"name":"F","subject":"a","version":1}]} | !42201
        POST /subjects/a/versions | {"schema":"{\"type\":\"fixed\",\"name\":\"F\",\"size\":1}"} | {"id":1}
        POST /subjects/b/versions | {<F>,"references":[{"name":"F","subject":"a","version":-1}]} | {"id":2}
        GET /schemas/ids/2 | | {<F>,"references":[{"name":"F","subject":"a","version":1}]}
        GET /subjects/a/versions/1/referencedby | | [2]
        DELETE /subjects/a | | !42206
        DELETE /subjects/b | | [1]
        DELETE /subjects/a | | [1]
        DELETE /subjects/a?permanent=true | | !42206
    "#,
    );
}

#[test]
fn settings_and_import() {
    check(
        r#"
        GET /config | | {"compatibilityLevel":"BACKWARD"}
        GET /config/a | | !40408
        PUT /config | {"compatibility":"SIDEWAYS"} | !42203
        PUT /config | {"compatibilityGroup":"major"} | !422
        PUT /config | {"compatibility":"FULL"} | {"compatibility":"FULL"}
        PUT /config/a | {"compatibility":"NONE"} | {"compatibility":"NONE"}
        DELETE /config/a | | {"compatibilityLevel":"NONE"}
        GET /config/a?defaultToGlobal=true | | {"compatibilityLevel":"FULL"}
        GET /mode/a | | !40409
        PUT /mode | {"mode":"OFF"} | !42204
        POST /subjects/a/versions | {<int>,"id":70} | !42205
        PUT /mode/a | {"mode":"IMPORT"} | {"mode":"IMPORT"}
        POST /subjects/a/versions | {<int>} | !42205
        POST /subjects/a/versions | {<int>,"id":70,"version":5} | {"id":70}
        POST /subjects/a/versions | {<int>,"id":70,"version":5} | {"id":70}
        POST /subjects/a/versions | {<string>,"id":70} | !42205
        POST /subjects/a/versions | {<string>,"id":9,"version":5} | !42205
        POST /subjects/a/versions | {<string>,"id":9,"version":2} | {"id":9}
        GET /subjects/a/versions | | [2,5]
        POST /subjects/b/versions | {<long>} | {"id":71}
        POST /subjects/a/versions | {<null>,"id":2147483647} | {"id":2147483647}
        POST /subjects/c/versions | {<float>} | !42205
        PUT /mode | {"mode":"IMPORT"} | !42205
        PUT /mode | {"mode":"READONLY"} | {"mode":"READONLY"}
        POST /subjects/b/versions | {<long>} | {"id":71}
        POST /subjects/c/versions | {<long>} | !42205
        DELETE /subjects/a/versions/2 | | 2
        PUT /mode | {"mode":"READONLY_OVERRIDE"} | {"mode":"READONLY_OVERRIDE"}
        DELETE /subjects/a | | !42205
    "#,
    );
}

#[test]
fn normalizing() {
    check(
        r#"
        POST /subjects/j/versions | {"schemaType":"JSON","schema":"{\"b\":1,\"a\":1}"} | {"id":1}
        POST /subjects/j | {"schemaType":"JSON","schema":"{\"a\":1,\"b\":1}"} | !40403
        POST /subjects/j/versions?normalize=true | {"schemaType":"JSON","schema":"{\"a\":1,\"b\":1}"} | {"id":1}
        PUT /config | {"normalize":true} | {"normalize":true}
        POST /subjects/p/versions | {"schemaType":"PROTOBUF","schema":"message M{optional M a=1;optional M b=2;}"} | {"id":2}
        POST /subjects/p/versions | {"schemaType":"PROTOBUF","schema":"\ufeff// c\r\nmessage M{optional M b=2;optional M a=1;}"} | {"id":2}
    "#,
    );
}

#[test]
fn metadata_and_rules_are_inherited() {
    check(
        r#"
        POST /subjects/a/versions | {<int>,"ruleSet":{"domainRules":[]}} | {"id":1}
        POST /subjects/a/versions | {<int>} | {"id":1}
        POST /subjects/a/versions | {<long>} | {"id":2}
        GET /schemas/ids/2 | | {<long>,"ruleSet":{"domainRules":[]}}
        POST /subjects/b/versions | {<int>,"metadata":{"properties":{"k":"v"}}} | {"id":3}
        GET /subjects/b/metadata?key=k&value=v | | {"subject":"b","version":1,"id":3,<int>,"metadata":{"properties":{"k":"v"}}}
        GET /subjects/b/metadata?key=k&value=w | | !40403
    "#,
    );
}

/// A schema that reads the data of another if it has all of the other's letters.
pub fn lettered(format: &str, letters: &str) -> Value {
    let list: Vec<char> = letters.chars().collect();
    let schema = match format {
        "AVRO" => json!({ "type": "enum", "name": "E", "symbols": list }).to_string(),
        "JSON" => json!({ "enum": list }).to_string(),
        _ => list.iter().map(|letter| format!("message {letter} {{}}")).collect(),
    };
    json!({ "schemaType": format, "schema": schema })
}

#[test]
fn every_level_in_every_language() {
    let candidates = ["D", "A", "C", "CA", "ACD", "ABC"];
    for format in ["AVRO", "JSON", "PROTOBUF"] {
        for (level, expect) in [
            ("NONE", &candidates[..]),
            ("BACKWARD", &["CA", "ACD", "ABC"]),
            ("BACKWARD_TRANSITIVE", &["ABC"]),
            ("FORWARD", &["A", "C", "CA"]),
            ("FORWARD_TRANSITIVE", &["A"]),
            ("FULL", &["CA"]),
            ("FULL_TRANSITIVE", &[]),
        ] {
            let (mut store, register) = (Store::default(), "POST /subjects/s/versions");
            call(&mut store, "PUT /config", r#"{"compatibility":"NONE"}"#).unwrap();
            for letters in ["AB", "AC"] {
                call(&mut store, register, &lettered(format, letters).to_string()).unwrap();
            }
            call(&mut store, "PUT /config/s", &json!({ "compatibility": level }).to_string()).unwrap();
            let passes = |letters: &&str| plan(&store, register, &lettered(format, letters).to_string()).is_ok();
            assert_eq!(candidates.into_iter().filter(passes).collect::<Vec<_>>(), expect, "{format} {level}");
        }
    }
}

#[test]
fn limits_of_a_request() {
    let references = vec![r#"{"name":"a","subject":"a","version":1}"#; SCHEMA_REFERENCES_MAX + 1].join(",");
    check(&format!("POST /subjects/a/versions | {{<{}>}} | !42209", "a".repeat(SCHEMA_BYTES_MAX)));
    check(&format!(r#"POST /subjects/a/versions | {{<int>,"references":[{references}]}} | !42209"#));
    check(&format!("POST /subjects/{}/versions | {{<int>}} | !42208", "a".repeat(501)));
}

#[test]
fn a_full_registry_has_room_after_a_permanent_delete() {
    let mut store = Store::default();
    let planned = plan(&store, "POST /subjects/s/versions", &lettered("JSON", "A").to_string()).unwrap();
    let Some(Change::Register { subject, mut schema, .. }) = planned.change else { panic!("no registration") };
    schema.descriptor = vec![0; SCHEMA_BYTES_MAX].into();
    let fits = |store: &mut Store, id| {
        let change = Change::Register { subject: subject.clone(), version: id, id: Some(id), schema: schema.clone() };
        store.apply(store.revision, &change) == CommandResult::SchemaRegistered { id }
    };
    let refused = (1..1_000).find(|id| !fits(&mut store, *id)).unwrap();
    assert_eq!(u64::from(refused), SCHEMA_REGISTRY_BYTES_MAX / SCHEMA_BYTES_MAX as u64);
    assert!(call(&mut store, "GET /schemas", "").unwrap_err().message.contains("use offset and limit"));
    for (query, room) in [("", false), ("?permanent=true", true)] {
        call(&mut store, &format!("DELETE /subjects/s/versions/1{query}"), "").unwrap();
        assert_eq!(fits(&mut store, refused), room);
    }
}
