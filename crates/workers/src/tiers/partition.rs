//! Decides when the leader of a partition uploads, applies the retention, offloads, and deletes objects.

use std::sync::Arc;

use base::{ErrorCode, GroupId, Millis, Mono};
use engine::{Request, Target};
use stream::tier::{Expiry, Tier, TierStatus};
use stream::topic::{Retention, Tiering};

use super::store::unfit;
use super::upload::Upload;
use super::{ANSWER_WITHIN, LATE_INTERVALS, Tiers};
use crate::Result;
use crate::limits::TIER_OBJECT_BYTES_MAX;

// These times are in intervals.
/// Records wait at most so long for their upload.
const UPLOAD_WITHIN: u64 = 180;
const EXPIRY_WITHIN: u64 = 60;
/// As on the disks, a `retention.ms` of an hour or more is first applied after this time, so that it can be raised after a restore.
const LONG_RETENTION_FIRST_AFTER: u64 = 60;
const AUDIT_EVERY: u64 = 720;
const AUDIT_AFTER_FAILURE: u64 = 6;

const LONG_RETENTION: Millis = Millis(3_600_000);

/// The wait of a small upload grows with the partition's objects, so that a slow partition does not gather millions.
const OBJECTS_PER_INTERVAL: u64 = 200;

/// Looks after one partition for one term.
pub(super) struct Keeper {
    tiers: Arc<Tiers>,
    group: GroupId,
    term: u64,
    /// The records below this offset were waiting for their upload at that time.
    pending: Option<(i64, Mono)>,
    /// The rules, the size and the time of the last check of the retention.
    checked: Option<(Retention, (u64, u64), Mono)>,
    long_retention_from: Mono,
    /// No object below the start of this list is left.
    collected: Tier,
    /// Other settings may lead to a copy of the store, which needs an audit.
    store: Option<metadata::tiers::TierStore>,
    audit_at: Mono,
    /// An audit has shown that the store has nothing newer than this node knows.
    has_audited: bool,
    /// The last audit has left orphans, which can go once the list has reached this offset.
    spared_below: Option<i64>,
    /// Until then, an upload of an earlier leader or a failed one may still arrive.
    late_until: Mono,
}

impl Keeper {
    pub fn new(tiers: &Arc<Tiers>, group: GroupId, term: u64) -> Keeper {
        Keeper {
            tiers: tiers.clone(),
            group,
            term,
            pending: None,
            checked: None,
            long_retention_from: tiers.after(LONG_RETENTION_FIRST_AFTER),
            collected: Tier::default(),
            store: None,
            audit_at: tiers.after(0),
            has_audited: false,
            spared_below: None,
            late_until: tiers.after(LATE_INTERVALS),
        }
    }

    pub async fn run(mut self) {
        let tiers = self.tiers.clone();
        // The partitions' requests are spread over the interval.
        tiers.context.sleep(Millis(base::hash64(&[self.group.0]) % tiers.pace.tier_interval.0 / 2)).await;
        loop {
            let mut has_uploaded = false;
            let status = tiers.status(Target::Here, self.group).await.ok().filter(|it| it.term == self.term);
            let state = tiers.context.metadata();
            let config = state.tiering_topic(self.group).map(|topic| state.topic_config(topic).into_owned());
            drop(state);
            if let Some((status, config)) = status.zip(config) {
                tiers.led.lock().entry(self.group).or_default().pending_bytes = status.pending_bytes;
                // A full store needs the deletions, and a lost page must not stop the uploads.
                let expired = self.expire(&status, Retention::of(&config)).await;
                let collected = self.collect(&status).await;
                let offloaded = self.offload(&status, &config).await;
                // After a rewind, the status is outdated.
                let uploaded = if offloaded == Ok(true) || !self.has_audited {
                    Ok(false)
                } else {
                    self.upload(&status, &config).await
                };
                has_uploaded = uploaded == Ok(true);
                if uploaded.is_err() || collected.is_err() {
                    self.audit_at = self.audit_at.min(tiers.after(AUDIT_AFTER_FAILURE));
                    self.late_until = tiers.after(LATE_INTERVALS);
                }
                tiers.note_outcome(self.group, uploaded.and(collected).and(offloaded).and(expired));
            }
            if !has_uploaded {
                tiers.context.sleep(tiers.pace.tier_interval).await;
            }
        }
    }

    async fn offload(&mut self, status: &TierStatus, config: &[(String, String)]) -> Result<bool> {
        let can_upload = Tiering::of(config).is_some_and(|tiering| tiering.uploads);
        let has_rewound = self.tiers.offload(self.group, status, can_upload).await?;
        if has_rewound {
            self.audit_at = self.tiers.after(0);
        }
        Ok(has_rewound)
    }

    /// Returns an upper bound of the number of objects in the list.
    fn objects(&self, tier: &Tier) -> u64 {
        tier.pieces.iter().map(|piece| (self.tiers.pace.tier_page_pieces as u64).pow(u32::from(piece.level) - 1)).sum()
    }

    /// Returns whether there was something to upload.
    async fn upload(&mut self, status: &TierStatus, config: &[(String, String)]) -> Result<bool> {
        let (tiers, tier) = (&self.tiers, &status.tier);
        let Some(Tiering { local, uploads: true }) = Tiering::of(config).filter(|_| tier.is_on()) else {
            return Ok(false);
        };
        if let Some(pieces) = tier.full_page(tiers.pace.tier_page_pieces) {
            return Upload::new(tiers, self.group, status).await?.finish(pieces.to_vec()).await.map(|()| true);
        }
        self.pending.take_if(|(offset, _)| *offset <= tier.end());
        if status.last_stable_offset <= tier.end() {
            return Ok(false);
        }
        let (_, since) = *self.pending.get_or_insert((status.last_stable_offset, tiers.after(0)));
        let bytes_max =
            local.segment_bytes.unwrap_or(u64::MAX).clamp(tiers.pace.tier_block_bytes, TIER_OBJECT_BYTES_MAX);
        let wait_ms = local
            .ms
            .unwrap_or(u64::MAX)
            .min(local.segment_ms)
            .max(tiers.intervals(self.objects(tier) / OBJECTS_PER_INTERVAL).0)
            .min(tiers.intervals(UPLOAD_WITHIN).0);
        if status.pending_bytes < bytes_max && tiers.context.elapsed(since).0 < wait_ms {
            return Ok(false);
        }
        let span_ms = Retention::of(config).ms.map_or(u64::MAX, |ms| (ms / 8).max(tiers.pace.tier_interval.0));
        match Upload::new(tiers, self.group, status).await?.records(bytes_max, span_ms).await {
            Err(failure) if failure.code == ErrorCode::Corrupt => {
                Err(unfit(format!("cannot upload {}: {failure}", tiers.title(self.group))))
            }
            outcome => outcome.map(|()| true),
        }
    }

    async fn expire(&mut self, status: &TierStatus, retention: Retention) -> Result<()> {
        let (tiers, group) = (&self.tiers, self.group);
        // A check may have to read a page, which costs money.
        let pause_ms = (retention.ms.unwrap_or(u64::MAX) / 8).min(tiers.intervals(EXPIRY_WITHIN).0);
        let size = retention.bytes.map_or((0, 0), |_| (status.tier.revision, status.unlisted_bytes_min));
        let is_checked = self
            .checked
            .is_some_and(|it| (it.0, it.1) == (retention, size) && tiers.context.elapsed(it.2).0 < pause_ms);
        let state = tiers.context.metadata();
        if state.is_restoring(group) {
            self.long_retention_from = tiers.after(LONG_RETENTION_FIRST_AFTER);
        }
        if is_checked || state.is_linked(group) || state.is_restoring(group) {
            return Ok(());
        }
        let is_due = |ms: &u64| *ms < LONG_RETENTION.0 || self.long_retention_from <= tiers.after(0);
        let mut expiry = Expiry::new(status, &Retention { ms: retention.ms.filter(is_due), ..retention });
        let mut next = expiry.pass(&status.tier.pieces);
        // Whole pieces expire also while a page cannot be read.
        while let Some(page) = next
            && let Ok(content) = tiers.load(group, page).await
        {
            next = expiry.pass(&content.list);
        }
        if expiry.start > status.tier.start {
            // This node's copy of the settings may be old.
            let latest = tiers.context.latest(ANSWER_WITHIN).await?;
            if latest.partition_config(group).is_some_and(|config| Retention::of(&config) == retention) {
                tiers
                    .context
                    .request(ANSWER_WITHIN, Target::Here, Request::DeleteRecords { group, offset: expiry.start })
                    .await?;
            }
        }
        self.checked = next.is_none().then_some((retention, size, tiers.after(0)));
        Ok(())
    }

    async fn collect(&mut self, status: &TierStatus) -> Result<()> {
        let (tiers, group, tier) = (&self.tiers, self.group, &status.tier);
        let lost = tiers.led.lock().get(&group).and_then(|it| it.lost);
        if let Some(lost) = lost
            && (lost.next <= tier.start || tiers.download(group, lost).await.is_ok())
        {
            tiers.led.lock().entry(group).and_modify(|it| it.lost = None);
            self.audit_at = tiers.after(0);
        }
        let state = tiers.context.metadata();
        if self.store != state.tiers.store {
            (self.store, self.audit_at) = (state.tiers.store.clone(), tiers.after(0));
        }
        let earlier = std::mem::replace(&mut self.collected, tier.clone());
        let has_deletions = tier.start != earlier.start;
        // Only an audit finds objects that were added and deleted since the earlier list.
        if self.audit_at <= tiers.after(0)
            || self.spared_below.is_some_and(|offset| offset <= tier.end())
            || tier.is_on() != earlier.is_on()
            || has_deletions && tier.start >= earlier.end()
        {
            self.audit_at = if tiers.after(0) < self.late_until { self.late_until } else { tiers.after(AUDIT_EVERY) };
            let _permit = tiers.collectors.acquire().await;
            let audited = tiers.audit(group, status).await.and_then(|audit| {
                self.spared_below = audit.spared_below;
                self.has_audited = true;
                audit.rest
            });
            audited.inspect_err(|_| self.audit_at = tiers.after(1))?;
        } else if has_deletions {
            let _permit = tiers.collectors.acquire().await;
            tiers.delete_expired(group, &earlier, tier.start).await?;
        }
        Ok(())
    }
}
