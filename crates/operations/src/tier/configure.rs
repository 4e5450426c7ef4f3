//! `tier.configure`: sets the store of tiered topics.

use base::{ClusterVersion, ErrorCode, Millis};
use futures::future::try_join_all;
use metadata::Command;
use metadata::tiers::{TierChange, TierStore};
use ports::{Ports, ProbeTierStore, node_name};
use rpc::{Call, Example, Idempotency, Method, OpError, Operation, Permission, human};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::common::{ask_heard_nodes, before_deadline, command, latest, statuses};

#[derive(Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct TierSettings {
    /// `s3://BUCKET/PREFIX`, or a directory that all nodes have mounted at this path.
    #[schemars(length(min = 1, max = 1_024))]
    pub store: String,
    /// The URL of an S3 service other than Amazon's.
    #[schemars(length(max = 1_024))]
    endpoint: Option<String>,
    /// The bucket's region. The default is `us-east-1`.
    #[schemars(length(max = 64))]
    region: Option<String>,
    /// Put the bucket into the host name, and not into the path.
    #[serde(default)]
    virtual_host: bool,
    /// Name of the secret with `ACCESS_KEY_ID:SECRET_ACCESS_KEY` for S3. `:SESSION_TOKEN` may follow.
    keys_secret: Option<String>,
    /// Name of the secret with a passphrase. A new store is then encrypted for good.
    pub passphrase_secret: Option<String>,
}

impl TierSettings {
    pub fn of(store: &TierStore) -> TierSettings {
        let TierStore { location: store, id: _, endpoint, region, virtual_host, keys_secret, passphrase_secret } =
            store.clone();
        TierSettings { store, endpoint, region, virtual_host, keys_secret, passphrase_secret }
    }

    /// The result has the id of the `present` store.
    pub fn checked(self, present: Option<&TierStore>) -> Result<TierStore, OpError> {
        let TierSettings { store: location, endpoint, region, virtual_host, keys_secret, passphrase_secret } = self;
        let is_bucket = location.starts_with("s3://") && !location.contains(['@', '?']);
        if !is_bucket && !location.starts_with('/') {
            return Err(OpError::field("store", "must be s3://BUCKET/PREFIX, or an absolute path on the nodes"));
        }
        if is_bucket && keys_secret.is_none() {
            return Err(OpError::field("keys_secret", "is needed for S3")
                .hint("store ACCESS_KEY_ID:SECRET_ACCESS_KEY with `muster secret put`"));
        }
        Ok(TierStore {
            location,
            id: present.map_or(0, |it| it.id),
            endpoint,
            region,
            virtual_host,
            keys_secret,
            passphrase_secret,
        })
    }
}

pub(super) fn operation() -> Operation<Ports> {
    Operation::new("tier.configure", "Set the store of tiered topics", (Method::Put, "/v1/tier"), run)
        .docs("It replaces all earlier settings, and each running node tries the store first. While topics have objects, it must be the same store or a complete copy.")
        .examples(&[Example { command: "muster tier configure s3://records/muster --keys-secret s3", says: "then set `remote.storage.enable=true` for topics" }])
        .changes_state(Permission::Admin, Idempotency::Keyed)
        .positional(&["store"])
        .text(|it: TierSettings| format!("topics with remote.storage.enable=true keep their records in {}", human::one_line(&it.store)))
}

async fn run(call: Call<Ports>, settings: TierSettings) -> Result<TierSettings, OpError> {
    let metadata = latest(&call).await?;
    if let Some(reason) = metadata.too_early(ClusterVersion::V5) {
        return Err(OpError::new(ErrorCode::UnsupportedVersion, reason));
    }
    let mut store = settings.clone().checked(metadata.tiers.store.as_ref())?;
    call.resolved("store", &store.location);
    let is_unused = metadata.is_store_replaceable();
    let hint = if is_unused {
        "`muster tier configure --help` lists the settings"
    } else {
        "while topics have objects, only their store or a complete copy of it is possible"
    };
    let (call, metadata) = (&call, &metadata);
    let probe = |node, store, sets_up| async move {
        call.context
            .hosts
            .call(node, before_deadline(call, Millis(1_000)), ProbeTierStore { store, sets_up })
            .await
            .map_err(|error| {
                let reason = if error.code == ErrorCode::DeadlineExceeded {
                    "the store does not answer"
                } else {
                    &error.message
                };
                OpError::failed_precondition(format!("on {}: {reason}", node_name(metadata, node))).hint(hint)
            })
    };
    let me = call.context.core.me();
    store.id = probe(me, store.clone(), true).await?;
    let moves = metadata.tiers.store.as_ref().is_some_and(|old| !old.is_at_place_of(&store));
    if let Some(topic) = metadata
        .topics
        .values()
        .find(|it| moves && !is_unused && stream::topic::Tiering::of(&it.config).is_some_and(|it| it.uploads))
    {
        return Err(OpError::failed_precondition(format!("topic {} still uploads to the old store", topic.name))
            .hint("set its remote.log.copy.disable=true, and then complete the copy"));
    }
    let others =
        Vec::from_iter(statuses(&ask_heard_nodes(call, metadata).await).map(|it| it.node).filter(|node| *node != me));
    try_join_all(others.into_iter().map(|node| probe(node, store.clone(), false))).await?;
    command(call, Command::ChangeTiers { change: TierChange::Configure(Box::new(store)) }).await?;
    Ok(settings)
}
