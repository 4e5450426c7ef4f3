//! What a host remembers of its node outside of the data directory, and what follows from it at a start.
//!
//! A data directory cannot tell that it is new because its disk was replaced, or that it runs on a clone. So the packaged service
//! keeps a record beside its configuration: which node ran here, on which machine, and whether anybody has used it. A data
//! directory that is moved to another host leaves that record behind, while a clone takes it along.

mod machine;

use std::path::{Path, PathBuf};

use base::{ClusterId, NodeId};
use metadata::Metadata;
use runtime::TaskResult;
use serde::{Deserialize, Serialize};

use self::machine::Machine;
use crate::config::Config;
use crate::data_dir::{load_record, read_if_exists, replace_file};
use crate::error::NodeError;
use crate::handle::NodeHandle;

const FILE: &str = "host.json";
/// In the data directory. A system that is rebuilt from an early image has a record that knows nothing of the use.
const USED_MARK: &str = "used";
const RETRY_AFTER: std::time::Duration = std::time::Duration::from_secs(10);

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct HostRecord {
    pub cluster: String,
    pub node: u64,
    /// What the cluster calls the node.
    pub name: String,
    /// The cluster has had other nodes, logins, or anything of its users.
    is_used: bool,
    /// The node has left, or the cluster has refused it for good.
    is_removed: bool,
    machine: Machine,
    /// Of the data directory at the node's last start.
    #[serde(default)]
    generation: (u64, u64),
}

/// How the data directory relates to the host's record.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Standing {
    /// Nothing speaks against a start. That is also the case if there is no record.
    Sound,
    /// The node is a cluster of its own that nobody has used.
    Unused,
    /// The same on a clone, as of an image in which the package was installed. A start sets the data aside.
    UnusedClone,
    /// This machine is not the one on which the node has run.
    Clone(HostRecord),
    /// The data directory has no node.
    Lost(HostRecord),
    /// The same on another machine, as when only the system's disk was cloned.
    EmptyClone(HostRecord),
    /// It has an earlier copy of the node, as when the copy lies beneath a mount point.
    Outdated(HostRecord),
    /// It has a node of another cluster, as when the disk that belongs there is not mounted.
    Replaced(HostRecord),
    /// Its node is no longer a member. A start finds out whether that still holds.
    Removed(HostRecord),
}

/// The node in the data directory.
#[derive(Clone, Copy, Debug)]
struct Found {
    cluster: ClusterId,
    node: NodeId,
    generation: (u64, u64),
    is_marked_used: bool,
}

/// `invited` is the cluster of the configured token.
fn judge(record: HostRecord, found: Option<Found>, invited: Option<ClusterId>, machine: &Machine) -> Standing {
    let Some(Found { cluster, node, generation, is_marked_used }) = found else {
        return match record.is_used && invited.is_none() {
            true if machine.differs_from(&record.machine) => Standing::EmptyClone(record),
            true => Standing::Lost(record),
            false => Standing::Sound,
        };
    };
    let is_same_cluster = cluster.to_string() == record.cluster;
    match (is_same_cluster && node.0 == record.node, record.is_used) {
        (false, true) if !is_same_cluster && invited != Some(cluster) => Standing::Replaced(record),
        (false, _) => Standing::Sound,
        (true, false) if is_marked_used => Standing::Sound,
        (true, false) if machine.differs_from(&record.machine) && generation > record.generation => Standing::Sound,
        (true, false) if machine.differs_from(&record.machine) => Standing::UnusedClone,
        (true, false) => Standing::Unused,
        (true, true) if machine.differs_from(&record.machine) => Standing::Clone(record),
        (true, true) if record.is_removed => Standing::Removed(record),
        (true, true) if generation < record.generation => Standing::Outdated(record),
        (true, true) => Standing::Sound,
    }
}

/// # Errors
/// If the host's record cannot be read.
pub fn standing(config: &Config) -> Result<Standing, NodeError> {
    let Some(record) = config.state_dir.as_deref().map(load).transpose()?.flatten() else { return Ok(Standing::Sound) };
    // The start says what is wrong with a damaged data directory.
    let Ok(found) = load_record(&config.data_dir) else { return Ok(Standing::Sound) };
    let is_marked_used = config.data_dir.join(USED_MARK).exists();
    let found =
        found.map(|it| Found { cluster: it.cluster, node: it.node, generation: it.generation(), is_marked_used });
    Ok(judge(record, found, config.join.as_ref().map(|token| token.cluster), &Machine::this()))
}

impl Standing {
    /// Whether the host's settings are those of another machine.
    #[must_use]
    pub fn is_clone(&self) -> bool {
        matches!(self, Standing::Clone(_) | Standing::EmptyClone(_))
    }

    /// Why the node does not run, and what to do about it.
    #[must_use]
    pub fn problem(&self, data_dir: &Path) -> Option<(String, String)> {
        let dir = data_dir.display();
        let join = "run `sudo muster token create` on a member, and `sudo muster join TOKEN` here";
        Some(match self {
            Standing::Sound | Standing::Unused | Standing::UnusedClone => return None,
            Standing::Clone(HostRecord { name, .. }) => (
                format!("this machine is a copy of the one on which {name} has run, and has that node's key"),
                "to make it a node of its own, run `sudo muster token create` on a member, and `sudo muster join TOKEN \
                 --set-aside` here. Only if the original is gone for good, or this is the original with new hardware, run \
                 `sudo muster service adopt`"
                    .to_owned(),
            ),
            Standing::Lost(HostRecord { name, cluster, .. }) => (
                format!("this host was {name} of the cluster {cluster}, but {dir} no longer has that node"),
                format!(
                    "if its disk is only missing, mount it. If the data is lost, run `sudo muster node remove {name}` on a \
                     member; then {join}. To form a new cluster instead, run `sudo muster init --set-aside`"
                ),
            ),
            Standing::EmptyClone(HostRecord { name, .. }) => (
                format!("this machine is a copy of the one on which {name} has run, but {dir} does not have that node"),
                format!("if it takes that host's place, mount its disk. To make it a node of its own, {join}"),
            ),
            Standing::Outdated(HostRecord { name, .. }) => (
                format!("{dir} has an older copy of {name} than the one that ran here last"),
                "mount the disk that belongs there. If the cluster has only this node, and you want to go back to that copy, run \
                 `sudo muster service adopt`. A node of several must be removed, and join again with --set-aside"
                    .to_owned(),
            ),
            Standing::Replaced(HostRecord { name, cluster, .. }) => (
                format!("this host was {name} of the cluster {cluster}, but {dir} has a node of another cluster"),
                "mount the disk that belongs there. If you have put that data there yourself, run `sudo muster service adopt`"
                    .to_owned(),
            ),
            Standing::Removed(HostRecord { name, .. }) => {
                (format!("{name} is no longer a member of its cluster"), format!("to use this host again, {join}"))
            }
        })
    }
}

fn load(state_dir: &Path) -> Result<Option<HostRecord>, NodeError> {
    let path = state_dir.join(FILE);
    let damaged = |error| {
        let path = path.display();
        NodeError::Config(format!(
            "{path} is damaged ({error}): if the data directory has this host's node, run `sudo muster service adopt`, and \
             otherwise `sudo muster join TOKEN --set-aside`"
        ))
    };
    read_if_exists(&path)?.map(|bytes| serde_json::from_slice(&bytes).map_err(damaged)).transpose()
}

fn save(state_dir: &Path, record: &HostRecord) -> Result<(), NodeError> {
    let json = serde_json::to_string_pretty(record).expect("it has only texts and numbers") + "\n";
    replace_file(state_dir, FILE, json.as_bytes()).map_err(NodeError::file("write", &state_dir.join(FILE)))
}

/// Lets the next start take the data directory as it is. Durable on return.
///
/// # Errors
/// If the record cannot be deleted.
pub fn forget_former_node(config: &Config) -> Result<(), NodeError> {
    let Some(dir) = config.state_dir.as_ref().filter(|dir| dir.join(FILE).exists()) else { return Ok(()) };
    let delete = std::fs::remove_file(dir.join(FILE)).and_then(|()| std::fs::File::open(dir)?.sync_all());
    delete.map_err(NodeError::file("delete", &dir.join(FILE)))
}

pub(crate) fn check_writable(config: &Config) -> Result<(), NodeError> {
    let Some(dir) = &config.state_dir else { return Ok(()) };
    rustix::fs::access(dir, rustix::fs::Access::WRITE_OK)
        .map_err(|error| NodeError::file("write to", dir)(error.into()))
}

pub(crate) fn note_removal(config: &Config) {
    let Some(dir) = &config.state_dir else { return };
    let change = |record| save(dir, &HostRecord { is_removed: true, is_used: true, ..record });
    if let Err(error) = load(dir).and_then(|record| record.map_or(Ok(()), change)) {
        tracing::warn!(%error, "cannot note on this host that its node was removed");
    }
}

fn is_used(state: &Metadata) -> bool {
    state.nodes.len() > 1
        || !state.departed.is_empty()
        || state.access.mode != auth::AccessMode::Off
        || !state.access.users.is_empty()
        || !state.tokens.is_empty()
        || state.backups.schedule.is_some()
        || state.tiers.store.is_some()
        || !(state.cluster_settings.is_empty() && state.broker_settings.is_empty() && state.group_settings.is_empty())
        || state.sso.is_some()
        || state.version_hold.is_some()
        || state.in_use().is_some()
}

/// Keeps the record current while the node runs.
pub(crate) async fn keep_record(
    state_dir: PathBuf,
    data_dir: PathBuf,
    mut handle: NodeHandle,
    told_name: String,
    generation: (u64, u64),
) -> TaskResult {
    let (cluster, me, machine) = (handle.cluster().to_string(), handle.me(), Machine::this());
    let mut written = load(&state_dir).ok().flatten().filter(|known| known.cluster == cluster && known.node == me.0);
    let mut has_warned = false;
    loop {
        let describe = |state: &Metadata| HostRecord {
            cluster: cluster.clone(),
            node: me.0,
            name: state.nodes.get(&me).map_or_else(
                || written.as_ref().map_or(&told_name, |known| &known.name).clone(),
                |node| node.member.name.clone(),
            ),
            is_used: written.as_ref().is_some_and(|known| known.is_used) || me != NodeId(1) || is_used(state),
            is_removed: false,
            machine: machine.clone(),
            generation,
        };
        // A state without this node is one that is still being read, or one that has removed it.
        let is_news = |state: &std::sync::Arc<Metadata>| {
            (written.is_none() || state.nodes.contains_key(&me)) && written.as_ref() != Some(&describe(state))
        };
        let Ok(record) = handle.metadata.wait_for(is_news).await.map(|state| describe(&state)) else {
            return std::future::pending().await;
        };
        let (dir, mark, copy) = (state_dir.clone(), data_dir.join(USED_MARK), record.clone());
        let write = move || {
            save(&dir, &copy)?;
            match copy.is_used {
                true => std::fs::write(&mark, "").map_err(NodeError::file("write", &mark)),
                false => Ok(()),
            }
        };
        match tokio::task::spawn_blocking(write).await? {
            Ok(()) => written = Some(record),
            Err(error) => {
                if !std::mem::replace(&mut has_warned, true) {
                    tracing::warn!(error = runtime::error_chain(&error), "this host cannot remember its node");
                }
                tokio::time::sleep(RETRY_AFTER).await;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn machine(id: &str, cards: &str) -> Machine {
        Machine {
            id: (!id.is_empty()).then(|| id.to_owned()),
            cards: cards.split_whitespace().map(str::to_owned).collect(),
        }
    }

    #[test]
    fn a_clone_has_another_id_or_only_other_cards() {
        for (id, cards, expected) in [
            ("a", "1 2", false),
            ("a", "2 3", false),
            ("", "", false),
            ("b", "1 2", true),
            ("a", "3", true),
            ("", "3", true),
        ] {
            assert_eq!(machine(id, cards).differs_from(&machine("a", "1 2")), expected, "{id} {cards}");
        }
    }

    #[test]
    fn only_the_node_of_the_record_starts_without_asking() {
        let [ours, other] = [1, 2].map(|byte| ClusterId([byte; 16]));
        let node =
            |cluster, id, generation| Some(Found { cluster, node: NodeId(id), generation, is_marked_used: false });
        let same = node(ours, 2, (0, 5));
        for (is_used, found, invited, host, expected) in [
            (true, same, None, "a", "Sound"),
            (true, same, None, "b", "Clone"),
            (true, same, Some(ours), "b", "Clone"),
            (true, None, None, "a", "Lost"),
            (true, None, None, "b", "EmptyClone"),
            (true, node(ours, 2, (0, 4)), None, "a", "Outdated"),
            (true, node(ours, 2, (1, 4)), None, "a", "Sound"),
            (true, None, Some(ours), "a", "Sound"),
            (true, node(other, 1, (0, 5)), None, "a", "Replaced"),
            (true, node(other, 4, (0, 5)), Some(other), "a", "Sound"),
            // Another member's data directory was moved here.
            (true, node(ours, 3, (0, 5)), None, "a", "Sound"),
            (false, same, None, "a", "Unused"),
            (false, same, None, "b", "UnusedClone"),
            // The system was rebuilt from an image of its first day.
            (false, same.map(|found| Found { is_marked_used: true, ..found }), None, "b", "Sound"),
            (false, node(ours, 2, (0, 6)), None, "b", "Sound"),
            (false, None, None, "a", "Sound"),
            // A host that was made from an image has got a member's disk.
            (false, node(other, 3, (0, 5)), None, "b", "Sound"),
        ] {
            let (cluster, name) = (ours.to_string(), "node2".to_owned());
            let record = HostRecord {
                cluster,
                node: 2,
                name,
                is_used,
                is_removed: false,
                machine: machine("a", ""),
                generation: (0, 5),
            };
            let standing = format!("{:?}", judge(record, found, invited, &machine(host, "")));
            assert_eq!(standing.split('(').next(), Some(expected), "{is_used} {found:?} {invited:?} {host}");
        }
    }
}
