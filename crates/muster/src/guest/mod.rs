//! The verbs that connect this process with a guest: `run`, `vm exec`, `vm cp` and `vm console`.

pub(crate) mod api;
mod attach;
mod console;
mod copy;
pub(crate) mod events;
mod kernel;
pub(crate) mod leased;
pub(crate) mod private_node;
pub(crate) mod process;
mod run;
pub(crate) mod tty;

use std::process::ExitCode;

use anyhow::anyhow;
use base::ErrorCode;
use clap::ArgMatches;
use rpc::OpError;
use serde_json::Value;

use self::api::Api;
use self::events::Events;
use crate::requests::spec;
use crate::{remote, terminal};

/// The exit code if muster fails, where 1 would be taken for the command's.
pub(crate) const OWN_FAILURE: u8 = 125;

/// None if the command line asks for something else.
pub(crate) fn dispatch(matches: &ArgMatches) -> Option<ExitCode> {
    let api = || Api::new(&remote::api(matches), matches);
    let (outcome, failure) = match matches.subcommand()? {
        ("run", args) => (run::run(args), OWN_FAILURE),
        ("image", args) => (kernel::fetch(args.subcommand_matches("fetch-kernel")?).map(|()| 0), 1),
        ("vm", args) => match args.subcommand()? {
            ("exec", args) => (exec(&api(), args), OWN_FAILURE),
            ("cp", args) => (copy::run(&api(), args).map(|()| 0), 1),
            ("console", args) => (console::run(&api(), args).map(|()| 0), 1),
            _ => return None,
        },
        _ => return None,
    };
    Some(outcome.map(ExitCode::from).unwrap_or_else(|error| {
        let status = terminal::fail(&error, remote::format(matches));
        let misused = error.downcast_ref::<OpError>().is_some_and(|error| error.code == ErrorCode::InvalidArgument);
        if misused { status } else { failure.into() }
    }))
}

fn exec(api: &Api, args: &ArgMatches) -> anyhow::Result<u8> {
    let flags = frontends::cli::fields(spec("vm.exec"), args)?;
    let vm = crate::workload::vm_of(&api.client, flags.get("name").and_then(Value::as_str).unwrap_or_default())?;
    attach::run(api, &vm, flags, args, &Events::catch()?)
}

pub(crate) fn random_id() -> anyhow::Result<String> {
    let number = getrandom::u64().map_err(|error| anyhow!("the operating system gives no random bytes: {error}"))?;
    Ok(format!("{:012x}", number >> 16))
}
