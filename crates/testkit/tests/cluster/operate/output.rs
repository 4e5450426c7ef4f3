//! `--output yaml` and `csv`, as read by Python's parsers.

use anyhow::ensure;
use serde_json::{Value, json};
use testkit::{Cluster, Folder, Shell};

const READERS: &str = r#"
from_yaml() { /usr/bin/python3 -c 'import json, sys, yaml; print(json.dumps(list(yaml.safe_load_all(sys.stdin.buffer))))'; }
from_csv() { python3 -c 'import csv, json; print(json.dumps(list(csv.DictReader(open(0, newline="", encoding="utf-8")))))'; }"#;

/// Texts that a careless writer turns into something else, with `|` between them.
const TEXTS: &str = "no|On|~|null|0644|0x1F|1_000|1e3|1.10|1:30|.inf|2026-01-31|2026-01-31 10:00:00|=|<<|a: b|- a|#a|*a|!a| a |\
                     a,\"b\"|one\ntwo\n|one\r\ntwo|Zürich 🦀|=1+1|@a|'a|-1";

#[test]
fn yaml_and_csv_keep_every_text() {
    Folder::scenario("output-formats", |folder| {
        let cluster = Cluster::start(folder, 1)?;
        let shell = Shell::new(folder, &cluster.nodes[0]).with(READERS);
        let read = |script: &str| anyhow::Ok(serde_json::from_str::<Value>(&shell.run(script)?)?);
        for (number, text) in TEXTS.split('|').enumerate() {
            cluster.nodes[0].api().put(&format!("/v1/kv/k{number:02}"), &json!({ "value": text }))?.ok()?;
        }
        let (keys, yaml) = (read("muster kv list -o json")?, read("muster kv list -o yaml | from_yaml")?);
        ensure!(yaml[0]["keys"] == keys["keys"], "{yaml}");
        let rows = read("muster kv list -o csv | from_csv")?;
        for (number, text) in TEXTS.split('|').enumerate() {
            let cell = rows[number]["value"].as_str().unwrap_or_default();
            ensure!(cell.strip_prefix('\'').unwrap_or(cell) == text && !cell.starts_with(['=', '@', '-']), "{rows}");
        }

        let status = read("muster status -o csv | from_csv")?;
        ensure!(status.as_array().into_iter().flatten().any(|row| row["section"] == "nodes" && row["name"] == "node1"));
        shell.says("muster vm list -o csv", "name,")?;
        shell.run("muster topic create notes; muster topic produce notes one; muster topic produce notes two")?;
        for format in ["yaml", "csv"] {
            let records = read(&format!("muster topic consume notes -o {format} | from_{format}"))?;
            ensure!(records[0]["value"] == "one" && records[1]["value"] == "two" && records[2].is_null(), "{records}");
        }
        let failure = read("muster kv get none -o yaml 2>&1 | from_yaml")?;
        ensure!(failure[0]["error"]["code"] == "not_found", "{failure}");
        Ok(())
    });
}
