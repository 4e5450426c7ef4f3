//! `app.inspect`: one app with its replicas, revisions and settings.

use std::collections::BTreeMap;

use compute::app::AppRecord;
use futures::future::join_all;
use metadata::{Metadata, NodeRecord};
use ports::{GetPortProblems, Ports};
use rpc::{Call, Column, Example, Method, OpError, Operation, human};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::AppView;
use super::certificates::{self, CertificateView};
use super::scaling::ScalingSettings;
use crate::common::{age_ms, fan_out_deadline, notes_text};
use crate::is_loopback;
use crate::listing::ReadInput;
use crate::vm::settings_view::SettingsView;

#[derive(Deserialize, JsonSchema)]
struct Input {
    /// The app's name.
    #[schemars(length(min = 1, max = 50))]
    name: String,
    #[serde(flatten)]
    state: ReadInput,
}

#[derive(Serialize, Deserialize, JsonSchema)]
pub struct Output {
    #[serde(flatten)]
    app: AppView,
    cpus: u32,
    memory_mib: u64,
    pub settings: SettingsView,
    #[serde(flatten)]
    scaling: ScalingSettings,
    #[serde(default)]
    redirect: Vec<String>,
    http_port: Option<u16>,
    tls: Option<String>,
    certificates: Vec<CertificateView>,
    ready_port: Option<u16>,
    ready_path: Option<String>,
    ready_timeout_ms: u64,
    drain_timeout_ms: u64,
    expected_port: Option<u16>,
    /// Null while the default holds, as for the next three.
    max_body_bytes: Option<u64>,
    response_timeout_ms: Option<u64>,
    upload_timeout_ms: Option<u64>,
    replica_wait_ms: Option<u64>,
    stop_first: bool,
    after: Vec<String>,
    project: Option<String>,
    alias: Vec<String>,
    revisions: Vec<RevisionView>,
    /// What keeps clients from reaching it, such as a port that a node cannot open.
    problems: Vec<String>,
}

#[derive(Serialize, Deserialize, JsonSchema)]
struct RevisionView {
    revision: u64,
    image: String,
    age_ms: u64,
    /// `succeeded`, `unfinished`, or why it failed.
    outcome: String,
}

const FIELDS: &[Column] = &[
    Column::plain("app", "/name"),
    Column::plain("state", "/state"),
    Column::plain("reason", "/reason"),
    Column::plain("revision", "/revision"),
    Column::plain("replicas", "/replicas"),
    Column::plain("ready", "/ready"),
    Column::plain("scaled because", "/scaled_because"),
    Column::plain("sleep after", "/sleep_after"),
    Column::plain("max replicas", "/max_replicas"),
    Column::plain("target requests", "/target_requests"),
    Column::plain("target CPU", "/target_cpu"),
    Column::plain("target lag", "/target_lag"),
    Column::plain("consumer group", "/consumer_group"),
    Column::plain("consumer topic", "/consumer_topic"),
    Column::plain("image", "/image"),
    Column::plain("command", "/settings/command_line"),
    Column::plain("CPUs", "/cpus"),
    Column::plain("memory (MiB)", "/memory_mib"),
    Column::plain("publish", "/publish"),
    Column::plain("host", "/host"),
    Column::plain("redirect", "/redirect"),
    Column::plain("HTTP port", "/http_port"),
    Column::plain("TLS", "/tls"),
    Column::plain("after", "/after"),
    Column::plain("alias", "/alias"),
    Column::plain("env", "/settings/env"),
    Column::plain("files", "/settings/files"),
    Column::plain("secret", "/settings/secret"),
    Column::plain("volume", "/settings/volume"),
    Column::plain("folder", "/settings/folder"),
    Column::plain("extra hosts", "/settings/add_host"),
    Column::plain("role", "/settings/role"),
    Column::plain("egress", "/settings/egress"),
    Column::plain("spread", "/settings/spread"),
    Column::plain("restart", "/settings/restart"),
    Column::plain("host name", "/settings/hostname"),
    Column::plain("PID 1", "/settings/pid_1"),
    Column::plain("health check", "/settings/health_check"),
    Column::plain("ready port", "/ready_port"),
    Column::plain("ready path", "/ready_path"),
    Column::duration("ready timeout", "/ready_timeout_ms"),
    Column::duration("drain timeout", "/drain_timeout_ms"),
    Column::plain("expected port", "/expected_port"),
    Column::bytes("max body", "/max_body_bytes"),
    Column::duration("response timeout", "/response_timeout_ms"),
    Column::duration("upload timeout", "/upload_timeout_ms"),
    Column::duration("replica wait", "/replica_wait_ms"),
];
const REPLICAS: &[Column] = &[
    Column::plain("REPLICA", "/name"),
    Column::plain("REVISION", "/revision"),
    Column::plain("STATE", "/state"),
    Column::plain("NODE", "/node"),
    Column::plain("RESTARTS", "/restarts"),
    Column::plain("REASON", "/reason"),
];
const CERTIFICATES: &[Column] = &[
    Column::plain("CERTIFICATE", "/host"),
    Column::plain("EXPIRES", "/expires"),
    Column::plain("PROBLEM", "/problem"),
];
const REVISIONS: &[Column] = &[
    Column::plain("REVISION", "/revision"),
    Column::plain("IMAGE", "/image"),
    Column::duration("AGE", "/age_ms"),
    Column::plain("OUTCOME", "/outcome"),
];

pub(super) fn operation() -> Operation<Ports> {
    let route = (Method::Get, "/v1/apps/{name}");
    Operation::new("app.inspect", "Show an app with its replicas and revisions", route, run)
        .docs("Each replica is a VM: `vm inspect`, `vm exec` and `vm logs` take its name.")
        .examples(&[Example { command: "muster app inspect web", says: "find out why a replica is not ready" }])
        .reads_state()
        .positional_names(&["name"])
        .text(text)
}

async fn run(call: Call<Ports>, input: Input) -> Result<Output, OpError> {
    let metadata = input.state.read(&call).await?;
    let app = super::find(&metadata, &input.name)?;
    let (view, problems) =
        futures::future::join(AppView::current(&call, &metadata, app), port_problems(&call, &metadata, app)).await;
    let revisions = app.revisions.iter().map(|(number, revision)| RevisionView {
        revision: *number,
        image: revision.spec.vm.image.clone(),
        age_ms: age_ms(&call, revision.created),
        outcome: match &revision.failure {
            Some(failure) => failure.reason.clone(),
            None if revision.succeeded => "succeeded".into(),
            None => "unfinished".into(),
        },
    });
    let spec = app.spec();
    Ok(Output {
        app: view,
        cpus: spec.vm.cpus,
        memory_mib: spec.vm.memory_mib,
        settings: SettingsView::new(*spec.vm.options.clone().unwrap_or_default()),
        scaling: ScalingSettings::of(spec),
        redirect: spec.redirects(),
        http_port: (!spec.routes.is_empty()).then(|| spec.routed_port()),
        tls: spec.tls.as_ref().map(ToString::to_string),
        certificates: certificates::views(&call, &metadata, spec),
        ready_port: spec.checked_port(),
        ready_path: spec.ready_path.clone(),
        ready_timeout_ms: spec.ready_timeout_ms,
        drain_timeout_ms: spec.drain_timeout_ms,
        expected_port: spec.expected_port,
        max_body_bytes: spec.limits().body_bytes_max,
        response_timeout_ms: spec.limits().response_timeout_ms,
        upload_timeout_ms: spec.limits().upload_timeout_ms,
        replica_wait_ms: spec.limits().replica_wait_ms,
        stop_first: spec.stop_first,
        after: spec.after.clone(),
        project: spec.project.clone(),
        alias: spec.aliases.clone(),
        revisions: revisions.collect(),
        problems: problems.into_iter().map(|problem| problem.text).collect(),
    })
}

pub(super) struct PortProblem {
    pub text: String,
    pub on_every_node: bool,
}

pub(super) async fn port_problems(call: &Call<Ports>, metadata: &Metadata, app: &AppRecord) -> Vec<PortProblem> {
    let deadline = fan_out_deadline(call);
    let ask = |node| call.context.hosts.call(node, deadline, GetPortProblems(app.name.clone()));
    let answers = join_all(metadata.nodes.keys().copied().map(ask)).await;
    let report = |(node, answer): (&NodeRecord, Result<_, _>)| PortReport {
        node: node.member.name.clone(),
        shares_machine: node.member.address.direct.iter().all(|address| is_loopback(address)),
        problems: answer.ok(),
    };
    judge_ports(&metadata.nodes.values().zip(answers).map(report).collect::<Vec<_>>())
}

/// One node's report on an app's ports.
struct PortReport {
    node: String,
    /// Nodes that talk over loopback share a machine, where only one can have a port.
    shares_machine: bool,
    /// Why it cannot open each port. `None` if it did not answer.
    problems: Option<BTreeMap<u16, String>>,
}

fn judge_ports(reports: &[PortReport]) -> Vec<PortProblem> {
    // On a shared machine, a node that was too slow to answer may be the one that has the port.
    let may_have = |report: &PortReport, port| match &report.problems {
        Some(problems) => !problems.contains_key(port),
        None => report.shares_machine,
    };
    let mut problems = Vec::new();
    for report in reports {
        for (port, reason) in report.problems.iter().flatten() {
            let on_every_node = !reports.iter().any(|report| may_have(report, port));
            if on_every_node || !report.shares_machine {
                let text = format!("{} cannot open port {port}: {reason}", report.node);
                problems.push(PortProblem { text, on_every_node });
            }
        }
    }
    problems
}

fn text(output: Output) -> String {
    let mut parts = vec![
        human::record_of(FIELDS, &output),
        human::table_of(REPLICAS, &output.app.vms),
        human::table_of(REVISIONS, &output.revisions),
    ];
    if !output.certificates.is_empty() {
        parts.push(human::table_of(CERTIFICATES, &output.certificates));
    }
    parts.join("\n\n") + &notes_text(&output.problems)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// For each problem, whether it fails a deployment. `is_taken` has one entry a node, and `None` if that did not answer.
    fn judged(shares_machine: bool, is_taken: &[Option<bool>]) -> Vec<bool> {
        let problems = |is_taken: bool| is_taken.then(|| (8080, "in use".to_owned())).into_iter().collect();
        let report = |it: &Option<bool>| PortReport { node: "node".into(), shares_machine, problems: it.map(problems) };
        judge_ports(&is_taken.iter().map(report).collect::<Vec<_>>()).iter().map(|it| it.on_every_node).collect()
    }

    #[test]
    fn a_silent_node_of_the_same_machine_may_have_the_port() {
        assert!(judged(true, &[Some(true), None]).is_empty());
        assert!(judged(true, &[Some(true), Some(false)]).is_empty());
        assert_eq!(judged(true, &[Some(true), Some(true)]), [true, true]);
        assert_eq!(judged(false, &[Some(true), None]), [true]);
        assert_eq!(judged(false, &[Some(true), Some(false)]), [false]);
    }
}
