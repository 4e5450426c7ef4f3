//! Answers the engine's questions with a caller's rights.

use std::collections::BTreeSet;
use std::sync::{Arc, OnceLock};

use auth::{Principal, Role};
use base::GroupId;
use bytes::Bytes;
use futures::StreamExt;
use metadata::Metadata;
use query_protocol::{Answer, Error, Partition, Question, Topic};
use rpc::OpError;

use super::{Queries, log};
use crate::Failure;

pub(super) struct Answers<'a> {
    queries: &'a Queries,
    caller: Principal,
    /// As it was when the job began.
    metadata: Arc<Metadata>,
    readable_schemas: OnceLock<BTreeSet<u32>>,
}

impl<'a> Answers<'a> {
    pub async fn new(queries: &'a Queries, caller: Principal) -> crate::Result<Self> {
        let context = &queries.context;
        let metadata = log::PATIENT.run(context, Failure::is_transient, || context.latest(log::ASK_WITHIN)).await?;
        Ok(Answers { queries, caller, metadata, readable_schemas: OnceLock::new() })
    }

    pub async fn answer(&self, question: Question, body: &mut Vec<Bytes>) -> Result<Answer, Error> {
        self.find(question, body).await.map_err(|OpError { code, message, hint, .. }| {
            hint.into_iter().fold(Error::new(code, message), Error::hint)
        })
    }

    async fn find(&self, question: Question, body: &mut Vec<Bytes>) -> Result<Answer, OpError> {
        let Queries { context, engine, .. } = self.queries;
        let store = &self.metadata.schemas;
        Ok(match question {
            Question::Tables => Answer::Tables {
                topics: self.readable_topics().map(str::to_owned).collect(),
                system: ports::system_table_names().map(str::to_owned).collect(),
            },
            Question::Topic { name, partition } => Answer::Topic(self.topic(name, partition).await?),
            Question::Read { group, offset, bytes_max } => {
                let log::Read { batches, next, extent } =
                    log::read(context, self.readable_group(group)?, offset, bytes_max).await?;
                *body = batches;
                Answer::Read { next, extent }
            }
            Question::OffsetAt { group, time_ms } => {
                Answer::Offset(log::offset_at(context, self.readable_group(group)?, time_ms).await?)
            }
            Question::Schemas => {
                let with_guid = |id: &u32| Some((*id, *store.schemas.get(id)?.digest.0.first_chunk()?));
                Answer::Schemas {
                    readable: self.readable_schemas().iter().filter_map(with_guid).collect(),
                    are_all: self.caller.sees(""),
                }
            }
            Question::Schema(id) => {
                let source = self.readable_schemas().get(&id).and_then(|_| engine.schema(store, id));
                body.push(source.ok_or_else(|| OpError::not_found(format!("schema {id} cannot be read")))?.into());
                Answer::Schema
            }
            Question::Objects { table, after, is_schema_only } => {
                Answer::Objects(engine.objects((!is_schema_only).then_some(&self.caller), &table, after).await?)
            }
        })
    }

    fn check_right(&self, topic: &str) -> Result<(), OpError> {
        let (role, name) = self.metadata.vm_owners().topic_right(Role::Viewer, topic);
        rpc::require(&self.caller, role, name)
    }

    fn readable_topics(&self) -> impl Iterator<Item = &str> {
        self.metadata.topics.keys().map(String::as_str).filter(|name| self.check_right(name).is_ok())
    }

    fn readable_group(&self, group: u64) -> Result<GroupId, OpError> {
        let partition = self
            .metadata
            .partitions
            .get(&GroupId(group))
            .ok_or_else(|| OpError::not_found("there is no such partition"))?;
        self.check_right(&partition.topic).map(|()| partition.group)
    }

    fn readable_schemas(&self) -> &BTreeSet<u32> {
        let store = &self.metadata.schemas;
        self.readable_schemas.get_or_init(|| {
            if self.caller.sees("") {
                store.schemas.keys().copied().collect()
            } else {
                store
                    .versions()
                    .filter(|(subject, ..)| self.caller.sees(subject))
                    .map(|(.., version)| version.id)
                    .collect()
            }
        })
    }

    async fn topic(&self, name: String, only: Option<u32>) -> Result<Topic, OpError> {
        self.check_right(&name)?;
        let record = self.metadata.topics.get(&name).ok_or_else(|| {
            OpError::not_found(format!("there is no topic {name:?}"))
                .hint("`show tables` lists the tables")
                .suggest(&name, self.readable_topics())
        })?;
        let kinds: Vec<_> = ports::wanted_kinds(record).collect();
        // The query is right without the files.
        let mut stored = self.queries.engine.parts().await.unwrap_or_default();
        let number = |group: &GroupId| self.metadata.partitions[group].partition;
        let groups =
            record.partitions.iter().copied().filter(|group| only.is_none_or(|only| only == number(group))).collect();
        let mut extents = log::extents(&self.queries.context, log::PATIENT, groups);
        let mut partitions = Vec::new();
        while let Some((group, extent)) = extents.next().await {
            let mut parts = stored.remove(&group).unwrap_or_default();
            parts.retain(|part| kinds.contains(&part.kind));
            partitions.push(Partition { number: number(&group), group: group.0, extent: extent?, parts });
        }
        let latest =
            |part| Some(self.metadata.schemas.subjects.get(&format!("{name}-{part}"))?.listed(false).next_back()?.1.id);
        Ok(Topic { partitions, has_key_subject: latest("key").is_some(), value_schema: latest("value"), name })
    }
}
