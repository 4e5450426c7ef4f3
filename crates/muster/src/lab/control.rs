//! The verbs that call the control API of a running test or cluster.

use std::os::unix::process::CommandExt;

use anyhow::Context;
use beam_lab::control::{Delay, Groups, NodeStatus, Partition, Status};
use beam_lab::{RunDirectory, URL_VARIABLE};
use clap::ArgMatches;
use rpc::{OpError, human};
use serde_json::{Value, json};

use super::{directory, users_command, values};
use crate::client::{Timeouts, fetch};
use crate::{output, remote, terminal};

pub(super) fn partition(args: &ArgMatches) -> anyhow::Result<u8> {
    change(args, "partition", json!(Partition { groups: groups(args), silent: args.get_flag("silent") }))
}

pub(super) fn delay(args: &ArgMatches) -> anyhow::Result<u8> {
    let delay_ms = *args.get_one("time").expect("it is required");
    change(args, "delay", json!(Delay { groups: groups(args), delay_ms }))
}

pub(super) fn heal(args: &ArgMatches) -> anyhow::Result<u8> {
    change(args, "heal", json!({}))
}

pub(super) fn node(route: &str, args: &ArgMatches) -> anyhow::Result<u8> {
    change(args, route, json!({ "node": args.get_one::<String>("node") }))
}

pub(super) fn status(args: &ArgMatches) -> anyhow::Result<u8> {
    let status = call(args, "status", None)?;
    output::print_result(remote::format(args), &json!(status), describe_in_full(&status)).map(|()| 0)
}

pub(super) fn exec(args: &ArgMatches) -> anyhow::Result<u8> {
    let mut command = users_command(args);
    let error = command.envs(call(args, "status", None)?.environment).exec();
    Err(error).with_context(|| format!("cannot run {:?}", command.get_program()))
}

/// Also succeeds if nothing runs, for scripts that clean up.
pub(super) fn stop(args: &ArgMatches) -> anyhow::Result<u8> {
    let (logs, text) = if url(args).is_some() {
        let logs = call(args, "stop", Some(json!({})))?.logs;
        RunDirectory(logs.clone().into()).wait_until_stopped()?;
        let text = format!("stopped; logs are in {}", human::one_line(&logs));
        (Some(logs), text)
    } else {
        RunDirectory::of_cluster(directory(args)).clean_up();
        (None, format!("no cluster runs in {:?}", directory(args)))
    };
    terminal::tell(remote::format(args), "stopped", json!({ "logs": logs }), text).map(|()| 0)
}

fn groups(args: &ArgMatches) -> Groups {
    values::<String>(args, "groups").iter().map(|group| group.split(',').map(str::to_owned).collect()).collect()
}

fn change(args: &ArgMatches, route: &str, body: Value) -> anyhow::Result<u8> {
    let status = call(args, route, Some(body))?;
    output::print_result(remote::format(args), &json!(status), describe(&status)).map(|()| 0)
}

/// That of the test in which this runs, unless `--dir` names a cluster.
fn url(args: &ArgMatches) -> Option<String> {
    let of_test = std::env::var(URL_VARIABLE).ok().filter(|url| !url.is_empty() && !args.contains_id("dir"));
    of_test.or_else(|| RunDirectory::of_cluster(directory(args)).url())
}

fn call(args: &ArgMatches, route: &str, body: Option<Value>) -> anyhow::Result<Status> {
    let url = url(args).map(|url| format!("{url}/{route}")).ok_or_else(|| {
        OpError::failed_precondition(format!("no cluster runs in {:?}", directory(args)))
            .hint("start one with `muster beam cluster start`, or run this from a test under `muster beam test`")
    })?;
    let no_answer = || format!("the test or cluster does not answer (is {URL_VARIABLE} left from an earlier one?)");
    let fetched = fetch(&url, body.map(|body| body.to_string()), Timeouts::default()).with_context(no_answer)?;
    let answer: Value = serde_json::from_str(&fetched.text).with_context(no_answer)?;
    match answer.get("error") {
        Some(error) => Err(crate::client::failure(error, "message").into()),
        None => serde_json::from_value(answer).with_context(no_answer),
    }
}

fn describe(status: &Status) -> String {
    let row = |node: &NodeStatus| {
        let connected = Vec::from_iter(node.connected.iter().map(String::as_str)).join(", ");
        vec![node.name.clone(), node.pid.map(|pid| pid.to_string()).unwrap_or_default(), connected]
    };
    let mut lines = vec![human::table(&["NODE", "PID", "CONNECTED TO"], &Vec::from_iter(status.nodes.iter().map(row)))];
    lines.extend(status.partition.iter().map(Partition::to_string));
    lines.extend(status.delays.iter().map(Delay::to_string));
    human::many_lines(&lines.join("\n"))
}

pub(super) fn describe_in_full(status: &Status) -> String {
    let Status { epmd_port, cookie_file, logs, .. } = status;
    let places =
        format!("host         127.0.0.1\nEPMD port    {epmd_port}\ncookie file  {cookie_file}\nlogs         {logs}");
    format!("{}\n\n{}", describe(status), human::many_lines(&places))
}
