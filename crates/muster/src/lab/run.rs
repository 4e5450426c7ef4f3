//! `beam test` and `beam cluster start`. Each starts its own command line again, with a hidden flag for the next role.
//!
//! ```text
//! test, start --foreground:   guard ── lab
//! start:          launcher ── guard ── lab      the launcher ends once the nodes are ready
//! ```

use std::ffi::OsString;
use std::io::{self, BufRead, BufReader, Write};
use std::path::PathBuf;
use std::process::Command;

use anyhow::Context;
use beam_lab::control::Status;
use beam_lab::{ClusterPlan, Lab, RunDirectory, Settings};
use clap::ArgMatches;
use frontends::render::{Format, Items};
use serde_json::{Value, json};

use super::{block_on, control, directory, timeout, users_command, values};
use crate::{remote, terminal};

pub(super) fn test(args: &ArgMatches) -> anyhow::Result<u8> {
    if let Some(settings) = lab_settings(args) {
        let settings = Settings { host_names: true, ..settings };
        return Ok(block_on(async { Lab::open(settings).await?.run_test(users_command(args)).await })??);
    }
    let directory = RunDirectory::create_for_test(directory(args))?;
    let code = guard("test", &directory)?;
    let logs = directory.0.display().to_string();
    // Standard output belongs to the command.
    terminal::complain(&match remote::format(args) {
        Format::Human => format!("muster: logs are in {}", rpc::human::one_line(&logs)),
        format => item(json!({ "event": "finished", "exit_code": code, "logs": logs }), format),
    });
    Ok(code)
}

pub(super) fn cluster(args: &ArgMatches) -> anyhow::Result<u8> {
    let plan = plan(args)?;
    if let Some(settings) = lab_settings(args) {
        // Not by `terminal::print`: if the launcher is gone, it would exit without cleaning up.
        let on_ready = |status: &Status| io::stdout().write_all(announcement(status, args).as_bytes());
        block_on(async { Lab::open(settings).await?.run_cluster(plan, on_ready).await })??;
        return Ok(0);
    }
    if args.get_flag("foreground") {
        guard("start", &RunDirectory::create_for_cluster(directory(args))?)
    } else {
        launch(args)
    }
}

fn plan(args: &ArgMatches) -> anyhow::Result<ClusterPlan> {
    let size = *args.get_one::<u8>("size").expect("it has a default");
    let elixir = args.get_one("elixir").copied().unwrap_or(if args.contains_id("elixir") { size } else { 0 });
    if elixir > size {
        return Err(terminal::misuse(format!("--elixir {elixir} is more than --size {size}, which counts all nodes")));
    }
    let code_paths: Vec<PathBuf> = values(args, "pa");
    if let Some(path) = code_paths.iter().find(|path| !path.is_dir()) {
        return Err(terminal::misuse(format!("--pa {path:?} is not a directory: compile your project first")));
    }
    Ok(ClusterPlan {
        size,
        elixir,
        code_paths,
        applications: values(args, "app"),
        flags: values(args, "erl"),
        timeout: timeout(args),
    })
}

/// None unless this process is the lab.
fn lab_settings(args: &ArgMatches) -> Option<Settings> {
    Some(Settings {
        directory: RunDirectory(args.get_one::<PathBuf>("lab")?.clone()),
        epmd_port: args.get_one("epmd-port").copied().unwrap_or(0),
        host_names: false,
        prevent_overlapping_partitions: args.get_flag("prevent-overlapping-partitions"),
    })
}

fn guard(verb: &str, directory: &RunDirectory) -> anyhow::Result<u8> {
    let lab = again(verb, &["--lab".into(), directory.0.clone().into()])?;
    Ok(block_on(beam_lab::guard(lab, directory))??)
}

fn launch(args: &ArgMatches) -> anyhow::Result<u8> {
    let mut guard = beam_lab::start_detached(again("start", &["--foreground".into(), "--launched".into()])?)?;
    let mut line = String::new();
    BufReader::new(guard.stdout.take().context("the guard has no output")?).read_line(&mut line)?;
    if let Ok(status) = serde_json::from_str(&line) {
        return terminal::write(announcement(&status, args).as_bytes()).map(|()| 0);
    }
    let ended = guard.wait_with_output()?;
    terminal::complain(String::from_utf8_lossy(&ended.stderr).trim_end());
    Ok(1)
}

fn item(value: Value, format: Format) -> String {
    Items::default().render(&Value::Null, &value, format)
}

fn announcement(status: &Status, args: &ArgMatches) -> String {
    let format = if args.get_flag("launched") { Format::Json } else { remote::format(args) };
    if format != Format::Human {
        return item(json!(status), format) + "\n";
    }
    let stop = if args.get_flag("foreground") { "Ctrl-C" } else { "`muster beam cluster stop`" };
    format!("{}\n\nReady: all nodes see each other. {stop} ends them.\n", control::describe_in_full(status))
}

/// This command line with more flags after `verb`.
fn again(verb: &str, flags: &[OsString]) -> anyhow::Result<Command> {
    let words: Vec<OsString> = std::env::args_os().collect();
    let at = (1..words.len()).find(|&at| words[at] == verb && words[at - 1] != "--api").context("no verb")?;
    let mut command = Command::new(std::env::current_exe()?);
    command.args(&words[1..=at]).args(flags).args(&words[at + 1..]);
    Ok(command)
}
