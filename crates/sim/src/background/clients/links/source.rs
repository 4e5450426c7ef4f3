//! The users and the mishaps of a link's source.

use base::ClusterVersion;

use super::Client;
use crate::background::twins::source::{Log, TOPIC};

const PRODUCERS: [i64; 2] = [1, 2];

pub async fn use_source(client: &Client) {
    for _ in 0..100 + client.below(300) {
        client.pause(0, 30).await;
        let [action, place, size] = [200, 12, 4].map(|bound| client.below(bound) as usize);
        let producer = PRODUCERS[client.below(2) as usize];
        client.with(|outside| {
            let is_followed =
                outside.state.cluster_version >= ClusterVersion::V6 && outside.state.link_of(TOPIC).is_some();
            let logs = &mut outside.source.logs;
            let count = logs.len();
            let log = &mut logs[place % count];
            match action {
                0 if count < 4 => logs.push(new_partition(is_followed, size)),
                1..4 => log.elect(),
                4..6 => log.start = log.start.max(log.stable() - size as i64),
                6..16 => log.compact(size),
                16..40 => log.position = log.end,
                40..50 => log.queue_start = log.stable(),
                50..90 => log.end_transaction(producer, size < 2),
                _ => log.write(1 + size as i64, (action < 140).then_some(producer)),
            }
        });
    }
}

/// Its first `deleted` records are gone before any link can read them.
fn new_partition(is_followed_from_birth: bool, deleted: usize) -> Log {
    let mut log = Log::default();
    (0..deleted).for_each(|_| log.write(1, None));
    log.start = log.end;
    log.is_followed_from_birth = is_followed_from_birth;
    log
}

/// The source comes back from a snapshot, under the same leader epoch, and has other records in the place of the last ones.
pub async fn go_back(client: &Client) {
    let mut snapshot = client.with(|outside| {
        let log = &mut outside.source.logs[0];
        PRODUCERS.into_iter().for_each(|producer| log.end_transaction(producer, true));
        let snapshot = log.clone();
        (0..2).for_each(|_| log.write(2, None));
        snapshot
    });
    client.pause(0, 2_000).await;
    snapshot.history += 1;
    let batches = client.below(5);
    (0..batches).for_each(|_| snapshot.write(2, None));
    // The second of them may be where the copy ends.
    if batches > 2 && client.chance(60) {
        snapshot.compact(batches as usize - 3);
    }
    client.with(|outside| {
        outside.source.logs[0] = snapshot;
        outside.source.restarts += 1;
    });
    client.acted("sources gone back");
}

/// The source loses a record that is probably copied, and writes others in its place.
pub async fn truncate(client: &Client) {
    client.with(|outside| {
        let log = &mut outside.source.logs[0];
        PRODUCERS.into_iter().for_each(|producer| log.end_transaction(producer, true));
        log.write(1, None);
    });
    client.pause(0, 1_500).await;
    client.with(|outside| {
        let log = &mut outside.source.logs[0];
        log.elect_uncleanly();
        log.write(1, None);
        log.write(1, None);
    });
}

pub fn slow_down(client: &Client) {
    client.with(|outside| outside.source.is_slow = true);
    client.acted("slow sources");
}

/// The producers have stopped, but their transactions and the group end only while the promotion is tried.
pub async fn stop_clients(client: &Client) {
    client.pause(0, 3_000).await;
    client.with(|outside| {
        outside.source.logs.iter_mut().for_each(|log| log.position = log.stable());
        outside.source.has_members = false;
    });
    client.pause(0, 3_000).await;
    for producer in PRODUCERS {
        client.with(|outside| outside.source.logs.iter_mut().for_each(|log| log.end_transaction(producer, true)));
    }
}
