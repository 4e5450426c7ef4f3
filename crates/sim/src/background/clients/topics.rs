//! Topics with one partition, for the clients of jobs and queues.

use base::TopicId;
use engine::{Acks, Produce, ReadPartition, Reply, Request};
use metadata::Command;
use stream::{BatchHeader, Record, encode_batch};

use super::Client;

impl Client {
    pub(super) async fn create_topic(&self, name: &str, id: u8) {
        let config = vec![(stream::topic::RETENTION_MS.into(), "-1".into())];
        let create = Command::CreateTopic {
            name: name.into(),
            topic_id: TopicId([id; 16]),
            partitions: 1,
            replication_factor: None,
            config,
        };
        self.reach(|state| (!state.topics.contains_key(name)).then(|| create.clone())).await;
    }

    /// Returns the offset after the records, if they are known to be written.
    pub(super) async fn append(&self, topic: &str, values: Vec<String>) -> Option<i64> {
        let group = self.state().topics[topic].partitions[0];
        let records: Vec<_> =
            values.into_iter().map(|value| Record { value: Some(value.into()), ..Record::default() }).collect();
        let batches = vec![encode_batch(&records, None).ok()?];
        let Reply::Produced { base_offset, .. } =
            self.ask(group, Request::Produce(Produce { group, acks: Acks::All, batches })).await?
        else {
            return None;
        };
        Some(base_offset + records.len() as i64)
    }

    /// The committed records, as far as they can be read now.
    pub(super) async fn read_all(&self, topic: &str) -> Vec<Record> {
        let group = self.state().topics[topic].partitions[0];
        let mut read = ReadPartition { read_committed: Some(true), ..ReadPartition::at(group, 0, 1 << 20) };
        let mut records = Vec::new();
        while let Some(Reply::PartitionBatches(found)) = self.ask(group, Request::ReadPartition(read)).await
            && !found.batches.is_empty()
        {
            for batch in &found.batches {
                let header = BatchHeader::parse(batch).expect("the log is sound");
                let visible = records::visible_records(&found, &header, batch).expect("the log is sound");
                records
                    .extend(visible.into_iter().filter(|(offset, _)| *offset >= read.offset).map(|(_, record)| record));
                read.offset = read.offset.max(header.last_offset() + 1);
            }
        }
        records
    }
}
