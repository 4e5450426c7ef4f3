//! A transactional producer, by the second protocol of KIP-890: each transaction has an epoch of its own.
//!
//! After a failure, the outcome of the transaction is unknown. Start a new producer, which settles it, and read the offsets again.

use std::collections::BTreeMap;

use base::limits::{COORDINATOR_PARTITIONS, RECORD_BATCH_BYTES_MAX};
use base::simulation::{Plant, planted};
use base::{ErrorCode, GroupId, Millis};
use coordinator::{
    Commit, End, GroupError, GroupsReply, GroupsRequest, InPartitions, InTransaction, Init, Producer, TransactionError,
    TransactionsReply, TransactionsRequest,
};
use engine::{Acks, Produce, Reply, Request, Target, Transactional};
use futures::future::try_join_all;
use metadata::{Command, CoordinatorKind};
use stream::record::encode_transactional;
use stream::{ProducerStamp, Record};

use crate::retry::Retry;
use crate::{Context, Failure, Result, write_rules};

const TIMEOUT_MS: i32 = 30_000;
const ANSWER_WITHIN: Millis = Millis(3_000);
const RETRY: Retry = Retry::every(Millis(5)).doubling_to(Millis(250)).for_at_most(Millis(10_000));

pub(crate) struct TransactionalProducer<'a> {
    context: &'a Context,
    id: String,
    coordinator: GroupId,
    producer: Producer,
}

/// The Raft group that coordinates `name`. The first caller creates the coordinators.
pub(crate) async fn coordinator(context: &Context, kind: CoordinatorKind, name: &str) -> Result<GroupId> {
    if !context.metadata().coordinators.contains_key(&kind) {
        context.commit(ANSWER_WITHIN, Command::CreateCoordinators { kind, partitions: COORDINATOR_PARTITIONS }).await?;
    }
    context.metadata().coordinator(kind, name).ok_or_else(Failure::unexpected_reply)
}

/// Sends a request that may be repeated. A coordinator's refusal is an error.
pub(crate) async fn ask(context: &Context, group: GroupId, request: Request) -> Result<Reply> {
    let attempt = || async {
        let (is_transient, message) =
            match context.request(ANSWER_WITHIN, Target::Leader(group), request.clone()).await? {
                Reply::Groups(GroupsReply::Refused(error)) => {
                    (matches!(error, GroupError::Busy | GroupError::NotCoordinator), error.to_string())
                }
                Reply::Transactions(TransactionsReply::Refused(error)) => {
                    use TransactionError::{Busy, ConcurrentTransactions, NotCoordinator};
                    (matches!(error, Busy | ConcurrentTransactions | NotCoordinator), error.to_string())
                }
                reply => return Ok(reply),
            };
        Err(Failure::new(if is_transient { ErrorCode::Busy } else { ErrorCode::FailedPrecondition }, message))
    };
    RETRY.run(context, Failure::is_transient, attempt).await
}

async fn next_epoch(context: &Context, group: GroupId, request: TransactionsRequest) -> Result<Producer> {
    match ask(context, group, Request::Transactions { group, request }).await? {
        Reply::Transactions(TransactionsReply::Producer(producer)) => Ok(producer),
        _ => Err(Failure::unexpected_reply()),
    }
}

impl<'a> TransactionalProducer<'a> {
    /// Fences all earlier producers with this id. On return, their last transaction has ended.
    pub async fn start(context: &'a Context, id: String) -> Result<Self> {
        let coordinator = coordinator(context, CoordinatorKind::Transactions, &id).await?;
        let init = Init { id: id.clone(), timeout_ms: TIMEOUT_MS, producer: None };
        let producer = next_epoch(context, coordinator, TransactionsRequest::Init(init)).await?;
        Ok(TransactionalProducer { context, id, coordinator, producer })
    }

    /// Writes the records and commits the offsets, all or none.
    pub async fn commit(&mut self, records: &BTreeMap<GroupId, Vec<Record>>, offsets: Commit) -> Result<()> {
        let group = coordinator(self.context, CoordinatorKind::ConsumerGroups, &offsets.member.group).await?;
        let partitions = records.keys().copied().chain([group]).collect();
        let request =
            TransactionsRequest::Add(InPartitions { id: self.id.clone(), producer: self.producer, partitions });
        let added =
            ask(self.context, self.coordinator, Request::Transactions { group: self.coordinator, request }).await?;
        let Reply::Transactions(TransactionsReply::Belongs { number }) = added else {
            return Err(Failure::unexpected_reply());
        };
        let request = if planted(Plant::JobOffsetOutsideTransaction) {
            GroupsRequest::Commit(offsets)
        } else {
            GroupsRequest::CommitInTransaction(offsets, InTransaction { producer_id: self.producer.id, number })
        };
        ask(self.context, group, Request::Groups { group, request }).await?;
        try_join_all(records.iter().map(|(partition, records)| self.write(*partition, records))).await?;
        let end = End { id: self.id.clone(), producer: self.producer, commit: true, raises_epoch: true };
        self.producer = next_epoch(self.context, self.coordinator, TransactionsRequest::End(end)).await?;
        Ok(())
    }

    async fn write(&self, group: GroupId, records: &[Record]) -> Result<()> {
        let room = write_rules::batch_room(self.context, group).min(RECORD_BATCH_BYTES_MAX);
        let mut sent = 0;
        while sent < records.len() {
            let mut bytes = 0;
            let fits = |record: &&Record| {
                bytes += record.size();
                bytes <= room
            };
            let count = records[sent..].iter().take_while(fits).count().max(1);
            let stamp = ProducerStamp { id: self.producer.id, epoch: self.producer.epoch, base_sequence: sent as i32 };
            let produce = Produce {
                group,
                acks: Acks::All,
                batches: vec![write_rules::apply(
                    self.context,
                    group,
                    encode_transactional(&records[sent..sent + count], stamp)?,
                )?],
            };
            let transaction = Transactional { id: self.id.clone(), joins: true };
            ask(self.context, group, Request::ProduceInTransaction { produce, transaction }).await?;
            sent += count;
        }
        Ok(())
    }
}
