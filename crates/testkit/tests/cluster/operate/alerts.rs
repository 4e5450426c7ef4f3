//! Alerts in `status` and at a webhook, and logs for collectors.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::time::Duration;

use anyhow::{Context, ensure};
use serde_json::Value;
use testkit::{Cluster, Folder, Node, Shell, SmallDisk, Start, holds_for, wait_until};

use crate::support::{PATIENCE, scrape, wait_tolerant, wait_voters};

/// Also the time that an alert must last.
const LOST_AFTER: Duration = Duration::from_secs(2);

/// The receiver of a webhook.
struct Receiver {
    listener: TcpListener,
    /// Each once: delivery is at least once, and repeats have the same `sequence`.
    events: Vec<Value>,
}

impl Receiver {
    fn subscribe(node: &Node) -> anyhow::Result<Receiver> {
        let listener = TcpListener::bind("127.0.0.1:0")?;
        listener.set_nonblocking(true)?;
        let url = format!("http://{}", listener.local_addr()?);
        node.cli_json(&["webhook", "create", "pager", &url, "--event", "alert"])?;
        Ok(Receiver { listener, events: Vec::new() })
    }

    /// What it has been told so far of one alert: `raised` or `cleared`, each with the severity.
    fn told(&mut self, alert: &str, subject: &str) -> Vec<String> {
        while let Ok((stream, _)) = self.listener.accept() {
            // A sender that was killed leaves half a request.
            let Ok(event) = accept_event(&stream) else { continue };
            if self.events.iter().all(|known| known["sequence"] != event["sequence"]) {
                self.events.push(event);
            }
        }
        let events = self.events.iter().filter(|event| event["alert"] == alert && event["subject"] == subject);
        let text = |value: &Value| value.as_str().unwrap_or_default().replace("alert.", "");
        events.map(|event| format!("{} {}", text(&event["event"]), text(&event["severity"]))).collect()
    }

    fn ensure_told(&mut self, alert: &str, subject: &str, expected: &[&str]) -> anyhow::Result<()> {
        let told = self.told(alert, subject);
        ensure!(told == expected, "of {alert} on {subject}: {told:?} in {:?}", self.events);
        Ok(())
    }

    fn wait_told(&mut self, alert: &str, subject: &str, expected: &[&str]) -> anyhow::Result<()> {
        let what = format!("the webhook is told {expected:?}");
        wait_until(2 * PATIENCE, &what, || self.ensure_told(alert, subject, expected))
    }
}

fn accept_event(mut stream: &TcpStream) -> anyhow::Result<Value> {
    stream.set_read_timeout(Some(PATIENCE))?;
    let (mut reader, mut head) = (BufReader::new(stream), String::new());
    while reader.read_line(&mut head)? > 2 {}
    let length = head.lines().find_map(|line| line.strip_prefix("content-length: ")).context("no length")?;
    let event = serde_json::from_reader(reader.take(length.parse()?))?;
    write!(stream, "HTTP/1.1 204 No Content\r\nConnection: close\r\n\r\n")?;
    Ok(event)
}

/// The alert as `status` has it, or null.
fn in_status(node: &Node, alert: &str, subject: &str) -> anyhow::Result<Value> {
    let status = node.api().get("/v1/status")?.ok()?;
    let alerts = status["alerts"].as_array().context("no alerts")?;
    Ok(alerts.iter().find(|it| it["alert"] == alert && it["subject"] == subject).cloned().unwrap_or_default())
}

fn prepare(folder: &Folder, size: usize) -> anyhow::Result<Cluster> {
    let mut cluster = Cluster::prepare(folder, size)?;
    for node in &mut cluster.nodes {
        node.arguments = vec![format!("--node-lost-after={}s", LOST_AFTER.as_secs())];
    }
    Ok(cluster)
}

#[test]
fn lost_node_is_told_once_across_leaders() {
    Folder::scenario("alert-node", |folder| {
        let mut cluster = prepare(folder, 3)?;
        cluster.form()?;
        cluster.wait_ready(PATIENCE)?;
        wait_tolerant(&cluster.nodes[0])?;
        wait_voters(&cluster.nodes[0], "muster.events", 3)?;
        let lost = cluster.meta_leader(PATIENCE)?;
        let (name, other) = (cluster.nodes[lost].name.clone(), (lost + 1) % 3);
        // On a busy machine, a node may have been slow enough to start.
        wait_until(PATIENCE, "nothing is raised", || {
            ensure!(scrape(&cluster.nodes[lost])?.sum("muster_alert_raised", &[("alert", "node_unreachable")]) == 0.0);
            Ok(())
        })?;
        let mut receiver = Receiver::subscribe(&cluster.nodes[other])?;

        cluster.nodes[lost].kill()?;
        let shell = Shell::new(folder, &cluster.nodes[other]);
        shell.says("muster status", &format!("alert (critical): {name} does not answer: start it"))?;
        receiver.wait_told("node_unreachable", &name, &["raised critical"])?;
        let text = format!("alert.raised node_unreachable {name}: {name} does not answer");
        ensure!(receiver.events.iter().any(|event| event["text"] == text), "{:?}", receiver.events);

        // A drained leader hands over to the only other node that is left.
        let second = cluster.meta_leader(PATIENCE)?;
        shell.run(&format!("muster node drain {}", cluster.nodes[second].name))?;
        let third = &cluster.nodes[3 - lost - second];
        wait_until(PATIENCE, "the third node leads", || {
            ensure!(cluster.meta_leader(PATIENCE)? != second);
            Ok(())
        })?;
        holds_for(2 * LOST_AFTER, || receiver.ensure_told("node_unreachable", &name, &["raised critical"]))?;
        ensure!(in_status(third, "node_unreachable", &name)?["raised_ms"].is_i64());
        ensure!(
            scrape(third)?.value("muster_alert_raised", &[("alert", "node_unreachable"), ("subject", &name)])? == 1.0
        );

        cluster.nodes[lost].start(&Start::Up)?;
        receiver.wait_told("node_unreachable", &name, &["raised critical", "cleared critical"])?;
        wait_until(PATIENCE, "status has no alert", || {
            ensure!(in_status(&cluster.nodes[other], "node_unreachable", &name)?.is_null());
            Ok(())
        })
    });
}

/// `issue DAYS` writes a certificate that was issued 80 days ago, and has so many days left.
const ISSUE: &str = r#"
issue() {
    printf '[ca]\ndefault_ca=d\n[d]\ndatabase=issued\nnew_certs_dir=.\nrand_serial=yes\npolicy=p\n[p]\nCN=supplied\n' > ca.conf
    printf 'subjectAltName=IP:127.0.0.1' > names.conf
    : > issued
    openssl req -new -key own.key -subj /CN=own -out own.csr
    openssl ca -batch -notext -config ca.conf -selfsign -keyfile own.key -md sha256 -in own.csr -extfile names.conf \
        -startdate $(date -u -d '80 days ago' +%Y%m%d%H%M%SZ) -days $1 -out new.pem
    mv new.pem own.pem
}"#;

#[test]
#[ignore = "needs root"]
fn disk_and_certificate_are_told_once_across_a_restart() {
    Folder::scenario("alert-disk", |folder| {
        let disk = SmallDisk::mount(&folder.path().join("disk"), 2_048)?;
        let mut node = prepare(folder, 1)?.nodes.remove(0);
        let shell = Shell::new(folder, &node).with(ISSUE);
        shell.run("openssl ecparam -genkey -name prime256v1 -noout -out own.key; issue 100")?;
        let file = |flag: &str, name: &str| format!("--tls-{flag}={}", folder.path().join(name).display());
        node.arguments.extend([file("certificate", "own.pem"), file("key", "own.key")]);
        node.data_dir = disk.path().join("node1");
        node.start(&Start::Up)?;
        node.wait_ready(PATIENCE)?;
        let mut receiver = Receiver::subscribe(&node)?;
        ensure!(node.cli_json(&["status"])?["alerts"] == serde_json::json!([]));

        shell.run("issue 10")?;
        disk.resize_until_used(95)?;
        shell.says("muster status", "alert (warning): the certificate of node1 in")?;
        shell.says("muster status", "alert (warning): the disk of node1 is 9")?;
        let expires =
            scrape(&node)?.value("muster_certificate_expiry_timestamp_seconds", &[("certificate", "file")])?;
        let days = (expires - jiff::Timestamp::now().as_second() as f64) / 86_400.0;
        ensure!(days.round() == 10.0, "{days} days are left");
        let kinds = ["disk_filling", "certificate_expiring"];
        kinds.iter().try_for_each(|kind| receiver.wait_told(kind, "node1", &["raised warning"]))?;

        node.kill()?;
        node.start(&Start::Up)?;
        node.wait_ready(PATIENCE)?;
        let mut nothing_new =
            || kinds.iter().try_for_each(|kind| receiver.ensure_told(kind, "node1", &["raised warning"]));
        holds_for(2 * LOST_AFTER, &mut nothing_new)?;

        shell.run("issue 100")?;
        disk.resize_until_used(50)?;
        kinds.iter().try_for_each(|kind| receiver.wait_told(kind, "node1", &["raised warning", "cleared warning"]))?;
        ensure!(node.cli_json(&["status"])?["alerts"] == serde_json::json!([]));
        Ok(())
    });
}

#[test]
fn json_logs_have_nothing_but_json() {
    Folder::scenario("json-logs", |folder| {
        let mut node = Node::new("node1", folder.path())?;
        node.environment = vec![("MUSTER_LOG_FORMAT".into(), "xml".into())];
        let refused = node.start_again(&Start::Up)?;
        ensure!(refused.status.code() == Some(2) && refused.text().contains("must be text or json"), "{refused:?}");

        node.environment = vec![("MUSTER_LOG_FORMAT".into(), "json".into())];
        node.start(&Start::Up)?;
        node.wait_ready(PATIENCE)?;
        // The log quotes the name.
        ensure!(node.api().get("/v1/topics/%22%0A%1B%C2%9B")?.status >= 400);
        let second = node.start_again(&Start::Up)?.text();
        let last: Value = serde_json::from_str(second.lines().last().unwrap_or_default()).context(second.clone())?;
        ensure!(last["error"]["message"].is_string(), "{second}");
        node.stop()?;

        let (log, mut operations) = (node.log(), Vec::new());
        for line in log.lines() {
            let entry: Value = serde_json::from_str(line).with_context(|| line.to_owned())?;
            entry["timestamp"].as_str().context("no timestamp")?.parse::<jiff::Timestamp>()?;
            ensure!(entry["level"].is_string() && entry["target"].is_string(), "{line}");
            ensure!(!line.contains(char::is_control), "{line:?}");
            operations.extend(entry["operation"].as_str().map(str::to_owned));
        }
        ensure!(operations.iter().any(|operation| operation == "topic.describe"), "{log}");
        let announced: Value = serde_json::from_slice(&std::fs::read(folder.path().join("node1.out"))?)?;
        ensure!(announced["api"] == node.api.to_string(), "{announced}");
        Ok(())
    });
}
