//! Compares what muster reads from a file with what Docker's own Compose does.

use std::path::{Path, PathBuf};
use std::process::Command;

use base::SplitMix64;
use serde_json::Value;

use super::keys::{self, Keys};

/// For each key of a service, some ways to write it. Compose rewrites times, so they have its form.
const SPELLINGS: &[&[&str]] = &[
    &["image: web:1", "image: 'reg.test:5000/${REPO:-a}/b:$TAG'", "image: \"x:${EMPTY-no}1\""],
    &[
        "command: serve -p 80 'a b' \"c d\" e\\ f",
        "command: [a, '$$HOME', '${TAG:+set}']",
        "command: >-\n      sh -c 'a #b\n      c'",
    ],
    &["entrypoint: tini --", "entrypoint: [/init]", "entrypoint: ''"],
    &[
        "environment: [A=1, B=, TAG, UNSET, 'C=a=b', HOST=db]",
        "environment: {A: 1, B: '', TAG: , D: true, E: 1.5, F: '$$x ${UNSET:-${TAG}}', G: no}",
        "environment: {HOST: \"a\\nb\", KEY: own}",
    ],
    &[
        "env_file: a.env",
        "env_file: [a.env, b.env]",
        "env_file: [b.env, {path: none.env, required: false}]",
        "env_file: [{path: raw.env, format: raw}]",
    ],
    &[
        "ports: ['8080:80', '127.0.0.1:53:53/udp']",
        "ports: ['9000-9002:80-82', '[::1]:1:2']",
        "ports: [{target: 80, published: '81', host_ip: 10.0.0.1}, 7]",
    ],
    &["expose: [80]", "expose: ['81/tcp', '82']"],
    &[
        "volumes: ['data:/d']",
        "volumes: ['data:/d:ro', './a.env:/etc/a:ro']",
        "volumes: [{type: volume, source: named, target: /n, read_only: true}, /anon]",
    ],
    &["secrets: [key]", "secrets: [{source: key, target: other}, given]"],
    &["configs: [text]", "configs: [{source: text, target: /etc/t, mode: 0440}]"],
    &[
        "healthcheck: {test: curl -f localhost, interval: 1m30s, retries: 2}",
        "healthcheck: {test: [CMD, a, b c], start_period: 5m0s}",
        "healthcheck: {disable: true}",
    ],
    &["mem_limit: 1g", "mem_limit: 512M", "mem_limit: 1.5gb", "mem_limit: 100000000", "mem_reservation: 2g"],
    &["cpus: 0.5", "cpus: '2'", "deploy: {replicas: 3, update_config: {order: stop-first}}"],
    &["restart: always", "restart: 'no'", "restart: unless-stopped"],
    &[
        "user: www",
        "user: '1000:1000'",
        "working_dir: /app",
        "hostname: box",
        "stop_signal: SIGINT",
        "stop_grace_period: 1m30s",
        "init: true",
    ],
    &["depends_on: [db]", "depends_on: {db: {condition: service_completed_successfully}}"],
    &["networks: [back]", "networks: {back: {aliases: [api]}, bound: }", "networks: [bound]", "network_mode: none"],
    &["<<: *shared"],
];

const FRAME: &str = "name: shop
x-shared: &shared {attach: false, stop_signal: SIGHUP}
volumes: {data: , named: {name: own_name}}
secrets: {key: {file: a.env}, given: {external: true}}
configs: {text: {content: 'a $TAG $$b'}}
networks: {back: {internal: true}, bound: {driver_opts: {com.docker.network.bridge.host_binding_ipv4: 127.0.0.2}}}
services:
  db: {image: 'db:1'}
  web:
";

const FILES: [(&str, &str); 4] = [
    (".env", "TAG=7\nEMPTY=\nREPO=${TAG}x\n"),
    ("a.env", "KEY=sesame # why\nexport QUOTED='$KEY #'\r\nLINES=\"a\\n$KEY\nb\"\nSPACED = x y \nTAG\nHASH=a#b\n"),
    ("b.env", "HOST=file\nURL=${KEY:-none}@${HOST}/$TAG\nTAG=8\nAGAIN=$TAG\n"),
    ("raw.env", "RAW=\"$KEY\" # kept\n"),
];

/// `scripts/setup --references` puts it beside the profiles' directories.
fn docker_compose() -> PathBuf {
    let program = std::env::current_exe().unwrap();
    let profile = program.ancestors().find(|path| path.ends_with("debug") || path.ends_with("release")).unwrap();
    profile.with_file_name("docker-compose/bin/docker-compose")
}

fn manifest(text: &str, path: &Path) -> String {
    manifest_of_all(&[text], path)
}

fn manifest_of_all(texts: &[&str], path: &Path) -> String {
    let files = texts.iter().map(|text| (path.to_owned(), (*text).to_owned())).collect();
    match super::translate(&crate::Request { files, ..Default::default() }, &crate::tests::Having(&[])) {
        Ok(translated) => translated.text,
        Err(error) => panic!("{error:?} for:\n{texts:?}"),
    }
}

const BASE: &str = "
name: shop
include: [{path: sub/compose.yaml, env_file: sub/own.env}]
services:
  a: &a
    image: a:1
    command: [one, two]
    environment: {KEPT: 1, CHANGED: 1, GONE: 1}
    ports: ['1:1']
    volumes: ['./one:/data', './two:/other']
    depends_on: [inner]
    extra_hosts: ['a.test:192.0.2.1']
  b: *a
  c: {extends: a, environment: [CHANGED=3], healthcheck: {test: [CMD, a], retries: 7}}
";
const OVERRIDE: &str = "
services:
  a:
    command: three
    environment: {CHANGED: 2, GONE: !reset null}
    ports: [{target: 1, published: 1}, '2:2']
    volumes: [{type: bind, source: ./three, target: /data}]
    depends_on: {b: {condition: service_started}}
    extra_hosts: {b.test: '::1'}
  b: {ports: !reset [], volumes: !override ['./four:/data']}
  c: {ports: !reset [], volumes: !reset [], healthcheck: {test: [CMD, b]}}
";
const INCLUDED: [(&str, &str); 5] = [
    ("sub/compose.yaml", "services: {inner: {image: 'inner:$TAG', extends: {file: base/base.yaml, service: base}}}"),
    ("sub/own.env", "TAG=7"),
    ("sub/base/base.yaml", "services: {base: {env_file: base.env, volumes: ['../conf:/conf:ro']}}"),
    ("sub/base/base.env", "FROM=base"),
    ("sub/conf/a", ""),
];

#[test]
#[ignore = "needs docker-compose"]
fn several_files_mean_what_their_merged_form_does() {
    let folder = tempfile::tempdir().unwrap();
    crate::tests::write_files(folder.path(), &INCLUDED);
    crate::tests::write_files(folder.path(), &[("compose.yaml", BASE), ("compose.override.yaml", OVERRIDE)]);
    let printed = Command::new(docker_compose()).arg("config").current_dir(folder.path()).env_clear().output().unwrap();
    assert!(printed.status.success(), "{}", String::from_utf8_lossy(&printed.stderr));
    let path = folder.path().join("compose.yaml");
    assert_eq!(manifest_of_all(&[BASE, OVERRIDE], &path), manifest(&String::from_utf8_lossy(&printed.stdout), &path));
}

/// Compose prints a file with everything resolved and spelled out. If muster reads both alike, it reads the original as Compose does.
#[test]
#[ignore = "needs docker-compose"]
fn a_file_means_what_its_canonical_form_does() {
    let folder = tempfile::tempdir().unwrap();
    for (name, content) in FILES {
        std::fs::write(folder.path().join(name), content).unwrap();
    }
    let path = folder.path().join("compose.yaml");
    let longest = SPELLINGS.iter().map(|ways| ways.len()).max().unwrap();
    for seed in 0..if std::env::var_os("TEST_LONG").is_some() { 300 } else { 12 } {
        let mut random = SplitMix64::new(seed as u64);
        let mut text = FRAME.to_owned();
        for (index, ways) in SPELLINGS.iter().enumerate() {
            // The first files have every spelling between them.
            let way = if seed < longest { seed % ways.len() } else { random.below(ways.len() as u64) as usize };
            if seed < longest || index == 0 || random.chance(500_000) {
                text += &format!("    {}\n", ways[way]);
            }
        }
        std::fs::write(&path, &text).unwrap();
        let printed =
            Command::new(docker_compose()).arg("config").current_dir(folder.path()).env_clear().output().unwrap();
        assert!(printed.status.success(), "{}\n{text}", String::from_utf8_lossy(&printed.stderr));
        let canonical = String::from_utf8(printed.stdout).unwrap();
        let [ours, theirs] = [&text, &canonical].map(|text| manifest(text, &path));
        let difference = ours.lines().zip(theirs.lines()).find(|(one, other)| one != other);
        assert!(ours == theirs, "seed {seed}: {difference:#?}\n{text}\n{canonical}");
    }
}

/// The specification's JSON Schema, which is part of the program.
fn specification() -> Value {
    let program = std::fs::read(docker_compose()).unwrap();
    let id = br#""$id": "compose_spec.json""#;
    let at = program.windows(id.len()).position(|window| window == id).expect("the program has the schema");
    let start = program[..at].iter().rposition(|byte| *byte == b'{').unwrap();
    serde_json::Deserializer::from_slice(&program[start..]).into_iter().next().unwrap().unwrap()
}

/// The keys that a schema allows at a path. `*` stands for any name, and lists are passed through.
fn keys_at(all: &Value, schema: &Value, path: &[&str]) -> Vec<String> {
    if let Some(reference) = schema["$ref"].as_str() {
        return keys_at(all, all.pointer(&reference[1..]).unwrap(), path);
    }
    let own = match path {
        [] => schema["properties"].as_object().into_iter().flat_map(|fields| fields.keys().cloned()).collect(),
        ["*", rest @ ..] => {
            let patterns = schema["patternProperties"].as_object().into_iter().flat_map(|patterns| patterns.values());
            patterns.flat_map(|inner| keys_at(all, inner, rest)).collect()
        }
        [key, rest @ ..] => schema["properties"].get(key).map(|inner| keys_at(all, inner, rest)).unwrap_or_default(),
    };
    let alternatives = schema["oneOf"].as_array().into_iter().flatten().chain(schema.get("items"));
    alternatives.flat_map(|inner| keys_at(all, inner, path)).chain(own).collect()
}

#[test]
#[ignore = "needs docker-compose"]
fn every_key_of_the_specification_has_its_fate() {
    let specification = specification();
    let tables: [(&str, &Keys); 22] = [
        ("services.*.build", &keys::BUILD),
        ("", &keys::TOP),
        ("services.*", &keys::SERVICE),
        ("services.*.deploy", &keys::DEPLOY),
        ("services.*.deploy.update_config", &keys::UPDATE),
        ("services.*.deploy.restart_policy", &keys::RESTART),
        ("services.*.deploy.resources", &keys::RESOURCE_KINDS),
        ("services.*.deploy.resources.limits", &keys::RESOURCES),
        ("services.*.deploy.resources.reservations", &keys::RESOURCES),
        ("services.*.healthcheck", &keys::HEALTH),
        ("services.*.depends_on.*", &keys::DEPENDENCY),
        ("services.*.env_file", &keys::ENV_FILE),
        ("services.*.ports", &keys::PORT),
        ("services.*.volumes", &keys::MOUNT),
        ("services.*.volumes.volume", &keys::MOUNT_OPTIONS),
        ("services.*.networks.*", &keys::ATTACHMENT),
        ("services.*.secrets", &keys::SECRET),
        ("services.*.configs", &keys::CONFIG),
        ("networks.*", &keys::NETWORK),
        ("volumes.*", &keys::VOLUME),
        ("secrets.*", &keys::DECLARED_SECRET),
        ("configs.*", &keys::DECLARED_CONFIG),
    ];
    for (path, table) in tables {
        let keys = keys_at(&specification, &specification, &path.split_terminator('.').collect::<Vec<_>>());
        let unknown: Vec<_> = keys.iter().filter(|key| !table.knows(key)).collect();
        assert!(!keys.is_empty() && unknown.is_empty(), "`{path}` has {keys:?}, and muster does not know {unknown:?}");
    }
}
