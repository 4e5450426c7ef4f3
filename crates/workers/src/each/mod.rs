//! Runs a job for the records of a topic. The leader of each partition reads batches, creates a run for each, and commits their
//! results in order.
//!
//! Only the transaction decides what counts. Runs and VMs may be repeated, and a former leader may still be at work: its
//! successor fences its producer, and then continues at the committed offset.

mod execute;
mod lines;
mod source;

use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::ops::Range;

use base::{ClusterVersion, ErrorCode, GroupId, Millis, TopicId};
use compute::job::{Each, Outcome, consumer_group};
use coordinator::{Commit, CommittedOffset, GroupsReply, GroupsRequest, Member, TopicCommit};
use engine::{Reply, Request};
use futures::FutureExt;
use futures::future::RemoteHandle;
use futures::stream::FuturesUnordered;
use metadata::{Command, CommandResult, CoordinatorKind, JobChange, RunSelection};
use stream::Record;
use tokio::sync::mpsc;

use self::execute::Processed;
use self::source::{Batch, Source};
use crate::context::race;
use crate::limits::STATE_ANSWER_WITHIN;
use crate::retry::Retry;
use crate::runners::{for_each_wanted, keep_running};
use crate::transaction::{TransactionalProducer, ask, coordinator};
use crate::{ConsoleLines, Context, Failure, Result, Services};

/// The metadata of a job's offsets. They must never expire, or an idle job would process its topic again.
pub(crate) const OFFSET_NOTE: &str = "muster job";
/// Batches of all partitions of a job that are in memory, unless it has more partitions.
const BATCHES_AHEAD_MAX: usize = 128;
const RETRY: Retry = Retry::every(Millis(200)).doubling_to(Millis(10_000));

/// A partition that this node leads, for one version of a job's settings.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
struct Assignment {
    job: String,
    version: u64,
    partition: u32,
    group: GroupId,
}

/// The work on one partition, until its first failure.
struct Processor<'a> {
    context: &'a Context,
    services: &'a Services,
    consoles: &'a mpsc::Sender<ConsoleLines>,
    assignment: &'a Assignment,
    each: Each,
    topic_id: TopicId,
}

/// A batch whose run is under way.
type Started = (Batch, RemoteHandle<Result<Processed>>);

pub(crate) async fn run(services: Services, consoles: mpsc::Sender<ConsoleLines>) {
    let context = &services.context;
    for_each_wanted(context, || assignments(context), |assignment| keep_processing(&services, &consoles, assignment))
        .await;
}

fn assignments(context: &Context) -> BTreeSet<Assignment> {
    let metadata = context.metadata();
    let mut all = BTreeSet::new();
    for job in metadata.jobs.values().filter(|job| !job.paused) {
        let Some(topic) = job.spec.each.as_ref().and_then(|each| metadata.topics.get(&each.topic)) else { continue };
        let led = (0..).zip(&topic.partitions).filter(|(_, group)| context.node.leading_term(**group).is_some());
        all.extend(led.map(|(partition, &group)| Assignment {
            job: job.name.clone(),
            version: job.version,
            partition,
            group,
        }));
    }
    all
}

async fn keep_processing(services: &Services, consoles: &mpsc::Sender<ConsoleLines>, assignment: Assignment) {
    let context = &services.context;
    let metadata = context.metadata();
    let Some(job) = metadata.jobs.get(&assignment.job) else { return };
    let Some(each) = job.spec.each.clone() else { return };
    let Some(topic) = metadata.topics.get(&each.topic) else { return };
    let ahead = (BATCHES_AHEAD_MAX / topic.partitions.len()).clamp(1, job.spec.parallel as usize);
    let processor = Processor { context, services, consoles, assignment: &assignment, each, topic_id: topic.topic_id };
    drop(metadata);
    let mut backoff = RETRY.begin(context.now().mono);
    loop {
        let mut has_progressed = false;
        let Err(error) = processor.process(ahead, &mut has_progressed).await;
        tracing::warn!(job = assignment.job, assignment.partition, %error, "the job continues at its committed offset");
        if has_progressed {
            backoff = RETRY.begin(context.now().mono);
        }
        context.sleep(backoff.next_pause(context.now().mono).unwrap_or_default()).await;
    }
}

impl Processor<'_> {
    async fn process(&self, ahead: usize, has_progressed: &mut bool) -> Result<Infallible> {
        let Assignment { job, partition, group, .. } = self.assignment;
        let mut producer =
            TransactionalProducer::start(self.context, format!("{}.{partition}", consumer_group(job))).await?;
        self.change(JobChange::Cancel(RunSelection::Partition(*partition))).await?;
        self.each.output.iter().try_for_each(|topic| self.partitions_of(topic).map(drop))?;
        let committed = self.committed().await?;
        let offset = match &committed {
            Some(committed) => committed.offset,
            None => Source::log_start(self.context, *group).await?,
        };
        if committed.is_none_or(|committed| committed.expires.is_none()) {
            producer.commit(&BTreeMap::new(), self.offsets(offset)).await?;
        }
        let (started, mut in_order) = mpsc::channel(ahead);
        let commit_in_order = async {
            loop {
                let (batch, processed): Started = in_order.recv().await.expect("the sender outlives this loop");
                self.settle(&mut producer, batch, processed.await?).await?;
                *has_progressed = true;
            }
        };
        race(commit_in_order, self.start_runs(Source::new(*group, offset), &started)).await
    }

    async fn start_runs(&self, mut source: Source, started: &mpsc::Sender<Started>) -> Result<Infallible> {
        let mut running = FuturesUnordered::new();
        loop {
            let next = async {
                let place = started.reserve().await.expect("the receiver outlives this loop");
                source.next(self.context, &self.each).await.map(|batch| (place, batch))
            };
            let (place, batch) = race(keep_running(&mut running), next).await?;
            if let Some(missed) = batch.missed.clone() {
                race(keep_running(&mut running), self.report_missed(missed)).await?;
            }
            let (run, processed) = self.execute(batch.clone()).remote_handle();
            running.push(run);
            place.send((batch, processed));
        }
    }

    /// The report comes before the commit that passes these offsets, so no failure loses it.
    async fn report_missed(&self, Range { start: first, end }: Range<i64>) -> Result<()> {
        let Assignment { job, partition, .. } = self.assignment;
        tracing::warn!(job, partition, first, end, "records were deleted before the job could process them");
        if self.context.metadata().cluster_version >= ClusterVersion::V5 {
            self.change(JobChange::Missed { partition: *partition, first, end }).await?;
        }
        Ok(())
    }

    /// Commits a batch. One that has failed is halved until single records fail, and only those become dead letters.
    async fn settle(
        &self,
        producer: &mut TransactionalProducer<'_>,
        mut batch: Batch,
        mut processed: Processed,
    ) -> Result<()> {
        let mut later = Vec::new();
        loop {
            match processed {
                Processed::Failed(_) if batch.records.len() > 1 => later.extend(batch.halves().into_iter().rev()),
                Processed::Failed(outcome) => {
                    producer.commit(&self.dead_letter(&batch, &outcome).await?, self.offsets(batch.end)).await?
                }
                Processed::Results(results) => {
                    let records = self.each.output.as_ref().map(|topic| self.route(topic, results)).transpose()?;
                    producer.commit(&records.unwrap_or_default(), self.offsets(batch.end)).await?;
                }
            }
            let Some(next) = later.pop() else { return Ok(()) };
            processed = self.execute(next.clone()).await?;
            batch = next;
        }
    }

    async fn dead_letter(&self, batch: &Batch, outcome: &Outcome) -> Result<BTreeMap<GroupId, Vec<Record>>> {
        let name = self.each.dead_letter_topic(&self.assignment.job);
        if !self.context.metadata().topics.contains_key(&name) {
            let mut topic_id = TopicId([0; 16]);
            self.context.random.fill(&mut topic_id.0)?;
            let create = Command::CreateTopic {
                name: name.clone(),
                topic_id,
                partitions: 1,
                replication_factor: None,
                config: Vec::new(),
            };
            self.context.commit(STATE_ANSWER_WITHIN, create).await?;
        }
        let (offset, original) = batch.records[0].clone();

        let notes = [
            ("topic", self.each.topic.clone()),
            ("partition", self.assignment.partition.to_string()),
            ("offset", offset.to_string()),
            ("exit_code", outcome.code.to_string()),
            ("reason", outcome.reason.clone()),
        ];
        let record = crate::dead_letters::letter(original, "muster", notes, self.context.now().wall);
        self.route(&name, vec![record])
    }

    fn partitions_of(&self, topic: &str) -> Result<Vec<GroupId>> {
        let partitions = self.context.metadata().topics.get(topic).map(|topic| topic.partitions.clone());
        partitions.ok_or_else(|| Failure::new(ErrorCode::NotFound, format!("there is no topic {topic}")))
    }

    /// Records go by their keys. Those without one stay in the order of their input partition.
    fn route(&self, topic: &str, records: Vec<Record>) -> Result<BTreeMap<GroupId, Vec<Record>>> {
        let partitions = self.partitions_of(topic)?;
        let mut routed = BTreeMap::<_, Vec<_>>::new();
        for record in records {
            let number = record
                .key
                .as_ref()
                .map_or(self.assignment.partition, |key| records::partition_of(key, partitions.len()));
            routed.entry(partitions[number as usize % partitions.len()]).or_default().push(record);
        }
        Ok(routed)
    }

    async fn committed(&self) -> Result<Option<CommittedOffset>> {
        let name = consumer_group(&self.assignment.job);
        let partition = self.assignment.partition.cast_signed();
        let group = coordinator(self.context, CoordinatorKind::ConsumerGroups, &name).await?;
        let request = GroupsRequest::StableOffsets {
            group: name,
            topics: Some([(self.each.topic.clone(), vec![partition])].into()),
        };
        match ask(self.context, group, Request::Groups { group, request }).await? {
            Reply::Groups(GroupsReply::StableOffsets { offsets, undecided })
                if undecided.values().all(Vec::is_empty) =>
            {
                let topic = offsets.get(&self.each.topic).filter(|topic| topic.topic_id == self.topic_id);
                Ok(topic.and_then(|topic| topic.partitions.get(&partition)).cloned())
            }
            _ => Err(Failure::new(ErrorCode::Busy, "a transaction with the job's offset is still open")),
        }
    }

    fn offsets(&self, offset: i64) -> Commit {
        let committed = self.context.now().wall.0;
        let offset = CommittedOffset {
            offset,
            leader_epoch: -1,
            metadata: OFFSET_NOTE.to_owned(),
            committed,
            expires: Some(i64::MAX),
        };
        let partitions = [(self.assignment.partition.cast_signed(), offset)].into();
        Commit {
            member: Member { group: consumer_group(&self.assignment.job), generation: -1, ..Member::default() },
            topics: vec![TopicCommit { topic: self.each.topic.clone(), topic_id: self.topic_id, partitions }],
        }
    }

    async fn change(&self, change: JobChange) -> Result<CommandResult> {
        self.context.commit(STATE_ANSWER_WITHIN, Command::ChangeJob { name: self.assignment.job.clone(), change }).await
    }
}
