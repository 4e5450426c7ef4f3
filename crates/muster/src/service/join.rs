//! `muster join` on a host with the service. The running node is not touched until the cluster has admitted its successor.

use std::net::SocketAddr;
use std::time::{Duration, Instant};

use anyhow::{Context, bail, ensure};
use clap::ArgMatches;
use node::{Config, Membership, OwnAddress, Standing};
use operations::is_loopback;
use operations::outputs::ClusterStatus;
use rpc::human;
use serde_json::json;
use wire::JoinToken;

use super::occupant::{self, Occupant, SET_ASIDE};
use super::settings::{FILE, Settings};
use super::{Service, addresses, data, restart, unit};
use crate::requests::AccessStatus;
use crate::terminal;

const NETWORK_WAIT: Duration = Duration::from_secs(60);

/// Whether `muster join` is meant for the service, and not for a node in this process.
pub(crate) fn takes_join(args: &ArgMatches) -> bool {
    unit::is_installed() && !args.contains_id("data-dir") && !Config::is_member(crate::start::DATA_DIR.as_ref())
}

pub(crate) fn join(args: &ArgMatches) -> anyhow::Result<()> {
    let token: JoinToken = crate::start::join_token(args)?.parse().map_err(terminal::misuse)?;
    ensure!(
        rustix::process::geteuid().is_root(),
        "only root can make this host's service join: run this with sudo, or add --data-dir DIR for a node in the foreground"
    );
    let (service, _lock, old) = (Service::new(args), Settings::lock()?, Settings::read()?);
    let before = old.config()?;
    let (membership, set_aside) = (node::membership(&before.data_dir, &token), args.get_flag("set-aside"));
    if membership == Some(Membership::Admitted) && !set_aside {
        // An earlier `join` was interrupted.
        unit::systemctl("enable")?;
        restart::start(&service)?;
        let status = restart::while_running(&service, || service.ready())?;
        return announce(&service, &status, &node::follow_interface(before));
    }
    let is_left_behind = membership == Some(Membership::LeftBehind);
    ensure!(
        set_aside || !is_left_behind,
        "the token's cluster was recovered without this node, which may have records that it lacks. {SET_ASIDE}"
    );
    let occupant = Occupant::find(&service, &before)?;
    if !is_left_behind && is_member(&service, &occupant, &token, set_aside)? {
        return service
            .tell("unchanged", "this node is already a member; `muster service configure` changes its settings");
    }
    let may_have_had_logins = match occupant {
        Occupant::Nobody => false,
        Occupant::Running(_) => service.call(&AccessStatus {})?.mode != auth::AccessMode::Off,
        Occupant::Former(_) | Occupant::Stopped(_) => true,
    };
    ensure!(before.join.is_none(), "{FILE} has a token of its own: remove its line `join`, and run this again");

    let mut settings = addresses::with_own_address(&old, args, || {
        wait_for_network(&service, &token)?;
        address_towards(&token)
    })?;
    if node::standing(&before).is_ok_and(|standing| standing.is_clone()) {
        addresses::without_identity(&mut settings, args)?;
    }
    addresses::check(&settings)?;
    let config = Config { join: Some(token.clone()), ..node::follow_interface(settings.config()?) };
    // The node looks for members there if they are not where it last knew them.
    if !args.contains_id("peer") {
        settings.set("peers", &seeds(&token))?;
    }
    service.tell("joining", &format!("joining as {} from {}", config.name, config.peer_listen))?;
    let (dir, staging) = (&config.data_dir, node::staging_dir(&config.data_dir, token.cluster, token.id));
    let mut applicant = Config { data_dir: staging.clone(), ..config.clone() };
    if std::net::UdpSocket::bind(config.peer_listen).is_err() {
        // The running node has the port.
        applicant.peer_listen.set_port(0);
    }
    let members = data::as_owner(dir, || Ok(node::enroll(&applicant)?))?;

    // Clients must reach every node, but a cluster that keeps a port closed must not have it opened.
    if members.iter().any(|member| !is_loopback(&member.kafka)) {
        addresses::open_kafka(&mut settings, args)?;
    } else if may_have_had_logins {
        addresses::close_anonymous_ports(&mut settings, args)?;
    }
    if members.iter().any(|member| !is_loopback(&member.api)) {
        addresses::open_api(&mut settings, args)?;
    }
    occupant::replace(&service, &settings, Some(&staging)).context("the cluster has admitted this host")?;
    let status = restart::while_running(&service, || service.ready())?;
    announce(&service, &status, &node::follow_interface(settings.config()?))?;
    match occupant {
        Occupant::Former(Standing::Lost(former))
            if former.cluster == status.cluster
                && status.nodes.iter().any(|node| node.id == former.node && !node.is_ready()) =>
        {
            let (former, name) = (human::one_line(&former.name), human::one_line(&status.answered_by));
            let remedy = format!("sudo muster node replace {former} --with {name}");
            service.tell(
                "former_node",
                &format!("\nThe cluster still lists {former}, whose data this host has lost: run `{remedy}`."),
            )
        }
        _ => Ok(()),
    }
}

fn seeds(token: &JoinToken) -> Vec<String> {
    token.seeds.iter().flat_map(|seed| seed.direct.clone()).collect()
}

/// The configuration with the address for peers that [`join`] would choose for its token.
pub(crate) fn as_if_joining(mut config: Config, args: &ArgMatches) -> Config {
    if config.peer_listen.ip().is_loopback()
        && !args.contains_id("peer-listen")
        && let Some(Ok(own)) = config.join.as_ref().map(address_towards)
    {
        config.peer_listen.set_ip(own.ip);
    }
    config
}

/// Whether the host's node belongs to the token's cluster already. Fails if it does not, and somebody may still need it.
fn is_member(service: &Service, occupant: &Occupant, token: &JoinToken, set_aside: bool) -> anyhow::Result<bool> {
    let status = match occupant {
        Occupant::Nobody | Occupant::Former(_) => return Ok(false),
        Occupant::Stopped(_) if set_aside => return Ok(false),
        Occupant::Stopped(what) => bail!("{what}. {SET_ASIDE}"),
        Occupant::Running(status) => status,
    };
    if status.cluster == token.cluster.to_string() && !is_copy_of_lone_node(status, token) {
        service.ready().context(
            "this host has the data of a member, which is not ready; `muster doctor` says why. If the host is a clone, run \
             `muster service stop`, and join with --set-aside",
        )?;
        return Ok(true);
    }
    occupant::ensure_alone(status)?;
    let found = if set_aside { Vec::new() } else { occupant::contents(service)? };
    ensure!(
        found.is_empty(),
        "this node has {}, which would not move to the other cluster. {SET_ASIDE}",
        found.join(", ")
    );
    Ok(false)
}

/// A clone that has gone unnoticed has the id of its original's cluster. That cluster is at addresses which are not this host's.
fn is_copy_of_lone_node(status: &ClusterStatus, token: &JoinToken) -> bool {
    let is_here = |seed: &String| {
        status.nodes[0].peer.contains(seed)
            || seed.parse::<SocketAddr>().is_ok_and(|seed| node::is_own_address(seed.ip()))
    };
    status.nodes.len() == 1 && !seeds(token).iter().any(is_here)
}

/// cloud-init may run its commands before the host has an address.
fn wait_for_network(service: &Service, token: &JoinToken) -> anyhow::Result<()> {
    let (began, is_remote) = (Instant::now(), !seeds(token).iter().all(|seed| is_loopback(seed)));
    while is_remote
        && address_towards(token).is_err()
        && node::default_address().is_none()
        && began.elapsed() < NETWORK_WAIT
    {
        service.tell("waiting", "waiting for this host to get an address")?;
        std::thread::sleep(Duration::from_secs(1));
    }
    Ok(())
}

fn address_towards(token: &JoinToken) -> anyhow::Result<OwnAddress> {
    let seeds = seeds(token);
    ensure!(
        !seeds.iter().all(|seed| is_loopback(seed)),
        "the token's cluster listens on loopback only: run `sudo muster init` there, which prints a new token"
    );
    node::address_towards(&Vec::from_iter(seeds.iter().filter_map(|seed| seed.parse().ok())))
        .with_context(|| format!("there is no route to {}: check the network, or set --peer-listen", seeds.join(", ")))
}

pub(super) fn announce(service: &Service, status: &ClusterStatus, config: &Config) -> anyhow::Result<()> {
    let name = human::one_line(&status.answered_by);
    let (kafka, api, peer) = (config.kafka_listen, config.api_listen, config.peer_listen);
    let fields = json!({ "name": name, "cluster": status.cluster, "kafka": kafka, "api": api, "peers": [peer] });
    let (kafka, api) = (config.kafka_address(kafka), config.api_address(api));
    let peer = config.peer_advertise.as_ref().map_or(peer.to_string(), |advertised| advertised.told.clone());
    let text = format!(
        "{name} is a member, and starts with this host\n  Kafka  {kafka}\n  API    {api}\n  Peers  {peer}\n\nIts settings are in {FILE}."
    );
    terminal::tell(service.format, "ready", fields, text)
}
