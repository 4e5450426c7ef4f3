//! `muster doctor`: asks the cluster, or checks this host if there is no node to ask.

use std::process::ExitCode;

use anyhow::ensure;
use clap::ArgMatches;
use frontends::render::Format;
use node::Config;
use operations::Diagnosis;
use ports::Finding;
use rpc::OpError;
use serde_json::json;

use super::{host_config, is_silence, names_a_host};
use crate::requests::{ClusterDoctor, Request};
use crate::{activity, output, remote, start, terminal};

pub(super) fn run(args: &ArgMatches) -> anyhow::Result<ExitCode> {
    let format = remote::format(args);
    let token = args.contains_id("token").then(|| start::join_token(args)).transpose()?;
    let diagnosis = if args.get_flag("local") || token.is_some() || names_a_host(args) {
        ensure!(
            !args.contains_id("api"),
            terminal::misuse("this checks only the host that it runs on: leave out --api")
        );
        Diagnosis::new(examine(&host_config(args, token.as_deref())?)?)
    } else {
        match activity::during("checking every node", || remote::diagnosing_client(args).request(&ClusterDoctor {})) {
            Ok(diagnosis) => diagnosis,
            Err(error) if is_silence(&error) && remote::named_api(args).is_none() => without_node(args, &error)?,
            Err(error) => return Err(error.into()),
        }
    };
    terminal::print(match format {
        Format::Human => diagnosis.text(args.get_flag("all")),
        _ => output::text(ClusterDoctor::spec(), &json!(diagnosis), format),
    })?;
    let failed = diagnosis.errors > 0 || (args.get_flag("strict") && diagnosis.warnings > 0);
    Ok(if failed { ExitCode::FAILURE } else { ExitCode::SUCCESS })
}

pub(super) fn examine(config: &Config) -> anyhow::Result<Vec<Finding>> {
    Ok(activity::during("checking this host", || node::examine_host(config))?)
}

/// That nothing answers is a fault only on a host that is a member.
fn without_node(args: &ArgMatches, error: &OpError) -> anyhow::Result<Diagnosis> {
    if remote::format(args) == Format::Human {
        terminal::complain("No node answers here, so only this host is checked.");
    }
    let config = host_config(args, None)?;
    let mut findings = examine(&config)?;
    let is_explained = findings.iter().any(|finding| ["host", "address"].contains(&finding.check.as_str()));
    if Config::is_member(&config.data_dir) && !is_explained {
        let message = format!("{} holds a node that does not answer ({})", config.data_dir.display(), error.message);
        let remedy = match config.state_dir {
            Some(_) => {
                "run `sudo systemctl start muster`; if it does not stay up, `journalctl -u muster -p warning` says why"
            }
            None => "start it; if it does not stay up, its log says why",
        };
        findings.push(Finding::error("node", message, remedy));
    }
    Ok(Diagnosis::new(findings))
}
