//! What classic consumers and their leader say: Kafka's ConsumerProtocol. Later versions only add to the end.
//!
//! ```text
//! subscription: i16 version | topics: i32 number, for each: i16 length, name | i32 length, user data
//!               from version 1 on: partitions that it owns | more
//! assignment:   i16 version | partitions | i32 length, user data
//! partitions:   i32 number of topics, for each: i16 length, name, i32 number, for each: i32
//! ```

use std::collections::{BTreeMap, BTreeSet};

use bytes::{Buf, BufMut, Bytes, BytesMut};

use crate::TopicPartitions;

/// The protocol type of groups whose members say this.
pub const CONSUMER: &str = "consumer";

pub type NamedPartitions<'a> = BTreeMap<&'a str, BTreeSet<i32>>;

#[derive(PartialEq, Eq, Debug, Default)]
pub struct Subscription<'a> {
    pub topics: BTreeSet<&'a str>,
    /// Members that give up everything before they join say nothing of it.
    pub owned: NamedPartitions<'a>,
}

/// The topics that are subscribed to. `None`: it is something else.
pub fn topics(metadata: &[u8]) -> Option<BTreeSet<&str>> {
    let mut rest = metadata;
    take_version(&mut rest)?;
    take_subscribed(&mut rest)
}

pub fn subscription(metadata: &[u8]) -> Option<Subscription<'_>> {
    let mut rest = metadata;
    let version = take_version(&mut rest)?;
    let topics = take_subscribed(&mut rest)?;
    let owned = if version == 0 { BTreeMap::new() } else { take_partitions(&mut rest)? };
    Some(Subscription { topics, owned })
}

/// What a member is to read. Nothing at all is nothing to read.
pub fn assignment(bytes: &[u8]) -> Option<NamedPartitions<'_>> {
    if bytes.is_empty() {
        return Some(BTreeMap::new());
    }
    let mut rest = bytes;
    take_version(&mut rest)?;
    let partitions = take_partitions(&mut rest)?;
    take_user_data(&mut rest)?;
    Some(partitions)
}

/// The same as owned texts, for those who show it.
#[must_use]
pub fn assigned_partitions(bytes: &[u8]) -> Option<TopicPartitions> {
    let assigned = assignment(bytes)?.into_iter();
    Some(assigned.map(|(topic, partitions)| (topic.to_owned(), partitions.into_iter().collect())).collect())
}

/// For fuzzing: whether the bytes are a subscription or an assignment.
///
/// # Panics
/// If an assignment does not read the same when it is written again.
#[doc(hidden)]
#[must_use]
pub fn is_consumer_protocol(bytes: &[u8]) -> bool {
    let assigned = assignment(bytes).inspect(|it| assert_eq!(assignment(&encode_assignment(it)).as_ref(), Some(it)));
    subscription(bytes).is_some() || assigned.is_some()
}

/// An assignment in version 0, which all clients read.
#[must_use]
pub fn encode_assignment(partitions: &NamedPartitions<'_>) -> Bytes {
    let mut bytes = BytesMut::new();
    bytes.put_i16(0);
    bytes.put_i32(i32::try_from(partitions.len()).unwrap_or(i32::MAX));
    for (topic, partitions) in partitions {
        bytes.put_i16(i16::try_from(topic.len()).unwrap_or(i16::MAX));
        bytes.put_slice(topic.as_bytes());
        bytes.put_i32(i32::try_from(partitions.len()).unwrap_or(i32::MAX));
        partitions.iter().for_each(|partition| bytes.put_i32(*partition));
    }
    bytes.put_i32(-1);
    bytes.freeze()
}

fn take_subscribed<'a>(rest: &mut &'a [u8]) -> Option<BTreeSet<&'a str>> {
    let mut topics = BTreeSet::new();
    for _ in 0..take_count(rest)? {
        topics.insert(take_name(rest)?);
    }
    take_user_data(rest)?;
    Some(topics)
}

fn take_partitions<'a>(rest: &mut &'a [u8]) -> Option<NamedPartitions<'a>> {
    let mut topics = NamedPartitions::new();
    for _ in 0..take_count(rest)? {
        let partitions = topics.entry(take_name(rest)?).or_default();
        for _ in 0..take_count(rest)? {
            partitions.insert(rest.try_get_i32().ok()?);
        }
    }
    Some(topics)
}

fn take_version(rest: &mut &[u8]) -> Option<i16> {
    let version = rest.try_get_i16().ok()?;
    (version >= 0).then_some(version)
}

/// However many are claimed, the bytes end it.
fn take_count(rest: &mut &[u8]) -> Option<i32> {
    let count = rest.try_get_i32().ok()?;
    (count >= 0).then_some(count)
}

fn take_name<'a>(rest: &mut &'a [u8]) -> Option<&'a str> {
    let length = usize::try_from(rest.try_get_i16().ok()?).ok()?;
    std::str::from_utf8(rest.split_off(..length)?).ok()
}

/// Its content is the assignor's own.
fn take_user_data(rest: &mut &[u8]) -> Option<()> {
    let length = rest.try_get_i32().ok()?;
    if length != -1 {
        rest.split_off(..usize::try_from(length).ok()?)?;
    }
    Some(())
}

#[cfg(test)]
pub(crate) fn encoded(topics: &[&str]) -> bytes::Bytes {
    let mut bytes = vec![0, 1];
    bytes.extend(i32::try_from(topics.len()).expect("few").to_be_bytes());
    for topic in topics {
        bytes.extend(i16::try_from(topic.len()).expect("short").to_be_bytes());
        bytes.extend(topic.as_bytes());
    }
    bytes.extend((-1_i32).to_be_bytes());
    // Version 1 goes on with the partitions that it owns.
    bytes.extend(0_i32.to_be_bytes());
    bytes.into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn topics_of_a_subscription_are_read() {
        assert_eq!(topics(&encoded(&["orders", "bills"])), Some(BTreeSet::from(["bills", "orders"])));
        assert_eq!(topics(&encoded(&[])), Some(BTreeSet::new()));
    }

    #[test]
    fn assignments_are_written_and_read() {
        let partitions = NamedPartitions::from([("bills", BTreeSet::from([3])), ("orders", BTreeSet::from([0, 7]))]);
        let bytes = encode_assignment(&partitions);
        assert_eq!(assignment(&bytes), Some(partitions));
        assert_eq!(assignment(b""), Some(NamedPartitions::new()));
        for length in 1..bytes.len() {
            assert_eq!(assignment(&bytes[..length]), None, "cut at {length}");
        }
    }

    #[test]
    fn members_say_what_they_own() {
        let mut metadata = b"\0\x02\0\0\0\x01\0\x01a\0\0\0\x01!".to_vec();
        metadata.extend(b"\0\0\0\x01\0\x01a\0\0\0\x01\0\0\0\x05and more");
        let owned = NamedPartitions::from([("a", BTreeSet::from([5]))]);
        assert_eq!(subscription(&metadata), Some(Subscription { topics: BTreeSet::from(["a"]), owned }));
        assert_eq!(subscription(&metadata[..20]), None);
    }

    #[test]
    fn anything_else_is_no_subscription() {
        assert_eq!(topics(b""), None);
        assert_eq!(topics(b"\0\0\x7f\xff\xff\xff\0\0\0\0"), None, "more topics than bytes");
        assert_eq!(topics(b"\0\0\0\0\0\x01\xff\xff"), None, "a negative length");
        let whole = encoded(&["orders"]);
        for length in 0..whole.len() - 4 {
            assert_eq!(topics(&whole[..length]), None, "cut at {length}");
        }
    }
}
