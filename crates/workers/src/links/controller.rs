//! The work of the leader of `__meta` for one link: it measures the lag, records the obstacles, and decides on a promotion.

use std::collections::{BTreeMap, BTreeSet};

use base::simulation::{Plant, planted};
use base::{GroupId, Millis, Mono};
use engine::{Request, Target};
use futures::{StreamExt, TryStreamExt};
use metadata::Metadata;
use metadata::links::{LinkPhase, LinkStep};
use parking_lot::Mutex;
use ports::LinkLag;
use rpc::human;
use stream::mirror::source::SourceGroup;
use stream::mirror::{MirrorRequest, MirrorState};

use super::positions::{MirrorEnds, Positions};
use super::survey::Surveyed;
use super::{ANSWER_WITHIN, Link, PARTITIONS_AT_ONCE};
use crate::Result;
use crate::context::race;

const ROUND_EVERY: Millis = Millis(1_000);
const DRAINING_PAUSE: Millis = Millis(200);
const DEFINITIONS_EVERY: Millis = Millis(5_000);
/// Failures become obstacles after this time, because each change of a leader causes some.
const FAILURES_COUNT_AFTER: Millis = Millis(3_000);
/// A transaction becomes an obstacle after this time, which is Kafka's default for its timeout.
const TRANSACTION_PATIENCE: Millis = Millis(60_000);
/// A promotion needs a source that has not grown for this long, ...
const QUIET: Millis = Millis(2_000);
/// ... and waits this long for that and all else.
const DRAINING_PATIENCE: Millis = Millis(10_000);
const GROUPS_AT_ONCE: usize = 8;
const REASONS_MAX: usize = 20;
const REASON_COLUMNS_MAX: usize = 400;
const NO_COORDINATOR: &str = "the source has no coordinator for some groups, so their positions cannot be copied; \
    start its brokers that are down, or lower its offsets.topic.replication.factor if it has too few";

pub(super) async fn run(link: Link) {
    if !link.record.phase.copies() {
        return promote(&link).await;
    }
    let definitions = Mutex::new(None);
    let copy_definitions = async {
        loop {
            let obstacles = link.copy_definitions(None).await;
            *definitions.lock() = Some(obstacles);
            link.context.sleep(DEFINITIONS_EVERY).await;
        }
    };
    let controller = Controller {
        link: &link,
        definitions: &definitions,
        source_ends: Ages::default(),
        held_at: Ages::default(),
        failing_since: None,
        readers: BTreeMap::new(),
        has_seen_all_groups: false,
    };
    race(copy_definitions, controller.run()).await;
}

/// Remembers since when each partition has had its offset.
#[derive(Default)]
struct Ages(BTreeMap<GroupId, (Option<i64>, Mono)>);

impl Ages {
    fn of(&mut self, group: GroupId, offset: Option<i64>, now: Mono) -> Millis {
        let known = self.0.entry(group).or_insert((offset, now));
        if known.0 != offset {
            *known = (offset, now);
        }
        now.since(known.1)
    }
}

#[derive(Default)]
struct Findings {
    failures: Vec<String>,
    lag: LinkLag,
}

struct Controller<'a> {
    link: &'a Link,
    /// The last attempt to copy the definitions has met these obstacles.
    definitions: &'a Mutex<Option<Vec<String>>>,
    source_ends: Ages,
    /// These are the offsets at which open transactions hold mirrors back.
    held_at: Ages,
    failing_since: Option<Mono>,
    /// These groups have had positions in the link's topics.
    readers: BTreeMap<String, SourceGroup>,
    /// The last round has met no failure with groups, so `readers` shows which ones the source leaves out.
    has_seen_all_groups: bool,
}

impl Drop for Controller<'_> {
    fn drop(&mut self) {
        self.link.all.lags.lock().remove(&self.link.name);
    }
}

impl Controller<'_> {
    async fn run(mut self) {
        let link = self.link;
        let context = &link.context;
        let is_draining = |state: &Metadata| link.current(state).phase == LinkPhase::Draining;
        loop {
            let next = context.deadline(ROUND_EVERY);
            let state = context.metadata();
            let step = match is_draining(&state) {
                true => Some(self.drain().await),
                false => self.follow(&state).await,
            };
            if let Some(step) = step
                && let Err(failure) = link.step(step).await
            {
                tracing::debug!(
                    link = link.name,
                    reason = failure.message,
                    "cannot record a link's progress; trying again"
                );
                context.sleep(ROUND_EVERY).await;
            }
            race(context.until(is_draining), context.clock.sleep_until(next)).await;
        }
    }

    async fn follow(&mut self, state: &Metadata) -> Option<LinkStep> {
        let began = self.link.context.now().mono;
        let failures =
            self.round(state, None).await.map_or_else(|failure| vec![failure.message], |found| found.failures);
        self.failing_since = self.failing_since.or(Some(began)).filter(|_| !failures.is_empty());
        if self.failing_since.is_some_and(|since| self.link.context.elapsed(since) < FAILURES_COUNT_AFTER) {
            return None;
        }
        let obstacles = bounded(self.definitions.lock().clone()?.into_iter().chain(failures));
        (obstacles != self.link.current(state).obstacles).then_some(LinkStep::Obstacles(obstacles))
    }

    async fn drain(&mut self) -> LinkStep {
        let link = self.link;
        let began = link.context.now().mono;
        // The first round rarely sees a fetch that began during the promotion, so it never decides against it, however slow it is.
        let mut may_refuse = planted(Plant::LinkRefusesAfterOneRound);
        loop {
            let mut reasons = link.copy_definitions(Some(began)).await;
            let state = link.context.metadata();
            match self.round(&state, Some(link.context.elapsed(began))).await {
                Ok(found) => reasons.extend(found.failures.into_iter().chain(found.lag.unfinished)),
                Err(failure) => reasons.push(failure.message),
            }
            let record = link.current(&state);
            let reasons = bounded(record.stops().chain(reasons));
            if reasons.is_empty() {
                return LinkStep::Drained(state.mirrors_digest(record));
            }
            if may_refuse && link.context.elapsed(began) >= DRAINING_PATIENCE {
                return LinkStep::Refuse(reasons);
            }
            may_refuse = true;
            link.context.sleep(DRAINING_PAUSE).await;
        }
    }

    /// `draining_for` is the time since the promotion began, if one has.
    async fn round(&mut self, state: &Metadata, draining_for: Option<Millis>) -> Result<Findings> {
        let link = self.link;
        let is_final = draining_for.is_some();
        let mut topics = Vec::from_iter(link.current(state).topics.keys().cloned());
        let cluster = link.describe((!is_final).then_some(&topics)).await?;
        let is_missing =
            |name: &&String| link.record.spec.selects(name) && !link.current(state).topics.contains_key(*name);
        topics.extend(cluster.topics.keys().filter(is_missing).cloned());
        let partitions = link.survey(state, &cluster).await;
        let mut found = self.judge(&partitions, draining_for).await;
        for name in topics {
            let counts = cluster.topics.get(&name).zip(state.topics.get(&name));
            if counts.is_none_or(|(there, here)| there.partitions.len() != here.partitions.len()) {
                found.lag.topics.remove(&name);
            }
            if found.lag.topics.entry(name.clone()).or_default().is_none() {
                found.lag.unfinished.push(format!("topic {name} could not be compared with the source"));
            }
        }
        let ends = partitions
            .into_iter()
            .filter_map(|it| Some(((it.source.topic, it.source.number), it.ends.ok()?.here)))
            .collect();
        self.copy_groups(state, &ends, is_final, &mut found).await;
        found.lag.unfinished = bounded(found.lag.unfinished);
        found.lag.notes =
            Some(bounded(link.notes.lock().values().flatten().cloned())).filter(|notes| !notes.is_empty());
        link.all.lags.lock().insert(link.name.clone(), found.lag.clone());
        Ok(found)
    }

    async fn judge(&mut self, partitions: &[Surveyed], draining_for: Option<Millis>) -> Findings {
        let now = self.link.context.now();
        let mut found = Findings::default();
        found.lag.measured = now.wall;
        let mut failed = BTreeMap::<&str, Vec<String>>::new();
        let mut held = None;
        for Surveyed { group, source, ends } in partitions {
            let topic = &source.topic;
            let lag = found.lag.topics.entry(topic.clone()).or_insert(Some(0));
            *lag = lag.zip(ends.as_ref().ok()).map(|(lag, ends)| lag.saturating_add(ends.there.abs_diff(ends.here)));
            let ends = match ends {
                Ok(ends) => ends,
                Err(failure) => {
                    failed.entry(&failure.message).or_default().push(format!("{topic}/{}", source.number));
                    continue;
                }
            };
            let held_for = self.held_at.of(*group, ends.is_held.then_some(ends.here), now.mono);
            if ends.is_held && held.is_none_or(|(longest, _)| held_for > longest) {
                held = Some((held_for, source));
            }
            if self.source_ends.of(*group, Some(ends.there), now.mono) < QUIET {
                found.lag.unfinished.push(format!(
                    "topic {topic} has not been quiet at the source for {}; stop its producers",
                    human::duration(QUIET.0)
                ));
            } else if ends.here < ends.there && !planted(Plant::LinkPromotedWithLag) {
                found.lag.unfinished.push(format!("topic {topic} is not completely copied"));
            } else if ends.age.zip(draining_for).is_some_and(|(age, limit)| age > limit) {
                // A source that has just come back from a snapshot may have other records up to the same end.
                found.lag.unfinished.push(format!("topic {topic} has not been fetched since the promotion began"));
            }
        }
        for (failure, names) in failed {
            let others = if names.len() > 1 { " and others" } else { "" };
            found.failures.push(format!("partition {}{others}: {failure}", names[0]));
        }
        if let Some((held_for, source)) = held.filter(|(held_for, _)| *held_for >= QUIET)
            && !planted(Plant::LinkPromotedWithLag)
        {
            let name =
                self.link.source.open_transaction(source).await.unwrap_or_else(|| "of an unknown producer".into());
            let list = if held_for < TRANSACTION_PATIENCE { &mut found.lag.unfinished } else { &mut found.failures };
            list.insert(
                0,
                format!("the open transaction {name} holds back partition {}/{}", source.topic, source.number),
            );
        }
        found
    }

    async fn copy_groups(&mut self, state: &Metadata, ends: &MirrorEnds, is_final: bool, found: &mut Findings) {
        let earlier_failures = found.failures.len();
        if (is_final || !self.has_seen_all_groups) && !planted(Plant::LinkTrustsListOfGroups) {
            match self.link.source.has_all_coordinators().await {
                Ok(true) => {}
                Ok(false) => found.failures.push(NO_COORDINATOR.into()),
                Err(error) => found.failures.push(format!("groups: {error}")),
            }
        }
        let mut groups = Vec::new();
        for listed in self.link.source.groups().await {
            match listed {
                Ok(listed) => groups.extend(listed),
                Err(error) => found.failures.push(format!("groups: {error}")),
            }
        }
        // Brokers report no error for groups whose coordinator is being elected. They just do not list them.
        let listed = BTreeSet::from_iter(groups.iter().map(|group| group.name.clone()));
        let unlisted = self.readers.values().filter(|group| !listed.contains(&group.name)).cloned();
        groups.extend(unlisted.map(|group| SourceGroup { coordinator: None, has_members: true, ..group }));
        groups.sort_by(|a, b| a.name.cmp(&b.name));
        if let Err(failure) = self.copy_unjoined_groups(&groups).await {
            found.failures.push(format!("settings of groups: {failure}"));
        }
        // A group with members prevents the promotion anyway, unless it reads only other topics.
        let must_be_stable = |group: &&SourceGroup| is_final && !group.has_members;
        let (settled, others): (Vec<_>, Vec<_>) = groups.iter().partition(must_be_stable);
        let mut known = self.link.source.positions_in_bulk(&others, false).await;
        known.extend(self.link.source.positions_in_bulk(&settled, true).await);
        let copies = Vec::from_iter(groups.iter().map(|group| {
            self.link.copy_positions(state, group, ends, must_be_stable(&group), known.remove(&group.name))
        }));
        let outcomes: Vec<_> = futures::stream::iter(copies).buffered(GROUPS_AT_ONCE).collect().await;
        for (group, outcome) in groups.iter().zip(outcomes) {
            match outcome {
                Ok(Positions::Unrelated) => _ = self.readers.remove(&group.name),
                Ok(positions) => {
                    self.readers.insert(group.name.clone(), group.clone());
                    if positions == Positions::Refused && !planted(Plant::LinkIgnoresRefusedPositions) {
                        found.lag.unfinished.push(format!(
                            "the positions of group {:?} cannot be copied while it has members here; stop them for a moment",
                            group.name
                        ));
                    }
                    // After a change, the ends have to be read again: the group may have written results just before it.
                    if group.has_members || positions == Positions::Changed {
                        found
                            .lag
                            .unfinished
                            .push(format!("group {:?} is active at the source; stop its consumers", group.name));
                    }
                }
                Err(failure) => found.failures.push(format!("group {:?}: {failure}", group.name)),
            }
        }
        self.has_seen_all_groups = found.failures.len() == earlier_failures;
    }

    /// A group that nobody has joined consists only of its settings.
    async fn copy_unjoined_groups(&self, joined: &[SourceGroup]) -> Result<()> {
        let mut names = self.link.source.configured_groups().await?;
        names.retain(|name| joined.binary_search_by(|group| group.name.cmp(name)).is_err());
        let copies = Vec::from_iter(names.iter().map(|name| self.link.copy_unstarted_group(name)));
        futures::stream::iter(copies).buffered(GROUPS_AT_ONCE).try_collect().await
    }
}

/// Reasons quote the source, and are stored in the cluster's state.
fn bounded(reasons: impl IntoIterator<Item = String>) -> Vec<String> {
    let mut seen = BTreeSet::new();
    let shortened = reasons.into_iter().map(|reason| human::shorten(&reason, REASON_COLUMNS_MAX));
    shortened.filter(|reason| seen.insert(reason.clone())).take(REASONS_MAX).collect()
}

async fn promote(link: &Link) {
    let context = &link.context;
    let mut promoted = BTreeSet::new();
    loop {
        let state = context.metadata();
        let record = link.current(&state);
        if record.phase != LinkPhase::Promoting {
            return;
        }
        let groups = Vec::from_iter(state.mirrors(record).filter(|group| !promoted.contains(group)));
        let asks = Vec::from_iter(groups.iter().map(|&group| {
            context.request(
                ANSWER_WITHIN,
                Target::Leader(group),
                Request::Mirror { group, request: MirrorRequest::Set(MirrorState::Promoted) },
            )
        }));
        let outcomes: Vec<_> = futures::stream::iter(asks).buffered(PARTITIONS_AT_ONCE).collect().await;
        promoted.extend(groups.iter().zip(outcomes).filter(|(_, outcome)| outcome.is_ok()).map(|(group, _)| *group));
        let stuck =
            groups.iter().filter(|group| !promoted.contains(group)).filter_map(|group| state.partitions.get(group));
        let obstacles = bounded(stuck.map(|it| {
            format!("partition {}/{} has no leader; start its nodes, or delete the topic", it.topic, it.partition)
        }));
        // A step that fails is repeated.
        if obstacles.is_empty() {
            let _ = link.step(LinkStep::Promoted).await;
        } else if obstacles != record.obstacles {
            let _ = link.step(LinkStep::Obstacles(obstacles)).await;
        }
        context.sleep(DRAINING_PAUSE).await;
    }
}
