//! Counts the restarts of each supervisor from sample to sample. A supervisor itself remembers only its latest ones.

use std::collections::BTreeMap;

use serde::Deserialize;

use crate::limits::WATCHED_MAX;

/// A running child in a sample. `sample.erl` relies on the order of the fields.
#[derive(Deserialize)]
pub(crate) struct Child {
    supervisor: String,
    /// A hash of the child's id.
    id: u64,
    pid: String,
}

/// The counts of one start of one node.
#[derive(Default)]
pub(crate) struct RestartCounts {
    incarnation: String,
    samples: u64,
    /// By the supervisor's pid and the child's id.
    children: BTreeMap<(String, u64), Seen>,
}

struct Seen {
    pid: String,
    restarts: u64,
    last_sample: u64,
}

impl RestartCounts {
    pub fn observe(&mut self, incarnation: &str, children: Vec<Child>) {
        if self.incarnation != incarnation {
            *self = RestartCounts { incarnation: incarnation.to_owned(), ..RestartCounts::default() };
        }
        self.samples += 1;
        for Child { supervisor, id, pid } in children.into_iter().take(WATCHED_MAX) {
            let key = (supervisor, id);
            // Long ids are cut short, so two children can have one key. The first one counts.
            if self.children.get(&key).is_some_and(|seen| seen.last_sample == self.samples) {
                continue;
            }
            let restarts = self.children.get(&key).map_or(0, |seen| seen.restarts + u64::from(seen.pid != pid));
            self.children.insert(key, Seen { pid, restarts, last_sample: self.samples });
        }
        // Children are also missing while their supervisor is busy, so they are forgotten only for lack of room.
        if self.children.len() > 2 * WATCHED_MAX {
            self.children.retain(|_, seen| seen.last_sample == self.samples);
        }
    }

    pub fn of(&self, supervisor: &str) -> u64 {
        self.children
            .range((supervisor.to_owned(), 0)..=(supervisor.to_owned(), u64::MAX))
            .map(|(_, seen)| seen.restarts)
            .sum()
    }
}
