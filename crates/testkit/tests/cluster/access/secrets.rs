//! Secrets of VMs and webhooks.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::path::Path;
use std::process::Stdio;

use anyhow::{Context, ensure};
use serde_json::{Value, json};
use testkit::{Cluster, Folder, Node, Start, guest_image, run, wait_until};

use crate::support::{PATIENCE, wait_tolerant, wait_voters};

/// Part of every secret here.
const MARK: &str = "correct-horse-battery";

fn muster(node: &Node, line: &str) -> anyhow::Result<String> {
    let line = format!("--api {} {line}", node.api);
    let ran = run(testkit::muster_binary()?, &line.split(' ').collect::<Vec<_>>(), Stdio::null(), 4 * PATIENCE)?;
    ensure!(ran.status.success(), "{}", ran.text());
    Ok(ran.text())
}

fn refused(node: &Node, line: &str, reason: &str) -> anyhow::Result<()> {
    let said = muster(node, line).err().with_context(|| format!("`{line}` succeeded"))?.to_string();
    ensure!(said.contains(reason) && !said.contains(MARK), "{line}: {said}");
    Ok(())
}

/// Data directories with their topics and disks, and logs.
fn ensure_in_no_file(folder: &Path) -> anyhow::Result<()> {
    let found = run("grep", &["-rlsF", MARK, &folder.to_string_lossy()], Stdio::null(), 4 * PATIENCE)?;
    ensure!(found.stdout.is_empty(), "a secret is in {}", found.text());
    Ok(())
}

#[test]
fn vm_gets_its_secrets_and_no_file_has_them() {
    Folder::scenario("secrets", |folder| {
        let mut cluster = Cluster::start(folder, 1)?;
        let first = &cluster.nodes[0];
        muster(first, &format!("secret put db \u{feff}{MARK}\r\n"))?;
        refused(first, &format!("secret put big {}", MARK.repeat(2_000)), "from 1 byte to 32")?;
        refused(first, &format!("secret put bad {MARK} --encoding base64"), "base64")?;
        refused(first, &format!("vm create x --secret A={MARK}!"), "must be a name")?;
        refused(first, "vm create x --secret none", "there is no secret")?;
        let wrong = first.api().put("/v1/secrets/db", &json!({ "value": [MARK] }))?;
        ensure!(wrong.status == 400 && !wrong.body.to_string().contains(MARK), "{}", wrong.body);

        // It joins after the key was made.
        let token = cluster.token(1)?;
        cluster.add()?.start(&Start::Join(token))?;
        cluster.wait_ready(PATIENCE)?;
        let first = &cluster.nodes[0];
        muster(first, &format!("image import busybox {}", guest_image::busybox(folder.path()).display()))?;
        let place = "--node node2 --image busybox --keep-root --root-size 64M --egress none --user 1000";
        muster(first, &format!("vm create app {place} --secret db --secret PASSWORD=db --wait -- sleep 9999"))?;
        cluster.nodes[1].kill()?;
        cluster.nodes[1].start(&Start::Up)?;
        cluster.wait_ready(PATIENCE)?;
        let first = &cluster.nodes[0];
        let exec = |line: &str| muster(first, &format!("vm exec app -- {line}"));
        let environment = wait_until(PATIENCE, "the guest is adopted", || exec("env"))?;
        ensure!(environment.contains(&format!("PASSWORD={MARK}\n")), "{environment}");
        ensure!(exec("cat /run/secrets/db")?.contains(&format!("\u{feff}{MARK}\r\n")));
        ensure!(exec("stat -c %a:%u /run/secrets/db")?.trim() == "400:1000");
        exec("sync")?;

        let shown = muster(first, "vm inspect app --output json")? + &muster(first, "secret list --output json")?;
        ensure!(shown.contains("PASSWORD=db") && !shown.contains(MARK), "{shown}");
        ensure_in_no_file(folder.path())?;
        refused(first, "secret delete db", "in use by vm app")?;
        muster(first, "vm update app --unset secret:db")?;
        muster(first, "secret delete db").map(drop)
    });
}

#[test]
fn data_directory_without_its_key_file_opens_no_secret() {
    Folder::scenario("secrets-key-file", |folder| {
        let (mut node, file) = (Node::new("node1", folder.path())?, folder.path().join("key"));
        node.arguments = vec!["--secrets-key-file".into(), file.display().to_string()];
        let restart = |node: &mut Node, key: &str| {
            if node.pid().is_some() {
                node.stop()?;
            }
            std::fs::write(&file, key)?;
            node.start(&Start::Up)?;
            node.wait_ready(PATIENCE)
        };
        let key = "k".repeat(40);
        restart(&mut node, &key)?;
        muster(&node, "secret put db one")?;
        restart(&mut node, &format!("\u{feff}{key}\r\n"))?;
        muster(&node, "secret put db two")?;

        restart(&mut node, &"x".repeat(40))?;
        refused(&node, "secret put db three", "secrets_key_file")?;
        refused(&node, "vm create app --secret db --restart never --wait", "cannot open the secret db")?;
        muster(&node, "secret rotate-key")?;
        muster(&node, "secret put db three")?;
        let listed = &node.cli_json(&["secret", "list"])?["secrets"][0];
        ensure!(listed["version"] == 3 && listed["key_file"] == true, "{listed}");
        Ok(())
    });
}

/// Answers a whole request with `status`; returns its head in lower case, and its body.
fn serve(mut stream: &TcpStream, status: u16) -> anyhow::Result<(String, String)> {
    stream.set_read_timeout(Some(PATIENCE))?;
    let (mut reader, mut head, mut body) = (BufReader::new(stream), String::new(), String::new());
    while reader.read_line(&mut head)? > 2 {}
    let head = head.to_lowercase();
    let length = head.lines().find_map(|line| line.strip_prefix("content-length: ")).context("no length")?;
    reader.take(length.parse()?).read_to_string(&mut body)?;
    write!(stream, "HTTP/1.1 {status} X\r\nLocation: /other\r\nContent-Length: 0\r\nConnection: close\r\n\r\n")?;
    Ok((head, body))
}

/// Waits for the next request, and serves it.
fn receive(listener: &TcpListener, status: u16) -> anyhow::Result<(String, String)> {
    wait_until(2 * PATIENCE, "a webhook is called", || serve(&listener.accept()?.0, status))
}

#[test]
fn webhook_gets_signed_events_in_order_through_failures() {
    Folder::scenario("webhook", |folder| {
        let mut cluster = Cluster::start(folder, 3)?;
        wait_tolerant(&cluster.nodes[0])?;
        wait_voters(&cluster.nodes[0], "muster.events", 3)?;
        let leader = cluster.meta_leader(PATIENCE)?;
        let (listener, other) = (TcpListener::bind("127.0.0.1:0")?, (leader + 1) % 3);
        listener.set_nonblocking(true)?;
        let (node, create) =
            (&cluster.nodes[other], format!("webhook create hook http://{}/{MARK}", listener.local_addr()?));
        muster(node, &format!("secret put key {MARK}\n"))?;
        muster(node, "topic create before")?;
        refused(node, &format!("{create} --event topic.craeted"), "topic.created")?;
        refused(node, &format!("webhook create hook file:///{MARK}"), "https://")?;
        muster(node, &format!("{create} --event topic.created --signing-secret key --bearer-secret key"))?;
        for line in ["topic create a", "topic delete before", "topic create b"] {
            muster(node, line)?;
        }

        let (head, body) = receive(&listener, 307)?;
        let sign = "import hmac, sys; print(hmac.new(*map(str.encode, sys.argv[1:]), 'sha256').hexdigest())";
        let signature = run("python3", &["-c", sign, MARK, &body], Stdio::null(), PATIENCE)?.text();
        for expected in [format!("post /{MARK} "), format!("bearer {MARK}\r"), format!("sha256={}\r", signature.trim())]
        {
            ensure!(head.contains(&expected), "no {expected:?} in {head}");
        }
        wait_until(PATIENCE, "the failure is shown", || {
            // A retry without an answer would replace that failure by a timeout.
            while let Ok((retry, _)) = listener.accept() {
                serve(&retry, 307)?;
            }
            let listed = muster(node, "webhook list")?;
            ensure!(listed.contains("answered 307") && !listed.contains(MARK), "{listed}");
            Ok(())
        })?;

        cluster.nodes[leader].kill()?;
        let mut texts = Vec::new();
        while texts.len() < 3 {
            let text = serde_json::from_str::<Value>(&receive(&listener, 200)?.1)?["text"].take();
            texts.extend((!texts.contains(&text)).then_some(text));
        }
        ensure!(texts == ["webhook.created hook", "topic.created a", "topic.created b"], "{texts:?}");
        ensure_in_no_file(folder.path())
    });
}
