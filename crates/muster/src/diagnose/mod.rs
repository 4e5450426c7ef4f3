//! The commands for finding faults, as far as they are more than an operation.

mod bundle;
mod doctor;
mod top;

use std::path::PathBuf;
use std::process::ExitCode;

use base::ErrorCode;
use clap::ArgMatches;
use node::{Config, SETTINGS};
use rpc::OpError;

use crate::{remote, service, start, terminal};

/// None if the command is another one.
pub(crate) fn dispatch(matches: &ArgMatches) -> Option<ExitCode> {
    let outcome = match matches.subcommand()? {
        ("doctor", args) => doctor::run(args),
        ("debug", args) => bundle::run(args.subcommand_matches("bundle")?).map(|()| ExitCode::SUCCESS),
        ("top", args) if top::refreshes(args) => top::run(matches).map(|()| ExitCode::SUCCESS),
        _ => return None,
    };
    Some(outcome.unwrap_or_else(|error| terminal::fail(&error, remote::format(matches))))
}

fn is_silence(error: &OpError) -> bool {
    matches!(error.code, ErrorCode::Unreachable | ErrorCode::DeadlineExceeded)
}

/// Whether the command line describes a node on this host.
fn names_a_host(args: &ArgMatches) -> bool {
    SETTINGS.iter().filter_map(|setting| setting.flag).chain(["config"]).any(|flag| args.contains_id(flag))
}

/// The configuration with which `muster node`, `up` or `join` would run on this host.
fn host_config(args: &ArgMatches, token: Option<&str>) -> anyhow::Result<Config> {
    let join = token.map(str::parse).transpose().map_err(terminal::misuse)?;
    let with_token = |config: Config| Config { join: join.or(config.join), ..config };
    Ok(match args.get_one::<PathBuf>("config") {
        Some(path) => with_token(start::from_file(path)?),
        None if service::takes_join(args) => service::as_if_joining(with_token(service::config(args)?), args),
        None => with_token(start::from_flags(args)?),
    })
}
