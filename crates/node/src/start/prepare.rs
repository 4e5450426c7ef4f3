//! What a node checks of its host before it starts.

use std::time::{Duration, Instant};

use crate::addresses::is_own_address;
use crate::config::Config;
use crate::error::NodeError;
use crate::interface::follow_interface;
use crate::limits::HOST_WAIT;
use crate::mounts::{Storage, storage_of};
use crate::standing::{self, Standing};

const LOOK_EVERY: Duration = Duration::from_millis(500);

/// Why a node with this configuration cannot start on this host at present, as far as that shows without trying.
#[must_use]
pub fn obstacle(config: &Config) -> Option<NodeError> {
    let standing = match standing::standing(config) {
        Ok(standing) => standing,
        Err(error) => return Some(error),
    };
    let problem = standing.problem(&config.data_dir).map(|(problem, remedy)| format!("{problem}: {remedy}"));
    match (standing, problem) {
        (Standing::Clone(_), Some(problem)) => return Some(NodeError::Copied(problem)),
        (Standing::Removed(_), _) | (_, None) => {}
        (_, Some(problem)) => return Some(NodeError::NotHereYet(problem)),
    }
    let (problem, remedy) = missing_address(&follow_interface(config.clone()))?;
    Some(NodeError::NotHereYet(format!("{problem}: {remedy}")))
}

/// Says that the host lacks the address of a listener, and what to do.
pub(crate) fn missing_address(config: &Config) -> Option<(String, String)> {
    let mut copy = config.clone();
    let mut needed = copy.listeners_mut().filter(|(key, _)| !key.starts_with("http"));
    let (key, address) = needed.find(|(_, address)| !is_own_address(address.ip()))?;
    let peers = Vec::from_iter(config.peers.iter().flat_map(|peer| peer.addresses.clone()));
    let present = crate::address_towards(&peers).or_else(crate::default_address);
    let instead = present.map_or(format!("ADDRESS:{}", address.port()), |own| {
        std::net::SocketAddr::new(own.ip, address.port()).to_string()
    });
    let problem = format!("{} is {address}, but this host has no such address", config.named(key));
    Some((problem, format!("if it does not come back, {}", config.advice(key, &instead))))
}

/// Returns the configuration to start with. A service waits a while for a disk or an address, which may come late in a boot. Blocks.
pub(super) fn prepare(config: &Config) -> Result<Config, NodeError> {
    tls::outgoing::proxy::configure(config.proxy.as_ref(), &config.no_proxy);
    if config.state_dir.is_none() {
        return Ok(follow_interface(config.clone()));
    }
    if storage_of(&config.data_dir) == Storage::PrivateTmp {
        let dir = config.data_dir.display();
        return Err(NodeError::Config(format!(
            "{dir} is the service's private one, and is deleted when it stops: set data_dir to another"
        )));
    }
    let began = Instant::now();
    let mut has_warned = false;
    while let Some(error) = obstacle(config) {
        if !matches!(error, NodeError::NotHereYet(_)) || began.elapsed() >= Duration::from_millis(HOST_WAIT.0) {
            return Err(error);
        }
        if !std::mem::replace(&mut has_warned, true) {
            tracing::warn!("waiting, because {error}");
        }
        std::thread::sleep(LOOK_EVERY);
    }
    if standing::standing(config)? == Standing::UnusedClone {
        // A record that could not be written may be wrong about the node's use.
        standing::check_writable(config)?;
        let former = crate::set_aside(config, None)?.unwrap_or_default();
        tracing::info!(former = %former.display(), "this machine is a clone, so its unused node is replaced by one with a key of its own");
    }
    Ok(follow_interface(config.clone()))
}
