//! Which changes of Protobuf are compatible, and its two forms.

use data_encoding::BASE64;
use metadata::schemas::Format::Protobuf;
use protox::prost::Message;
use protox::prost_reflect::prost_types::FileDescriptorProto;
use schemas::Source;

use crate::{check_changes, directions, parse, source};

#[test]
fn changes_of_fields() {
    let table = "
        full     | int32 a = 1; | string b = 2;
        full     | int32 a = 1; | optional uint64 renamed = 1;
        full     | int32 a = 1; | E a = 1; enum E { A = 0; }
        none     | int32 a = 1; | sint32 a = 1;
        none     | float a = 1; | double a = 1;
        none     | int32 a = 1; | repeated int32 a = 1;
        full     | string a = 1; | repeated bytes a = 1;
        full     | map<string, M> a = 1; | map<string, M> b = 1;
        none     | map<string, M> a = 1; | map<int32, M> a = 1;
        none     | M a = 1; message N {} | N a = 1; message N {}
        backward | | message N {}
        forward  | oneof o { bool a = 1; bool b = 2; } | oneof renamed { bool a = 1; }
        full     | oneof o { bool a = 1; bool b = 2; } | oneof renamed { bool a = 1; bool b = 2; }
        full     | oneof o { bool a = 1; bool b = 2; } | bool c = 3;
        backward | bool a = 1; | oneof o { bool a = 1; bool b = 2; }
        forward  | bool a = 1; bool b = 2; | oneof o { bool a = 1; bool b = 2; }
        backward | oneof o { bool a = 1; } | oneof o { bool a = 1; bool b = 2; }
    ";
    check_changes(Protobuf, |fields| format!("syntax = 'proto3'; message M {{ {fields} }}"), table);
}

#[test]
fn changes_of_files() {
    let table = "
        none     | package a; | package b;
        full     | message A {} message B {} | message B {} message A {}
        none     | message A {} | message A { required bool a = 1; }
        backward | message A { required bool a = 1; } | message A { optional bool a = 1; }
    ";
    check_changes(Protobuf, str::to_owned, table);
}

#[test]
fn a_change_within_a_reference_counts() {
    let with = |kind| Source {
        imports: vec![("a.proto".into(), format!("message A {{ optional {kind} a = 1; }}"))],
        ..source(Protobuf, "import 'a.proto'; message B { optional A a = 1; }")
    };
    assert_eq!([directions(with("bool"), with("int32")), directions(with("bool"), with("string"))], ["full", "none"]);
}

#[test]
fn text_and_descriptor_are_one_schema() {
    let proto3 = r#"
        syntax = "proto3"; package shop;
        import "google/type/date.proto"; import public "google/protobuf/any.proto"; import "confluent/meta.proto";
        option optimize_for = SPEED; option java_multiple_files = true;
        message Order {
            message First {}
            map<string, First> lines = 7 [json_name = "L"];
            message Third {}
            optional google.type.Date due_on = 2;
            oneof payment { string card = 3 [(confluent.field_meta).tags = "PII"]; bool cash = 4; }
            bytes price = 1 [(confluent.field_meta) = { doc: "\"ü\n", params: [{key: "b", value: "1"}, {key: "a", value: "2"}] }];
            reserved 5, 10 to max; reserved "old";
        }
        service Shop { rpc Buy(stream Order) returns (Order) { option deprecated = true; } }"#;
    let proto2 = r#"
        message Old {
            required string a = 1 [default = "a\\b"]; optional bytes b = 2 [default = "\x00\""];
            optional double c = 3 [default = -inf]; repeated group G = 4 { optional E e = 1 [default = A]; }
            extensions 100 to 200;
        }
        enum E { B = 2; A = -1 [deprecated = true]; reserved 5 to 6; }
        extend Old { repeated int32 more = 100 [packed = true]; }"#;
    for (text, printed) in [(proto3, r#"{ tags: "PII" }"#), (proto2, "repeated group G = 4")] {
        let first = parse(source(Protobuf, text)).unwrap();
        let second = parse(source(Protobuf, BASE64.encode(&first.descriptor))).unwrap();
        assert!(second.canonical == first.canonical && second.text.contains(printed), "{}", second.text);
        assert_eq!(FileDescriptorProto::decode(first.descriptor), FileDescriptorProto::decode(second.descriptor));
    }
}

#[test]
fn errors_say_where() {
    for (text, expect) in [("message A {\n optional B b = 1; }", ":2:"), ("import 'Cargo.toml';", "not found")] {
        let reason = parse(source(Protobuf, text)).unwrap_err();
        assert!(reason.contains(expect), "{reason}");
    }
}
