//! Links (docs/contribute/design/links.md). The leader of each partition copies its records, and the leader of `__meta` all else.

mod controller;
mod definitions;
mod fetcher;
mod mirrors;
mod positions;
mod share_groups;
pub mod source;
mod survey;
mod unfit;

use std::collections::BTreeMap;
use std::sync::Arc;

use base::{ErrorCode, GroupId, Millis};
use futures::FutureExt;
use futures::future::BoxFuture;
use metadata::links::{LinkChange, LinkRecord, LinkSpec, LinkStep};
use metadata::{Command, Metadata};
use parking_lot::Mutex;
use ports::{GetLinkLags, LinkLag, ProbeSource, ProbedSource};
use stream::mirror::source::{SourceCluster, SourceTopic};

use self::source::{Source, Sources};
use self::survey::{GetMirrors, Progress};
use crate::context::race;
use crate::ports::Ports;
use crate::runners::{for_each_assigned, while_leading};
use crate::{Context, Failure, Result, Services};

/// This bounds each request to this cluster.
const ANSWER_WITHIN: Millis = Millis(5_000);
/// So many partitions are written at once.
const PARTITIONS_AT_ONCE: usize = 256;

struct Links {
    services: Services,
    sources: Arc<dyn Sources>,
    /// This node copies these partitions.
    mirrors: Mutex<BTreeMap<GroupId, Progress>>,
    lags: Mutex<BTreeMap<String, LinkLag>>,
}

pub(crate) fn run(services: &Services, ports: &Ports) -> BoxFuture<'static, ()> {
    let links = Arc::new(Links {
        services: services.clone(),
        sources: ports.sources.clone(),
        mirrors: Mutex::default(),
        lags: Mutex::default(),
    });
    services.answer_with(&links, |links, ProbeSource(spec)| async move { links.probe(&spec).await });
    services.answer_with(&links, |links, GetLinkLags| async move { Ok(links.lags.lock().clone()) });
    services.answer_with(&links, |links, GetMirrors| async move { Ok(links.led_mirrors()) });
    Box::pin(async move {
        let context = &links.services.context;
        let for_each = |work: fn(Link) -> BoxFuture<'static, ()>| {
            let links = &links;
            for_each_assigned(
                context,
                |state| &state.links,
                |link| Some(link.revision),
                move |name, _, record| work(links.open(name, record)),
            )
        };
        let control = while_leading(context, || for_each(|link| controller::run(link).boxed()));
        race(for_each(|link| mirrors::run(link).boxed()), control).await;
    })
}

impl Links {
    fn open(self: &Arc<Self>, name: String, record: LinkRecord) -> Link {
        Link {
            context: self.services.context.clone(),
            all: self.clone(),
            source: self.sources.open(&record.spec),
            name,
            record,
            notes: Mutex::default(),
        }
    }

    async fn probe(&self, spec: &LinkSpec) -> Result<ProbedSource> {
        let cluster = self.sources.open(spec).describe(None).await?;
        Ok(ProbedSource {
            cluster: cluster.id,
            topics: cluster.topics.into_keys().filter(|name| spec.selects(name)).collect(),
        })
    }

    fn led_mirrors(&self) -> BTreeMap<GroupId, Progress> {
        let mut mirrors = self.mirrors.lock();
        mirrors.retain(|group, it| self.services.context.node.leading_term(*group) == Some(it.term));
        let aged = |it: &Progress| Progress { age: it.asked.map(|at| self.services.context.elapsed(at)), ..it.clone() };
        mirrors.iter().map(|(group, it)| (*group, aged(it))).collect()
    }
}

/// One revision of a link, as a worker uses it.
struct Link {
    context: Context,
    all: Arc<Links>,
    source: Arc<dyn Source>,
    name: String,
    /// This is the record from when the work began.
    record: LinkRecord,
    /// For each topic, its settings that muster does not have.
    notes: Mutex<BTreeMap<String, Vec<String>>>,
}

impl Link {
    fn current<'a>(&'a self, state: &'a Metadata) -> &'a LinkRecord {
        state.links.get(&self.name).unwrap_or(&self.record)
    }

    async fn step(&self, step: LinkStep) -> Result<()> {
        let change = LinkChange::Step(self.record.revision, step);
        self.context.commit(ANSWER_WITHIN, Command::ChangeLink { name: self.name.clone(), change }).await.map(drop)
    }

    async fn describe(&self, topics: Option<&[String]>) -> Result<SourceCluster> {
        let cluster = self.source.describe(topics).await?;
        if cluster.id != self.record.source {
            return Err(obstacle(format!(
                "the brokers now belong to the cluster {}, and not to {}",
                cluster.id, self.record.source
            )));
        }
        Ok(cluster)
    }

    /// The topics that are being copied, each with its original and its partitions here.
    fn followed<'a>(
        &'a self,
        state: &'a Metadata,
        cluster: &'a SourceCluster,
    ) -> Vec<(&'a SourceTopic, &'a [GroupId])> {
        let followed = self.current(state).topics.iter().filter_map(|(name, linked)| {
            let original =
                cluster.topics.get(name).filter(|it| it.id == linked.source_id && linked.stopped.is_none())?;
            Some((original, state.topics.get(name)?.partitions.as_slice()))
        });
        followed.collect()
    }
}

fn obstacle(message: impl Into<String>) -> Failure {
    Failure::new(ErrorCode::FailedPrecondition, message)
}
