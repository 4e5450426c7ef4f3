//! Erlang clusters that are attached to a running muster.

mod history;
mod operations;
mod security;
mod takeover;

use anyhow::{Context, ensure};
use serde_json::Value;
use testkit::{Folder, Node, Process, wait_until};

use super::nodes::{Nodes, at_home, succeed};
use crate::support::PATIENCE;

/// Nodes that run `shop.erl`.
fn start_shop(folder: &Folder, arguments: &[&str]) -> anyhow::Result<Nodes> {
    let home = folder.path().join("erlang");
    std::fs::create_dir_all(&home)?;
    std::fs::write(home.join("shop.erl"), include_str!("shop.erl"))?;
    std::fs::write(home.join("shop.app"), "{application, shop, [{vsn, \"1\"}, {mod, {shop, []}}]}.\n")?;
    succeed(at_home("erlc", &home).arg("shop.erl"))?;
    Nodes::start(&home, &[arguments, &["--app", "shop", "--pa", &home.display().to_string()]].concat())
}

/// The command that attaches them through `a`, with a sample every second.
fn attach(name: &str, nodes: &Nodes) -> String {
    let Nodes { epmd_port, cookie_file, .. } = nodes;
    format!("beam attach {name} --node a@127.0.0.1 --cookie-file {cookie_file} --epmd-port {epmd_port} --interval-s 1")
}

/// With a deadline for a busy machine.
fn words(line: &str) -> Vec<&str> {
    let patient = ["--deadline", "30s"].into_iter().filter(|_| !line.contains("--deadline"));
    line.split(' ').chain(patient).collect()
}

fn json(node: &Node, line: &str) -> anyhow::Result<Value> {
    node.cli_json(&words(line))
}

fn contains(text: &str, parts: &[&str]) -> anyhow::Result<()> {
    ensure!(parts.iter().all(|part| text.contains(part)), "expected {parts:?} in:\n{text}");
    Ok(())
}

/// The command succeeds, and prints all of `parts`.
fn says(node: &Node, line: &str, parts: &[&str]) -> anyhow::Result<String> {
    let finished = node.cli(&words(line))?;
    ensure!(finished.status.success(), "{line}: {}", finished.text());
    contains(&finished.text(), parts).with_context(|| line.to_owned())?;
    Ok(finished.text().trim().to_owned())
}

fn comes_to_say(node: &Node, line: &str, parts: &[&str]) -> anyhow::Result<String> {
    wait_until(PATIENCE, "the command prints what is expected", || says(node, line, parts))
}

fn refuses(node: &Node, line: &str, reason: &str) -> anyhow::Result<String> {
    let finished = node.cli(&words(line))?;
    ensure!(!finished.status.success(), "{line} succeeded: {}", finished.text());
    contains(&finished.text(), &[reason]).with_context(|| line.to_owned())?;
    Ok(finished.text())
}

fn items(list: &Value) -> &[Value] {
    list.as_array().map_or(&[], Vec::as_slice)
}

/// The values in a topic.
fn records(node: &Node, topic: &str) -> anyhow::Result<Vec<Value>> {
    let value = |line: &str| {
        let record: Value = serde_json::from_str(line)?;
        Ok(serde_json::from_str(record["value"].as_str().context("no value")?)?)
    };
    node.api().text(&format!("/v1/topics/{topic}/records"))?.body.lines().map(value).collect()
}

/// Waits for an event that mentions `about`.
fn wait_event(node: &Node, name: &str, about: &str) -> anyhow::Result<Value> {
    wait_until(PATIENCE, "the event is published", || {
        let events = records(node, "muster.events")?;
        let found = events.iter().find(|event| event["event"] == name && event.to_string().contains(about));
        found.cloned().with_context(|| format!("no {name} about {about} in {}", Value::from(events)))
    })
}

/// Returns once `shop:price` is traced on that many nodes.
fn start_trace(node: &Node, name: &str, flags: &str, nodes: usize) -> anyhow::Result<Process> {
    let trace = node.cli_start(name, &words(&format!("beam trace shop:price --duration-s 10m {flags}")))?;
    wait_until(PATIENCE, "the trace has started", || {
        ensure!(trace.output().matches("tracing").count() == nodes, "{}{}", trace.output(), trace.log());
        Ok(())
    })?;
    Ok(trace)
}
