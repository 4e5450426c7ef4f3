//! The node that a host has before `init` or `join`. It is replaced only if nobody needs it or the user says so, and its data is
//! never deleted.

use std::path::Path;

use anyhow::ensure;
use node::{Config, Standing};
use operations::outputs::ClusterStatus;
use serde_json::json;

use super::settings::Settings;
use super::{Service, data, restart, unit};
use crate::requests::{GetClusterStatus, spec};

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
pub(super) const SET_ASIDE: &str = "--set-aside goes on anyway, and keeps the old data on disk";

pub(super) enum Occupant {
    /// There is no node, or one that nobody has used and that does not run.
    Nobody,
    /// Its cluster has removed the node, or its data is lost.
    Former(Standing),
    /// The node does not run, and may be needed. The text says what is known of it.
    Stopped(String),
    Running(Box<ClusterStatus>),
}

impl Occupant {
    pub fn find(service: &Service, config: &Config) -> anyhow::Result<Occupant> {
        let standing = match node::standing(config) {
            Ok(standing) => standing,
            Err(_) if service.client().is_ok() => Standing::Sound,
            Err(unreadable) => return Ok(Occupant::Stopped(unreadable.to_string())),
        };
        let runs = unit::main_pid()?.is_some()
            && (Config::is_member(&config.data_dir) && node::obstacle(config).is_none() || service.client().is_ok());
        Ok(match (&standing, standing.problem(&config.data_dir)) {
            (Standing::Lost(_) | Standing::EmptyClone(_) | Standing::Removed(_), _) => Occupant::Former(standing),
            (_, Some((problem, _))) => Occupant::Stopped(problem),
            _ if runs => {
                Occupant::Running(restart::while_running(service, || service.call(&GetClusterStatus {}))?.into())
            }
            (Standing::Unused | Standing::UnusedClone, _) => Occupant::Nobody,
            _ if !Config::is_member(&config.data_dir) => Occupant::Nobody,
            _ => Occupant::Stopped(format!(
                "the service is not running, so it is unknown what {} holds; `sudo muster doctor` says how to start it",
                config.data_dir.display()
            )),
        })
    }
}

/// The kinds of things that the running node has of its users.
pub(super) fn contents(service: &Service) -> anyhow::Result<Vec<&'static str>> {
    let mut found = Vec::new();
    for (operation, what) in CONTENTS {
        let list = service.client()?.value(spec(operation), &json!({}))?;
        let mut rows = list.as_object().into_iter().flatten().filter_map(|(_, rows)| rows.as_array()).flatten();
        found.extend(rows.any(|row| !is_made_by_itself(row)).then_some(what));
    }
    Ok(found)
}

pub(super) fn ensure_alone(status: &ClusterStatus) -> anyhow::Result<()> {
    let nodes = status.nodes.len();
    ensure!(
        nodes < 2,
        "this node is one of {nodes} in another cluster: run `muster node leave {}`, or `muster service stop` if that cluster is \
         gone. Then run this again with --set-aside",
        rpc::human::one_line(&status.answered_by)
    );
    Ok(())
}

/// Stops the service, and starts it with these settings: as the node in `staging`, or as a new cluster.
pub(super) fn replace(service: &Service, settings: &Settings, staging: Option<&Path>) -> anyhow::Result<()> {
    let config = settings.config()?;
    let dir = &config.data_dir;
    let standing = node::standing(&config);
    let has_run = unit::main_pid()?.is_some();
    unit::stop_with_vms()?;
    data::end_vms(dir)?;
    // The new settings may open ports, so the old node must never start with them.
    let former = data::as_owner(dir, || Ok(node::set_aside(&config, None)?)).or_else(|error| {
        if has_run {
            unit::systemctl("start")?;
        }
        Err(error
            .context("this host keeps its node; move or unmount what is in the way, and run the same command again"))
    })?;
    settings.write()?;
    node::forget_former_node(&config)?;
    data::as_owner(dir, || Ok(node::set_aside(&config, staging)?))?;
    if let Some(former) = former.as_deref().map(Path::display) {
        let text = match standing {
            Ok(Standing::Clone(original)) => {
                format!("{former} has a copy of the data and the key of {}; delete it", original.name)
            }
            Ok(Standing::Unused | Standing::UnusedClone) => {
                format!(
                    "the unused node's files are in {former}; delete it unless you have put files of your own there"
                )
            }
            _ => format!("the previous node's data is in {former}; delete it if you do not need it"),
        };
        service.tell("set_aside", &text)?;
    }
    unit::systemctl("enable")?;
    restart::start(service)
}

/// Whether a row of a list is a topic that even an unused node has.
fn is_made_by_itself(row: &serde_json::Value) -> bool {
    row["name"] == metadata::EVENTS_TOPIC || row["name"] == metadata::HISTORY_TOPIC && row["system"] == true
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
