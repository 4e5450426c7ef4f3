//! `backup.list`: the backups in a store.

use ports::{BackupAction, BackupView, Ports, StoreAccess};
use rpc::{Call, Example, Method, OpError, Operation, human};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::progress::{contents, size};
use super::store::{Store, on_store};

/// Of a cluster's id, in the table.
const CLUSTER_DIGITS: usize = 8;

#[derive(Serialize, Deserialize, JsonSchema)]
struct Output {
    store: String,
    /// The node that looked.
    node: String,
    /// The oldest first.
    backups: Vec<BackupView>,
}

pub(super) fn operation() -> Operation<Ports> {
    // Not GET: credentials do not belong into a URL.
    on_store(Operation::new("backup.list", "List the backups in a store", (Method::Post, "/v1/backups/list"), run))
        .docs("It needs no passphrase, and reads only the beginning of each backup; `muster backup verify` reads all.")
        .examples(&[Example {
            command: "muster backup list --store /var/backups/muster --node node2",
            says: "the backups in a directory of node2",
        }])
        .aliases(&["ls"])
        .text(text)
}

async fn run(call: Call<Ports>, input: StoreAccess) -> Result<Output, OpError> {
    let store = Store::find(&call, input).await?;
    let backups = store.ask(&call, BackupAction::List).await?.listed;
    Ok(Output { store: store.name, node: store.node_name, backups })
}

fn text(output: Output) -> String {
    if output.backups.is_empty() {
        return "no backups; make one with `muster backup create`".to_owned();
    }
    let rows: Vec<_> = output.backups.iter().map(row).collect();
    human::table(&["NAME", "CLUSTER", "KIND", "SIZE", "ADDED", "CONTENTS"], &rows)
}

fn row(backup: &BackupView) -> Vec<String> {
    let name = backup.name.clone();
    if let Some(problem) = &backup.problem {
        return vec![name, "-".into(), "-".into(), "-".into(), "-".into(), problem.clone()];
    }
    let cluster = backup.cluster.chars().take(CLUSTER_DIGITS).collect();
    let kind = if backup.scheduled { "scheduled" } else { "manual" };
    let caveat = match backup.complete {
        Some(true) => "",
        Some(false) => " (incomplete)",
        None => " (may lack records: verify it)",
    };
    vec![name, cluster, kind.into(), size(backup.size_bytes), size(backup.added_bytes), contents(backup) + caveat]
}
