//! Tiered storage (docs/contribute/design/tiers.md). The leader of a partition uploads and deletes its objects, the leader of
//! `__meta` deletes those of deleted topics, and any replica reads them.

mod cache;
mod collect;
mod id_file;
mod inventory;
mod offload;
mod old_copy;
mod partition;
mod purge;
mod read;
mod store;
mod upload;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use base::simulation::{Plant, planted};
use base::{ClusterId, GroupId, Millis, Mono};
use engine::{Reply, Request, Target};
use metadata::tiers::NewerObject;
use parking_lot::Mutex;
use ports::{GetTierReport, ProbeTierStore, TierReport};
use stream::tier::{ObjectName, Piece, TierRequest, TierStatus};
use tokio::sync::Semaphore;

use self::cache::Cache;
use self::partition::Keeper;
use crate::context::race;
use crate::limits::{TIER_CACHE_BYTES_MAX, TIER_UPLOAD_BYTES_MAX};
use crate::ports::Ports;
use crate::runners::{for_each_listed, while_leading};
use crate::{Context, Failure, Pace, Result, Services};

const ANSWER_WITHIN: Millis = Millis(10_000);
/// An upload that was given up can still arrive for so many intervals, which are longer than a request may take.
const LATE_INTERVALS: u64 = 72;
/// This bounds the partitions that delete objects at once, and the requests of each.
const REQUESTS_MAX: usize = 8;
const LOSSES_REPORTED_MAX: usize = 32;

pub struct Tiers {
    context: Context,
    ports: Ports,
    pace: Pace,
    opened: tokio::sync::Mutex<Option<store::Opened>>,
    blocks: Mutex<Cache>,
    lists: Mutex<Cache>,
    upload_bytes: Semaphore,
    collectors: Semaphore,
    /// Only its counters are used.
    totals: Mutex<TierReport>,
    store_problem: Mutex<Option<String>>,
    /// The last failure of a read, and until when it is reported.
    read_problem: Mutex<Option<(String, Mono)>>,
    /// The partitions that this node leads, and `__meta` for the purges.
    led: Mutex<BTreeMap<GroupId, Condition>>,
}

#[derive(Default)]
struct Condition {
    problem: Option<String>,
    lost: Option<Piece>,
    pending_bytes: u64,
    /// This object shows that the node runs on an old copy of its data directory.
    newer_object: Option<NewerObject>,
}

/// The folder with a partition's objects. A restored cluster has a new id, so it leaves those of the original alone.
#[must_use]
pub fn tier_folder(cluster: ClusterId, group: GroupId) -> String {
    let cluster = if planted(Plant::TierSharesFolders) { ClusterId::default() } else { cluster };
    format!("{}/{cluster}/{}", backup::TIERS_FOLDER, group.0)
}

impl Tiers {
    pub(crate) fn serve(services: &Services, ports: &Ports, pace: Pace) -> Arc<Tiers> {
        let tiers = Arc::new(Tiers {
            context: services.context.clone(),
            ports: ports.clone(),
            pace,
            opened: Default::default(),
            blocks: Mutex::new(Cache::new(TIER_CACHE_BYTES_MAX.min(32 * pace.tier_block_bytes))),
            lists: Mutex::new(Cache::new(2 * pace.tier_block_bytes)),
            upload_bytes: Semaphore::new(TIER_UPLOAD_BYTES_MAX as usize),
            collectors: Semaphore::new(REQUESTS_MAX),
            totals: Mutex::default(),
            store_problem: Mutex::default(),
            read_problem: Mutex::default(),
            led: Mutex::default(),
        });
        services.answer_with(&tiers, |it, probe: ProbeTierStore| async move { it.probe(probe).await });
        services.answer_with(&tiers, |it, GetTierReport| async move { Ok(it.report()) });
        tiers
    }

    pub(crate) async fn run(self: Arc<Self>) {
        self.context.until(|state| state.tiers.store.is_some()).await;
        let keepers = for_each_listed(|_| self.next_led(), |(group, term)| Keeper::new(&self, group, term).run());
        race(
            keepers,
            race(race(self.watch_store(), self.adopt_strays()), while_leading(&self.context, || self.purge())),
        )
        .await;
    }

    /// The tiered partitions that this node leads after a pause, with their terms.
    async fn next_led(&self) -> BTreeSet<(GroupId, u64)> {
        self.context.sleep(Millis(self.pace.tier_interval.0 / 2)).await;
        let state = self.context.metadata();
        let groups = state.topics_in_store().flat_map(|topic| &topic.partitions).chain([&GroupId::META]);
        let led = groups
            .filter(|_| state.tiers.store.is_some())
            .filter_map(|group| Some((*group, self.context.node.leading_term(*group)?)));
        let led = BTreeMap::from_iter(led);
        self.led.lock().retain(|group, _| led.contains_key(group));
        [&self.blocks, &self.lists].into_iter().for_each(|cache| cache.lock().expire(self.context.now().mono));
        led.into_iter().filter(|(group, _)| *group != GroupId::META).collect()
    }

    #[must_use]
    pub fn report(&self) -> TierReport {
        let read_problem = self.read_problem.lock().clone().filter(|(_, until)| self.after(0) < *until);
        let newer_object = self.newer_object();
        let led = self.led.lock();
        let losses = led.iter().filter_map(|(group, it)| Some((*group, self.describe_loss(*group, it.lost.as_ref()?))));
        TierReport {
            problem: self
                .store_problem
                .lock()
                .clone()
                .or_else(|| led.values().find_map(|it| it.problem.clone()))
                .or(read_problem.map(|it| it.0)),
            newer_object,
            losses: losses.take(LOSSES_REPORTED_MAX).collect(),
            pending_bytes: led.values().map(|it| it.pending_bytes).sum(),
            ..self.totals.lock().clone()
        }
    }

    fn note_outcome(&self, group: GroupId, outcome: Result<()>) {
        // Elections and lost objects have alerts of their own.
        let problem =
            outcome.err().filter(|it| !it.is_transient() && it.code != base::ErrorCode::Corrupt).map(|it| it.message);
        let mut led = self.led.lock();
        let condition = led.entry(group).or_default();
        if let (None, Some(reason)) = (&condition.problem, &problem) {
            tracing::warn!(%group, reason, "tiered storage fails; trying again");
        }
        condition.problem = problem;
    }

    fn note_loss(&self, group: GroupId, piece: Piece) -> Failure {
        let reason = self.describe_loss(group, &piece);
        if self.context.node.leading_term(group).is_some() {
            self.led.lock().entry(group).or_default().lost.get_or_insert_with(|| {
                tracing::error!(reason, "an object is lost");
                piece
            });
        }
        Failure::new(base::ErrorCode::Corrupt, reason)
    }

    fn describe_loss(&self, group: GroupId, piece: &Piece) -> String {
        let (title, path) = (self.title(group), self.path(group, &piece.object));
        format!(
            "offsets {} to {} of {title} cannot be read from the store: {path} is missing or altered",
            piece.base,
            piece.next - 1
        )
    }

    fn title(&self, group: GroupId) -> String {
        self.context.metadata().partitions.get(&group).map_or(format!("group {group}"), |it| it.title())
    }

    fn folder(&self, group: GroupId) -> String {
        tier_folder(self.context.node.cluster(), group)
    }

    fn path(&self, group: GroupId, object: &ObjectName) -> String {
        format!("{}/{object}", self.folder(group))
    }

    /// Names the partition's history. After a recovery or a revival, the store may have objects that its log has lost.
    fn recovery(&self, group: GroupId) -> u64 {
        let state = self.context.metadata();
        let revivals = state.partitions.get(&group).map_or(0, metadata::PartitionRecord::revivals);
        state.recovery.map_or(0, |id| u128::from_le_bytes(id.0) as u64).wrapping_add(revivals.into())
    }

    fn random(&self) -> Result<u64> {
        let mut bytes = [0; 4];
        self.context.random.fill(&mut bytes)?;
        Ok(u32::from_le_bytes(bytes).into())
    }

    fn intervals(&self, count: u64) -> Millis {
        Millis(count * self.pace.tier_interval.0)
    }

    fn after(&self, intervals: u64) -> Mono {
        self.context.deadline(self.intervals(intervals))
    }

    async fn status(&self, target: Target, group: GroupId) -> Result<TierStatus> {
        match self.context.request(ANSWER_WITHIN, target, Request::Tier { group, request: TierRequest::Status }).await?
        {
            Reply::Tier(status) => Ok(*status),
            _ => Err(Failure::unexpected_reply()),
        }
    }
}
