//! An app sleeps only when it is idle, wakes when it is needed, and scales within its bounds.

use std::sync::{Arc, Weak};

use base::NodeId;
use metadata::Metadata;

pub const ONLY_IDLE: &str = "an app with a client does not fall asleep";
pub const SERVED: &str = "a waiting client gets a replica";
pub const CONSUMED: &str = "the consumer of a sleeping app gets every record";
pub const BOUNDED: &str = "an app scales within its bounds, and a stopped one never wakes";
pub const FOLLOWS: &str = "the replicas follow a steady load";

/// A client of the one app.
pub struct Visit {
    pub node: NodeId,
    /// The app's version when the client came. A decision for a later one must have seen the client.
    pub version: u64,
}

#[derive(Default)]
pub struct Visits(Vec<Weak<Visit>>);

impl Visits {
    /// The client is there until the result is dropped.
    pub fn begin(&mut self, visit: Visit) -> Arc<Visit> {
        let visit = Arc::new(visit);
        self.0.push(Arc::downgrade(&visit));
        visit
    }

    /// # Errors
    /// The app has fallen asleep although a member has had a client all along.
    pub fn check(&mut self, before: &Metadata, after: &Metadata) -> Result<(), String> {
        let counts =
            |visit: Arc<Visit>| before.nodes.get(&visit.node).is_some_and(|node| node.lifecycle.holds_replicas());
        self.0.retain(|visit| visit.upgrade().is_some_and(counts));
        for (old, new) in
            before.apps.values().zip(after.apps.values()).filter(|(old, new)| !old.is_asleep() && new.is_asleep())
        {
            if let Some(visit) = self.0.iter().filter_map(Weak::upgrade).find(|visit| visit.version < old.version) {
                return Err(format!("{} sleeps, but has a client at node {}", new.name, visit.node));
            }
        }
        Ok(())
    }
}

/// # Errors
/// An app has got a replica beyond what its user allows.
pub fn check_bounds(before: &Metadata, after: &Metadata) -> Result<(), String> {
    for (old, new) in
        before.apps.values().zip(after.apps.values()).filter(|(old, new)| new.replicas.len() > old.replicas.len())
    {
        let Some(most) = old.spec().replicas_max().map(|most| if old.count == 0 { 0 } else { most as usize }) else {
            continue;
        };
        let current = after
            .app_replicas(new)
            .filter(|(it, vm)| it.revision == new.target && !it.is_leaving(vm) && !after.is_displaced(vm));
        if current.count() > most {
            return Err(format!("{} has more than {most} replicas: {:?}", new.name, new.replicas));
        }
    }
    Ok(())
}
