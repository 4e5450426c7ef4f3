//! Groups and their offsets as the records of Kafka's `__consumer_offsets`.
//!
//! The layouts are `OffsetCommitKey` 1, `OffsetCommitValue` 3, `GroupMetadataKey` 2 and `GroupMetadataValue` 3, which Kafka
//! has written since 2.3. A group of the newer protocol (KIP-848) is shown as a classic one, because monitors know only those.

use std::collections::BTreeMap;

use base::TopicId;
use base::simulation::{Plant, planted};
use bytes::{BufMut, Bytes};
use coordinator::{CommittedOffset, ConsumerGroup, GroupRecord, Groups, MemberRecord};

use crate::limits::OFFSETS_TOPIC_RECORD_BYTES_MAX;

const OFFSET_KEY: i16 = 1;
const GROUP_KEY: i16 = 2;
const VALUE_VERSION: i16 = 3;

/// The last value of each key.
pub(super) type Table = BTreeMap<Bytes, Bytes>;

/// The names of the topics that exist.
pub(super) type TopicNames = BTreeMap<TopicId, String>;

/// The records that stand for the groups of one coordinator. Offsets of open transactions and deleted topics are left out.
pub(super) fn of(groups: &Groups, topics: &TopicNames) -> Table {
    let mut table = Table::new();
    for group in groups.names_from("") {
        for (topic, offsets) in groups.offsets(group).filter(|(_, it)| topics.contains_key(&it.topic_id)) {
            for (partition, committed) in &offsets.partitions {
                let mut key = key(OFFSET_KEY, group);
                put_text(&mut key, Some(topic));
                key.put_i32(*partition);
                table.insert(key.into(), offset_value(committed));
            }
        }
    }
    for (name, group) in groups.iter() {
        table.insert(key(GROUP_KEY, name).into(), group_value(group));
    }
    for (name, group) in groups.consumer_groups() {
        table.insert(key(GROUP_KEY, name).into(), group_value(&as_classic(group, topics)));
    }
    table
}

/// The records that turn `published` into `wanted`. `None` is a tombstone.
pub(super) fn changes(published: &Table, wanted: &Table) -> Vec<(Bytes, Option<Bytes>)> {
    let is_gone = |key: &&Bytes| !wanted.contains_key(*key) && !planted(Plant::OffsetsWithoutTombstones);
    let gone = published.keys().filter(is_gone).map(|key| (key.clone(), None));
    let new = wanted.iter().filter(|(key, value)| published.get(*key) != Some(*value));
    gone.chain(new.map(|(key, value)| (key.clone(), Some(value.clone())))).collect()
}

/// The group that a key of either kind names.
pub(super) fn group_of(key: &[u8]) -> Option<&str> {
    let (length, rest) = key.get(2..)?.split_first_chunk()?;
    str::from_utf8(rest.get(..usize::from(u16::from_be_bytes(*length)))?).ok()
}

fn key(kind: i16, group: &str) -> Vec<u8> {
    let mut out = kind.to_be_bytes().to_vec();
    put_text(&mut out, Some(group));
    out
}

fn offset_value(committed: &CommittedOffset) -> Bytes {
    let mut out = VALUE_VERSION.to_be_bytes().to_vec();
    out.put_i64(committed.offset);
    out.put_i32(committed.leader_epoch);
    put_text(&mut out, Some(&committed.metadata));
    out.put_i64(committed.committed);
    out.into()
}

/// Lists as many members as fit into a record.
fn group_value(group: &GroupRecord) -> Bytes {
    let mut out = VALUE_VERSION.to_be_bytes().to_vec();
    put_text(&mut out, Some(&group.protocol_type));
    out.put_i32(group.generation);
    put_text(&mut out, group.protocol.as_deref());
    put_text(&mut out, group.leader.as_deref());
    out.put_i64(group.since);
    let mut members = Vec::new();
    let mut count = 0;
    for (id, member) in &group.members {
        let member = member_value(id, member);
        if out.len() + members.len() + member.len() <= OFFSETS_TOPIC_RECORD_BYTES_MAX {
            members.extend(member);
            count += 1;
        }
    }
    out.put_i32(count);
    out.extend(members);
    out.into()
}

fn member_value(id: &str, member: &MemberRecord) -> Vec<u8> {
    let mut out = Vec::new();
    put_text(&mut out, Some(id));
    put_text(&mut out, member.instance.as_deref());
    put_text(&mut out, Some(&member.client_id));
    put_text(&mut out, Some(&member.client_host));
    out.put_i32(member.rebalance_timeout_ms);
    out.put_i32(member.session_timeout_ms);
    for bytes in [&member.metadata, &member.assignment] {
        out.put_u32(bytes.len() as u32);
        out.put_slice(bytes);
    }
    out
}

fn as_classic(group: &ConsumerGroup, topics: &TopicNames) -> GroupRecord {
    let members = group.members().iter().map(|(id, member)| {
        let assigned = member.current.assigned.iter();
        let assigned = assigned.filter_map(|(id, partitions)| Some((topics.get(id)?.as_str(), partitions.clone())));
        let record = MemberRecord {
            instance: member.metadata.instance_id.clone(),
            client_id: member.metadata.client_id.clone(),
            client_host: member.metadata.client_host.clone(),
            rebalance_timeout_ms: member.metadata.rebalance_timeout_ms,
            assignment: coordinator::encode_assignment(&assigned.collect()),
            ..MemberRecord::default()
        };
        (id.clone(), record)
    });
    GroupRecord {
        protocol_type: "consumer".to_owned(),
        generation: group.epoch,
        members: members.collect(),
        since: group.since,
        ..GroupRecord::default()
    }
}

/// Cuts a text that is too long for a length of 16 bits.
fn put_text(out: &mut Vec<u8>, text: Option<&str>) {
    let Some(text) = text else { return out.put_i16(-1) };
    let length = text.floor_char_boundary(i16::MAX as usize);
    out.put_i16(length as i16);
    out.put_slice(&text.as_bytes()[..length]);
}

#[cfg(test)]
mod tests {
    use coordinator::{GroupsCommand, TopicCommit};

    use super::*;

    const JOBS: TopicId = TopicId([1; 16]);

    fn committed(offset: i64) -> Groups {
        let offset = CommittedOffset { offset, leader_epoch: 2, metadata: "m".into(), committed: 9, expires: None };
        let commit = TopicCommit { topic: "jobs".into(), topic_id: JOBS, partitions: [(4, offset)].into() };
        let mut groups = Groups::default();
        groups.apply(GroupsCommand::Commit { group: "g".into(), topics: vec![commit] });
        groups
    }

    #[test]
    fn commits_and_deletions_become_kafkas_records() {
        let topics = TopicNames::from([(JOBS, "jobs".into())]);
        let key = Bytes::from_static(b"\0\x01\0\x01g\0\x04jobs\0\0\0\x04");
        let value = Bytes::from_static(b"\0\x03\0\0\0\0\0\0\0\x08\0\0\0\x02\0\x01m\0\0\0\0\0\0\0\x09");
        let published = of(&committed(7), &topics);
        assert!(published.keys().all(|key| group_of(key) == Some("g")));
        assert_eq!(changes(&published, &published), []);
        assert_eq!(changes(&published, &of(&committed(8), &topics)), [(key.clone(), Some(value))]);
        assert_eq!(changes(&published, &of(&committed(7), &TopicNames::new())), [(key.clone(), None)]);
        let group = Bytes::from_static(b"\0\x02\0\x01g");
        assert_eq!(changes(&published, &Table::new()), [(key, None), (group, None)]);
    }

    #[test]
    fn a_huge_group_fits_into_a_batch() {
        let member = MemberRecord { metadata: vec![0; 8_000].into(), ..MemberRecord::default() };
        let members = (0..1_000).map(|number| (number.to_string(), member.clone())).collect();
        let value = Some(group_value(&GroupRecord { members, ..GroupRecord::default() }));
        assert!(stream::encode_batch(&[stream::Record { value, ..Default::default() }], None).is_ok());
    }
}
