//! Decides which backup `latest` means, in a store that clusters share and whose backups may be misdated.

use std::collections::BTreeMap;

use crate::{Error, Listed, Result, Summary};

impl Summary {
    /// Orders backups as they were made.
    pub(crate) fn rank(&self) -> i64 {
        self.rank_ms.unwrap_or(self.created_ms)
    }

    /// This backup as the next of its cluster after those in `listed`, whatever their times say.
    #[must_use]
    pub fn after(self, listed: &[Listed]) -> Summary {
        let earlier = || listed.iter().flat_map(|it| &it.summary).filter(|it| it.cluster == self.cluster);
        let rank_ms = earlier().map(|it| it.rank().saturating_add(1)).max().filter(|rank| *rank > self.created_ms);
        let number = earlier().map(|it| it.number).max().unwrap_or(0).saturating_add(1);
        Summary { number, rank_ms, ..self }
    }

    /// Whether `other` is an earlier backup of the same cluster and kind. A node that is cut off can finish a backup after the
    /// next one, which then has no lower number, whatever the clocks say.
    pub(crate) fn succeeds(&self, other: &Summary) -> bool {
        let is_earlier = other.rank() < self.rank() && (other.number < self.number || other.number == 0);
        other.cluster == self.cluster && other.scheduled == self.scheduled && is_earlier
    }
}

/// Puts backups that are sorted by name into the order in which they were made.
pub(crate) fn sort(listed: Vec<Listed>) -> Vec<Listed> {
    // One that cannot be read stays behind all whose names come before its own.
    let mut highest = i64::MIN;
    let mut ranked = Vec::new();
    for entry in listed {
        let rank = entry.summary.as_ref().map_or(highest, Summary::rank);
        highest = highest.max(rank);
        ranked.push((rank, entry));
    }
    ranked.sort_by_key(|(rank, _)| *rank);
    ranked.into_iter().map(|(_, entry)| entry).collect()
}

/// The last backup of `cluster`, or of the only cluster in the store. One that cannot be read may be of any cluster, and an
/// older one is never taken in its place.
pub(crate) fn choose<'a>(listed: &'a [Listed], cluster: &str) -> Result<Option<&'a str>> {
    let summaries = listed.iter().flat_map(|it| &it.summary);
    let newest: BTreeMap<&str, &str> = summaries.map(|it| (it.cluster.as_str(), it.name.as_str())).collect();
    let has_own = newest.contains_key(cluster);
    if !has_own && newest.len() > 1 {
        let candidates: Vec<_> = newest.iter().map(|(cluster, name)| format!("{name} (cluster {cluster})")).collect();
        return Err(Error::Ambiguous(candidates.join(", ")));
    }
    let is_foreign = |it: &Listed| has_own && it.summary.as_ref().is_ok_and(|summary| summary.cluster != cluster);
    Ok(listed.iter().rfind(|it| !is_foreign(it)).map(|it| it.name.as_str()))
}
