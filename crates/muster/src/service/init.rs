//! `muster init`: makes the service's node the first of a cluster that other hosts can join and people can log in to.

use std::net::Ipv4Addr;

use anyhow::{Context, bail, ensure};
use auth::AccessMode;
use clap::ArgMatches;
use node::{Config, Standing};
use operations::outputs::EnabledLogins;
use rpc::human;
use serde_json::json;

use super::occupant::{self, Occupant, SET_ASIDE};
use super::settings::Settings;
use super::{Service, addresses, join, restart};
use crate::requests::{AccessEnable, AccessStatus, TokenCreate};
use crate::terminal;

/// The token is for the rest of the smallest cluster that outlives a host.
const FURTHER_HOSTS: usize = 2;
const TOKEN_MINUTES: u64 = 24 * 60;

pub(crate) fn init(args: &ArgMatches) -> anyhow::Result<()> {
    let (service, _lock, old) = (Service::managed(args)?, Settings::lock()?, Settings::read()?);
    let before = old.config()?;
    let keeps_node = keeps_node(&service, &before, args.get_flag("set-aside"))?;
    let choose = || {
        node::default_address()
            .context("it is unclear at which address others reach this host: name it with --peer-listen ADDRESS:7401")
    };
    let mut settings = addresses::with_own_address(&old, args, choose)?;
    if node::standing(&before).is_ok_and(|standing| standing.is_clone()) {
        addresses::without_identity(&mut settings, args)?;
    }
    addresses::open_kafka(&mut settings, args)?;
    addresses::open_api(&mut settings, args)?;
    addresses::check(&settings)?;
    let peer = settings.config()?.peer_listen;
    ensure!(
        !peer.ip().is_loopback(),
        "--peer-listen stands for {peer}, which other hosts cannot reach: name an address"
    );
    if !keeps_node {
        ["peers", "join"].into_iter().try_for_each(|key| settings.remove(key))?;
        // No Kafka client may get in before logins are required.
        let (mut closed, port) = (settings.clone(), settings.config()?.kafka_listen.port());
        closed.set("kafka_listen", &[format!("{}:{port}", Ipv4Addr::LOCALHOST)])?;
        occupant::replace(&service, &closed, None)?;
    }
    if settings.config()?.peers.is_empty() {
        // A node whose file names a member forms no cluster. Without logins, that would be open at these ports.
        settings.set("peers", &[peer.to_string()])?;
    }
    restart::while_running(&service, || service.ready())?;
    let logins = service.call(&AccessEnable {})?;
    tell_password(&service, &logins)?;
    restart::change(&service, &Settings::read()?, &settings, false)?;

    let config = node::follow_interface(settings.config()?);
    join::announce(&service, &restart::while_running(&service, || service.ready())?, &config)?;
    let token = service.call(&TokenCreate { uses: FURTHER_HOSTS, expires_in_minutes: TOKEN_MINUTES })?.token;
    tell_next_steps(&service, &config, &logins, &token)
}

/// An unused node is replaced too, because an image with its key may have been made of this host.
fn keeps_node(service: &Service, config: &Config, set_aside: bool) -> anyhow::Result<bool> {
    match Occupant::find(service, config)? {
        Occupant::Running(status) if set_aside => occupant::ensure_alone(&status).map(|()| false),
        Occupant::Running(status) => {
            ensure_nobody_is_cut_off(service, status.nodes.len())?;
            Ok(node::standing(config)? != Standing::Unused || !occupant::contents(service)?.is_empty())
        }
        Occupant::Stopped(what) if !set_aside => bail!("{what}. {SET_ASIDE}"),
        Occupant::Former(lost @ (Standing::Lost(_) | Standing::EmptyClone(_))) if !set_aside => {
            let (problem, remedy) = lost.problem(&config.data_dir).unwrap_or_default();
            bail!("{problem}: {remedy}")
        }
        Occupant::Nobody | Occupant::Former(_) | Occupant::Stopped(_) => Ok(false),
    }
}

fn ensure_nobody_is_cut_off(service: &Service, nodes: usize) -> anyhow::Result<()> {
    let access = service.call(&AccessStatus {})?;
    let is_quiet = access.mode == AccessMode::Off && nodes == 1 && !access.has_connected_clients();
    ensure!(
        is_quiet || access.mode == AccessMode::Enforced,
        "this cluster is in use, and `init` would cut off its clients that have no login. Move them over with `muster access \
         enable --trial`, and then run `muster access enable`. To open a port without logins, use `muster service configure`"
    );
    Ok(())
}

fn tell_password(service: &Service, logins: &EnabledLogins) -> anyhow::Result<()> {
    let text = match logins.user.as_ref().zip(logins.password.as_ref()) {
        Some((user, password)) => {
            format!("Logins are required. Save the password of {user}, which is shown only once:\n\n  {password}\n")
        }
        None => "Logins are required.".to_owned(),
    };
    let fields = json!({ "user": logins.user, "password": logins.password, "fingerprint": logins.fingerprint });
    terminal::tell(service.format, "logins", fields, text)
}

fn tell_next_steps(service: &Service, config: &Config, logins: &EnabledLogins, token: &str) -> anyhow::Result<()> {
    let api = config.api_address(config.api_listen);
    // Shells expand the brackets of an IPv6 address.
    let quote = if api.contains('[') { "'" } else { "" };
    let user = logins.user.as_deref().unwrap_or("NAME");
    let login = format!("muster login {quote}{api}{quote} --user {user} --fingerprint {}", logins.fingerprint);
    let console = format!("https://{api}");
    let text = format!(
        "\nOn {} within a day, install the package and run:\n\n  sudo muster join {token}\n\nOn your own machine:\n\n  {login}\n\n\
         The console is at {console}",
        human::count(FURTHER_HOSTS, "more host")
    );
    terminal::tell(service.format, "next", json!({ "token": token, "login": login, "console": console }), text)
}
