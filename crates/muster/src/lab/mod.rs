//! The `beam` verbs that need no muster node: tests on real Erlang nodes, and the doctor.

mod control;
mod doctor;
mod run;

use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode};
use std::time::Duration;

use clap::ArgMatches;

use crate::guest::OWN_FAILURE;
use crate::{remote, terminal};

const DIRECTORY_DEFAULT: &str = "muster-beam";

/// None if the command line asks for something else.
pub(crate) fn dispatch(matches: &ArgMatches) -> Option<ExitCode> {
    let (verb, args) = matches.subcommand_matches("beam")?.subcommand()?;
    let carry_out = match verb {
        "test" => run::test,
        "cluster" => cluster,
        "partition" => control::partition,
        "delay" => control::delay,
        "heal" => control::heal,
        "doctor" => doctor::run,
        _ => return None,
    };
    let format = remote::format(matches);
    if matches.contains_id("deadline") {
        let problem = format!("--deadline is for what a node is asked: `muster beam {verb}` has none");
        return Some(terminal::fail(&terminal::misuse(problem), format));
    }
    Some(carry_out(args).map(ExitCode::from).unwrap_or_else(|error| {
        let status = terminal::fail(&error, format);
        if verb == "test" { OWN_FAILURE.into() } else { status }
    }))
}

fn cluster(args: &ArgMatches) -> anyhow::Result<u8> {
    match args.subcommand().expect("clap requires a verb") {
        ("start", args) => run::cluster(args),
        ("status", args) => control::status(args),
        ("exec", args) => control::exec(args),
        ("stop", args) => control::stop(args),
        (kill_or_restart, args) => control::node(kill_or_restart, args),
    }
}

fn directory(args: &ArgMatches) -> &Path {
    args.get_one::<PathBuf>("dir").map_or(Path::new(DIRECTORY_DEFAULT), PathBuf::as_path)
}

fn timeout(args: &ArgMatches) -> Duration {
    Duration::from_millis(args.get_one::<base::Millis>("timeout").expect("it has a default").0)
}

fn values<T: Clone + Send + Sync + 'static>(args: &ArgMatches, name: &str) -> Vec<T> {
    args.get_many(name).into_iter().flatten().cloned().collect()
}

/// The words after `--`.
fn users_command(args: &ArgMatches) -> Command {
    let mut words = values::<OsString>(args, "command").into_iter();
    let mut command = Command::new(words.next().expect("clap requires a command"));
    command.args(words);
    command
}

/// Runs `work` on this thread. Blocking tasks that it has given up on, such as lookups, are not waited for.
pub(crate) fn block_on<T>(work: impl Future<Output = T>) -> anyhow::Result<T> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let outcome = runtime.block_on(work);
    runtime.shutdown_background();
    Ok(outcome)
}
