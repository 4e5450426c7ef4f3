//! The metrics of all nodes, and the rules and the dashboard in packaging/monitoring. Prometheus itself runs with `TEST_LONG`.

use std::collections::BTreeSet;
use std::fmt::Write as _;
use std::net::SocketAddr;
use std::process::{Command, Stdio};

use anyhow::{Context, ensure};
use serde_json::{Value, json};
use testkit::{Api, Cluster, Folder, Node, Process, Scrape, free_port, run, wait_until};

use crate::support::{PATIENCE, scrape, wait_tolerant, wait_voters};

const PACKAGING: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../packaging");
const RULES: &str = include_str!("../../../../../packaging/monitoring/rules.yml");
const DASHBOARD: &str = include_str!("../../../../../packaging/monitoring/dashboard.json");
const PAGE: &str = include_str!("../../../../../docs/operate/monitoring.md");

fn scrape_cluster(api: &Api) -> anyhow::Result<Scrape> {
    Scrape::parse(&api.text("/metrics/cluster")?.body)
}

#[test]
fn one_endpoint_has_all_nodes_and_what_the_rules_need() {
    Folder::scenario("metrics-cluster", |folder| {
        let mut cluster = Cluster::start(folder, 3)?;
        wait_tolerant(&cluster.nodes[0])?;
        cluster.nodes[0].kcat().produce("notes", [(&b"k"[..], &b"v"[..])], &[], &[])?;
        wait_voters(&cluster.nodes[0], "notes", 3)?;
        let all = wait_until(PATIENCE, "all nodes are in one scrape", || {
            let all = scrape_cluster(&cluster.nodes[0].api())?;
            ensure!(all.sum("muster_node_up", &[]) == 3.0 && all.sum("muster_ready", &[]) == 3.0);
            Ok(all)
        })?;
        for node in &cluster.nodes {
            let (name, instance) = ("muster_kafka_connections_accepted_total", [("instance", node.name.as_str())]);
            ensure!(
                all.value(name, &instance)? <= scrape(node)?.value(name, &[])?,
                "{} has another's figure",
                node.name
            );
        }
        ensure_named_metrics_exist(&all)?;

        let first = &cluster.nodes[0];
        first.cli_json(&["access", "enable"])?;
        ensure!(first.api().text("/metrics/cluster")?.status == 401);
        let token = first.cli_json(&["api-token", "create", "prometheus", "--role", "viewer"])?;
        let token = token["token"].as_str().context("no token")?;
        let api = first.api().with_authorization(&format!("Bearer {token}"));
        let prometheus = super::long_form().then(|| Prometheus::start(folder, first, token));
        let prometheus = prometheus.transpose()?;
        prometheus.iter().try_for_each(Prometheus::fills_the_dashboard)?;

        cluster.nodes[2].kill()?;
        wait_until(PATIENCE, "node3 is shown as silent", || {
            let all = scrape_cluster(&api)?;
            ensure!(all.value("muster_node_up", &[("instance", "node3")])? == 0.0);
            ensure!(all.sum("muster_node_up", &[]) == 2.0 && all.series("muster_ready", &[]).count() == 2);
            Ok(())
        })?;
        prometheus.iter().try_for_each(|prometheus| {
            let firing = r#"ALERTS{alertname="MusterNodeDown",alertstate="firing",instance="node3"}"#;
            wait_until(3 * PATIENCE, firing, || prometheus.finds(firing))?;
            prometheus.finds(r#"muster_alert_raised{alert="node_unreachable",subject="node3"}"#)
        })
    });
}

fn ensure_named_metrics_exist(all: &Scrape) -> anyhow::Result<()> {
    let texts = [RULES, DASHBOARD, PAGE].into_iter();
    let words = texts.flat_map(|text| text.split(|c: char| !c.is_ascii_alphanumeric() && c != '_'));
    let is_metric = |word: &&str| word.starts_with("muster_") || word.starts_with("process_");
    let named: BTreeSet<&str> = words.filter(is_metric).collect();
    ensure!(named.len() > 30, "only {named:?} are named");
    let is_family = |name: &str| all.families().contains_key(name);
    let is_histogram = |name: &str| all.families().get(name).is_some_and(|kind| kind == "histogram");
    let exists = |name: &str| {
        is_family(name)
            || ["_bucket", "_count", "_sum"].iter().any(|end| name.strip_suffix(end).is_some_and(is_histogram))
    };
    let missing: Vec<_> = named.into_iter().filter(|name| !exists(name)).collect();
    ensure!(missing.is_empty(), "no node has {missing:?}");
    ensure!(all.series("muster_raft_heartbeat_send_gap_seconds_bucket", &[("le", "0.2")]).count() > 0);
    Ok(())
}

#[test]
fn every_rule_is_tested_and_documented() -> anyhow::Result<()> {
    let tests = std::fs::read_to_string(format!("{PACKAGING}/tests/rules_test.yml"))?;
    for rule in RULES.lines().filter_map(|line| line.trim().strip_prefix("- alert: ")) {
        ensure!(tests.contains(rule) && PAGE.contains(&format!("`{rule}`")), "{rule}");
    }
    if super::long_form() {
        for (verb, file) in [("check", "monitoring/rules.yml"), ("test", "tests/rules_test.yml")] {
            let ran = run("promtool", &[verb, "rules", &format!("{PACKAGING}/{file}")], Stdio::null(), PATIENCE)?;
            ensure!(ran.status.success(), "{}", ran.text());
        }
    }
    Ok(())
}

struct Prometheus {
    api: Api,
    _process: Process,
}

impl Prometheus {
    /// With the configuration that the manual shows.
    fn start(folder: &Folder, node: &Node, token: &str) -> anyhow::Result<Prometheus> {
        let (directory, address) = (folder.path(), SocketAddr::from(([127, 0, 0, 1], free_port()?)));
        std::fs::write(directory.join("muster.token"), token)?;
        std::fs::write(directory.join("muster-ca.pem"), node.cli(&["tls", "export"])?.stdout)?;
        let shown = PAGE.split_once("# prometheus.yml\n").and_then(|(_, rest)| rest.split_once("```"));
        let shown = shown.context("the manual has no prometheus.yml")?.0;
        let config = shown.replace("10.0.0.1:7400", &node.api.to_string()).replace("/usr/share/muster", PACKAGING);
        let config = format!("global: {{ scrape_interval: 5s, evaluation_interval: 5s }}\n{config}");
        std::fs::write(directory.join("prometheus.yml"), config)?;
        let mut command = Command::new("prometheus");
        command.args(["--config.file=prometheus.yml", "--storage.tsdb.path=prometheus"]).current_dir(directory);
        let process = Process::start(command.arg(format!("--web.listen-address={address}")), "prometheus", directory)?;
        Ok(Prometheus { api: Api::at(address), _process: process })
    }

    fn query(&self, query: &str) -> anyhow::Result<Value> {
        let mut path = "/api/v1/query?query=".to_owned();
        query.bytes().try_for_each(|byte| write!(path, "%{byte:02X}"))?;
        Ok(self.api.get(&path)?.ok()?["data"]["result"].take())
    }

    fn finds(&self, query: &str) -> anyhow::Result<()> {
        ensure!(self.query(query)? != json!([]), "nothing is found; {}", self.api.get("/api/v1/targets")?.body);
        Ok(())
    }

    fn fills_the_dashboard(&self) -> anyhow::Result<()> {
        let dashboard: Value = serde_json::from_str(DASHBOARD)?;
        for panel in dashboard["panels"].as_array().context("no panels")? {
            for target in panel["targets"].as_array().into_iter().flatten() {
                let query = target["expr"].as_str().context("no query")?;
                let query = query.replace("$job", "muster").replace("$node", ".*").replace("$__rate_interval", "1m");
                // This cluster has neither alerts nor VMs.
                let is_empty = ["Alerts", "VMs by phase"].iter().any(|title| panel["title"] == *title);
                let check = || if is_empty { self.query(&query).map(drop) } else { self.finds(&query) };
                wait_until(PATIENCE, &query, check)?;
            }
        }
        Ok(())
    }
}
