//! Aborts the transactions that a recovery or a revival has left open for good: their coordinator has forgotten them, or the
//! partition has lost their marker. Consumers of committed records would wait behind them for ever.
//!
//! A transaction is such an orphan if it is open both before and after all coordinators have said that its producer has none.
//! Its producer cannot begin another one, because the setback has retired its id.

use std::collections::{BTreeMap, BTreeSet};

use base::limits::REQUEST_DEADLINE_DEFAULT;
use base::{GroupId, Millis};
use coordinator::{
    GroupsReply, GroupsRequest, Marker, Phase, TransactionState, TransactionsReply, TransactionsRequest,
};
use engine::{ReadPartition, Reply, Request, Target};
use metadata::{CoordinatorKind, PartitionRecord};

use crate::transaction::ask;
use crate::{Context, Failure, Result};

const LOOK_EVERY: Millis = Millis(3_000);

/// An open transaction in one partition, or in the groups of one coordinator.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Open {
    producer_id: i64,
    epoch: i16,
    /// Tells it from the producer's later ones.
    start: i64,
}

/// A leadership since the last setback.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Led {
    group: GroupId,
    term: u64,
    setbacks: u32,
}

pub(crate) async fn run(context: Context) {
    context.until(|state| state.setbacks > 0 && state.coordinators.contains_key(&CoordinatorKind::Transactions)).await;
    // The transactions that were open at the first look, and still are.
    let mut suspects = BTreeMap::<Led, BTreeSet<Open>>::new();
    loop {
        let led = leaderships(&context);
        suspects.retain(|key, _| led.contains(key));
        for key in led {
            if !suspects.contains_key(&key)
                && let Ok(open) = open_in(&context, key.group).await
            {
                suspects.insert(key, open);
            }
        }
        if suspects.values().any(|open| !open.is_empty())
            && let Ok(known) = producers_with_transactions(&context).await
        {
            for (key, open) in suspects.iter_mut().filter(|(_, open)| !open.is_empty()) {
                if let Err(error) = abort_orphans(&context, key.group, open, &known).await {
                    tracing::debug!(%error, group = key.group.0, "cannot abort forgotten transactions yet");
                }
            }
        }
        context.sleep(LOOK_EVERY).await;
    }
}

fn leaderships(context: &Context) -> BTreeSet<Led> {
    let state = context.metadata();
    let takes_part =
        |it: &&PartitionRecord| !it.group.is_volume() && it.coordinates != Some(CoordinatorKind::Transactions);
    let led = |it: &PartitionRecord| {
        Some(Led { group: it.group, term: context.node.leading_term(it.group)?, setbacks: state.setbacks })
    };
    state.partitions.values().filter(takes_part).filter_map(led).collect()
}

async fn open_in(context: &Context, group: GroupId) -> Result<BTreeSet<Open>> {
    let coordinates = context.metadata().partitions.get(&group).is_some_and(|it| it.coordinates.is_some());
    if !coordinates {
        // A new leader answers this only once it has applied its whole log.
        context.read_partition(REQUEST_DEADLINE_DEFAULT, ReadPartition::at(group, i64::MAX, 1)).await?;
    }
    let request = if coordinates {
        Request::Groups { group, request: GroupsRequest::State }
    } else {
        Request::Producers { group }
    };
    match context.request(REQUEST_DEADLINE_DEFAULT, Target::Here, request).await? {
        Reply::Groups(GroupsReply::State(groups)) => Ok(groups
            .open_transactions()
            .into_iter()
            .map(|(producer_id, start)| Open { producer_id, epoch: 0, start })
            .collect()),
        Reply::Producers(producers) => {
            let open = |it: stream::ActiveProducer| {
                Some(Open { producer_id: it.id, epoch: it.epoch, start: it.transaction_start_offset? })
            };
            Ok(producers.into_iter().filter_map(open).collect())
        }
        _ => Err(Failure::unexpected_reply()),
    }
}

/// The producer ids in whose names a coordinator may still send a marker.
async fn producers_with_transactions(context: &Context) -> Result<BTreeSet<i64>> {
    let coordinators = context.metadata().coordinators.get(&CoordinatorKind::Transactions).cloned();
    let mut known = BTreeSet::new();
    for group in coordinators.into_iter().flatten() {
        let tell = async |request| match ask(context, group, Request::Transactions { group, request }).await? {
            Reply::Transactions(reply) => Ok(reply),
            _ => Err(Failure::unexpected_reply()),
        };
        let TransactionsReply::Listed(listed) = tell(TransactionsRequest::List).await? else {
            return Err(Failure::unexpected_reply());
        };
        for transaction in listed {
            match transaction.state {
                TransactionState::Empty | TransactionState::CompleteCommit | TransactionState::CompleteAbort => {
                    continue;
                }
                TransactionState::Ongoing => {}
                // A producer that has used up its epochs has a new id already.
                TransactionState::PrepareCommit | TransactionState::PrepareAbort => {
                    if let TransactionsReply::Described(Some(record)) =
                        tell(TransactionsRequest::Describe { id: transaction.id }).await?
                        && let Phase::Ending { producer, .. } = record.phase
                    {
                        known.insert(producer.id);
                    }
                }
            }
            known.insert(transaction.producer_id);
        }
    }
    Ok(known)
}

async fn abort_orphans(
    context: &Context,
    group: GroupId,
    suspects: &mut BTreeSet<Open>,
    known: &BTreeSet<i64>,
) -> Result<()> {
    let open = open_in(context, group).await?;
    let orphans = Vec::from_iter(suspects.intersection(&open).copied().filter(|it| !known.contains(&it.producer_id)));
    // A plain commit may have replaced an orphan's earliest offsets, so it stays a suspect under its new start.
    let producers = BTreeSet::from_iter(suspects.iter().map(|it| it.producer_id).filter(|id| !known.contains(id)));
    *suspects = open.into_iter().filter(|it| suspects.contains(it) || producers.contains(&it.producer_id)).collect();
    for Open { producer_id, epoch, .. } in orphans {
        let marker = Marker { producer_id, epoch, number: None, commit: false };
        let reply =
            context.request(REQUEST_DEADLINE_DEFAULT, Target::Here, Request::EndTransaction { group, marker }).await?;
        if !matches!(reply, Reply::Groups(GroupsReply::Refused(_))) {
            tracing::warn!(
                group = group.0,
                producer_id,
                "a transaction is aborted, because no coordinator knows it any more"
            );
        }
    }
    Ok(())
}
