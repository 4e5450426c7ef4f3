//! Replaces what is damaged on the disk by a new checkpoint of the state in memory.
//!
//! That heals a damaged checkpoint of any group, and a damaged entry of `__meta`, without another replica. A group has only one
//! checkpoint for each index, so an idle group first needs another entry.

use std::collections::BTreeMap;

use base::{GroupId, Millis, Mono};

const RETRY: Millis = Millis(1_000);

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum RewriterEffect {
    AppendEntry(GroupId),
    TakeCheckpoint(GroupId),
}

/// The entries of a replica in the WAL.
pub(crate) struct LogRange {
    pub first: u64,
    pub applied: u64,
}

#[derive(Default)]
pub(crate) struct Rewriter {
    /// The last entry that each group's checkpoint has to replace.
    wanted: BTreeMap<GroupId, u64>,
    not_before: Mono,
}

impl Rewriter {
    /// Returns whether the group had no request yet.
    pub fn request(&mut self, group: GroupId, through: u64) -> bool {
        let earlier = self.wanted.get(&group).copied().unwrap_or(0);
        self.wanted.insert(group, through.max(earlier)).is_none()
    }

    pub fn is_rewriting(&self, group: GroupId) -> bool {
        self.wanted.contains_key(&group)
    }

    /// `log_of` returns `None` for a replica that is gone.
    #[must_use]
    pub fn drive(&mut self, now: Mono, log_of: impl Fn(GroupId) -> Option<LogRange>) -> Vec<RewriterEffect> {
        self.wanted.retain(|group, through| log_of(*group).is_some_and(|log| log.first <= *through));
        if self.wanted.is_empty() || now < self.not_before {
            return Vec::new();
        }
        self.not_before = now.plus(RETRY);
        let effect = |(&group, &through): (&GroupId, &u64)| match log_of(group) {
            Some(log) if log.applied >= through => RewriterEffect::TakeCheckpoint(group),
            _ => RewriterEffect::AppendEntry(group),
        };
        self.wanted.iter().map(effect).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_idle_group_gets_an_entry_and_then_a_checkpoint() {
        let group = GroupId(1);
        let mut rewriter = Rewriter::default();
        assert!(rewriter.request(group, 8) && !rewriter.request(group, 5));
        let mut drive =
            |ms, first, applied| rewriter.drive(Mono(0).plus(Millis(ms)), |_| Some(LogRange { first, applied }));
        assert_eq!(drive(0, 8, 7), [RewriterEffect::AppendEntry(group)]);
        assert_eq!(drive(999, 8, 7), []);
        assert_eq!(drive(1_000, 8, 8), [RewriterEffect::TakeCheckpoint(group)]);
        assert_eq!(drive(2_000, 9, 8), []);
        assert!(!rewriter.is_rewriting(group));
    }
}
