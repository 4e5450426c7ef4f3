//! ShareFetch (key 78) and ShareAcknowledge (key 79). Acknowledging and acquiring take one round to the coordinator together.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};

use base::{GroupId, Millis};
use coordinator::GroupsReply;
use coordinator::limits::GROUP_ID_BYTES_MAX;
use coordinator::share::{
    Exchange, Exchanged, Offer, ShareCall, SharePartition, ShareReply, ShareSettings, StartPosition, Verdict,
};
use engine::{Request, Target};
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::ShareFetchResponse;
use metadata::QuotaKind;
use runtime::Clock;
use stream::{Isolation, ListQuery};
use tokio::sync::watch;
use tokio::time::{Instant, sleep_until, timeout_at};

use super::codec::{Response, ShareFetch};
use super::records::Source;
use super::sessions::{CLOSE, Session};
use crate::call::Call;
use crate::client::Client;
use crate::dispatch::{Context, Outcome};
use crate::memory::Lease;
use crate::topics::{TopicRef, View};

/// A response takes no further batch once it has this size.
const RESPONSE_BYTES_MAX: usize = 4 << 20;
const STORE_WAIT_MAX: Duration = Duration::from_secs(4);
/// The records of other partitions are locked while a fetch waits for current tables.
const CATCH_UP_WITHIN: Millis = Millis(500);
const WAIT_MS_MAX: u32 = 5_000;
/// Clients know no error for a coordinator that a partition's leader cannot reach. After this one they try again.
const UNAVAILABLE: ResponseError = ResponseError::NotLeaderOrFollower;

struct Fetch<'a> {
    call: Arc<Call>,
    client: &'a Client,
    request: &'a ShareFetch,
    session: Arc<Session>,
    settings: ShareSettings,
    response: Response,
}

/// The partitions of a session that can be read now.
#[derive(Default)]
struct Readable {
    offers: Vec<Offer>,
    sources: BTreeMap<SharePartition, Source>,
    news: Vec<watch::Receiver<()>>,
}

pub(crate) async fn answer(call: Arc<Call>, context: Context, client: Client, mut request: ShareFetch) -> Outcome {
    let meter = call.meters.of(&call.broker.metadata(), call.caller.user(), &client.id, QuotaKind::FetchedBytes);
    if request.renews || request.session_epoch == CLOSE {
        request.records_max = 0;
    }
    let mut lease = call.responses.lease(client.connection.host);
    let mut response = match Fetch::begin(call.clone(), &client, &request) {
        Ok(fetch) => fetch.run(&mut lease).await,
        Err(error) => Response { error: Some(error), ..Response::default() },
    };
    let bytes = response.partitions.values().flat_map(|partition| &partition.batches).map(|batch| batch.len()).sum();
    lease.force(bytes);
    response.throttle_ms = client.throttle(meter.map(|meter| meter.charge(bytes as u64)));
    let mut answer = context.answer_by::<ShareFetchResponse>(move |out| {
        response.encode(call.caller.api, context.version, out);
        Ok(())
    });
    answer.lease = Some(lease);
    Outcome::Answer(answer)
}

impl<'a> Fetch<'a> {
    fn begin(call: Arc<Call>, client: &'a Client, request: &'a ShareFetch) -> Result<Fetch<'a>, ResponseError> {
        super::admit(&call, &request.group).map_err(|(error, _)| error)?;
        if [&request.group, &request.member].iter().any(|name| !(1..=GROUP_ID_BYTES_MAX).contains(&name.len())) {
            return Err(ResponseError::InvalidRequest);
        }
        let session = call.share_sessions.enter(&call, &client.connection, request)?;
        let settings = call.broker.metadata().share_settings(&request.group);
        let response = Response { lock_ms: settings.lock_duration.0 as i32, ..Response::default() };
        Ok(Fetch { call, client, request, session, settings, response })
    }

    async fn run(mut self, lease: &mut Lease) -> Response {
        let deadline = Instant::now()
            + Duration::from_millis(u32::try_from(self.request.wait_ms).unwrap_or(0).min(WAIT_MS_MAX).into());
        let mut exchange = self.acknowledgements();
        let mut has_placed = false;
        loop {
            let readable = self.readable().await;
            exchange.offers.clone_from(&readable.offers);
            exchange.records_max = self.request.records_max.max(0).unsigned_abs();
            exchange.is_start_uncertain = Some(true);
            let Some(exchanged) = self.exchange(std::mem::take(&mut exchange)).await else {
                // Without a pause, clients would ask again at once.
                sleep_until(deadline).await;
                return self.response;
            };
            self.read(&readable, &exchanged, lease, deadline).await;
            let has_news = self.response.partitions.values().any(|it| it.error.is_some() || !it.acquired.is_empty());
            let is_placed = match &exchanged.unplaced {
                Some(unplaced) => self.place(&readable.offers, unplaced).await,
                None => false,
            };
            let asks_again_at_once = is_placed && !std::mem::replace(&mut has_placed, true);
            if has_news
                || self.request.records_max <= 0
                || !asks_again_at_once
                    && (Instant::now() >= deadline || timeout_at(deadline, self.wait(readable)).await.is_err())
            {
                return self.response;
            }
            // Rights may have been revoked during the wait.
            match self.call.renewed(&self.client.connection) {
                Ok(call) if super::admit(&call, &self.request.group).is_ok() => self.call = Arc::new(call),
                _ => return self.response,
            }
        }
    }

    /// Lets the group begin in partitions that it has never read, and returns whether it has. That is final, and follows a
    /// setting that may have been made a moment ago, so it needs current tables.
    async fn place(&mut self, offers: &[Offer], unplaced: &BTreeSet<SharePartition>) -> bool {
        for offer in offers.iter().filter(|offer| unplaced.contains(&offer.partition)) {
            self.session.state.lock().first_ends.entry(offer.partition).or_insert(offer.end);
        }
        if self.call.request(Target::Here, CATCH_UP_WITHIN, Request::Barrier).await.is_err() {
            return false;
        }
        self.settings = self.call.broker.metadata().share_settings(&self.request.group);
        let (view, until) = (self.call.view(true), self.store_deadline());
        let mut readable = Readable::default();
        for key in unplaced {
            // The next round reports a partition that has become unreadable.
            let _ = self.offer(&view, *key, None, until, &mut readable).await;
        }
        let mut offers = readable.offers;
        let begins_at_end =
            |it: &Offer| self.start(&view, readable.sources[&it.partition].group) == StartPosition::Latest;
        for offer in offers.iter_mut().filter(|it| begins_at_end(it)) {
            offer.initial = self.session.state.lock().first_ends.get(&offer.partition).copied().unwrap_or(offer.end);
        }
        let is_placed = self.exchange(Exchange { offers, ..Exchange::default() }).await.is_some();
        if is_placed {
            self.session.state.lock().first_ends.retain(|key, _| !unplaced.contains(key));
        }
        is_placed
    }

    /// Where the group begins in a partition in which it has no position.
    fn start(&self, view: &View, partition: GroupId) -> StartPosition {
        if view.metadata.queue_may_have_lost_position(&self.request.group, partition, Clock.now().wall) {
            StartPosition::Earliest
        } else {
            self.settings.start
        }
    }

    /// Any node can pass acknowledgements on, so they outlast a change of the partition's leader.
    fn acknowledgements(&mut self) -> Exchange {
        let view = self.call.view(true);
        let mut exchange = Exchange::default();
        for (key, all) in &self.request.partitions {
            self.response.partitions.entry(*key).or_default().acknowledge_error =
                match (all, view.partition(&TopicRef::Id(key.topic_id), key.index)) {
                    (Some(all), _) if all.is_empty() => None,
                    (_, Err(error)) => Some(error),
                    (None, _) => Some(ResponseError::InvalidRequest),
                    (Some(all), _)
                        if !self.settings.allows_renewal && all.iter().any(|it| it.verdict == Verdict::Renew) =>
                    {
                        Some(ResponseError::InvalidRecordState)
                    }
                    (Some(all), _) => {
                        exchange.acknowledgements.insert(*key, all.clone());
                        None
                    }
                };
        }
        if self.request.session_epoch == CLOSE {
            exchange.released.extend(std::mem::take(&mut self.session.state.lock().locked));
        }
        exchange
    }

    async fn readable(&mut self) -> Readable {
        let view = self.call.view(true);
        let partitions =
            if self.request.records_max > 0 { self.session.state.lock().partitions.clone() } else { BTreeMap::new() };
        let until = self.store_deadline();
        let mut readable = Readable::default();
        for (key, by_time) in partitions {
            if let Err(error) = self.offer(&view, key, by_time, until, &mut readable).await {
                self.response.partitions.entry(key).or_default().error = Some(error);
                self.session.state.lock().locked.remove(&key);
            }
        }
        // Each partition comes first in its turn.
        if !readable.offers.is_empty() {
            let mut state = self.session.state.lock();
            let turn = state.fetches % readable.offers.len();
            readable.offers.rotate_left(turn);
            state.fetches += 1;
        }
        readable
    }

    /// A lock that expired while the fetch waits for the store of tiered topics would count as a delivery.
    fn store_deadline(&self) -> Instant {
        Instant::now() + Duration::from_millis(self.settings.lock_duration.0 / 8).min(STORE_WAIT_MAX)
    }

    async fn offer(
        &self,
        view: &View,
        partition: SharePartition,
        by_time: Option<i64>,
        until: Instant,
        readable: &mut Readable,
    ) -> Result<(), ResponseError> {
        let topic = view.topic(&TopicRef::Id(partition.topic_id))?;
        let group = crate::topics::partition_of(topic, partition.index)?;
        let reader = self.call.broker.reader(group).ok_or(ResponseError::NotLeaderOrFollower)?;
        readable.news.push(reader.subscribe());
        let isolation =
            if self.settings.reads_committed { Isolation::ReadCommitted } else { Isolation::ReadUncommitted };
        let offsets = {
            let log = reader.read();
            log.leader_epoch().ok_or(ResponseError::NotLeaderOrFollower)?;
            log.log_start_offset()..if self.settings.reads_committed {
                log.last_stable_offset()
            } else {
                log.high_watermark()
            }
        };
        let initial = match (self.start(view, group), by_time) {
            (StartPosition::Earliest, _) => offsets.start,
            (StartPosition::Latest, _) => offsets.end,
            (StartPosition::Ago(_), Some(offset)) => offset,
            (StartPosition::Ago(age), None) => {
                let time = (UNIX_EPOCH.elapsed().unwrap_or_default().as_millis() as u64).saturating_sub(age.0);
                let search =
                    crate::find_offset(&*self.call.broker, group, ListQuery::Timestamp(time.cast_signed()), None);
                let found = if topic.is_tiered() {
                    timeout_at(until, search).await.map_err(|_| UNAVAILABLE)?
                } else {
                    search.await
                };
                let found = found.map_err(|_| UNAVAILABLE)?;
                let offset = if found.offset < 0 { offsets.end } else { found.offset };
                self.session.state.lock().partitions.insert(partition, Some(offset));
                offset
            }
        };
        self.session.state.lock().locked.insert(partition);
        readable.offers.push(Offer {
            partition,
            topic: topic.name.clone(),
            log_start: offsets.start,
            end: offsets.end,
            initial,
        });
        readable.sources.insert(partition, Source { group, reader, isolation });
        Ok(())
    }

    fn send(&self, exchange: Exchange) -> impl Future<Output = Result<GroupsReply, base::ErrorCode>> + use<> {
        super::forward(
            &self.call,
            &self.request.group,
            ShareCall::Exchange(Exchange { member: self.request.member.clone(), ..exchange }),
        )
    }

    /// `None` if the coordinator did not answer.
    async fn exchange(&mut self, exchange: Exchange) -> Option<Exchanged> {
        let acknowledged: Vec<_> = exchange.acknowledgements.keys().copied().collect();
        let exchanged = match self.send(exchange).await {
            Ok(GroupsReply::Share(ShareReply::Exchanged(exchanged))) => Some(exchanged),
            _ => None,
        };
        for key in acknowledged {
            let error = exchanged
                .as_ref()
                .map_or(Some(UNAVAILABLE), |it| it.refused.contains(&key).then_some(ResponseError::InvalidRecordState));
            self.response.partitions.entry(key).or_default().acknowledge_error = error;
        }
        exchanged
    }

    async fn read(&mut self, readable: &Readable, exchanged: &Exchanged, lease: &mut Lease, deadline: Instant) {
        let mut budget = usize::try_from(self.request.bytes_max).unwrap_or(0).clamp(1, RESPONSE_BYTES_MAX);
        if exchanged.acquired.is_empty() || timeout_at(deadline, lease.resize(budget)).await.is_err() {
            budget = 0;
        }
        let mut undelivered = Exchange::default();
        let tier_until = self.store_deadline();
        for Offer { partition, .. } in &readable.offers {
            let Some(acquired) = exchanged.acquired.get(partition) else { continue };
            let response = self.response.partitions.entry(*partition).or_default();
            let verdicts =
                readable.sources[partition].read(&self.call, acquired, &mut budget, tier_until, response).await;
            if !verdicts.is_empty() {
                undelivered.acknowledgements.insert(*partition, verdicts);
            }
        }
        if !undelivered.acknowledgements.is_empty() {
            // If this fails, the locks expire.
            let _ = self.send(undelivered).await;
        }
    }

    /// Waits for new records here, or for old ones that the coordinator can deliver again.
    async fn wait(&self, Readable { offers, mut news, .. }: Readable) {
        let released = ShareCall::Await { member: self.request.member.clone(), offers, wait_ms: WAIT_MS_MAX };
        let mut appended: FuturesUnordered<_> = news.iter_mut().map(watch::Receiver::changed).collect();
        tokio::select! {
            Some(_) = appended.next() => {}
            _ = super::forward(&self.call, &self.request.group, released) => {}
        }
    }
}
