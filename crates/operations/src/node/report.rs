//! `node.report`: what a maintainer needs to know of one node, without secrets.

use base::{ErrorCode, Millis};
use ports::{GetNodeReport, NodeReport, Ports};
use rpc::human::{self, paragraphs};
use rpc::{Call, Example, Method, OpError, Operation, Permission, Scope};
use schemars::JsonSchema;
use serde::Deserialize;

use crate::redact;
use crate::survey::{Silence, survey};

const ANSWER_WITHIN: Millis = Millis(10_000);

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct Input {
    /// The node, by name or id.
    name: String,
}

pub(crate) fn operation() -> Operation<Ports> {
    let summary = "Show the settings, host, metrics and recent log of a node";
    Operation::new("node.report", summary, (Method::Get, "/v1/nodes/{name}/report"), run)
        .docs("Tokens, passwords and keys are removed. `muster debug bundle` collects this from all nodes.")
        .examples(&[Example { command: "muster node report node2", says: "read its log from any host" }])
        .permission(Permission::Admin)
        .scope(Scope::Owner)
        .errors(&[ErrorCode::NotFound, ErrorCode::NoLeader, ErrorCode::Unreachable, ErrorCode::UnsupportedVersion])
        .positional(&["name"])
        .escaped_text(render)
}

async fn run(call: Call<Ports>, Input { name }: Input) -> Result<NodeReport, OpError> {
    let metadata = call.context.core.metadata();
    let ask = |node, deadline| call.context.hosts.call(node, deadline, GetNodeReport);
    let asked = survey(&call, &metadata, Some(&name), ANSWER_WITHIN, ask).await?.pop();
    let mut report = asked.ok_or_else(ports::unexpected)?.answer.map_err(|silence| {
        let unsupported = matches!(silence, Silence::Unsupported);
        let code = if unsupported { ErrorCode::UnsupportedVersion } else { ErrorCode::Unreachable };
        OpError::new(code, format!("no report from {}: {silence}", human::one_line(&name)))
            .hint("run `muster debug bundle --local` on its host")
    })?;
    report.files.values_mut().for_each(|text| *text = redact(text));
    Ok(report)
}

/// The log comes last, so that it stays on the screen.
fn render(report: NodeReport) -> String {
    let mut files: Vec<_> = report.files.into_iter().collect();
    files.sort_by_key(|(name, _)| name.ends_with(".log"));
    paragraphs(files.into_iter().map(|(name, text)| format!("==> {name} <==\n{}", text.trim_end())))
}
