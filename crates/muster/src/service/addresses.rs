//! The addresses that `init`, `join` and `service configure` write into the service's settings.

use std::net::{IpAddr, Ipv6Addr, SocketAddr};

use anyhow::ensure;
use clap::ArgMatches;
use node::{OwnAddress, is_own_address};

use super::settings::Settings;

fn is_given(args: &ArgMatches, key: &str) -> bool {
    let flag = node::setting(key).and_then(|setting| setting.flag);
    args.ids().any(|id| Some(id.as_str()) == flag)
}

/// Applies the flags. With an address of the user's own, the node follows no interface, and the listeners that shared an address
/// which is gone move along.
pub(super) fn with_flags(old: &Settings, args: &ArgMatches) -> anyhow::Result<Settings> {
    let old = &as_followed(old, args)?;
    let mut new = old.with_flags(args)?;
    if let (Some(named), Ok(before)) =
        (args.get_one::<String>("peer-listen").filter(|text| !text.is_empty()), old.config())
    {
        if !is_given(args, "follow_interface") {
            new.remove("follow_interface")?;
        }
        if !is_own_address(before.peer_listen.ip()) {
            move_listeners(&mut new, before, node::parse_listen("--peer-listen", named)?.ip(), args)?;
        }
    }
    Ok(new)
}

/// The settings with the address to which the node has followed its interface, so that a listener that is named there moves on too.
fn as_followed(old: &Settings, args: &ArgMatches) -> anyhow::Result<Settings> {
    let mut settings = old.clone();
    if let Ok(before) = old.config() {
        let present = node::follow_interface(before.clone()).peer_listen.ip();
        if present != before.peer_listen.ip() && !is_given(args, "peer_listen") {
            move_listeners(&mut settings, before, present, args)?;
        }
    }
    Ok(settings)
}

/// The same, and `choose` gives the address for other nodes unless the settings have a usable one.
pub(super) fn with_own_address(
    old: &Settings,
    args: &ArgMatches,
    choose: impl FnOnce() -> anyhow::Result<OwnAddress>,
) -> anyhow::Result<Settings> {
    let (mut new, before) = (with_flags(old, args)?, old.config()?);
    let peer = before.peer_listen;
    if is_given(args, "peer_listen") || !peer.ip().is_loopback() && is_own_address(peer.ip()) {
        return Ok(new);
    }
    let OwnAddress { ip, interface } = choose()?;
    new.set("peer_listen", &[SocketAddr::new(ip, peer.port()).to_string()])?;
    if !is_given(args, "follow_interface") {
        new.set("follow_interface", &[interface])?;
    }
    if !peer.ip().is_loopback() {
        move_listeners(&mut new, before, ip, args)?;
    }
    Ok(new)
}

fn move_listeners(
    settings: &mut Settings,
    mut before: node::Config,
    to: IpAddr,
    args: &ArgMatches,
) -> anyhow::Result<()> {
    let from = before.peer_listen.ip();
    for (key, address) in before.listeners_mut().filter(|(key, address)| address.ip() == from && !is_given(args, key)) {
        settings.set(key, &[SocketAddr::new(to, address.port()).to_string()])?;
    }
    Ok(())
}

/// Removes what a clone must not take over from its original.
pub(super) fn without_identity(settings: &mut Settings, args: &ArgMatches) -> anyhow::Result<()> {
    let keys = ["name", "peer_advertise", "kafka_advertise", "api_advertise"];
    keys.into_iter().filter(|key| !is_given(args, key)).try_for_each(|key| settings.remove(key))
}

/// Lets Kafka clients in at the address for other nodes, unless the user has chosen where they connect.
pub(super) fn open_kafka(settings: &mut Settings, args: &ArgMatches) -> anyhow::Result<()> {
    let config = settings.config()?;
    if !config.kafka_listen.ip().is_loopback() || is_given(args, "kafka_listen") {
        return Ok(());
    }
    settings.set("kafka_listen", &[SocketAddr::new(config.peer_listen.ip(), config.kafka_listen.port()).to_string()])
}

/// Ports that were open behind the logins of the host's former cluster may have none in the next.
pub(super) fn close_anonymous_ports(settings: &mut Settings, args: &ArgMatches) -> anyhow::Result<()> {
    let keys = ["kafka_listen", "kafka_advertise", "schema_registry_listen"];
    keys.into_iter().filter(|key| !is_given(args, key)).try_for_each(|key| settings.remove(key))
}

/// The API gets every address: it admits other hosts only with a login, and people often come through another network than nodes.
pub(super) fn open_api(settings: &mut Settings, args: &ArgMatches) -> anyhow::Result<()> {
    let config = settings.config()?;
    if !config.api_listen.ip().is_loopback() || config.peer_listen.ip().is_loopback() || is_given(args, "api_listen") {
        return Ok(());
    }
    settings.set("api_listen", &[SocketAddr::from((Ipv6Addr::UNSPECIFIED, config.api_listen.port())).to_string()])
}

/// A mistyped address should fail before the node is touched, or a token is spent.
pub(super) fn check(settings: &Settings) -> anyhow::Result<()> {
    let mut config = node::follow_interface(settings.config()?);
    for (key, address) in config.listeners_mut().filter(|(key, _)| !key.starts_with("http")) {
        let remedy =
            if key == "peer_listen" { "; name a public address that is translated with --peer-advertise" } else { "" };
        ensure!(is_own_address(address.ip()), "{key}: {} is not an address of this host{remedy}", address.ip());
    }
    Ok(())
}
