//! Switching logins on, and what users and tokens can then do through the API.

use std::net::{Ipv4Addr, TcpStream};
use std::process::{Command, Stdio};

use anyhow::{Context, ensure};
use serde_json::{Value, json};
use testkit::{
    Api, Cluster, Folder, Node, Process, Start, muster_binary, raw_kafka, rerun_in_own_network, run, wait_until,
};

use super::{create_token, create_user, enable, field, with_password, with_token};
use crate::support::PATIENCE;

const ADVICE: &str = "to require a login, run `muster access enable`";

#[test]
fn an_open_cluster_is_closed_step_by_step() -> anyhow::Result<()> {
    if rerun_in_own_network()? {
        return Ok(());
    }
    Folder::scenario("access-enable", |folder| {
        let mut cluster = Cluster::prepare(folder, 2)?;
        let broker = cluster.nodes[1].kafka;
        cluster.nodes[1].kafka.set_ip(Ipv4Addr::UNSPECIFIED.into());
        cluster.nodes[1].arguments = vec!["--kafka-advertise".into(), broker.to_string()];
        cluster.form()?;
        cluster.wait_ready(PATIENCE)?;
        let [first, second] = &mut cluster.nodes[..] else { anyhow::bail!("two nodes were started") };
        wait_until(PATIENCE, "the start warns", || second.log().contains(ADVICE).then_some(()).context("not yet"))?;
        ensure!(!first.log().contains(ADVICE), "it listens on loopback");
        wait_warning(first, ADVICE)?;
        let (client, list_topics) = (TcpStream::connect(broker)?, raw_kafka::frame(3, 1, &[0xff; 4]));
        raw_kafka::ask(&client, &list_topics)?;

        let password = field(first, &["access", "enable", "--trial"], "password")?;
        wait_warning(first, "at 127.0.0.1 (kafka)")?;
        raw_kafka::ask(&client, &list_topics)?;
        second.api().get("/v1/topics")?.ok()?;
        ensure!(with_password(second, "admin", &password).get("/v1/whoami")?.ok()?["roles"] == json!(["admin"]));

        let enforced = first.cli_json(&["access", "enable"])?;
        let clients = enforced["clients_without_login"].as_array().context("no clients")?;
        ensure!(clients.iter().any(|it| it["node"] == "node2" && it["interface"] == "kafka"), "{enforced}");
        ensure!(enforced["password"].is_null(), "the password is shown once");
        ensure!(second.api().get("/v1/topics")?.status == 401 && raw_kafka::ask(&client, &list_topics).is_err());
        ensure!(first.cli_json(&["status"])?["warnings"] == json!([]));

        // Alone, it has no leader to tell it what was committed.
        first.kill()?;
        second.stop()?;
        second.start(&Start::Up)?;
        let alone = wait_until(PATIENCE, "it answers", || second.api().get("/v1/topics?stale=true"))?;
        ensure!(alone.status == 401, "{alone:?}");
        with_password(second, "admin", &password).get("/v1/topics?stale=true")?.ok()?;
        first.start(&Start::Up)?;
        first.wait_ready(PATIENCE)?;
        first.cli_json(&["access", "disable"])?;
        first.api().get("/v1/topics")?.ok()?;
        ensure!(!(first.log() + &second.log()).contains(&password));
        wait_warning(first, ADVICE)
    });
    Ok(())
}

fn wait_warning(node: &Node, text: &str) -> anyhow::Result<()> {
    wait_until(PATIENCE, text, || {
        let warnings = node.cli_json(&["status"])?["warnings"].to_string();
        ensure!(warnings.contains(text), "{warnings}");
        Ok(())
    })
}

#[test]
fn users_and_tokens_get_what_their_roles_allow() {
    Folder::scenario("access-roles", |folder| {
        let cluster = Cluster::start(folder, 2)?;
        // Credentials are made on one node and used at once on the other.
        let (first, second) = (&cluster.nodes[0], &cluster.nodes[1]);
        let password = enable(first)?;
        tokens(first, second)?;
        invitations(first, second, folder)?;
        schemas(first, second)?;
        guessing(second, &password)?;
        control_characters(first)?;
        every_route_refuses(first, second)
    });
}

/// What each role is allowed is tested in `operations`, where no call has real effects.
fn every_route_refuses(first: &Node, node: &Node) -> anyhow::Result<()> {
    let [viewer, operator] = ["viewer", "operator"].map(|role| create_token(first, role, role));
    let (viewer, operator) = (with_token(node, &viewer?), with_token(node, &operator?));
    let document = node.api().get("/openapi.json")?.ok()?;
    let mut routes = 0;
    for (path, methods) in document["paths"].as_object().context("no paths")? {
        let path: Vec<_> = path.split('/').map(|part| if part.starts_with('{') { "9" } else { part }).collect();
        for (method, operation) in methods.as_object().context("no methods")? {
            let too_weak = match operation["x-muster-permission"].as_str() {
                _ if operation["security"] == json!([]) => continue,
                Some("admin") => vec![&viewer, &operator],
                Some("operate") => vec![&viewer],
                _ => vec![],
            };
            let status = |api: &Api| send(api, method, &path.join("/"), &json!({}));
            ensure!(status(&node.api())? == 401, "{method} {path:?} needs no login");
            for api in too_weak {
                ensure!(status(api)? == 403, "{method} {path:?} accepts a lower role");
            }
            routes += 1;
        }
    }
    ensure!(routes > 90, "only {routes} routes were tried");
    Ok(())
}

fn send(api: &Api, method: &str, path: &str, body: &Value) -> anyhow::Result<u16> {
    let answer = match method {
        "get" => api.get(path),
        "post" => api.post(path, body),
        "put" => api.put(path, body),
        _ => api.delete(path),
    };
    Ok(answer?.status)
}

fn tokens(first: &Node, node: &Node) -> anyhow::Result<()> {
    let prometheus = with_token(node, &create_token(first, "prometheus", "viewer")?);
    ensure!(prometheus.text("/metrics")?.body.contains("muster_operations_total"));
    ensure!(prometheus.post("/v1/login", &json!({}))?.body["code"] == "failed_precondition", "it renews itself");
    ensure!(with_token(node, &create_token(first, "narrow", "admin:shop-")?).text("/metrics")?.status == 403);
    node.cli_json(&["api-token", "revoke", "prometheus"])?;
    ensure!(prometheus.text("/metrics")?.status == 401);
    let brief = field(first, &["api-token", "create", "brief", "--role", "admin", "--expires", "1ms"], "token")?;
    wait_until(PATIENCE, "the token has expired", || {
        let answer = with_token(node, &brief).get("/v1/status")?;
        ensure!(answer.status == 401 && answer.body.to_string().contains("the token has expired"), "{answer:?}");
        Ok(())
    })?;
    field(first, &["token", "create"], "command").map(drop)
}

fn invitations(first: &Node, node: &Node, folder: &Folder) -> anyhow::Result<()> {
    let secret = field(first, &["user", "invite", "ann", "--role", "operator:shop-"], "invitation")?;
    ensure!(with_token(node, &secret).get("/v1/whoami")?.status == 401);
    let redeem = |node: &Node| node.api().post("/v1/invitations/redeem", &json!({ "invitation": secret }));
    let login = redeem(node)?.ok()?;
    ensure!(redeem(first)?.status == 401, "it works twice");
    let token = login["token"].as_str().context("no token")?;
    let ann = with_token(node, token);
    ann.put("/v1/users/ann/password", &json!({ "password": "correct horse" }))?.ok()?;
    with_password(first, "ann", "correct horse").post("/v1/login", &json!({}))?.ok()?;

    let mut watch = Command::new(muster_binary()?);
    watch.args(["kv", "watch", "shop-", "-o", "json", "--api", &node.api.to_string()]).env("MUSTER_TOKEN", token);
    let mut watch = Process::start(&mut watch, "watch", folder.path())?;
    wait_until(PATIENCE, "she watches", || watch.output().contains("watching").then_some(()).context("not yet"))?;
    first.cli_json(&["user", "revoke", "ann", "operator:shop-"])?;
    first.cli_json(&["kv", "put", "shop-plan", "confidential"])?;
    let ended = watch.wait(PATIENCE)?.text();
    ensure!(ended.contains("has lost the role") && !ended.contains("confidential"), "{ended}");
    node.cli_json(&["user", "delete", "ann"])?;
    ensure!(ann.get("/v1/whoami")?.status == 401);
    Ok(())
}

fn schemas(first: &Node, node: &Node) -> anyhow::Result<()> {
    let user = |name, role| create_user(first, name, &[role]).map(|password| with_password(node, name, &password));
    let (shop, bank, viewer) =
        (user("shop", "operator:shop-")?, user("bank", "operator:bank-")?, user("vi", "viewer")?);
    let [int, long] = ["\"int\"", "\"long\""].map(|schema| json!({ "schema": schema }));
    let referring = json!({ "schema": "\"int\"", "references": [{ "name": "a", "subject": "bank-a", "version": 1 }] });
    let level = json!({ "compatibility": "NONE" });
    for (api, method, path, body, expected) in [
        (&node.api(), "get", "subjects", &int, 401),
        (&shop, "post", "subjects/shop-a/versions", &int, 200),
        (&bank, "post", "subjects/bank-a/versions", &int, 200),
        (&bank, "post", "subjects/bank-b/versions", &long, 200),
        (&shop, "post", "subjects/:.:%62ank-a/versions", &int, 403),
        (&shop, "post", "subjects/shop-b/versions", &referring, 403),
        (&shop, "post", "compatibility/subjects/bank-a/versions", &int, 403),
        (&shop, "get", "subjects/bank-a/versions/1", &int, 403),
        (&shop, "get", "schemas/ids/1", &int, 200),
        (&shop, "get", "schemas/ids/2", &int, 403),
        (&shop, "put", "config/shop-a", &level, 200),
        (&shop, "put", "config", &level, 403),
        (&viewer, "post", "subjects/shop-a", &int, 200),
        (&viewer, "post", "compatibility/subjects/shop-a/versions", &int, 200),
        (&viewer, "post", "subjects/shop-a/versions", &long, 403),
        (&viewer, "delete", "subjects/shop-a", &int, 403),
    ] {
        let status = send(api, method, &format!("/schema-registry/{path}"), body)?;
        ensure!(status == expected, "{method} {path}: {status}");
    }
    let lists = ["subjects", "schemas", "schemas/ids/1/subjects"].map(|path| format!("/schema-registry/{path}"));
    for path in lists.iter().map(String::as_str).chain(["/v1/schemas"]) {
        let shown = shop.get(path)?.ok()?.to_string();
        ensure!(shown.contains("shop-a") && !shown.contains("bank"), "{path}: {shown}");
    }
    wait_until(PATIENCE, "a change and a refusal are audited", || {
        let trail = first.cli(&["audit"])?.text();
        ensure!(trail.contains("/config/shop-a") && trail.contains("/schemas/ids/2"), "{trail}");
        Ok(())
    })
}

fn guessing(node: &Node, of_admin: &str) -> anyhow::Result<()> {
    let password = create_user(node, "bob", &[])?;
    let attempt = |user| with_password(node, user, "wrong").get("/v1/whoami").map(|answer| answer.body.to_string());
    ensure!(attempt("bob")? == attempt("eve")?.replace("eve", "bob"), "it shows who exists");
    wait_until(PATIENCE, "guesses are refused", || {
        attempt("bob")?.contains("too many").then_some(()).context("not yet")
    })?;
    with_password(node, "admin", of_admin).get("/v1/whoami")?.ok()?;
    let (login, url) = (format!("bob:{password}"), format!("http://{}/v1/whoami", node.api));
    let arguments = ["-fsS", "--noproxy", "*", "--interface", "127.0.0.2", "-u", &login, &url];
    let elsewhere = run("curl", &arguments, Stdio::null(), PATIENCE)?;
    ensure!(elsewhere.status.success(), "bob is locked out: {}", elsewhere.text());
    Ok(())
}

fn control_characters(node: &Node) -> anyhow::Result<()> {
    let text = "x\u{1b}[2J\u{9b}\u{7}\rmark";
    node.cli_json(&["topic", "create", "odd"])?;
    node.cli_json(&["topic", "produce", "odd", "x\rmark"])?;
    node.cli_json(&["lock", "acquire", "odd", "--owner", text, "--ttl-s", "600"])?;
    let refused = format!("volume inspect '{text}'");
    for verb in ["topic consume odd", "topic consume odd --format {value}", "lock list", "lock list -o json", &refused]
    {
        let line = format!("'{}' {verb} --api {}", muster_binary()?.display(), node.api);
        let shown = run("script", &["-qc", &line, "/dev/null"], Stdio::null(), PATIENCE)?.text().replace("\r\n", "");
        ensure!(shown.contains("mark") && !shown.trim().contains(char::is_control), "{verb:?}: {shown:?}");
    }
    ensure!(node.cli(&["topic", "consume", "odd"])?.stdout == b"x\rmark\n", "a pipe gets the record as it is");
    ensure!(!node.log().contains(['\u{1b}', '\u{9b}', '\r']));
    Ok(())
}
