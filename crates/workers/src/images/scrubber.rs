//! Checks each image file against its digest again and again, and replaces a damaged one with another node's copy.
//!
//! Nothing else verifies a file that stays on its node. Each file has its own moment in a period of the wall clock, so the reads
//! are spread out, and a restart does not begin with the same files again. A file whose moment passes while the node is
//! down waits for the next period.

use std::collections::{BTreeMap, BTreeSet};

use base::{Millis, NodeId, Wall, hash64};

use super::Images;
use crate::retry::Retry;

const LOOK_EVERY: Millis = Millis(4_000);
/// A passing read error is not damage.
const READ_RETRY: Retry = Retry::every(Millis(10_000)).for_at_most(Millis(60_000));
/// The scrubber reads at most so much on average, unless the period would exceed its maximum.
const BYTES_PER_MS: u64 = 256;
/// A failed repair is tried again within this time.
const RETRY_PERIOD: Millis = Millis(3_600_000);
const PERIOD_MIN: Millis = Millis(1 << 13);
/// This is about 37 hours.
const PERIOD_MAX: Millis = Millis(1 << 27);

/// A power of two seldom changes with a new file, and moves each file's moment through the hours of the day.
fn period_for(bytes: u64) -> Millis {
    Millis((bytes / BYTES_PER_MS).clamp(PERIOD_MIN.0, PERIOD_MAX.0).next_power_of_two())
}

/// Counts the moments that a node's file has had until `time`.
fn moments(digest: &str, node: NodeId, period: Millis, time: Wall) -> u64 {
    let phase = digest.bytes().fold(node.0, |hash, byte| hash64(&[hash, byte.into()])) % period.0;
    (time.0.unsigned_abs() + phase) / period.0
}

impl Images {
    pub(super) async fn scrub(&self) {
        let mut looked = self.context.now().wall;
        // These files could not be repaired from these nodes.
        let mut unrepaired: BTreeMap<String, BTreeSet<NodeId>> = BTreeMap::new();
        loop {
            self.context.sleep(LOOK_EVERY).await;
            // The collection reports a directory that cannot be listed.
            let Ok(files) = self.files.list_images() else { continue };
            unrepaired.retain(|digest, _| files.contains_key(digest));
            let period = period_for(files.values().sum());
            let now = self.context.now().wall;
            for digest in files.into_keys() {
                let period = if unrepaired.contains_key(&digest) { period.min(RETRY_PERIOD) } else { period };
                let until = |time| moments(&digest, self.context.me(), period, time);
                let has_new_source =
                    unrepaired.get(&digest).is_some_and(|tried| !self.sources(&digest).is_subset(tried));
                if until(looked) == until(now) && !has_new_source {
                    continue;
                }
                let sources = self.sources(&digest);
                match self.check_and_repair(&digest, &sources).await {
                    Ok(()) => _ = unrepaired.remove(&digest),
                    Err(reason) => {
                        if !unrepaired.contains_key(&digest) {
                            self.report(&digest, &reason);
                        }
                        unrepaired.insert(digest, sources);
                    }
                }
            }
            looked = now;
        }
    }

    fn sources(&self, digest: &str) -> BTreeSet<NodeId> {
        let is_source = |node: &NodeId| *node != self.context.me() && self.context.is_up(*node);
        self.context.metadata().image_holders(digest).filter(is_source).collect()
    }

    /// A file stays until a sound one replaces it, so neither damage nor a read error can cost the last copy.
    async fn check_and_repair(&self, digest: &str, sources: &BTreeSet<NodeId>) -> Result<(), String> {
        let Some(image) = self.context.metadata().needed_images().remove(digest).cloned() else { return Ok(()) };
        let check = || self.files.is_image_sound(digest.to_owned());
        let problem = match READ_RETRY.run(&self.context, |_| self.files.has_image(&image), check).await {
            Ok(false) => "this node's copy is damaged".to_owned(),
            Err(failure) if self.files.has_image(&image) => format!("this node cannot read its copy: {failure}"),
            Ok(true) | Err(_) => return Ok(()),
        };
        let mut obstacle = "no other running node has one".to_owned();
        for node in sources {
            let Err(failure) = self.receive(*node, &image).await else {
                tracing::warn!(digest, problem, "damage in an image was repaired from another node");
                return Ok(());
            };
            obstacle = format!("fetching it from {} failed: {failure}", self.context.name_of(*node));
        }
        Err(format!("{problem}, and {obstacle}"))
    }

    fn report(&self, digest: &str, reason: &str) {
        let metadata = self.context.metadata();
        let named = metadata.images.iter().filter(|(_, record)| record.image.digest == digest);
        let names: Vec<_> = named.map(|(name, _)| name).collect();
        tracing::error!(?names, digest, reason, "an image cannot be repaired for now");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_file_is_due_once_a_period_and_at_its_own_moment() {
        let period = period_for(1 << 30);
        assert_eq!([period_for(0), period, period_for(u64::MAX)], [PERIOD_MIN, Millis(1 << 22), PERIOD_MAX]);
        let due_within = |ms: u64| -> u64 {
            let until = |file: u32, time| moments(&file.to_string(), NodeId(1), period, Wall(time));
            (0..1_000).map(|file| until(file, 5_000 + ms as i64) - until(file, 5_000)).sum()
        };
        assert_eq!(due_within(period.0), 1_000);
        assert!((70..130).contains(&due_within(period.0 / 10)));
    }
}
