//! `muster beam doctor`, compared with what Erlang does.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::Command;

use anyhow::ensure;
use serde_json::Value;
use testkit::{Folder, Process, rerun_in_own_network, save_in_every_way, wait_until};

use super::lab::{links, script};
use super::nodes::{LIMIT, Nodes, at_home, beam, finish, succeed};

#[test]
fn each_cause_of_nodistribution_is_named() -> anyhow::Result<()> {
    if rerun_in_own_network()? {
        return Ok(());
    }
    Folder::scenario("beam-doctor", |folder| {
        let home = folder.path();
        ensure_start(home, "name a@127.0.0.1", "no_epmd")?;
        let _epmd = Process::start(at_home("epmd", home).args(["-address", "127.0.0.1"]), "epmd", home)?;
        wait_until(LIMIT, "EPMD answers", || ensure_causes(&mut doctor(home, "")?, ""))?;
        ensure_start(home, "name a@127.0.0.1", "")?;
        let _node = Process::start(at_home("erl", home).args(["-noshell", "-name", "a@127.0.0.1"]), "a", home)?;
        wait_until(LIMIT, "the node answers", || ensure_causes(&mut doctor(home, "--node a@127.0.0.1")?, ""))?;

        ensure_start(home, "name a@127.0.0.1", "name_in_use")?;
        ensure_start(home, "sname b@127.0.0.1", "dotted_short_name")?;
        ensure_start(home, "sname b.c", "invalid_name")?;
        ensure_start(&home.join("missing"), "sname b", "no_cookie_file")?;

        let cookie = home.join(".erlang.cookie");
        fs::write(home.join("wrong"), "another")?;
        fs::write(home.join("notepad"), format!("\u{feff}{}\r\n", fs::read_to_string(&cookie)?))?;
        for (line, cause) in [
            // Either the machine has no domain, or there is no DNS in this network to resolve it.
            ("--name b", "no_host"),
            ("--node a@nowhere.invalid", "no_host"),
            ("--node a@127.0.0.1 --cookie-file wrong", "wrong_cookie"),
            ("--node a@127.0.0.1 --cookie-file notepad", ""),
            ("--node a@127.0.0.1 --cookie-file missing", "no_cookie_file"),
            ("--node a@127.0.0.1 --sname b", "mixed_names"),
            ("--node b@127.0.0.1", "not_registered"),
            ("--node a@localhost", "wrong_node"),
            ("--node a@127.0.0.1:1", "unreachable"),
        ] {
            ensure_causes(&mut doctor(home, line)?, cause)?;
        }
        fs::set_permissions(cookie, Permissions::from_mode(0o644))?;
        ensure_start(home, "sname b", "bad_cookie_file")?;
        ensure_tls_is_named_and_partitioned(&home.join("tls"))
    });
    Ok(())
}

fn ensure_tls_is_named_and_partitioned(home: &Path) -> anyhow::Result<()> {
    fs::create_dir(home)?;
    succeed(at_home("escript", home).arg(script("tls.escript")))?;
    let flags = format!("-proto_dist inet_tls -ssl_dist_optfile {:?}", home.join("tls.conf"));
    let nodes = Nodes::start(home, &["--size", "2", "--erl", &flags])?;
    let status = nodes.control("cluster status")?;
    ensure!(links(&status) == "a:b b:a", "{status}");
    ensure!(links(&nodes.control("partition a b")?) == "a: b:");
    let node = format!("--node a@127.0.0.1 --epmd-port {} --cookie-file {}", nodes.epmd_port, nodes.cookie_file);
    for (flags, cause) in [
        ("", "tls_expected"),
        ("--tls-ca ca.pem --tls-server-name other", "handshake_failed"),
        ("--tls-ca ca.pem --tls-server-name localhost", ""),
    ] {
        ensure_causes(&mut doctor(home, &format!("{node} {flags}"))?, cause)?;
    }
    Ok(())
}

#[test]
#[ignore = "part of the long suite"]
fn cookie_and_certificates_are_read_however_saved() {
    Folder::scenario("beam-doctor-inputs", |folder| {
        let home = folder.path();
        succeed(at_home("escript", home).arg(script("tls.escript")))?;
        let client = "req -x509 -newkey ed25519 -nodes -subj /CN=client -keyout client.key -out client.pem";
        succeed(at_home("openssl", home).args(client.split(' ')))?;
        let flags = format!("-proto_dist inet_tls -ssl_dist_optfile {:?}", home.join("tls.conf"));
        let nodes = Nodes::start(home, &["--size", "1", "--erl", &flags])?;
        fs::copy(&nodes.cookie_file, home.join("cookie"))?;
        for file in ["ca.pem", "client.pem", "client.key"] {
            save_in_every_way(home, file)?;
        }
        let line = format!(
            "--node a@127.0.0.1 --epmd-port {} --tls-server-name localhost \
             --cookie-file cookie --tls-ca ca.pem --tls-cert client.pem --tls-key client.key",
            nodes.epmd_port
        );
        for way in save_in_every_way(home, "cookie")? {
            ensure_causes(doctor(home, &line)?.current_dir(home.join(way)), "")?;
        }
        Ok(())
    });
}

/// The doctor names `cause`, and a real node starts only if there is none.
fn ensure_start(home: &Path, name: &str, cause: &str) -> anyhow::Result<()> {
    ensure_causes(doctor(home, &format!("--{name}"))?.current_dir("/"), cause)?;
    let mut erl = at_home("erl", home);
    erl.args(format!("-noshell -start_epmd false -{name} -s erlang halt").split(' '));
    let finished = finish(erl.current_dir("/").env("ERL_CRASH_DUMP_SECONDS", "0"))?;
    ensure!(finished.status.success() == cause.is_empty(), "-{name}: {}", finished.text());
    Ok(())
}

fn doctor(home: &Path, line: &str) -> anyhow::Result<Command> {
    let mut command = beam(home, &["doctor", "-o", "json", "--timeout", "1m"])?;
    command.args(line.split_whitespace());
    Ok(command)
}

fn ensure_causes(doctor: &mut Command, expected: &str) -> anyhow::Result<()> {
    let finished = finish(doctor)?;
    let report: Value = serde_json::from_slice(&finished.stdout).unwrap_or_default();
    let causes: String =
        report["findings"].as_array().into_iter().flatten().filter_map(|finding| finding["cause"].as_str()).collect();
    ensure!(
        causes == expected && finished.status.success() == expected.is_empty(),
        "expected {expected:?} of {doctor:?}:\n{}",
        finished.text()
    );
    Ok(())
}
