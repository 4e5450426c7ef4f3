//! Moves attachments away from holders that cannot do their job.

use std::time::Duration;

use base::Millis;
use metadata::limits::SAMPLE_TIMEOUT;
use metadata::{Attachment, BeamChange, NodeLifecycle};

use super::{Attachments, RETRY_PAUSE};
use crate::Result;

/// Between two attempts to reach a cluster that its holder does not reach.
const ADOPT_INTERVAL: Millis = Millis(10_000);

impl Attachments {
    /// Only the leader replaces holders, so that two nodes that cannot see each other do not take turns.
    pub(super) async fn replace_holders(&self) {
        loop {
            self.context.until(|metadata| !metadata.attachments.is_empty()).await;
            self.context.sleep(RETRY_PAUSE).await;
            // A leader that is cut off takes every node for dead. It does not get past the barrier.
            while self.planned_move().is_some()
                && self.latest().await.is_ok()
                && let Some((name, change)) = self.planned_move()
            {
                if let Err(failure) = self.commit(&name, change).await {
                    tracing::debug!(cluster = name, error = failure.message, "cannot replace the holder yet");
                    break;
                }
            }
        }
    }

    fn planned_move(&self) -> Option<(String, BeamChange)> {
        let metadata = self.context.metadata();
        metadata.attachments.iter().find_map(|(name, attachment)| {
            let change = metadata.plan_holder(attachment, |node| self.context.is_up(node))?;
            Some((name.clone(), change))
        })
    }

    /// Firewalls and loopback addresses often let only some of muster's nodes reach an Erlang cluster.
    pub(super) async fn adopt_unreached(&self) {
        loop {
            self.context.until(|metadata| metadata.attachments.values().any(|it| self.may_adopt(it))).await;
            self.context.sleep(ADOPT_INTERVAL).await;
            let attachments = self.context.metadata().attachments.clone();
            for (name, attachment) in &attachments {
                if self.may_adopt(attachment)
                    && let Err(failure) = self.adopt(name, attachment).await
                {
                    tracing::debug!(cluster = name, error = failure.message, "cannot take over");
                }
            }
        }
    }

    fn may_adopt(&self, attachment: &Attachment) -> bool {
        attachment.holder != self.context.me() && !attachment.nodes.values().any(|answers| *answers)
    }

    async fn adopt(&self, name: &str, attachment: &Attachment) -> Result<()> {
        let me = self.context.me();
        let metadata = self.latest().await?;
        let is_active = metadata.nodes.get(&me).is_some_and(|node| node.lifecycle == NodeLifecycle::Active);
        if !is_active || metadata.attachments.get(name) != Some(attachment) {
            return Ok(());
        }
        let timeout = Duration::from_millis(SAMPLE_TIMEOUT.0);
        let sample = self.connect(name, &attachment.settings, &attachment.nodes)?.sample(timeout).await;
        if sample.nodes.is_empty() {
            return Ok(());
        }
        let reason = format!("{} reached none of the Erlang nodes", metadata.name_of(attachment.holder, "its holder"));
        self.commit(name, BeamChange::Move { epoch: attachment.epoch, holder: me, reason }).await
    }
}
