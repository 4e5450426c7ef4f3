//! Records that their schema cannot decode, among those that it can.

use anyhow::ensure;
use serde_json::json;
use testkit::{Cluster, Folder, Shell};

#[test]
fn bad_records_are_shown_as_bytes_with_the_reason() {
    Folder::scenario("decoding", |folder| {
        let cluster = Cluster::start(folder, 1)?;
        let node = &cluster.nodes[0];
        let shell = Shell::new(folder, node);
        let fields = json!([{ "name": "next", "type": ["null", "Link"] }, { "name": "cents", "type": "long" }]);
        let schema = json!({ "type": "record", "name": "Link", "fields": fields }).to_string();
        for subject in ["links-value", "private"] {
            node.api()
                .post(&format!("/schema-registry/subjects/{subject}/versions"), &json!({ "schema": schema }))?
                .ok()?;
        }
        shell.run("muster topic create links; muster topic create plain")?;
        let good = b"\0\0\0\0\x01\0\xa4\x13";
        let endless = [&good[..5], &[2; 500_000]].concat();
        for value in [&good[..], b"text", &good[..7], b"\0\0\0\0\x09\0", &endless, good] {
            std::fs::write(folder.path().join("value"), value)?;
            shell.run("muster topic produce links - <value; muster topic produce plain - <value")?;
        }
        let expected = [
            r#"{"next":null,"cents":1234}"#,
            "text",
            "(schema 1 cannot decode it: it ends too early) AAAAAAEApA==",
            "(the registry has no schema 9) AAAAAAkA",
            "(schema 1 cannot decode it: ",
            r#"{"next":null,"cents":1234}"#,
        ];
        let shown = shell.run("muster topic consume links | cut -c -200")?;
        ensure!(shown.lines().zip(expected).filter(|(line, start)| line.starts_with(start)).count() == 6, "{shown}");
        shell.says("muster topic search links 1234", "found 2 records")?;
        shell.says("muster topic consume links --limit 1 --raw", "AAAAAAEApBM=")?;
        shell.says("muster topic consume links --limit 1 --json", r#""value":"AAAAAAEApBM=""#)?;
        // Without a subject, bytes that only look like an id are no fault.
        ensure!(shell.run("muster topic consume plain --from 3 --limit 1")? == "AAAAAAkA\n");
        ensure!(shell.run("muster topic consume plain --limit 1")? == "AAAAAAEApBM=\n");

        shell.run("muster access enable")?;
        let token = node.cli_json(&["api-token", "create", "t", "--role", "viewer:plain"])?;
        let viewer = shell.with(&format!("export MUSTER_TOKEN={}", token["token"]));
        viewer.says("muster topic consume plain --from 2 --limit 1", "no subject that you may read")?;
        viewer.says("muster topic search plain cents", "found 0 records")
    });
}
