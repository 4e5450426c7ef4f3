//! Attached Erlang clusters: holds the connections that are assigned to this node, samples, and answers operations.

mod connection;
mod events;
mod requests;
mod sampler;
mod takeover;

use std::collections::BTreeMap;
use std::sync::Arc;

use base::simulation::{Plant, planted};
use base::{ErrorCode, Millis, Wall};
use beam::Sample;
use futures::future::join4;
use metadata::{Attachment, BeamChange, Command, Metadata};
use parking_lot::Mutex;

use crate::ports::{ErlangCluster, Ports};
use crate::retry::Retry;
use crate::runners::{for_each_assigned, while_leading};
use crate::{Context, Failure, Result, Services};

/// For each request to muster's own cluster.
const REQUEST_WITHIN: Millis = Millis(5_000);
const RETRY_PAUSE: Millis = Millis(500);
const RETRY: Retry = Retry::every(RETRY_PAUSE);
/// Problems of one Erlang cluster that an alert names.
const PROBLEMS_REPORTED_MAX: usize = 3;

/// The worker for attached Erlang clusters.
pub struct Attachments {
    context: Context,
    ports: Ports,
    /// By name and epoch. The attachments of a restored cluster share their first epoch.
    holdings: Mutex<BTreeMap<(String, u64), Arc<Holding>>>,
}

/// An attachment that this node holds during one epoch.
struct Holding {
    name: String,
    epoch: u64,
    cluster: Arc<dyn ErlangCluster>,
    latest: Mutex<Option<LatestSample>>,
    outcomes: requests::Outcomes,
}

/// The last sample of an Erlang cluster.
#[derive(Clone)]
pub struct LatestSample {
    pub cluster: String,
    pub time: Wall,
    pub sample: Arc<Sample>,
}

impl Attachments {
    pub(crate) fn serve(context: &Context, services: &Services, ports: &Ports) -> Arc<Attachments> {
        let attachments =
            Arc::new(Attachments { context: context.clone(), ports: ports.clone(), holdings: Mutex::default() });
        attachments.serve_requests(services);
        attachments
    }

    pub(crate) async fn run(self: Arc<Self>) {
        let own_epoch = |attachment: &Attachment| (attachment.holder == self.context.me()).then_some(attachment.epoch);
        let hold = |name, epoch, _| self.hold(name, epoch);
        join4(
            for_each_assigned(&self.context, |metadata| &metadata.attachments, own_epoch, hold),
            self.release_past_epochs(),
            while_leading(&self.context, || self.replace_holders()),
            self.adopt_unreached(),
        )
        .await;
    }

    /// The last sample of each attachment that this node holds.
    #[must_use]
    pub fn latest_samples(&self) -> Vec<LatestSample> {
        self.holdings.lock().values().filter_map(|holding| holding.latest.lock().clone()).collect()
    }

    /// The most serious problems in those samples, by cluster.
    #[must_use]
    pub fn problems(&self) -> BTreeMap<String, Vec<String>> {
        let mut by_cluster = BTreeMap::new();
        for latest in self.latest_samples() {
            let problems = beam::Status::of(&latest.sample).problems.into_iter().take(PROBLEMS_REPORTED_MAX);
            by_cluster.insert(latest.cluster, problems.map(|problem| problem.reason).collect());
        }
        by_cluster
    }

    async fn hold(&self, name: String, epoch: u64) {
        let mut warned = false;
        let mut backoff = RETRY.begin(self.context.now().mono);
        loop {
            // A restarted node replays assignments that are long over, so it waits for the current state.
            if self.latest().await.is_ok() {
                match self.holding(&name, epoch) {
                    Ok(holding) => return self.sample(&holding).await,
                    // A new member may still wait for its keys.
                    Err(failure) if failure.code != ErrorCode::StaleEpoch && !warned => {
                        warned = true;
                        let error = failure.message;
                        tracing::warn!(cluster = name, error, "cannot connect to this Erlang cluster yet");
                    }
                    Err(_) => {}
                }
            }
            self.context.sleep(backoff.next_pause(self.context.now().mono).unwrap_or_default()).await;
        }
    }

    /// The connections for an epoch. The sampler or a request sets them up, whichever needs them first.
    fn holding(&self, name: &str, epoch: u64) -> Result<Arc<Holding>> {
        let mut holdings = self.holdings.lock();
        let metadata = self.context.metadata();
        let attachment = self.own_attachment(&metadata, name, epoch)?;
        let key = (name.to_owned(), epoch);
        if let Some(holding) = holdings.get(&key) {
            return Ok(holding.clone());
        }
        let holding = Arc::new(Holding {
            name: name.to_owned(),
            epoch,
            cluster: self.connect(name, &attachment.settings, &attachment.nodes)?,
            latest: Mutex::default(),
            outcomes: requests::Outcomes::default(),
        });
        holdings.insert(key, holding.clone());
        Ok(holding)
    }

    /// Closes the connections of past epochs, which ends their requests and traces. Never returns.
    async fn release_past_epochs(&self) {
        let release = || {
            let mut holdings = self.holdings.lock();
            let metadata = self.context.metadata();
            holdings.retain(|(name, epoch), holding| {
                let is_current = self.own_attachment(&metadata, name, *epoch).is_ok();
                if is_current || planted(Plant::FormerHolderStaysConnected) {
                    return true;
                }
                holding.cluster.close();
                false
            });
            None
        };
        self.context.wait_for(release).await
    }

    fn own_attachment<'m>(&self, metadata: &'m Metadata, name: &str, epoch: u64) -> Result<&'m Attachment> {
        match metadata.attachments.get(name) {
            Some(attachment) if attachment.epoch == epoch && attachment.holder == self.context.me() => Ok(attachment),
            _ => Err(Failure::new(ErrorCode::StaleEpoch, format!("the connections to {name} have moved; try again"))),
        }
    }

    async fn latest(&self) -> Result<Arc<Metadata>> {
        self.context.latest(REQUEST_WITHIN).await
    }

    async fn commit(&self, name: &str, change: BeamChange) -> Result<()> {
        self.context.commit(REQUEST_WITHIN, Command::ChangeBeam { name: name.to_owned(), change }).await?;
        Ok(())
    }
}
