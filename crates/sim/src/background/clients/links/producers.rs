//! A producer that kept running while its address moved to the promoted cluster, beside one that starts there.

use base::{ClusterId, GroupId, SessionId};
use engine::{Acks, Produce, ProducerIdFrom, Reply, Request, producer_id};
use stream::{ProducerStamp, Record};

use super::{Client, insist, require};
use crate::check::background::links::CONFIRMED;

const SOURCE: ClusterId = ClusterId([3; 16]);

pub async fn write_from_both_clusters(client: &Client, group: GroupId) {
    let mut offsets = Vec::new();
    for cluster in [SOURCE, client.state().cluster] {
        // Young clusters have the same sessions.
        let id = producer_id(cluster, SessionId(1), ProducerIdFrom::Listener, 0).expect("it fits");
        let record = Record { value: Some(cluster.to_string().into()), ..Record::default() };
        let stamp = ProducerStamp { id, epoch: 0, base_sequence: 0 };
        let batches = Vec::from_iter(stream::encode_batch(&[record], Some(stamp)));
        if let Reply::Produced { base_offset, .. } =
            insist(client, group, Request::Produce(Produce { group, acks: Acks::All, batches })).await
        {
            offsets.push(base_offset);
        }
    }
    require(client, CONFIRMED, offsets[0] != offsets[1], format!("two records are confirmed at {offsets:?}"));
}
