//! The schema registry on real nodes. Its routes and rules are tested in the crate `schemas`.

use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::time::Duration;

use anyhow::{Context, ensure};
use serde_json::{Value, json};
use testkit::{Api, Cluster, Folder, Process, Start, free_port, wait_until};

use crate::stock_clients::client::python;
use crate::support::{wait_tolerant, wait_voters};

const LIMIT: Duration = Duration::from_secs(120);

/// With the address of each node's registry.
fn start(folder: &Folder, size: usize) -> anyhow::Result<(Cluster, Vec<SocketAddr>)> {
    let (mut cluster, mut addresses) = (Cluster::prepare(folder, size)?, Vec::new());
    for node in &mut cluster.nodes {
        let address = SocketAddr::from(([127, 0, 0, 1], free_port()?));
        node.arguments.extend(["--schema-registry-listen".into(), address.to_string()]);
        addresses.push(address);
    }
    cluster.form()?;
    wait_until(LIMIT, "the registry takes changes", || {
        api(addresses[0]).put("/mode", &json!({ "mode": "READWRITE" }))?.ok()
    })?;
    Ok((cluster, addresses))
}

fn api(address: SocketAddr) -> Api {
    Api::with_limit(address, LIMIT)
}

#[test]
fn stock_serializers_work_while_nodes_fail() {
    Folder::scenario("schema-serializers", |folder| {
        let (mut cluster, mut registries) = start(folder, 3)?;
        wait_tolerant(&cluster.nodes[0])?;
        cluster.nodes[0].cli_json(&["topic", "create", "orders", "--partitions", "1"])?;
        cluster.nodes.iter().try_for_each(|node| wait_voters(node, "orders", 3))?;
        (0..5).try_for_each(|round| only_one_of_rivals_registers(&registries, &format!("rivals{round}")))?;

        // Clients try the leader first, also when it is dead.
        let leader = cluster.meta_leader(LIMIT)?;
        cluster.nodes.swap(0, leader);
        registries.swap(0, leader);
        write_and_read(folder, &cluster, &registries, 1)?;
        cluster.nodes[0].kill()?;
        write_and_read(folder, &cluster, &registries, 2)?;
        let shown = cluster.nodes[2].cli_json(&["schema", "show", "protobuf-value"])?;
        ensure!(
            shown["versions"] == json!([1, 2]) && shown["schema"].to_string().contains("string note = 2;"),
            "{shown}"
        );

        cluster.nodes[1].kill()?;
        let by_id = format!("/schemas/ids/{}", shown["id"]);
        ensure!(api(registries[2]).get(&by_id)?.ok()?["schema"] == shown["schema"], "without a majority");
        cluster.nodes[0].start(&Start::Up)?;
        let caught_up = wait_until(LIMIT, "the restarted node answers", || api(registries[0]).get(&by_id)?.ok())?;
        ensure!(caught_up["schema"] == shown["schema"], "{caught_up}");
        Ok(())
    });
}

fn write_and_read(folder: &Folder, cluster: &Cluster, registries: &[SocketAddr], generation: u8) -> anyhow::Result<()> {
    let brokers: Vec<_> = cluster.running().map(|node| node.kafka.to_string()).collect();
    let urls: Vec<_> = registries.iter().map(|address| format!("http://{address}")).collect();
    let mut command = python("with_schema_registry.py")?;
    command.args([&brokers.join(","), &urls.join(","), "orders", &generation.to_string()]).env("no_proxy", "*");
    let mut client = Process::start(&mut command, &format!("generation{generation}"), folder.path())?;
    ensure!(client.wait(LIMIT)?.status.success(), "the client failed:\n{}", client.last_words());
    let records = client.output().lines().map(serde_json::from_str).collect::<Result<Vec<Value>, _>>()?;
    let read = records.iter().map(|record| json!([record["item"]["name"], record["note"]]));
    let written =
        |n| ["avro", "json", "protobuf"].map(|name| json!([format!("{name} {n}"), (n == 2).then_some("new")]));
    ensure!(read.eq((1..=generation).flat_map(written)), "it read {records:?}");
    let shell = testkit::Shell::new(folder, cluster.running().next().context("no node runs")?);
    let shown = shell.run("muster topic consume orders --format '{decoded_value}'")?;
    let shown = shown.lines().map(serde_json::from_str).collect::<Result<Vec<Value>, _>>().context(shown.clone())?;
    let decoded = shown.iter().map(|record| json!([record["item"]["name"], record["note"]]));
    ensure!(decoded.eq((1..=generation).flat_map(written)), "muster shows {shown:?}");
    Ok(())
}

/// Each node gets a schema at once, and no two of them are compatible.
fn only_one_of_rivals_registers(registries: &[SocketAddr], subject: &str) -> anyhow::Result<()> {
    let path = &format!("/subjects/{subject}/versions");
    let mut statuses = std::thread::scope(|scope| {
        let rivals = registries.iter().zip([r#""int""#, r#""string""#, r#""null""#]);
        let rivals: Vec<_> =
            rivals.map(|(at, schema)| scope.spawn(move || api(*at).post(path, &json!({ "schema": schema })))).collect();
        rivals.into_iter().map(|rival| Ok(rival.join().expect("no panic")?.status)).collect::<anyhow::Result<Vec<_>>>()
    })?;
    statuses.sort_unstable();
    ensure!(statuses == [200, 409, 409], "{statuses:?}");
    for address in registries {
        ensure!(api(*address).get(path)?.ok()? == json!([1]));
    }
    Ok(())
}

#[test]
fn bad_input_is_refused_and_the_node_goes_on() {
    Folder::scenario("schema-bad-input", |folder| {
        let (mut cluster, registries) = start(folder, 1)?;
        let register = |kind: &str, schema: &str| {
            api(registries[0]).post("/subjects/s/versions", &json!({ "schemaType": kind, "schema": schema }))
        };
        let id = register("JSON", "{}")?.ok()?["id"].clone();
        // The parser copies the record for each alias: 10 GB.
        let aliases: Vec<_> = (0..20_000).map(|n| format!("a{n}")).collect();
        let copied =
            json!({ "type": "record", "name": "R", "fields": [], "aliases": aliases, "doc": "x".repeat(500_000) });
        for (kind, schema, expect) in [
            ("AVRO", "[".repeat(100_000), "recursion limit"),
            ("PROTOBUF", "message M {".repeat(50_000), "recursion limit"),
            ("JSON", r##"{"anyOf": [{"$ref": "#"}]}"##.into(), "too complex"),
            ("AVRO", copied.to_string(), "too complex"),
        ] {
            let error = register(kind, &schema)?.body;
            ensure!(error["error_code"] == 42201 && error["message"].to_string().contains(expect), "{kind}: {error}");
        }
        for (header, expect) in [
            ("content-type: text/plain", r#""error_code":415"#),
            ("origin: null", r#""error_code":403"#),
            ("accept: */*", "content-type: application/vnd.schemaregistry.v1+json"),
            ("accept: application/json", "content-type: application/json"),
        ] {
            let (mut stream, mut answer) = (TcpStream::connect(registries[0])?, String::new());
            stream.set_read_timeout(Some(LIMIT))?;
            write!(stream, "PUT /config HTTP/1.0\r\n{header}\r\ncontent-length: 2\r\n\r\n{{}}")?;
            stream.read_to_string(&mut answer)?;
            ensure!(answer.contains(expect), "{header}: {answer}");
        }
        ensure!(api(registries[0]).get("/v1/topics")?.status == 404, "the registry's port serves the API");
        let through_api = cluster.nodes[0].api().get("/schema-registry/subjects/s/versions/latest")?.ok()?;
        ensure!(through_api["id"] == id, "{through_api}");
        cluster.nodes[0].stop()
    });
}
