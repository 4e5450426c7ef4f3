//! Whether a node is where it belongs: on its machine, with its data, and at the address that others know.

use metadata::Metadata;
use ports::Finding;

use crate::config::Config;
use crate::handle::NodeHandle;
use crate::mounts::{Storage, storage_of};
use crate::standing::{self, Standing};

/// For a host whose node may not run.
pub(super) fn of_host(config: &Config) -> Vec<Finding> {
    let finding = match standing::standing(config) {
        Ok(standing) => standing.problem(&config.data_dir).map(|(problem, remedy)| match (standing, &config.join) {
            // The user is about to do what the remedy says.
            (Standing::Lost(_) | Standing::EmptyClone(_) | Standing::Removed(_), Some(_)) => {
                Finding::ok("host", problem)
            }
            _ => Finding::error("host", problem, remedy),
        }),
        Err(error) => {
            Some(Finding::error("host", runtime::error_chain(&error), "correct this, or the node does not start"))
        }
    };
    finding.into_iter().chain(missing_address(config)).collect()
}

fn missing_address(config: &Config) -> Option<Finding> {
    crate::start::missing_address(config).map(|(problem, remedy)| Finding::error("address", problem, remedy))
}

/// Blocks.
pub(super) fn of_node(config: &Config, handle: &NodeHandle, bound: std::net::SocketAddr) -> Vec<Finding> {
    let state = handle.metadata();
    let forgetful = standing::check_writable(config).err().map(|error| {
        let message = format!("{}, so a wiped disk or a clone would go unnoticed", runtime::error_chain(&error));
        Finding::warning(
            "host",
            message,
            "give that directory to the user muster, and list it in `ReadWritePaths=` of the unit",
        )
    });
    let moved = state.nodes.get(&handle.me()).map(|node| &node.member.address.direct).and_then(|known| {
        let present = config.peer_addresses(bound);
        let message = format!(
            "it has moved from {} to {}, and the cluster has not taken that in",
            known.join(", "),
            present.join(", ")
        );
        if bound.ip().is_loopback() && !known.iter().all(|address| operations::is_loopback(address)) {
            return Some(Finding::error("address", message, remedy_for_loopback(config, &state)));
        }
        let advice = config.advice("peers", "ADDRESS:7401").replace("configure", "configure --now");
        let remedy = format!("if other nodes have moved too, tell each where one of the others is now: {advice}");
        (*known != present).then(|| Finding::error("address", message, remedy))
    });
    let misplaced = standing::standing(config).ok().and_then(|it| it.problem(&config.data_dir));
    let misplaced = misplaced
        .map(|(problem, remedy)| Finding::error("host", format!("it would not start again: {problem}"), remedy));
    [misplaced, missing_address(config), moved, forgetful, closed_api(config, &state), local_backups(&state, handle)]
        .into_iter()
        .flatten()
        .collect()
}

/// For a member's data directory on a host with the settings of a new one.
fn remedy_for_loopback(config: &Config, state: &Metadata) -> String {
    let addresses = || state.nodes.values().map(|node| &node.member.address);
    let members = Vec::from_iter(addresses().flat_map(|address| &address.direct).filter_map(|at| at.parse().ok()));
    let at = |port| {
        let own = crate::address_towards(&members);
        own.map_or(format!("ADDRESS:{port}"), |own| std::net::SocketAddr::new(own.ip, port).to_string())
    };
    if config.state_dir.is_none() {
        return format!(
            "{}, and its other listeners as they were",
            config.advice("peer_listen", &at(config.peer_listen.port()))
        );
    }
    let mut flags = format!("--peer-listen {}", at(config.peer_listen.port()));
    if addresses().any(|address| !operations::is_loopback(&address.kafka)) {
        flags += &format!(" --kafka-listen {}", at(config.kafka_listen.port()));
    }
    if addresses().any(|address| !operations::is_loopback(&address.api)) {
        flags += &format!(" --api-listen {}", at(config.api_listen.port()));
    }
    format!("run `sudo muster service configure --now {flags}` on its host")
}

fn closed_api(config: &Config, state: &Metadata) -> Option<Finding> {
    let is_closed = state.nodes.values().all(|node| operations::is_loopback(&node.member.address.api));
    let is_needed = state.access.mode != auth::AccessMode::Off && !config.peer_listen.ip().is_loopback();
    let remedy =
        format!("{}; ignore this if people work only on the hosts", config.advice("api_listen", "'[::]:7400'"));
    (is_closed && is_needed).then(|| {
        Finding::warning(
            "ports",
            "the API listens on loopback, so nobody can log in or open the console from elsewhere",
            remedy,
        )
    })
}

fn local_backups(state: &Metadata, handle: &NodeHandle) -> Option<Finding> {
    let (node, message) = alerts::local_backups(state)?;
    let is_local =
        node == handle.me() && storage_of(state.backups.schedule.as_ref()?.store.as_ref()) != Storage::Remote;
    is_local.then(|| Finding::warning("backups", message, alerts::LOCAL_BACKUPS_REMEDY))
}
