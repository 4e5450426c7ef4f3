//! `service restart` and `service configure`: wait for the node's turn, restart it, give the turn back.

use std::time::{Duration, Instant};

use anyhow::{Context, ensure};
use clap::ArgMatches;

use super::settings::{FILE, Settings};
use super::{POLL, Service, unit};
use crate::requests::{NodeCanRestart, NodeEndTurn, NodeList, NodeTakeTurn, Request};
use crate::terminal::misuse;

/// The longest pause between two requests for the turn. Each has all nodes list their replicas.
const RETRY_MAX: Duration = Duration::from_secs(10);
/// A start that takes longer is reported.
const USUAL_START: Duration = Duration::from_secs(5);

pub(super) fn restart(service: &Service, args: &ArgMatches) -> anyhow::Result<()> {
    let check = || Settings::read()?.config().map(drop);
    let needless = || anyhow::Ok(args.get_flag("if-outdated") && !unit::main_pid()?.is_some_and(unit::is_outdated));
    // The file is checked again and again, because the wait may take days.
    wait_for_turn(service, || Ok(needless()? || check().map(|()| args.get_flag("now"))?))?;
    if needless()? {
        return service.tell("unchanged", "the node does not need a restart");
    }
    start(service)?;
    finish(service, args)
}

pub(super) fn configure(service: &Service, args: &ArgMatches) -> anyhow::Result<()> {
    let _lock = Settings::lock()?;
    let has_flags = node::SETTINGS.iter().any(|setting| args.ids().any(|id| Some(id.as_str()) == setting.flag));
    ensure!(has_flags, misuse("name a setting, such as --peer-listen 10.0.0.1:7401; --help lists them"));
    let old = Settings::read()?;
    let new = old.with_flags(args)?;
    new.config()?;
    if new == old {
        return service.tell("unchanged", &format!("{FILE} already has these settings"));
    }
    wait_for_turn(service, || {
        ensure!(Settings::read()? == old, "{FILE} was edited meanwhile: run this again");
        Ok(args.get_flag("now"))
    })?;
    let started = new.write().and_then(|()| start(service));
    if started.is_err() && Settings::read()? != old {
        old.write()?;
        start(service)?;
    }
    finish(service, args)?;
    started.context("the old settings are back in place")
}

/// Returns when the node has the turn, does not run, or `skip` says so.
fn wait_for_turn(service: &Service, skip: impl Fn() -> anyhow::Result<bool>) -> anyhow::Result<()> {
    let began = Instant::now();
    while !skip()? && unit::main_pid()?.is_some() {
        // Checking first keeps a long wait out of the audit trail.
        match service.call(&NodeCanRestart {}).and_then(|_| service.call(&NodeTakeTurn {})) {
            Ok(turn) => return service.tell("turn", &NodeTakeTurn::spec().text(&turn)),
            Err(error) => service.tell("waiting", &format!("waiting: {error}"))?,
        }
        std::thread::sleep((began.elapsed() / 10).clamp(Duration::from_secs(1), RETRY_MAX));
    }
    Ok(())
}

/// Restarts the node, and waits until it serves its API.
pub(super) fn start(service: &Service) -> anyhow::Result<()> {
    unit::systemctl("restart")?;
    while_running(service, || service.call(&NodeList {})).map(drop)
}

fn finish(service: &Service, args: &ArgMatches) -> anyhow::Result<()> {
    if args.get_flag("now") {
        // It may have no majority until other hosts have been restarted too.
        return service.tell("restarted", "the node is restarted");
    }
    while_running(service, || service.ready())?;
    while_running(service, || service.call(&NodeEndTurn {}))?;
    service.tell("ready", "the node is restarted and ready")
}

/// Repeats `attempt` until it succeeds, or the node's process ends.
pub(super) fn while_running<T>(service: &Service, attempt: impl Fn() -> anyhow::Result<T>) -> anyhow::Result<T> {
    let (pid, began) = (unit::main_pid()?, Instant::now());
    loop {
        match attempt() {
            Ok(value) => return Ok(value),
            Err(error) if began.elapsed() > USUAL_START => service.tell("waiting", &format!("waiting: {error}"))?,
            Err(_) => {}
        }
        let runs = pid.is_some() && unit::main_pid()? == pid;
        ensure!(runs, "the node did not start. `journalctl -u muster` ends with:\n{}", unit::last_lines());
        std::thread::sleep((began.elapsed() / 10).clamp(POLL, RETRY_MAX));
    }
}
