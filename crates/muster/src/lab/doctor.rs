//! `beam doctor`.

use std::path::PathBuf;

use anyhow::Context;
use beam::Tls;
use beam_lab::doctor::{Checks, Finding, OwnName, read_file};
use clap::ArgMatches;
use itertools::Itertools;

use super::{block_on, timeout, values};
use crate::{output, remote, terminal};

pub(super) fn run(args: &ArgMatches) -> anyhow::Result<u8> {
    let name = |flag, long| args.get_one::<String>(flag).map(|text| OwnName { text: text.clone(), long });
    let checks = Checks {
        own_name: name("name", true).or_else(|| name("sname", false)),
        nodes: values(args, "node"),
        cookie_file: args.get_one("cookie-file").cloned(),
        epmd_port: epmd_port(args)?,
        tls: tls(args)?,
        timeout: timeout(args),
    };
    let findings = block_on(checks.run())?;
    let ok = findings.iter().all(|finding| finding.cause.is_none());
    let line = |finding: &Finding| {
        let verdict = if finding.cause.is_some() { "error:" } else { "ok:" };
        rpc::human::one_line(&format!("{verdict:<6} {}: {}", finding.check, finding.message))
    };
    let text = findings.iter().map(line).join("\n");
    output::print_result(remote::format(args), &serde_json::json!({ "ok": ok, "findings": findings }), text)?;
    Ok(u8::from(!ok))
}

fn epmd_port(args: &ArgMatches) -> anyhow::Result<u16> {
    match (args.get_one("epmd-port"), std::env::var("ERL_EPMD_PORT")) {
        (Some(port), _) => Ok(*port),
        (None, Ok(text)) => {
            text.parse().map_err(|_| terminal::misuse(format!("ERL_EPMD_PORT must be a port, is {text:?}")))
        }
        (None, Err(_)) => Ok(beam::EPMD_PORT),
    }
}

fn tls(args: &ArgMatches) -> anyhow::Result<Option<Tls>> {
    let read = |flag: &str| -> anyhow::Result<Option<String>> {
        let Some(path) = args.get_one::<PathBuf>(flag) else { return Ok(None) };
        Ok(Some(rpc::decode_text(&read_file(path).with_context(|| format!("cannot read --{flag} {path:?}"))?)))
    };
    let Some(authority) = read("tls-ca")? else { return Ok(None) };
    let (certificate, key) = (read("tls-cert")?, read("tls-key")?);
    let server_name = args.get_one::<String>("tls-server-name").map(String::as_str);
    Tls::new(&authority, certificate.as_deref().zip(key.as_deref()), server_name).map(Some).map_err(terminal::misuse)
}
