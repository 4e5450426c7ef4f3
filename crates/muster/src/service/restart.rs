//! `service restart` and `service configure`: wait for the node's turn, restart it, give the turn back.

use std::time::{Duration, Instant};

use anyhow::{Context, ensure};
use clap::ArgMatches;

use super::settings::{FILE, Settings};
use super::{POLL, Service, addresses, unit};
use crate::requests::{NodeCanRestart, NodeEndTurn, NodeList, NodeTakeTurn, Request};
use crate::terminal::misuse;

/// The longest pause between two requests for the turn. Each has all nodes list their replicas.
const RETRY_MAX: Duration = Duration::from_secs(10);
/// A start that takes longer is reported.
const USUAL_START: Duration = Duration::from_secs(5);

pub(super) fn restart(service: &Service, args: &ArgMatches) -> anyhow::Result<()> {
    let check = || ensure_it_comes_back(service, &Settings::read()?);
    let needless = || anyhow::Ok(args.get_flag("if-outdated") && !unit::main_pid()?.is_some_and(unit::is_outdated));
    // The file is checked again and again, because the wait may take days.
    wait_for_turn(service, || Ok(needless()? || check().map(|()| args.get_flag("now"))?))?;
    if needless()? {
        return service.tell("unchanged", "the node does not need a restart");
    }
    start(service)?;
    finish(service, args.get_flag("now"))
}

pub(super) fn configure(service: &Service, args: &ArgMatches) -> anyhow::Result<()> {
    let _lock = Settings::lock()?;
    let has_flags = node::SETTINGS.iter().any(|setting| args.ids().any(|id| Some(id.as_str()) == setting.flag));
    ensure!(has_flags, misuse("name a setting, such as --peer-listen 10.0.0.1:7401; --help lists them"));
    let old = Settings::read()?;
    let new = addresses::with_flags(&old, args)?;
    addresses::check(&new)?;
    if new == old {
        return service.tell("unchanged", &format!("{FILE} already has these settings"));
    }
    // A node without its address or its data takes no part, so it needs no turn, and could not ask for one.
    let is_out = old.config().is_ok_and(|config| node::obstacle(&config).is_some()) && service.ready().is_err();
    change(service, &old, &new, args.get_flag("now") || is_out)
}

/// Restarts the node with the new settings, or with the old ones if it does not start.
pub(super) fn change(service: &Service, old: &Settings, new: &Settings, now: bool) -> anyhow::Result<()> {
    if new == old {
        return Ok(());
    }
    ensure_it_comes_back(service, new)?;
    wait_for_turn(service, || {
        ensure!(Settings::read()? == *old, "{FILE} was edited meanwhile: run this again");
        Ok(now)
    })?;
    let started = new.write().and_then(|()| start(service));
    if started.is_err() && Settings::read()? != *old {
        old.write()?;
        start(service)?;
    }
    finish(service, now)?;
    started.context("the old settings are back in place")
}

/// A node that works is not stopped if it could not start with these settings.
fn ensure_it_comes_back(service: &Service, settings: &Settings) -> anyhow::Result<()> {
    match node::obstacle(&settings.config()?) {
        Some(obstacle) if service.ready().is_ok() => Err(obstacle).context("the node would not start again"),
        _ => Ok(()),
    }
}

/// Makes the node in the data directory this host's, whatever the host remembers.
pub(super) fn adopt(service: &Service) -> anyhow::Result<()> {
    let (_lock, config) = (Settings::lock()?, Settings::read()?.config()?);
    let dir = config.data_dir.display();
    ensure!(
        node::Config::is_member(&config.data_dir),
        "{dir} has no node to adopt: `sudo muster doctor` says what to do"
    );
    let runs = service.client().is_ok();
    if runs && !node::standing(&config).is_ok_and(|standing| standing.problem(&config.data_dir).is_some()) {
        return service.tell("unchanged", "the node runs already");
    }
    wait_for_turn(service, || Ok(!runs))?;
    node::forget_former_node(&config)?;
    start(service)?;
    finish(service, !runs)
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
    // The node would wait for a while, and then say the same.
    if let Some(obstacle) = node::obstacle(&Settings::read()?.config()?) {
        return Err(obstacle.into());
    }
    while_running(service, || service.call(&NodeList {})).map(drop)
}

fn finish(service: &Service, now: bool) -> anyhow::Result<()> {
    if now {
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
