//! `muster mcp`, with the official MCP client.

use anyhow::{Context, ensure};
use serde_json::{Map, Value, json};
use testkit::{Cluster, Folder, Node, Process, muster_binary};

use crate::stock_clients::client::python;
use crate::support::PATIENCE;

/// A tool, its arguments, a JSON pointer into its result, and what is expected there.
type Call = (&'static str, Value, &'static str, Value);

#[test]
#[ignore = "part of the long suite"]
fn agents_get_what_is_allowed_and_permitted() {
    Folder::scenario("mcp", |folder| {
        let cluster = Cluster::start(folder, 1)?;
        let node = &cluster.nodes[0];
        let mut operations = operations(node)?;
        let put = |value: &str| json!({ "key": "colour", "value": value });
        let get = ("kv_get", json!({ "key": "colour" }), "/value", json!("blue"));
        let refused = ("kv_put", put("red"), "/error/code", json!("permission_denied"));
        let secret = json!({ "name": "secret_put", "arguments": { "name": "s", "value": "v" } });

        let calls = [
            ("kv_put", put("blue"), "/key", json!("colour")),
            ("kv_put", json!({ "key": 5, "value": "" }), "/error/field", json!("key")),
            ("kv_get", json!({ "key": "missing" }), "/error/code", json!("not_found")),
            ("kv_pot", json!({}), "/protocol_error", json!("there is no tool \"kv_pot\"")),
            ("kv_watch", json!({ "stream_wait_ms": 200 }), "/ended", json!("time_limit")),
            ("kv_watch", json!({ "stream_max_items": 1 }), "/ended", json!("item_limit")),
            ("kv_watch", json!({ "stream_wait_ms": 1_800_001 }), "/error/field", json!("stream_wait_ms")),
            ("topic_create", json!({ "name": "orders" }), "/name", json!("orders")),
            ("topic_consume", json!({ "name": "orders", "stream_wait_ms": 60_000 }), "/ended", json!("complete")),
            // These are not listed.
            ("secret_list", json!({}), "/secrets", json!([])),
            ("tool_find", json!({ "name": "webhook" }), "/tools/0/name", json!("webhook_create")),
            ("tool_find", json!({ "name": "secret_put" }), "/call_with", json!("tool_change")),
            ("tool_read", secret.clone(), "/error/field", json!("name")),
            ("tool_change", secret.clone(), "/name", json!("s")),
            ("tool_read", json!({ "name": "secret_list" }), "/secrets/0/name", json!("s")),
        ];
        let tools = session(folder, node, json!({ "args": ["--allow", "all"] }), &calls)?;
        let read_only =
            ["vm_list", "tool_read", "topic_consume", "tool_change", "secret_list"].map(|name| &tools[name]);
        ensure!(json!(read_only) == json!([true, true, false, false, null]), "{tools}");

        let in_group = ("topic_consume", json!({ "name": "orders", "group": "g" }), "/error/field", json!("group"));
        let denied = |tool, arguments| (tool, arguments, "/error/code", json!("permission_denied"));
        // With the handshake of older clients.
        let tools = session(
            folder,
            node,
            json!({ "args": ["--allow", "lock,vm.stop", "--only", "kv,lock,secret,topic,vm"], "mode": "legacy" }),
            &[refused.clone(), get.clone(), in_group, denied("tool_change", secret), denied("node_list", json!({}))],
        )?;
        operations.retain(|name, read_only| *read_only == true || name.starts_with("lock_") || name == "vm_stop");
        operations.retain(|name, _| ["kv_", "lock_", "secret_", "topic_", "vm_"].iter().any(|it| name.starts_with(it)));
        operations.remove("topic_export").context("the one operation that is no tool")?;
        let expected = json!(operations);
        ensure!(tools == expected, "{tools} instead of {expected}");
        let by_default = node.cli_json(&["mcp", "--list"])?;
        ensure!(by_default["tools"].as_array().context("no tools")?.iter().all(|tool| tool["read_only"] == true));
        let has_secrets = ["tools", "listed"].map(|list| by_default[list].to_string().contains("secret_list"));
        ensure!(has_secrets == [true, false], "{by_default}");
        let mistyped = node.cli(&["mcp", "--allow", "vm_stp"])?;
        ensure!(mistyped.status.code() == Some(2) && mistyped.text().contains("vm_stop?"), "{}", mistyped.text());

        node.cli_json(&["access", "enable"])?;
        let token = &node.cli_json(&["api-token", "create", "agent", "--role", "viewer"])?["token"];
        session(
            folder,
            node,
            json!({ "args": ["--allow", "all"], "env": { "MUSTER_TOKEN": token } }),
            &[refused, get],
        )?;
        Ok(())
    });
}

/// Each operation of the OpenAPI document, and whether it only reads.
fn operations(node: &Node) -> anyhow::Result<Map<String, Value>> {
    let document = node.api().get("/openapi.json")?.ok()?;
    let paths = document["paths"].as_object().context("no paths")?.values().filter_map(Value::as_object);
    let tool = |operation: &Value| {
        let read_only = operation.get("x-muster-idempotency")? == "read";
        Some((operation["operationId"].as_str()?.replace(['.', '-'], "_"), read_only.into()))
    };
    Ok(paths.flat_map(Map::values).filter_map(tool).collect())
}

/// Checks the results of `calls`, and gives the tools that were listed.
fn session(folder: &Folder, node: &Node, mut session: Value, calls: &[Call]) -> anyhow::Result<Value> {
    session["env"]["MUSTER_API"] = node.api.to_string().into();
    session["calls"] = calls.iter().map(|(tool, arguments, ..)| json!([tool, arguments])).collect();
    let place = tempfile::tempdir_in(folder)?.keep();
    let file = place.join("session.json");
    std::fs::write(&file, session.to_string())?;
    let finished =
        Process::start(python("with_mcp.py")?.arg(muster_binary()?).arg(file), "client", &place)?.wait(PATIENCE * 4)?;
    ensure!(finished.status.success(), "{}", finished.text());
    let mut seen: Value = serde_json::from_slice(&finished.stdout)?;
    for (at, (tool, arguments, pointer, expected)) in calls.iter().enumerate() {
        let result = &seen["results"][at];
        ensure!(result.pointer(pointer) == Some(expected), "{tool} {arguments}: {result}");
    }
    Ok(seen["tools"].take())
}
