//! Writes the records that a share group has given up to its dead-letter topic, with the headers of KIP-1191.
//!
//! A record is finished only after its letter is stored. A failure in between writes the letter twice. A record that the
//! store of tiered topics has lost gets a letter without a copy, because its partition would otherwise stop for good.

use std::collections::{BTreeMap, BTreeSet};

use base::limits::LARGE_BATCH_BYTES_MAX;
use base::{ErrorCode, GroupId, Millis, Wall};
use bytes::Bytes;
use coordinator::GroupsReply;
use coordinator::share::{
    Acknowledgement, DEAD_LETTER_TOPIC, DeadCause, Exchange, Pending, ShareCall, SharePartition, ShareReply, Verdict,
};
use engine::{ReadPartition, Reply, Request, Target};
use metadata::CoordinatorKind;
use stream::record::{decode_batch, encode_batch_within};
use stream::tier::TierRequest;
use stream::{BatchHeader, Record};

use crate::limits::STATE_ANSWER_WITHIN;
use crate::runners::for_each_wanted;
use crate::transaction::ask;
use crate::{Context, Failure, Result};

const LOOK_EVERY: Millis = Millis(250);
const PAUSE_AFTER_FAILURE: Millis = Millis(2_000);
/// A batch takes no further letter once it has this size.
const BATCH_BYTES: usize = 512 << 10;

/// A copy of `original` with `notes` as further headers. A compressed record can be larger than any batch, and is left out then.
pub(crate) fn letter(
    original: Record,
    prefix: &str,
    notes: impl IntoIterator<Item = (&'static str, String)>,
    now: Wall,
) -> Record {
    let mut record =
        if original.size() + 2 * BATCH_BYTES <= LARGE_BATCH_BYTES_MAX { original } else { Record::default() };
    record.timestamp = now.0;
    record.headers.extend(notes.into_iter().map(|(name, value)| (format!("{prefix}.{name}"), Some(value.into()))));
    record
}

pub(crate) async fn run(context: Context) {
    let context = &context;
    let coordinated = || {
        let state = context.metadata();
        let groups = state.group_settings.iter().filter(|(_, settings)| settings.contains_key(DEAD_LETTER_TOPIC));
        let located = groups
            .filter_map(|(name, _)| Some((name.clone(), state.coordinator(CoordinatorKind::ConsumerGroups, name)?)));
        located.filter(|(_, coordinator)| context.node.leading_term(*coordinator).is_some()).collect::<BTreeSet<_>>()
    };
    for_each_wanted(context, coordinated, |(name, coordinator)| Writer { context, name, coordinator }.run()).await;
}

struct Writer<'a> {
    context: &'a Context,
    name: String,
    coordinator: GroupId,
}

impl Writer<'_> {
    async fn run(self) {
        loop {
            self.context.sleep(LOOK_EVERY).await;
            if let Err(error) = self.write_all().await {
                tracing::warn!(group = self.name, %error, "dead letters are not written yet");
                self.context.sleep(PAUSE_AFTER_FAILURE).await;
            }
        }
    }

    async fn ask(&self, call: ShareCall) -> Result<Reply> {
        ask(self.context, self.coordinator, Request::Groups { group: self.coordinator, request: call.to(&self.name) })
            .await
    }

    async fn write_all(&self) -> Result<()> {
        let Reply::Groups(GroupsReply::Share(ShareReply::DeadLetters(partitions))) =
            self.ask(ShareCall::DeadLetters).await?
        else {
            return Err(Failure::unexpected_reply());
        };
        if !partitions.is_empty() {
            // A letter follows settings that may have just changed. Without a majority of `__meta`, the known ones have to do.
            let _ = self.context.latest(STATE_ANSWER_WITHIN).await;
        }
        // A partition that cannot be read does not hold up the others.
        let mut outcome = Ok(());
        for (partition, progress) in partitions {
            outcome = outcome.and(self.write_partition(&progress.topic, partition, progress.pending).await);
        }
        outcome
    }

    async fn write_partition(
        &self,
        topic: &str,
        partition: SharePartition,
        pending: impl IntoIterator<Item = Pending>,
    ) -> Result<()> {
        for mut records in pending {
            while records.first < records.end {
                let end = self.write(topic, partition, records).await?;
                let acknowledgements =
                    [(partition, vec![Acknowledgement { first: records.first, end, verdict: Verdict::Archive }])]
                        .into();
                self.ask(ShareCall::Exchange(Exchange { acknowledgements, ..Exchange::default() })).await?;
                records.first = end;
            }
        }
        Ok(())
    }

    /// The batch with this offset. It is `corrupt` only if the store has lost it, because damage on a disk gets repaired.
    async fn read(&self, group: GroupId, offset: i64) -> Result<Option<Bytes>> {
        let read = ReadPartition::at(group, offset, 1);
        match self.context.read_partition(STATE_ANSWER_WITHIN, read).await {
            Err(failure) if failure.code == ErrorCode::Corrupt && !self.is_uploaded(group, offset).await => {
                Err(Failure { code: ErrorCode::Busy, ..failure })
            }
            read => Ok(read?.batches.into_iter().next()),
        }
    }

    async fn is_uploaded(&self, group: GroupId, offset: i64) -> bool {
        if self.context.metadata().tiers.store.is_none() {
            return false;
        }
        let request = Request::Tier { group, request: TierRequest::Status };
        let reply = self.context.request(STATE_ANSWER_WITHIN, Target::Leader(group), request).await;
        matches!(reply, Ok(Reply::Tier(status)) if offset < status.tier.end())
    }

    fn partition_of(&self, topic: &str, index: i32) -> Result<GroupId> {
        let found =
            self.context.metadata().topics.get(topic).map(|it| it.partitions[index as usize % it.partitions.len()]);
        found.ok_or_else(|| Failure::new(ErrorCode::NotFound, format!("there is no topic {topic}")))
    }

    /// Writes one batch of letters, and returns the offset up to which it got.
    async fn write(&self, topic: &str, partition: SharePartition, records: Pending) -> Result<i64> {
        let mut settings = self.context.metadata().share_settings(&self.name);
        if settings.dead_letter_topic.as_ref().is_none_or(|name| name == topic) {
            // The records are about to be finished without letters, which old tables must not decide.
            settings = self.context.latest(STATE_ANSWER_WITHIN).await?.share_settings(&self.name);
        }
        // A letter about a record of the dead-letter topic itself would come back for ever.
        let Some(destination) = settings.dead_letter_topic.filter(|name| name != topic) else { return Ok(records.end) };
        let mut originals = BTreeMap::new();
        let mut end = records.end;
        let mut cause =
            if records.dead == Some(DeadCause::Rejected) { "rejected by a consumer" } else { "delivered too often" }
                .to_owned();
        if settings.copies_dead_letters {
            match self.read(self.partition_of(topic, partition.index)?, records.first).await {
                Ok(Some(batch)) => {
                    end = (BatchHeader::parse(&batch)?.last_offset() + 1).clamp(records.first + 1, end);
                    // A record that cannot be decoded, or is deleted by now, still gets its letter.
                    originals.extend(decode_batch(&batch).unwrap_or_default());
                }
                Ok(None) => {}
                Err(failure) if failure.code == ErrorCode::Corrupt => {
                    // The next record may be in another object.
                    end = records.first + 1;
                    cause = format!("{cause}; not copied, because {}", failure.message);
                }
                Err(failure) => return Err(failure),
            }
        }
        let mut letters = Vec::new();
        let mut bytes = 0;
        for offset in records.first..end {
            let notes = [
                ("topic", topic.to_owned()),
                ("partition", partition.index.to_string()),
                ("offset", offset.to_string()),
                ("group", self.name.clone()),
                ("delivery.count", records.deliveries.to_string()),
                ("message", cause.clone()),
            ];
            let letter =
                letter(originals.remove(&offset).unwrap_or_default(), "__dlq.errors", notes, self.context.now().wall);
            bytes += letter.size();
            letters.push(letter);
            if bytes >= BATCH_BYTES {
                break;
            }
        }
        let batch = encode_batch_within(&letters, None, LARGE_BATCH_BYTES_MAX)?;
        let group = self.partition_of(&destination, partition.index)?;
        self.context
            .produce(STATE_ANSWER_WITHIN, group, crate::write_rules::apply(self.context, group, batch)?)
            .await?;
        Ok(records.first + letters.len() as i64)
    }
}
