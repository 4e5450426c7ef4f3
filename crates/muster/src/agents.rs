//! `muster mcp`: tool calls go to a node like those of the command line, with the same login.

use std::io::IsTerminal;
use std::sync::Arc;
use std::time::Duration;

use base::Millis;
use clap::ArgMatches;
use frontends::render::Format;
use mcp::{Backend, Items, Selection, Tools};
use rpc::{Column, OpError, Spec};
use serde_json::{Value, json};

use crate::client::Client;
use crate::requests::REGISTRY;
use crate::{remote, terminal};

/// The subjects and tools that are listed by default.
const EVERYDAY: &[&str] = &[
    "vm",
    "topic",
    "sql",
    "group",
    "kv",
    "beam",
    "cluster_status",
    "cluster_doctor",
    "node_list",
    "image_list",
    "image_pull",
    "volume_list",
    "volume_create",
    "backup_status",
];

pub(crate) fn run(args: &ArgMatches) -> anyhow::Result<()> {
    let given = |flag| args.get_many::<String>(flag).into_iter().flatten().map(String::as_str).collect::<Vec<_>>();
    // A model has no use for Parquet files in base64.
    let specs = REGISTRY.specs().filter(|spec| spec.name != "topic.export");
    let tools = Tools::new(specs, &Selection { allow: &given("allow"), only: &given("only"), everyday: EVERYDAY })?;
    if args.get_flag("list") {
        return list(&tools, remote::format(args));
    }
    if std::io::stdin().is_terminal() {
        terminal::complain("waiting for an MCP client on standard input; `muster mcp --list` shows the tools");
    }
    let node = Node {
        api: remote::api(args),
        fails_over: !args.contains_id("api"),
        deadline: args.get_one("deadline").copied(),
    };
    Ok(crate::lab::block_on(mcp::serve(tools, Arc::new(node)))??)
}

fn list(tools: &Tools, format: Format) -> anyhow::Result<()> {
    const COLUMNS: &[Column] = &[
        Column::plain("TOOL", "/name"),
        Column::plain("READ-ONLY", "/read_only"),
        Column::plain("SUMMARY", "/summary"),
    ];
    let unlisted: Vec<_> = tools.unlisted().map(mcp::Tool::row).collect();
    if format != Format::Human {
        // Scripts rely on `tools` having every tool that can be called.
        let mut rows = tools.rows();
        let listed: Value = rows.iter().map(|row| row["name"].clone()).collect();
        rows.extend(unlisted);
        rows.sort_by(|a, b| a["name"].as_str().cmp(&b["name"].as_str()));
        let mut document = json!({ "tools": rows });
        if format != Format::Csv {
            document["listed"] = listed;
        }
        return terminal::print(frontends::render::document(&document, format));
    }
    terminal::print(rpc::human::json_table(COLUMNS, &tools.rows()))?;
    if tools.rows().is_empty() {
        terminal::complain("no tool is offered; tools that change something also need `--allow`");
    }
    if !unlisted.is_empty() {
        let subjects = tools.unlisted_subjects().join(", ");
        terminal::complain(&format!("tool_find has {} more; `--only SUBJECT` lists them: {subjects}", unlisted.len()));
    }
    Ok(())
}

struct Node {
    api: String,
    fails_over: bool,
    deadline: Option<Millis>,
}

impl Node {
    /// A new one for each call: the user may have logged in or out since the last.
    fn client(&self) -> Client {
        Client::new(&self.api).with_deadline(self.deadline).with_failover(self.fails_over)
    }
}

impl Backend for Node {
    fn value(&self, spec: &Spec, input: &Value) -> Result<Value, OpError> {
        self.client().value(spec, input)
    }

    fn stream(&self, spec: &Spec, input: &Value, limit: Duration) -> Result<Items, OpError> {
        Ok(Box::new(self.client().with_stream_limit(limit).stream(spec, input)?))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn few_tools_are_listed_and_all_stay_callable() {
        let registry = operations::registry().unwrap();
        let tools = |allow, only| Tools::new(registry.specs(), &Selection { allow, only, everyday: EVERYDAY });
        assert!(tools(&[], &[]).unwrap().rows().len() <= 40);
        for (only, listed_max) in [(&[][..], 76), (&["all"], mcp::limits::LISTED_MAX)] {
            let all = tools(&["all"], only).unwrap();
            assert!(all.rows().len() <= listed_max);
            assert_eq!(all.offered().count(), registry.specs().count());
        }
        let tokens = tools(&["all"], &["api-token"]).unwrap();
        assert_eq!((tokens.rows().len(), tokens.offered().count()), (3, 3));
        assert!(tools(&["user_grant"], &[]).unwrap().rows().iter().any(|row| row["name"] == "user_grant"));
        assert!(tools(&[], &[""]).is_err());
    }
}
