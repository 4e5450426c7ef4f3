//! The cookie, TLS, and who may do what.

use std::path::Path;
use std::process::Command;

use anyhow::{Context, ensure};
use testkit::{Cluster, Folder, Node, Process, free_port, muster_binary};

use super::super::nodes::{at_home, finish, succeed};
use super::{attach, comes_to_say, contains, json, refuses, says, start_shop, wait_event, words};

const COOKIE: &str = "NOBODYMAYREADTHISCOOKIE";

#[test]
fn cookie_and_tls_key_are_in_no_file_log_or_answer() {
    Folder::scenario("beam-secrets", |folder| {
        let (home, port) = (folder.path(), free_port()?);
        let _erlang = start_with_tls(home, port)?;
        // As Notepad saves it.
        let utf16: Vec<u8> = format!("\u{feff}{COOKIE}\r\n").encode_utf16().flat_map(u16::to_le_bytes).collect();
        std::fs::write(home.join("cookie"), utf16)?;
        std::fs::write(home.join("wrong"), format!("{COOKIE}2"))?;
        std::fs::write(home.join("two-lines"), format!("{COOKIE}\n{COOKIE}"))?;
        let mut cluster = Cluster::start(folder, 1)?;
        let node = &mut cluster.nodes[0];
        let line = |flags: &str| {
            let flags = flags.replace("TLS", "--tls-ca ~/ca.pem --tls-cert ~/both.pem --tls-key ~/both.pem");
            format!("beam attach {flags} --node safe@localhost --port {port}").replace('~', &home.display().to_string())
        };
        let mut answers = comes_to_say(node, &line("safe --cookie-file ~/cookie TLS -o json"), &["safe@localhost"])?;
        for (flags, reason) in [
            ("safe --cookie-file ~/cookie TLS", "muster beam detach safe"),
            ("Safe! --cookie-file ~/cookie", "lower-case"),
            ("other --cookie-file ~/cookie --node nohost", "name@host"),
            ("other --cookie-file ~/wrong TLS", "wrong cookie"),
            ("other --cookie-file ~/cookie", "expects TLS"),
            ("other --cookie-file ~/missing", "--cookie-file cannot read"),
            ("other --cookie-file ~/two-lines", "one line"),
            ("other --cookie-file ~/cookie --tls-ca ~/cookie", "PEM"),
            ("other --cookie-file ~/cookie --tls-key ~/both.pem", "given together"),
        ] {
            answers += &refuses(node, &line(flags), reason)?;
        }
        wait_event(node, "beam.node_found", "safe@localhost")?;
        answers += &says(node, "beam call init:get_argument setcookie", &["[cookie]"])?;
        answers += &refuses(node, &format!("beam call erlang:error('{COOKIE}')"), "[cookie]")?;
        for line in ["beam list", "beam status", "beam inspect auth --state", "topic consume muster.events", "audit"] {
            answers += &says(node, &format!("{line} -o json"), &[])?;
        }
        answers += &node.api().text("/metrics")?.body;
        node.stop()?;
        let key = std::fs::read_to_string(home.join("key.pem"))?;
        for secret in [COOKIE, key.lines().nth(2).context("the key is too short")?] {
            ensure!(!answers.contains(secret) && !node.log().contains(secret), "{answers}\n{}", node.log());
            ensure!(!is_in_a_file(&node.data_dir, secret)?, "the data directory contains {secret}");
        }
        ensure!(is_in_a_file(&node.data_dir, "safe@localhost")?, "the search misses what is not encrypted");
        Ok(())
    });
}

/// A node with a short name and without EPMD, which requires a client certificate.
fn start_with_tls(home: &Path, port: u16) -> anyhow::Result<Process> {
    let new = "req -x509 -nodes -newkey ec -pkeyopt ec_paramgen_curve:prime256v1";
    let issued = "-CA ca.pem -CAkey ca.key -addext basicConstraints=CA:FALSE -addext subjectAltName=DNS:localhost";
    for arguments in [
        format!("{new} -subj /CN=authority -keyout ca.key -out ca.pem"),
        format!("{new} -subj /CN=localhost -keyout key.pem -out cert.pem {issued}"),
    ] {
        succeed(Command::new("openssl").current_dir(home).args(arguments.split(' ')))?;
    }
    let both = [std::fs::read(home.join("cert.pem"))?, std::fs::read(home.join("key.pem"))?];
    std::fs::write(home.join("both.pem"), both.concat())?;
    let server =
        r#"{certfile, "both.pem"}, {cacertfile, "ca.pem"}, {verify, verify_peer}, {fail_if_no_peer_cert, true}"#;
    std::fs::write(home.join("tls.conf"), format!("[{{server, [{server}]}}].\n"))?;
    let arguments = format!(
        "-noinput -sname safe@localhost -setcookie {COOKIE} -start_epmd false -erl_epmd_port {port} \
         -proto_dist inet_tls -kernel inet_dist_use_interface {{127,0,0,1}}"
    );
    let mut erl = at_home("erl", home);
    erl.arg("-ssl_dist_optfile").arg(home.join("tls.conf"));
    Process::start(erl.env("ERL_EPMD_PORT", free_port()?.to_string()).args(arguments.split(' ')), "erl", home)
}

fn is_in_a_file(path: &Path, text: &str) -> anyhow::Result<bool> {
    let grep = finish(Command::new("grep").args(["-rqF", "-e", text]).arg(path))?;
    ensure!(grep.stderr.is_empty(), "{}", grep.text());
    Ok(grep.status.success())
}

#[test]
#[ignore = "part of the long suite"]
fn viewers_see_no_data_and_prefixes_hold() {
    Folder::scenario("beam-roles", |folder| {
        let (nodes, cluster) = (start_shop(folder, &["--size", "1"])?, Cluster::start(folder, 1)?);
        let node = &cluster.nodes[0];
        for name in ["shop-eu", "bank"] {
            says(node, &attach(name, &nodes), &[])?;
        }
        refuses(node, "beam kill cart", "several Erlang clusters are attached: bank, shop-eu")?;
        says(node, "access enable --trial", &[])?;
        let (viewer, operator) = (token(node, "viewer")?, token(node, "operator")?);
        let check = |token: &str, line: &str, allowed: bool| {
            let mut command = at_home(muster_binary()?.canonicalize()?, folder.path());
            let done = finish(command.env("MUSTER_TOKEN", token).args(words(line)).arg(format!("--api={}", node.api)))?;
            let is_right = if allowed {
                done.status.success() && !done.text().contains("bank")
            } else {
                done.text().contains("requires the role")
            };
            ensure!(is_right, "{line}: {}", done.text());
            Ok(())
        };
        comes_to_say(node, "beam status shop-eu --at 0s", &[])?;
        let reads = ["status", "status --at 0s", "top", "tree", "inspect cart"].map(|verb| (verb, true));
        let others = [
            "inspect cart --state",
            "suspend cart",
            "resume cart",
            "send cart tea",
            "call shop:price 1",
            "restart cart",
            "kill cart",
            "trace shop --duration-s 1",
        ];
        for (verb, for_viewers) in reads.into_iter().chain(others.map(|verb| (verb, false))) {
            check(&viewer, &format!("beam {verb}"), for_viewers)?;
            check(&operator, &format!("beam {verb} -c bank"), false)?;
            check(&operator, &format!("beam {verb}"), true)?;
        }
        check(&viewer, "beam list", true)?;
        check(&viewer, "topic consume muster.beam.shop-eu", true)?;
        check(&viewer, "beam detach shop-eu", false)?;
        for line in ["topic consume muster.beam.bank", "beam detach bank", &attach("other", &nodes)] {
            check(&operator, line, false)?;
        }
        let refusals = comes_to_say(node, "audit --who token:operator --outcome refused -o json", &["beam.attach"])?;
        contains(&refusals, &["beam.kill", "cluster=bank"])
    });
}

fn token(node: &Node, role: &str) -> anyhow::Result<String> {
    let created = json(node, &format!("api-token create {role} --role {role}:shop-"))?;
    Ok(created["token"].as_str().context("no token")?.to_owned())
}

#[test]
fn only_administrators_load_code_and_it_is_audited() {
    Folder::scenario("beam-load", |folder| {
        let nodes = start_shop(folder, &["--size", "1"])?;
        let cluster = Cluster::start(folder, 1)?;
        let node = &cluster.nodes[0];
        let shell = testkit::Shell::new(folder, node);
        shell.run(&format!("muster {}; muster access enable", attach("shop", &nodes)))?;
        shell.run("echo '-module(fix). -export([v/0]). v() -> mended.' >fix.erl; erlc fix.erl")?;
        let token = json(node, "api-token create t --role operator")?;
        shell
            .with(&format!("export MUSTER_TOKEN={}", token["token"]))
            .fails("muster beam load fix.beam --all", "admin")?;
        shell.fails("muster beam load fix.beam", "--node or --all")?;
        shell.says("muster beam load fix.beam --node a; muster beam call fix:v", "mended")?;
        let sum = shell.run("sha256sum fix.beam")?;
        comes_to_say(node, "audit --action beam.load --outcome ok", &[&sum[..64], "fix", "a@127.0.0.1"])?;
        says(node, "beam ets", &["code_server"])?;
        says(node, "beam ports", &["tcp_inet"])?;
        comes_to_say(node, "beam history --period week", &["a@127.0.0.1", "MiB"]).map(drop)
    });
}
