//! Manifests against a simulated cluster.

use std::sync::{Arc, LazyLock};

use futures::executor::block_on;
use metadata::{Command, ImageChange, ImageRecord};
use ports::{Core, Ports};
use rpc::{LoopbackOnly, OpError, Output, Registry};
use serde_json::{Value, json};

use super::plan;
use crate::declaration::items;
use crate::testing::{World, call};

const SHOP: &str = r#"
topics:
- &orders {name: orders, partitions: 2, replication_factor: 1, config: {retention.ms: -1}}
- {<<: *orders, name: no}
volumes:
- {name: data, size: 1.5G}
vms:
- name: web
  image: system
  cpus: 2
  memory_mib: 1.5G
  node: node2
  command: [serve, 1.10, "null", "a: b", ""]
  entrypoint: ""
  env: {COUNTRY: NO, TOKEN: hunter2}
  user: 0100
  workdir: /srv
  stop_signal: int
  stop_grace: 90500ms
  files:
  - {path: /a, content: " hunter2\n\n", mode: 0600}
  - {path: /b, content: AP8=, encoding: base64}
  secret: [db, PASSWORD=db]
  health_cmd: "true"
  health_interval: 1m
  health_timeout: 1500ms
  health_retries: 7
  health_start_period: 0
  restart: always
  failover: no
  node_label: {ssd: yes}
  spread: front
  role: viewer:shop-
  publish: [2222:22, "[::1]:53:53/udp"]
  egress: none
  volume: data:/data:ro
  keep_root: yes
  root_size: 20001M
  cpu_percent: 50
  io_rate: 1500K
  iops: 100
  cloud_init: hunter2
- {name: idle, state: stopped, pid_1: yes, hostname: box, folder: "files:/srv", add_host: "db=::1"}
users:
- {name: ann, role: [viewer, operator:shop-]}
acls:
- {user: ann, topic: or, group: or, prefixed: true, operation: [read, describe], host: 10.0.0.1}
- {user: "*", cluster: true, operation: alter, deny: true}
"#;

fn ask(world: &Arc<World>, operation: &str, input: Value) -> Result<Value, OpError> {
    static REGISTRY: LazyLock<Arc<Registry<Ports>>> = LazyLock::new(|| Arc::new(crate::registry().unwrap()));
    match block_on(world.pipeline_of(REGISTRY.clone(), Arc::new(LoopbackOnly)).invoke(call(operation, input)))? {
        Output::Value(value) => Ok(value),
        Output::Stream(_) => Ok(Value::Null),
    }
}

fn import(world: &World, name: &str, digit: &str) {
    let kind = if name == "files" { compute::ImageKind::Container } else { compute::ImageKind::System };
    let image = compute::ImageRef { digest: digit.repeat(64), kind, bytes: 1, config: Default::default() };
    let record = Box::new(ImageRecord { image, source: String::new(), fingerprint: None, imported: base::Wall(0) });
    world
        .apply(Command::ChangeImages { change: ImageChange::Put { name: name.into(), record, node: base::NodeId(1) } });
}

fn cluster() -> Arc<World> {
    let world = World::new(2);
    // `ask()` does not follow the stream of `vm.wait`.
    world.hang_ups();
    import(&world, "files", "f");
    import(&world, "system", "0");
    ask(&world, "secret.put", json!({ "name": "db", "value": "x" })).unwrap();
    world
}

fn changes(world: &Arc<World>, file: &str) -> Result<Value, OpError> {
    ask(world, "manifest.plan", json!({ "file": file, "steps": true })).map(|mut plan| plan["changes"].take())
}

/// Also checks that there is nothing left to do afterwards.
fn apply(world: &Arc<World>, file: &str) {
    for step in items(&changes(world, file).unwrap()).flat_map(|change| items(&change["steps"])) {
        let outcome = ask(world, step["operation"].as_str().unwrap(), step["input"].clone());
        match world.metadata().volumes.values().find_map(|it| Some((it.name.clone(), it.task.as_ref()?.id))) {
            // The call has waited in vain for this report.
            Some((name, task)) => drop(world.apply(Command::FinishVolumeTask { name, task, failure: None })),
            None => assert!(outcome.is_ok(), "{step}: {outcome:?}"),
        }
    }
    assert_eq!(changes(world, file).unwrap(), json!([]), "{file}");
}

fn shop() -> Arc<World> {
    let world = cluster();
    apply(&world, SHOP);
    world
}

fn spec(world: &Arc<World>, vm: &str) -> compute::VmSpec {
    world.metadata().vm(vm).unwrap().spec.clone()
}

#[test]
fn a_new_image_of_the_same_name_is_deployed() {
    let world = cluster();
    let file = "vms: [{name: web, image: system}, {name: pet, image: system, keep_root: yes}]";
    let digest = |vm| spec(&world, vm).imported_image().unwrap().digest[..1].to_owned();
    apply(&world, file);
    import(&world, "system", "1");
    apply(&world, file);
    assert_eq!([digest("web"), digest("pet")], ["1", "0"]);
    assert!(world.shown("manifest.plan", json!({ "file": file })).starts_with("note: vm pet: its image has a newer"));
    let smaller = ask(&world, "vm.update", json!({ "name": "pet", "root_size": "1G" }));
    assert!(smaller.unwrap_err().message.contains("cannot shrink"));

    // Only the rollback still needs the old file.
    ask(&world, "vm.delete", json!({ "name": "pet" })).unwrap();
    ask(&world, "vm.rollback", json!({ "name": "web" })).unwrap();
    assert_eq!(digest("web"), "0");
}

#[test]
fn a_missing_reference_is_pulled_once_and_a_path_never() {
    let world = cluster();
    let planned = changes(&world, "vms: [{name: a, image: 'shop:2'}, {name: b, image: 'shop:2'}]").unwrap();
    let steps: Vec<_> = items(&planned).flat_map(|it| items(&it["steps"])).map(|step| &step["operation"]).collect();
    assert_eq!(steps, ["image.pull", "vm.create", "vm.create"]);
    assert!(changes(&world, "vms: [{name: a, image: build/shop.tar}]").is_err());
}

#[test]
fn every_setting_survives_export_and_apply() {
    let (first, second) = (shop(), cluster());
    let with_values = json!({ "with_values": true });
    let exported = ask(&first, "manifest.export", with_values.clone()).unwrap();
    let web = &exported["vms"][1];
    for field in (crate::vm::declared::KIND.schema)()["properties"].as_object().unwrap().keys() {
        // A template is exported as an image.
        assert!(
            field == "state" || field == "template" || !web[field].is_null() || !exported["vms"][0][field].is_null(),
            "{field} is missing in SHOP, or is not exported"
        );
    }
    assert_eq!([&web["env"][0], &web["user"], &web["command"][1]], ["COUNTRY=NO", "0100", "1.10"]);
    apply(&second, &first.shown("manifest.export", with_values.clone()));
    assert_eq!(ask(&second, "manifest.export", with_values).unwrap(), exported);
    assert_eq!(spec(&first, "web"), spec(&second, "web"));
}

#[test]
fn the_clusters_settings_are_applied_and_exported() {
    let world = cluster();
    apply(&world, "topics: [{name: orders}]\ncluster: {config: {log.retention.hours: -1, num.partitions: 2}}");
    assert_eq!(world.metadata().topics["orders"].partitions.len(), 2);
    let exported = ask(&world, "manifest.export", json!({ "only": ["cluster"] })).unwrap();
    assert_eq!(exported, json!({ "cluster": { "config": { "log.retention.ms": "-1", "num.partitions": "2" } } }));
    for (file, loses) in [
        ("cluster: {config: {}}", true),
        ("topics: [{name: orders, config: {retention.ms: 999999999999}}]", true),
        ("cluster: {config: {}}\ntopics: [{name: orders, config: {retention.ms: -1}}]", false),
    ] {
        assert_eq!(items(&changes(&world, file).unwrap()).any(|it| it["data_loss"].is_string()), loses, "{file}");
    }
    let refusal = changes(&world, "cluster:\n  config:\n    retention.ms: 1").unwrap_err().message;
    assert!(refusal.starts_with("line 3: ") && refusal.contains("'log.retention.ms'?"), "{refusal}");
}

#[test]
fn no_step_mixes_old_and_new_retention() {
    let short = "log.retention.ms: 1000";
    let endless = "log.retention.ms: -1";
    // The cluster's and the topic's settings before, the same afterwards, and whether records are lost.
    for (before, after, loses) in [
        (["", ""], [short, "retention.ms: -1"], false),
        ([endless, "segment.ms: 60000"], [short, "retention.ms: -1"], false),
        ([short, "retention.ms: -1"], [endless, ""], false),
        (["", "retention.ms: -1"], ["log.retention.ms: -1, log.retention.bytes: 9", "retention.bytes: -1"], false),
        (["", "cleanup.policy: compact"], [endless, "cleanup.policy: delete"], false),
        (["log.cleanup.policy: compact", "retention.ms: 5"], [endless, ""], false),
        (["", "retention.ms: -1"], ["log.cleanup.policy: compact", "cleanup.policy: delete"], true),
        ([endless, ""], [short, "segment.ms: 60000"], true),
    ] {
        let [before, after] = [before, after].map(|[cluster, topic]| {
            format!("topics: [{{name: t, config: {{{topic}}}}}]\ncluster: {{config: {{{cluster}}}}}")
        });
        let world = cluster();
        apply(&world, &before);
        let in_effect = || {
            let state = world.metadata();
            let config = state.topic_config(&state.topics["t"]);
            let retention = stream::topic::Retention::of(&config);
            (retention.ms, retention.bytes, stream::topic::Compaction::of(&config).is_some())
        };
        let plan = changes(&world, &after).unwrap();
        assert_eq!(json!([plan[0]["data_loss"], plan[1]["name"]]), json!([null, "t"]), "{plan}");
        assert_eq!(plan[1]["data_loss"].is_string(), loses, "{plan}");
        let mut seen = vec![in_effect()];
        for step in items(&plan).flat_map(|change| items(&change["steps"])) {
            ask(&world, step["operation"].as_str().unwrap(), step["input"].clone()).unwrap();
            seen.push(in_effect());
        }
        seen.dedup();
        assert!(seen.len() <= 2, "{after}: {seen:?}");
        assert_eq!(changes(&world, &after).unwrap(), json!([]), "{after}");
    }
}

#[test]
fn a_setting_without_effect_is_called_so_everywhere() {
    let world = cluster();
    let topic = json!({ "name": "orders", "config": { "flush.ms": "5", "retention.ms": "5" } });
    for (operation, input) in [
        ("manifest.plan", json!({ "file": json!({ "topics": [topic] }).to_string() })),
        ("topic.create", topic.clone()),
        ("topic.configure", topic),
        ("topic.describe", json!({ "name": "orders" })),
    ] {
        let shown = world.shown(operation, input);
        assert!(shown.contains("note: flush.ms has no effect") && shown.matches("no effect").count() == 1, "{shown}");
    }
}

#[test]
fn hidden_values_are_kept_and_never_shown() {
    let world = shop();
    let (before, exported) = (spec(&world, "web"), world.shown("manifest.export", json!({})));
    assert_eq!(changes(&world, &exported).unwrap(), json!([]));
    let edited = exported.replace("cpus: 2", "cpus: 3");
    let replaced = ask(&world, "manifest.plan", json!({ "file": SHOP.replace("hunter2", "hunter3") })).unwrap();
    assert_eq!(items(&replaced["changes"][0]["fields"]).count(), 3);
    let shown = format!("{exported}{}{replaced}", changes(&world, &edited).unwrap());
    assert!(!shown.contains("hunter"), "{shown}");
    apply(&world, &edited);
    assert_eq!(spec(&world, "web"), compute::VmSpec { cpus: 3, ..before });
    assert!(changes(&cluster(), &exported).unwrap_err().message.contains("`env[0]` is (hidden)"));
}

#[test]
fn omitted_settings_are_reset_and_omitted_objects_stay() {
    let world = shop();
    apply(&world, "{vms: [name: web, {name: idle, state: running}], topics: [name: orders], users: [name: ann]}");
    assert_eq!(spec(&world, "web"), spec(&world, "idle"));
    let state = world.metadata();
    assert!(state.topics["orders"].config.is_empty() && state.access.users["ann"].grants.is_empty());
    assert_eq!([state.topics["orders"].partitions.len(), state.volumes.len(), state.acls.count()], [2, 1, 5]);
    apply(&world, &SHOP.replace("partitions: 2", "partitions: 3").replace("size: 1.5G", "size: 2G"));

    let mut gone = ask(&world, "manifest.export", json!({})).unwrap();
    let entries = gone.as_object_mut().unwrap().values_mut().flat_map(|list| list.as_array_mut().unwrap());
    entries.for_each(|entry| entry["state"] = "absent".into());
    apply(&world, &gone.to_string());
    assert_eq!(ask(&world, "manifest.export", json!({})).unwrap(), json!({}));
}

#[test]
fn changes_that_destroy_data_are_marked() {
    let world = shop();
    for (file, losses) in [
        ("topics: [name: orders]", 1),
        ("topics: [{name: orders, config: {retention.ms: -1, retention.bytes: 9999999}}]", 1),
        ("topics: [{name: orders, config: {retention.ms: -1, cleanup.policy: compact}}]", 1),
        ("topics: [{name: orders, partitions: 9, config: {retention.ms: -1, max.message.bytes: 9999}}]", 0),
        ("topics: [{name: orders, state: absent}]", 1),
        ("vms: [name: web]", 1),
        ("{vms: [{name: web, state: absent}], volumes: [{name: data, state: absent}]}", 2),
        ("vms: [{name: idle, state: absent}]", 0),
    ] {
        let planned = changes(&world, file).unwrap();
        assert_eq!(items(&planned).filter(|change| change["data_loss"].is_string()).count(), losses, "{file}");
    }
}

#[test]
fn mistakes_are_refused_with_their_line() {
    let world = shop();
    let applied = world.metadata().applied;
    for (file, line, reason) in [
        ("topcs:", 1, "did you mean `topics`"),
        ("- name: a", 1, "not a manifest"),
        ("topics:\n\t- name: a", 2, "not YAML"),
        ("topics:\n- name:\u{a0}a\n  partitions: 1", 3, "line 2 has a no-break space"),
        ("topics:\n\0vms:", 2, "not text"),
        ("topics: []\n---\nvms: []", 3, "second document"),
        ("topics: &a\n- *a", 2, "own anchor"),
        ("topics:\n- !include other.yaml", 2, "tags"),
        ("topics:\n  name: a", 1, "needs a list"),
        ("topics:\n- name: a\n  name: b", 3, "already set in line 2"),
        ("topics:\n- name: a\n- name: a", 3, "also declared in line 2"),
        ("topics:\n- name: a.b\n- name: a_b", 3, "a.b"),
        ("topics:\n- name: a\n- partitions: 1", 3, "is required"),
        ("topics:\n- name: a\n  partitions: 0", 3, "at least 1"),
        ("topics:\n- name: a\n  state:", 3, "needs a value"),
        ("topics:\n- name: a\n  config:\n    retention.ms: soon", 4, "soon"),
        ("topics:\n- {name: a, replication_factor: 3}", 2, "number of nodes"),
        ("topics:\n- name: muster.events", 2, "only muster"),
        ("topics:\n- name: orders\n  partitions: 1", 3, "only be raised"),
        ("topics:\n- name: orders\n  replication_factor: 2", 3, "cannot be changed"),
        ("volumes:\n- {name: data, size: 1G}", 2, "cannot shrink"),
        ("volumes:\n- name: data\n  node: node1", 3, "is on node2"),
        ("volumes:\n- {name: data, state: absent}", 2, "attached to VM web"),
        ("vms:\n- {name: a, volume: data:/x}", 2, "attached to VM web"),
        ("vms:\n- {name: a, secret: none}", 2, "no secret"),
        ("vms:\n- name: a\n  image: nginx", 3, "image pull"),
        ("vms:\n- name: a\n  env: A=hunter2 B=1", 3, "needs a list"),
        ("vms:\n- name: a\n  env:\n  - A=1\n  - hunter2", 5, "NAME=VALUE"),
        ("users:\n- name: a\n  password: hunter2", 3, "no field `password`"),
        ("acls:\n- {user: bob, topic: a, operation: read}", 2, "no user"),
        ("acls:\n- &a {user: ann, topic: a, operation: read}\n- {<<: *a, state: absent}", 3, "another entry"),
    ] {
        let error = format!("{:?}", changes(&world, file).expect_err(file));
        let says = error.contains(&format!("\"line {line}: ")) && error.contains(reason);
        assert!(says && !error.contains("hunter"), "{file}: {error}");
    }
    assert_eq!(world.metadata().applied, applied);
}

#[test]
fn bombs_are_refused() {
    let chain = |levels: usize, width: usize| -> String {
        let level = |n| format!("- &a{} [{}]\n", n + 1, format!("*a{n},").repeat(width));
        format!("- &a0 x\n{}", (0..levels).map(level).collect::<String>())
    };
    let wide = format!("[&a {}, {}]", "x".repeat(50_000), "*a,".repeat(1_000));
    for (file, reason) in [
        (chain(10, 10), "expands"),
        (wide, "expands"),
        (chain(10_000, 1), "nested"),
        ("- ".repeat(100_000), "nested"),
        ("[".repeat(100_000), "line 1"),
    ] {
        let error = plan::read(&file).err().unwrap();
        assert!(error.message.contains(reason), "{error}");
    }
}

#[test]
fn damaged_files_get_a_plan_or_a_line() {
    let world = shop();
    for seed in 0..500 {
        let (mut file, below) = (SHOP.to_owned(), |salt, bound: usize| base::hash64(&[seed, salt]) as usize % bound);
        let pieces: Vec<&str> = "|\n|: |- |[|}|*orders|&x |\"|<<: |~|é|-1|99999999999|(hidden)|#".split('|').collect();
        let at = below(0, file.len() - 8);
        file.replace_range(at..at + below(1, 8), pieces[below(2, pieces.len())]);
        if let Err(error) = changes(&world, &file) {
            assert!(error.message.starts_with("line "), "seed {seed}: {error}");
        }
    }
}

#[test]
fn a_vm_keeps_settings_that_would_be_refused_as_new() {
    let world = cluster();
    let file = |settings: &str| format!("vms: [{{name: old, image: system, keep_root: yes, {settings}}}]");
    let old = || Core::metadata(&*world).vm("old").unwrap().clone();
    apply(&world, &file("root_size: 20G"));
    // Release 0.2.0 accepted this update.
    let mut spec = old().spec;
    let options = spec.options.as_mut().unwrap();
    options.network.egress = Some(vec!["node1:9092".into(), "localhost".into()]);
    options.disks.root_bytes = Some(1 << 30);
    world.apply(Command::UpdateVm { vm: old().id, revision: 0, spec: spec.clone(), stay_on: None });

    apply(&world, &file("root_size: 1G, egress: ['node1:9092', localhost]"));
    assert_eq!(old().spec, spec);
    apply(&world, &file("root_size: 1024M, egress: [localhost, example.org, 'node1:9092'], cpus: 2"));
    assert_eq!(old().spec.cpus, 2);
    for unset in [json!([]), json!(["egress", "root-size"])] {
        let same =
            json!({ "name": "old", "cpus": 1, "root_size": "1G", "egress": ["node1:9092,localhost"], "unset": unset });
        ask(&world, "vm.update", same).unwrap();
        assert_eq!(old().spec, spec);
    }
    for (field, value) in [("root_size", json!("512M")), ("egress", json!(["localhost", "node2:9092"]))] {
        let error = ask(&world, "vm.update", json!({ "name": "old", field: value })).unwrap_err();
        assert!(error.message.starts_with(&format!("`{field}` is refused")), "{error:?}");
    }
}

#[test]
fn a_project_cannot_replace_the_app_of_another() {
    let world = cluster();
    apply(&world, "apps: [{name: shop-api-db, project: shop}]");
    let refusal = changes(&world, "apps: [{name: shop-api-db, project: shop-api}]").unwrap_err();
    assert!(refusal.message.contains("belongs to the project shop"), "{refusal}");
}

#[test]
fn a_project_cannot_take_the_volume_of_another() {
    let world = cluster();
    let file = |app, project| {
        format!(
            "{{volumes: [{{name: shop-api-data, size: 64M, node: node1}}], apps: [{{name: {app}, project: {project}, volume: 'shop-api-data:/d:ro'}}]}}"
        )
    };
    apply(&world, &file("shop-db", "shop"));
    let refusal = changes(&world, &file("shop-api-db", "shop-api")).unwrap_err();
    assert!(refusal.message.contains("volume shop-api-data belongs to the project shop"), "{refusal}");
}

#[test]
fn all_that_is_missing_is_named_at_once() {
    let file = "vms:\n- {name: a, image: base, secret: [one, two]}\n- {name: b, volume: 'gone:/d'}";
    let refusal = changes(&cluster(), file).unwrap_err().message;
    for missing in ["line 2: vm a", "base", "secret one", "secret two", "line 3: vm b", "gone"] {
        assert!(refusal.contains(missing), "{missing}: {refusal}");
    }
}

#[test]
fn the_node_of_an_exported_volume_is_a_preference() {
    let world = cluster();
    let file = |more| {
        format!("{{volumes: [{{name: data, size: 64M, {more}}}], vms: [{{name: db, node: node2, volume: 'data:/d'}}]}}")
    };
    assert!(changes(&world, &file("node: elsewhere")).is_err());
    apply(&world, &file("node: elsewhere, node_optional: true"));
    assert!(world.shown("manifest.export", json!({})).contains("node_optional: true"));
}

#[test]
fn an_apps_limits_are_exported_and_reset() {
    let world = cluster();
    let limits =
        ["max_body: 10M", "response_timeout: 2h", "upload_timeout: 5s", "replica_wait: 30s", "expected_port: 81"];
    apply(&world, &format!("apps: [{{name: web, {}}}]", limits.join(", ")));
    let exported = world.shown("manifest.export", json!({}));
    assert!(limits.iter().all(|limit| exported.contains(limit)), "{exported}");
    assert_eq!(ask(&world, "app.inspect", json!({ "name": "web" })).unwrap()["max_body_bytes"], 10 << 20);
    apply(&world, "apps: [{name: web}]");
    assert_eq!(world.metadata().apps["web"].spec().since(), base::ClusterVersion::V4);
}

#[test]
fn an_app_without_a_program_gets_a_warning() {
    let world = cluster();
    let warnings = |input| ask(&world, "app.deploy", input).unwrap()["warnings"].to_string();
    assert!(warnings(json!({ "name": "idle" })).contains("the replicas run no program"));
    assert_eq!(warnings(json!({ "name": "idle", "command": ["true"] })), "null");
    assert_eq!(warnings(json!({ "name": "whole", "image": "system" })), "null");
}
