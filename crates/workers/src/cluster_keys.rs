//! Gives the keys with which secrets are encrypted to the members that lack them. Every node that has a key does so.

use std::sync::Arc;

use base::Millis;
use base::limits::REQUEST_DEADLINE_DEFAULT;
use base::simulation::{Plant, planted};
use metadata::{Command, Metadata, SecretChange};

use crate::ports::Secrets;
use crate::{Context, Result};

/// Between two looks for members without keys, however often the state changes.
const PAUSE: Millis = Millis(100);
/// In a large cluster, a node leaves so much time to each node before it. Otherwise all would propose the same for each joiner.
const TURN: Millis = Millis(500);

pub(crate) async fn run(context: Context, secrets: Arc<dyn Secrets>) {
    loop {
        let seen = context.metadata().applied;
        if next_share(&context.metadata(), &*secrets).is_none() {
            context.sleep(PAUSE).await;
            context.until(|metadata| metadata.applied != seen).await;
            continue;
        }
        if let Err(error) = share_one(&context, &*secrets).await {
            tracing::debug!(error.message, "cannot hand a key to a new member yet");
        }
        context.sleep(PAUSE).await;
    }
}

async fn share_one(context: &Context, secrets: &dyn Secrets) -> Result<()> {
    if context.metadata().is_large() && is_shared_by_another(context).await {
        return Ok(());
    }
    // Only the current state will do: an old one may list a node that has been removed since.
    if let Some(change) = next_share(&*context.latest(REQUEST_DEADLINE_DEFAULT).await?, secrets) {
        context.commit(REQUEST_DEADLINE_DEFAULT, Command::ChangeSecrets { change }).await?;
    }
    Ok(())
}

/// Waits for this node's turn, or until no member lacks a key.
async fn is_shared_by_another(context: &Context) -> bool {
    let before = context.metadata().nodes.range(..context.me()).filter(|(node, _)| context.is_up(**node)).count();
    let is_shared = |metadata: &Metadata| {
        metadata.cluster_keys.values().all(|key| metadata.key_holders().all(|node| key.copies.contains_key(&node)))
    };
    context.timeout(Millis(TURN.0 * before as u64), context.until(is_shared)).await.is_some()
}

fn next_share(metadata: &Metadata, secrets: &dyn Secrets) -> Option<SecretChange> {
    for (number, key) in &metadata.cluster_keys {
        let lacking: Vec<_> = metadata.key_holders().filter(|node| !key.copies.contains_key(node)).collect();
        if lacking.is_empty()
            || planted(Plant::OnlyNewestKeyShared) && metadata.cluster_keys.contains_key(&(number + 1))
        {
            continue;
        }
        let copies = secrets.copy_key(key, &lacking);
        if !copies.is_empty() {
            return Some(SecretChange::ShareKey(*number, copies));
        }
    }
    None
}
