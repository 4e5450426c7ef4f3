//! `backup.restore`: brings back a cluster, or one part of it.

use ports::{BackupAction, BackupStep, Ports, RestoreOptions, Restored, StoreAccess};
use rpc::{Call, Example, Idempotency, Method, OpError, Operation, Typed};
use schemars::JsonSchema;
use serde::Deserialize;

use super::progress::text;
use super::store::{Store, backup_name, on_store};

#[derive(Deserialize, JsonSchema)]
struct Input {
    /// The backup's name, or `latest`: the last one of this cluster, or of the only cluster in the store.
    #[schemars(length(min = 1, max = 64))]
    name: String,
    #[serde(flatten)]
    store: StoreAccess,
    /// Only this topic, with the offsets of its groups.
    #[schemars(length(min = 1, max = 249))]
    topic: Option<String>,
    /// Only this volume.
    #[schemars(length(min = 1, max = 63))]
    volume: Option<String>,
    /// Only this VM, with its image and its volumes.
    #[schemars(length(min = 1, max = 63))]
    vm: Option<String>,
    /// Only this app, with its image and its volumes. It has no replicas until you scale it.
    #[schemars(length(min = 1, max = 50))]
    app: Option<String>,
    /// Only this job, with its image and its volumes.
    #[schemars(length(min = 1, max = 50))]
    job: Option<String>,
    /// The name that the restored object gets. The volumes of a VM, app or job are then called NAME-VOLUME.
    #[serde(rename = "as")]
    #[schemars(length(min = 1, max = 249))]
    new_name: Option<String>,
    /// Leave the offsets of consumer groups as they are.
    #[serde(default)]
    without_groups: bool,
}

pub(super) fn operation() -> Operation<Ports> {
    let route = (Method::Post, "/v1/backups/restore");
    on_store(Operation::streaming(
        "backup.restore",
        "Restore a cluster, or one topic, volume, VM, app or job",
        route,
        run,
    ))
    .docs(
        "A whole backup is restored only onto a new cluster, and nothing is ever overwritten. What is restored \
             appears all at once at the end; after a failure, or if the call is ended earlier, nothing of it remains. \
             VMs come back stopped.",
    )
    .examples(&[
        Example { command: "muster backup restore latest --topic orders --as orders-old", says: "a copy of a topic" },
        Example {
            command: "muster backup restore latest --store /var/backups/muster",
            says: "everything, onto a new cluster",
        },
    ])
    .idempotency(Idempotency::Idempotent)
    .audited(&["name", "topic", "volume", "vm", "app", "job", "as"])
    .positional(&["name"])
    .text(|step| text(step, |_| String::new()))
}

async fn run(call: Call<Ports>, input: Input) -> Result<Typed<BackupStep>, OpError> {
    let named = [
        input.topic.map(Restored::Topic),
        input.volume.map(Restored::Volume),
        input.vm.map(Restored::Vm),
        input.app.map(Restored::App),
        input.job.map(Restored::Job),
    ];
    let mut named = named.into_iter().flatten();
    let what = match (named.next(), named.next()) {
        (None, _) if input.new_name.is_some() => {
            return Err(OpError::field("as", "needs `topic`, `volume`, `vm`, `app` or `job`"));
        }
        (None, _) => Restored::Cluster,
        (Some(one), None) => one,
        _ => {
            return Err(OpError::field(
                "topic",
                "or `volume`, `vm`, `app` or `job` can be given, but only one of them: restore one at a time",
            ));
        }
    };
    let (backup, new_name, without_groups) = (backup_name(input.name), input.new_name, input.without_groups);
    let action = BackupAction::Restore(RestoreOptions { backup, what, new_name, without_groups });
    Ok(Store::find(&call, input.store).await?.follow(&call, action))
}
