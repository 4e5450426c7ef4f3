//! Keeps one fetcher running for each broker of the source that leads a partition which this node leads too.

use std::collections::{BTreeMap, BTreeSet};

use base::{GroupId, Millis, Mono};
use futures::future::{AbortHandle, abortable};
use futures::stream::FuturesUnordered;
use parking_lot::Mutex;
use stream::mirror::source::SourceCluster;

use super::Link;
use super::fetcher::{self, Assignment};
use super::survey::Progress;
use crate::context::race;
use crate::runners::keep_running;

const CHECK_EVERY: Millis = Millis(200);
/// The source is asked for its leaders at most this often, unless those here change.
const DESCRIBE_EVERY: Millis = Millis(1_000);
/// The fetchers of a link share these bytes. Each has one answer on its way, and one that is being written.
const FETCH_BYTES: i32 = 8 << 20;
const FETCH_BYTES_MIN: i32 = 1 << 20;
const FETCH_BYTES_MAX: i32 = 4 << 20;

/// The term of each partition that this node is to copy.
type Led = BTreeMap<GroupId, u64>;

pub(super) async fn run(link: Link) {
    if !link.record.phase.copies() {
        return;
    }
    let bytes_max = Mutex::new(FETCH_BYTES_MAX);
    let mut started = BTreeMap::<i32, (Vec<Assignment>, AbortHandle)>::new();
    let mut running = FuturesUnordered::new();
    let mut assigned = Led::new();
    let mut described = (Led::new(), Mono(0));
    loop {
        let wanted = race(next_assignments(&link, &assigned, &mut described), keep_running(&mut running)).await;
        assigned = wanted.values().flatten().map(|it| (it.group, it.term)).collect();
        *bytes_max.lock() = (FETCH_BYTES / wanted.len().max(1) as i32).clamp(FETCH_BYTES_MIN, FETCH_BYTES_MAX);
        for (_, (_, handle)) in started.extract_if(.., |broker, (old, _)| wanted.get(broker) != Some(old)) {
            handle.abort();
        }
        for (broker, assignments) in wanted {
            started.entry(broker).or_insert_with(|| {
                let (task, handle) = abortable(fetcher::run(&link, assignments.clone(), &bytes_max));
                running.push(task);
                (assignments, handle)
            });
        }
    }
}

/// Waits until the assignments may be wrong, and returns new ones by the source's broker.
async fn next_assignments(link: &Link, assigned: &Led, described: &mut (Led, Mono)) -> BTreeMap<i32, Vec<Assignment>> {
    loop {
        link.context.sleep(CHECK_EVERY).await;
        let (led, topics) = led_partitions(link);
        let is_failing =
            link.all.mirrors.lock().iter().any(|(group, it)| it.failure.is_some() && led.contains_key(group));
        let is_recent = led == described.0 && link.context.elapsed(described.1) < DESCRIBE_EVERY;
        if is_recent || led == *assigned && !is_failing {
            continue;
        }
        *described = (led.clone(), link.context.now().mono);
        match link.describe(Some(&topics)).await {
            Ok(cluster) => return assign(link, &cluster, &led),
            Err(failure) => {
                let failed = |(group, term): (&GroupId, &u64)| {
                    (*group, Progress { term: *term, failure: Some(failure.message.clone()), ..Progress::default() })
                };
                link.all.mirrors.lock().extend(led.iter().map(failed));
            }
        }
    }
}

fn led_partitions(link: &Link) -> (Led, Vec<String>) {
    let state = link.context.metadata();
    let mut led = Led::new();
    let mut topics = BTreeSet::new();
    let followed = link.current(&state).topics.iter().filter(|(_, linked)| linked.stopped.is_none());
    for topic in followed.filter_map(|(name, _)| state.topics.get(name)) {
        for group in &topic.partitions {
            let Some(term) = link.context.node.leading_term(*group) else { continue };
            led.insert(*group, term);
            topics.insert(&topic.name);
        }
    }
    (led, topics.into_iter().cloned().collect())
}

fn assign(link: &Link, cluster: &SourceCluster, led: &Led) -> BTreeMap<i32, Vec<Assignment>> {
    let mut wanted = BTreeMap::<_, Vec<_>>::new();
    for (original, groups) in link.followed(&link.context.metadata(), cluster) {
        for (source, &group) in original.partitions.iter().zip(groups) {
            let Some(&term) = led.get(&group) else { continue };
            wanted.entry(source.leader).or_default().push(Assignment { group, term, source: source.clone() });
        }
    }
    wanted
}
