//! Moves attachments away from holders that cannot do their job.

use std::time::Duration;

use base::GroupId;
use engine::RequestError;
use metadata::limits::SAMPLE_TIMEOUT;
use metadata::{Attachment, BeamChange, NodeLifecycle};

use super::{Holder, RETRY_PAUSE};

/// Between two attempts to reach a cluster that its holder does not reach.
const ADOPT_INTERVAL: Duration = Duration::from_secs(10);

impl Holder {
    /// Only the leader replaces holders, so that two nodes that cannot see each other do not take turns.
    pub(super) async fn replace_holders(&self) {
        loop {
            self.until(|metadata| !metadata.attachments.is_empty()).await;
            tokio::time::sleep(RETRY_PAUSE).await;
            // A leader that is cut off takes everyone for dead. It does not get past the barrier.
            while self.planned_move().is_some()
                && self.latest().await.is_ok()
                && let Some((name, change)) = self.planned_move()
            {
                if let Err(error) = self.commit(&name, change).await {
                    tracing::debug!(cluster = name, error = error.message, "cannot replace the holder yet");
                    break;
                }
            }
        }
    }

    fn planned_move(&self) -> Option<(String, BeamChange)> {
        self.handle.leader(GroupId::META)?.leader.filter(|leader| *leader == self.handle.me())?;
        let (metadata, up) = (self.handle.metadata(), |node| self.handle.views.is_up(node));
        metadata.attachments.iter().find_map(|(name, it)| Some((name.clone(), metadata.plan_holder(it, up)?)))
    }

    /// Firewalls and loopback addresses often let only some of muster's nodes reach an Erlang cluster.
    pub(super) async fn adopt_unreached(&self) {
        loop {
            self.until(|metadata| metadata.attachments.values().any(|it| self.may_adopt(it))).await;
            tokio::time::sleep(ADOPT_INTERVAL).await;
            let attachments = self.handle.metadata().attachments.clone();
            for (name, attachment) in &attachments {
                if self.may_adopt(attachment)
                    && let Err(error) = self.adopt(name, attachment).await
                {
                    tracing::debug!(cluster = name, error = error.message, "cannot take over");
                }
            }
        }
    }

    fn may_adopt(&self, attachment: &Attachment) -> bool {
        attachment.holder != self.handle.me() && !attachment.nodes.values().any(|answers| *answers)
    }

    async fn adopt(&self, name: &str, attachment: &Attachment) -> Result<(), RequestError> {
        let (me, metadata) = (self.handle.me(), self.latest().await?);
        let is_active = metadata.nodes.get(&me).is_some_and(|node| node.lifecycle == NodeLifecycle::Active);
        if !is_active || metadata.attachments.get(name) != Some(attachment) {
            return Ok(());
        }
        let timeout = Duration::from_millis(SAMPLE_TIMEOUT.0);
        let sample = self.connect(name, &attachment.settings, &attachment.nodes)?.cluster.sample(timeout).await;
        if sample.nodes.is_empty() {
            return Ok(());
        }
        let reason = format!("{} reached none of the Erlang nodes", metadata.name_of(attachment.holder, "its holder"));
        self.commit(name, BeamChange::Move { epoch: attachment.epoch, holder: me, reason }).await
    }
}
