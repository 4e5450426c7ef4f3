//! `muster join` on a host with the service. The running node is not touched until the cluster has admitted its
//! successor, and its data is never deleted.

use std::net::{IpAddr, SocketAddr, TcpListener};

use anyhow::{Context, bail, ensure};
use clap::ArgMatches;
use node::Config;
use operations::is_loopback;
use operations::outputs::ClusterStatus;
use rpc::human;
use serde_json::json;

use super::settings::{FILE, Settings};
use super::{Service, data, restart, unit};
use crate::requests::{GetClusterStatus, spec};
use crate::terminal;

/// What shows that somebody has used a cluster: a list, and what it lists.
const CONTENTS: [(&str, &str); 11] = [
    ("topic.list", "topics"),
    ("vm.list", "VMs"),
    ("volume.list", "volumes"),
    ("image.list", "images"),
    ("kv.list", "keys"),
    ("secret.list", "secrets"),
    ("schema.list", "schemas"),
    ("user.list", "users"),
    ("acl.list", "ACLs"),
    ("webhook.list", "webhooks"),
    ("beam.list", "Erlang clusters"),
];
const SET_ASIDE: &str = "--set-aside joins anyway, and keeps the old data on disk";

/// Whether `muster join` is meant for the service, and not for a node in this process.
pub(crate) fn takes_join(args: &ArgMatches) -> bool {
    unit::is_installed() && !args.contains_id("data-dir") && !Config::is_member(crate::start::DATA_DIR.as_ref())
}

pub(crate) fn join(args: &ArgMatches) -> anyhow::Result<()> {
    let token = crate::start::join_token(args)?.parse().map_err(terminal::misuse)?;
    ensure!(
        rustix::process::geteuid().is_root(),
        "only root can make this host's service join: run this with sudo, or add --data-dir DIR for a node in the foreground"
    );
    let (service, _lock, old) = (Service::new(args), Settings::lock()?, Settings::read()?);
    let before = old.config()?;
    let mut settings = old.with_flags(args)?;
    let mut config = settings.config()?;
    let token = config.join.insert(token).clone();
    if is_member(&service, &config, token.cluster, args.get_flag("set-aside"))? {
        return service
            .tell("unchanged", "this node is already a member; `muster service configure` changes its settings");
    }
    ensure!(before.join.is_none(), "{FILE} has a token of its own: remove its line `join`, and run this again");

    let seeds: Vec<String> = token.seeds.iter().flat_map(|seed| seed.direct.clone()).collect();
    if config.peer_listen.ip().is_loopback() && !args.contains_id("peer-listen") {
        config.peer_listen.set_ip(address_towards(&seeds)?);
        settings.set("peer_listen", &[config.peer_listen.to_string()])?;
    }
    // With these, a node that has lost its data refuses to start instead of forming a cluster of its own.
    if !args.contains_id("peer") {
        settings.set("peers", &seeds)?;
    }
    check_listeners(&config)?;
    service.tell("joining", &format!("joining as {} from {}", config.name, config.peer_listen))?;
    let (dir, staging) = (&config.data_dir, data::staging(&config.data_dir, token.cluster));
    let mut applicant = Config { data_dir: staging.clone(), ..config.clone() };
    if config.peer_listen == before.peer_listen {
        // The running node has the port.
        applicant.peer_listen.set_port(0);
    }
    let members = data::as_owner(dir, || Ok(node::enroll(&applicant)?))?;

    // Kafka clients must reach every node, but a cluster that keeps the port closed must not have it opened.
    let is_default = config.kafka_listen.ip().is_loopback() && !args.contains_id("kafka-listen");
    if is_default && members.iter().any(|member| !is_loopback(&member.kafka)) {
        let kafka = SocketAddr::new(config.peer_listen.ip(), config.kafka_listen.port());
        settings.set("kafka_listen", &[kafka.to_string()])?;
    }
    unit::stop_with_vms()?;
    data::end_vms(dir)?;
    settings.write()?;
    if let Some(former) = data::as_owner(dir, || data::swap(&config, &staging))? {
        let former = former.display();
        service
            .tell("set_aside", &format!("the previous node's data is in {former}; delete it if you do not need it"))?;
    }
    unit::systemctl("enable")?;
    restart::start(&service).context("the cluster has admitted this host")?;
    announce(&service, &restart::while_running(&service, || service.ready())?, &settings.config()?)
}

/// The configuration with the address for peers that [`join`] would choose for its token.
pub(crate) fn as_if_joining(mut config: Config, args: &ArgMatches) -> Config {
    let seeds: Vec<String> =
        config.join.iter().flat_map(|token| &token.seeds).flat_map(|seed| seed.direct.clone()).collect();
    if config.peer_listen.ip().is_loopback()
        && !args.contains_id("peer-listen")
        && let Ok(address) = address_towards(&seeds)
    {
        config.peer_listen.set_ip(address);
    }
    config
}

/// Whether the node belongs to `cluster` already. Fails if it does not, and somebody may still need it.
fn is_member(service: &Service, config: &Config, cluster: base::ClusterId, set_aside: bool) -> anyhow::Result<bool> {
    if unit::main_pid()?.is_none() {
        ensure!(
            set_aside || !Config::is_member(&config.data_dir),
            "the service is not running, so it is unknown what {} holds: start it with `systemctl start muster`. {SET_ASIDE}",
            config.data_dir.display()
        );
        return Ok(false);
    }
    let status = restart::while_running(service, || service.call(&GetClusterStatus {}))?;
    if status.cluster == cluster.to_string() {
        return Ok(true);
    }
    if let nodes @ 2.. = status.nodes.len() {
        bail!(
            "this node is one of {nodes} in another cluster: run `muster node leave {}`, or `muster service stop` if that \
             cluster is gone. Then join with --set-aside",
            human::one_line(&status.answered_by)
        );
    }
    let mut found = Vec::new();
    for (operation, what) in CONTENTS.into_iter().filter(|_| !set_aside) {
        let list = service.client()?.value(spec(operation), &json!({}))?;
        let mut rows = list.as_object().into_iter().flatten().filter_map(|(_, rows)| rows.as_array()).flatten();
        found.extend(rows.any(|row| !is_made_by_itself(row)).then_some(what));
    }
    ensure!(
        found.is_empty(),
        "this node has {}, which would not move to the other cluster. {SET_ASIDE}",
        found.join(", ")
    );
    Ok(false)
}

/// Whether a row of a list is a topic that even an unused node has.
fn is_made_by_itself(row: &serde_json::Value) -> bool {
    row["name"] == metadata::EVENTS_TOPIC || row["name"] == metadata::HISTORY_TOPIC && row["system"] == true
}

/// A mistyped address should fail before the token is spent.
fn check_listeners(config: &Config) -> anyhow::Result<()> {
    for address in [config.kafka_listen, config.api_listen]
        .into_iter()
        .chain(config.schema_registry_listen)
        .chain(config.postgres_listen)
    {
        TcpListener::bind((address.ip(), 0))
            .with_context(|| format!("{} is not an address of this host", address.ip()))?;
    }
    Ok(())
}

/// The address from which this host reaches the members.
fn address_towards(seeds: &[String]) -> anyhow::Result<IpAddr> {
    ensure!(
        !seeds.iter().all(|seed| is_loopback(seed)),
        "the token's cluster listens on loopback only: run `sudo muster service configure --peer-listen ADDRESS:7401` there, \
         and create a new token"
    );
    let source = |seed: &String| frontends::socket::source_towards(seed.parse().ok()?);
    let found = seeds.iter().filter_map(source).find(|source| !source.is_loopback());
    found.with_context(|| format!("there is no route to {}: check the network, or set --peer-listen", seeds.join(", ")))
}

fn announce(service: &Service, status: &ClusterStatus, config: &Config) -> anyhow::Result<()> {
    let name = human::one_line(&status.answered_by);
    let kafka = config.kafka_listen;
    let api = config.api_listen;
    let peer = config.peer_listen;
    let fields = json!({ "name": name, "cluster": status.cluster, "kafka": kafka, "api": api, "peers": [peer] });
    let text = format!(
        "{name} is a member, and starts with this host\n  Kafka  {kafka}\n  API    {api}\n  Peers  {peer}\n\nIts settings are in {FILE}."
    );
    terminal::tell(service.format, "ready", fields, text)
}

#[cfg(test)]
mod tests {
    use super::{is_made_by_itself, json};

    #[test]
    fn the_history_does_not_keep_a_node_from_joining() {
        let topic = |name, system| is_made_by_itself(&json!({ "name": name, "system": system }));
        assert!(topic("muster.history", true) && !topic("muster.history", false) && !topic("vm.a.console", true));
    }

    #[test]
    fn the_lists_need_no_input_and_return_rows() {
        let registry = operations::registry().unwrap();
        for (operation, _) in super::CONTENTS {
            let spec = registry.get(operation).unwrap().spec();
            assert!(!spec.fields().any(|(field, _)| spec.requires(field)), "{operation}");
            let fields = spec.output()["properties"].as_object().unwrap();
            assert!(fields.values().any(|field| field["type"] == "array"), "{operation} would always look empty");
        }
    }
}
