//! Spreads replicas and leaders while this node leads `__meta` (docs/contribute/design/balancing.md).

mod plan;
mod rest;
mod scale;
mod schedule;
pub mod survey;
#[cfg(test)]
mod tests;

use std::future::pending;
use std::sync::Arc;

use base::{GroupId, Millis};
use engine::{Request, Target};
use futures::FutureExt;
use futures::future::{BoxFuture, join_all};
use metadata::Command;
use metadata::moves::Move;
use ports::{BalanceReport, GetBalance, Hosts};
use tokio::sync::Mutex;

use self::schedule::Schedule;
use self::survey::{GetCounters, NodeCounters};
use crate::conditions::Conditions;
use crate::ports::{Gauges, Ports};
use crate::runners::while_leading;
use crate::{Result, Services};

const ANSWER_WITHIN: Millis = Millis(3_000);
/// Moves can begin so often in each interval.
const STEPS_PER_INTERVAL: u64 = 10;
/// The time between plans grows with the number of groups.
const GROUPS_PER_INTERVAL: u64 = 4_000;

struct Balancer {
    services: Services,
    gauges: Arc<dyn Gauges>,
    conditions: Arc<Conditions>,
    interval: Millis,
    schedule: Mutex<Schedule>,
}

pub(crate) fn run(
    services: &Services,
    ports: &Ports,
    conditions: &Arc<Conditions>,
    interval: Option<Millis>,
) -> BoxFuture<'static, ()> {
    let Some(interval) = interval else { return pending().boxed() };
    let balancer = Arc::new(Balancer {
        services: services.clone(),
        gauges: ports.gauges.clone(),
        conditions: conditions.clone(),
        interval,
        schedule: Mutex::new(Schedule::new(interval)),
    });
    services.answer_with(&balancer, |it, GetCounters| async move { it.counters().await });
    services.answer_with(&balancer, |it, GetBalance| async move { it.report().await });
    Box::pin(async move { while_leading(&balancer.services.context, || balancer.lead()).await })
}

impl Balancer {
    async fn counters(&self) -> Result<NodeCounters> {
        // A plan goes by the conditions of the nodes that have answered.
        self.conditions.refresh(false).await?;
        let ports::Reading { disk_used_bytes, disk_free_bytes, .. } = self.gauges.read().await?;
        Ok(NodeCounters { disk_used_bytes, disk_free_bytes, replicas: self.gauges.read_replicas().await? })
    }

    async fn report(&self) -> Result<BalanceReport> {
        let context = &self.services.context;
        let mut schedule = self.schedule.lock().await;
        self.replan(&mut schedule, self.interval.0 / STEPS_PER_INTERVAL).await?;
        Ok(schedule.report(&context.metadata(), context.now().mono))
    }

    async fn replan(&self, schedule: &mut Schedule, age_max_ms: u64) -> Result<()> {
        let context = &self.services.context;
        let state = context.metadata();
        let age_max = Millis(age_max_ms * (1 + state.partitions.len() as u64 / GROUPS_PER_INTERVAL));
        if schedule.planned_at.is_some_and(|at| context.elapsed(at) < age_max) {
            return Ok(());
        }
        let deadline = context.deadline(ANSWER_WITHIN);
        let up = Vec::from_iter(state.nodes.keys().copied().filter(|node| context.is_up(*node)));
        let ask = |node| async move {
            Some((node, <dyn Hosts>::call(&self.services, node, deadline, GetCounters).await.ok()?))
        };
        let counters = join_all(up.into_iter().map(ask)).await.into_iter().flatten().collect();
        let (state, now, mut next) = (context.metadata(), context.now().mono, schedule.clone());
        *schedule = context
            .compute(move || {
                next.replan(&state, counters, now);
                next
            })
            .await?;
        Ok(())
    }

    async fn lead(&self) {
        let context = &self.services.context;
        *self.schedule.lock().await = Schedule::new(self.interval);
        context.until(|state| state.nodes.len() > 1).await;
        loop {
            context.sleep(Millis(self.interval.0 / STEPS_PER_INTERVAL)).await;
            let mut schedule = self.schedule.lock().await;
            if context.metadata().balances()
                && let Err(failure) = self.replan(&mut schedule, self.interval.0).await
            {
                tracing::warn!(reason = failure.message, "cannot plan the balancing");
            }
            let state = context.metadata();
            join_all(schedule.take_abandoned(&state).into_iter().map(|group| self.propose(group, None))).await;
            let due = schedule.take_due(&state, context.now().mono);
            let outcomes =
                join_all(due.clone().into_iter().map(|(group, wanted)| self.propose(group, Some(wanted)))).await;
            for ((group, begun), _) in due.iter().zip(outcomes).filter(|(_, is_applied)| *is_applied) {
                tracing::info!(%group, from = ?begun.from, to = ?begun.to, copied_bytes = begun.copied_bytes(), "balancing");
                schedule.on_begun(*group, begun, context.now().mono);
            }
        }
    }

    /// A former leader's plan must not be forwarded to the next one.
    async fn propose(&self, group: GroupId, wanted: Option<Move>) -> bool {
        self.services
            .context
            .request(ANSWER_WITHIN, Target::Here, Request::Command(Command::Balance { group, wanted }))
            .await
            .is_ok()
    }
}
