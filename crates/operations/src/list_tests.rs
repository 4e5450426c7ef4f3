//! Lists that take several answers, and their bounds.

use base::limits::KV_VALUE_BYTES_MAX;
use bytes::Bytes;
use metadata::schemas::{Change, Digest, Format, Schema};
use metadata::{Command, KeyLife};
use serde_json::{Value, json};

use crate::limits::API_LIST_BYTES_MAX;
use crate::testing::World;

fn put(world: &World, key: &str, bytes: usize) {
    let value = Bytes::from(vec![b'x'; bytes]);
    world.apply(Command::PutKey { key: key.into(), value, expect: None, life: KeyLife::Lasting });
}

fn register(world: &World, subject: String) {
    let digest = Digest::default();
    let schema = Box::new(Schema {
        format: Format::Json,
        text: "{}".into(),
        descriptor: Bytes::new(),
        references: Vec::new(),
        metadata: None,
        rule_set: None,
        digest,
        canonical: digest,
        normalized: digest,
    });
    world.apply(Command::ChangeSchemas { seen: 0, change: Change::Register { subject, version: 1, id: None, schema } });
}

#[test]
fn every_list_continues_where_its_answer_ended() {
    let world = World::new(1);
    for n in 0..5 {
        register(&world, format!("s{n}"));
        let change = compute::VolumeChange::Create { node: base::NodeId(1), size_mib: 16, owner: None, replicas: None };
        world.apply(Command::ChangeVolume { name: format!("v{n}"), change });
        put(&world, &format!("app/{n}"), 1);
        world.value("topic.create", json!({ "name": format!("t{n}") })).unwrap();
        world.value("vm.create", json!({ "name": format!("vm{n}") })).unwrap();
        world.value("app.deploy", json!({ "name": format!("p{n}-app"), "project": format!("p{n}") })).unwrap();
        world.value("job.create", json!({ "name": format!("job{n}"), "command": ["true"] })).unwrap();
        world.value("job.run", json!({ "name": "job0" })).unwrap();
        world.value("lock.acquire", json!({ "name": format!("lock {n}") })).unwrap();
    }
    let registry = crate::registry().unwrap();
    let mut paged = Vec::new();
    for spec in registry.specs() {
        let Some(pages) = spec.pages else { continue };
        paged.push(spec.name);
        let mut input = if spec.requires("name") { json!({ "name": "job0" }) } else { json!({}) };
        let mut misspelt = input.clone();
        misspelt["limt"] = 2.into();
        assert!(world.value(spec.name, misspelt).is_err(), "{}", spec.name);
        let whole = world.value(spec.name, input.clone()).unwrap();
        assert_eq!(whole["next"], Value::Null, "{}", spec.name);
        assert!(whole[pages.rows].as_array().unwrap().len() >= 5, "{whole}");
        let (mut rows, mut after, mut answers) = (Vec::new(), Value::Null, 0);
        loop {
            input["limit"] = 2.into();
            input["after"] = after;
            let answer = world.value(spec.name, input.clone()).unwrap();
            let page = answer[pages.rows].as_array().unwrap();
            assert!((1..=2).contains(&page.len()), "{}: {answer}", spec.name);
            rows.extend(page.clone());
            (after, answers) = (answer["next"].clone(), answers + 1);
            if after.is_null() {
                break;
            }
        }
        assert_eq!(
            (&Value::from(rows.clone()), answers),
            (&whole[pages.rows], rows.len().div_ceil(2)),
            "{}",
            spec.name
        );
    }
    assert_eq!(
        paged,
        [
            "app.list",
            "job.list",
            "job.runs",
            "kv.list",
            "lease.list",
            "lock.list",
            "project.list",
            "schema.list",
            "topic.list",
            "vm.list",
            "volume.list"
        ]
    );
}

#[test]
fn an_answer_is_bounded_however_long_the_values_are() {
    let world = World::new(1);
    let each = KV_VALUE_BYTES_MAX;
    (0..12).for_each(|n| put(&world, &format!("k{n:02}"), each));
    let first = world.value("kv.list", json!({})).unwrap();
    let keys = first["keys"].as_array().unwrap().len();
    assert_eq!(keys, API_LIST_BYTES_MAX / each - 1, "besides the values there are their keys");
    assert_eq!((&first["more"], &first["next"]), (&json!(true), &json!("k06")));
    let rest = world.value("kv.list", json!({ "after": "k06" })).unwrap();
    assert_eq!(rest["keys"].as_array().unwrap().len(), 12 - keys);
}

#[test]
fn a_value_that_is_too_large_is_refused_with_its_size_and_the_limit() {
    let world = World::new(1);
    for (input, says) in [
        (
            json!({ "value": "x".repeat(KV_VALUE_BYTES_MAX + 1) }),
            "`value` has 1,048,577 bytes, but a value has at most 1 MiB",
        ),
        (
            json!({ "value": "A".repeat(4 << 20), "encoding": "base64" }),
            "`value` has 3 MiB, but a value has at most 1 MiB",
        ),
    ] {
        let mut input = input;
        input["key"] = "k".into();
        let error = world.value("kv.put", input).unwrap_err();
        assert_eq!((error.code, error.message.as_str()), (base::ErrorCode::TooLarge, says));
        assert!(error.hint.is_some_and(|hint| hint.contains("topic")));
    }
}
