//! Samples as records of the topic `muster.beam.NAME`.
//!
//! A record is a [`Sample`] in JSON, except that each node has `view` in place of `sees`: an index into `views`, the distinct
//! lists of a node and those that it sees. A full mesh has one view, so a record does not grow with the square of the nodes.

use base::{ErrorCode, GroupId, Mono, Wall};
use beam::Sample;
use engine::ReadPartition;
use ports::Core;
use rpc::OpError;
use serde_json::{Value, json};
use stream::Record;

use crate::read_partition;

/// The record for a sample that was taken at `time`.
#[must_use]
pub fn sample_record(cluster: &str, time: Wall, sample: &Sample) -> Record {
    let mut stored = json!(sample);
    let mut views: Vec<Vec<&String>> = Vec::new();
    for (at, node) in sample.nodes.iter().enumerate() {
        let mut view: Vec<&String> = node.sees.iter().chain([&node.node]).collect();
        view.sort();
        let index = views.iter().position(|known| *known == view).unwrap_or_else(|| {
            views.push(view);
            views.len() - 1
        });
        if let Value::Object(fields) = &mut stored["nodes"][at] {
            fields.remove("sees");
            fields.insert("view".into(), index.into());
        }
    }
    stored["views"] = json!(views);
    Record {
        key: Some(cluster.to_owned().into()),
        value: Some(stored.to_string().into()),
        headers: Vec::new(),
        timestamp: time.0,
    }
}

pub fn sample_of(record: &Record) -> Option<Sample> {
    let mut stored: Value = serde_json::from_slice(record.value.as_ref()?).ok()?;
    let views: Vec<Vec<String>> = serde_json::from_value(stored.get_mut("views")?.take()).ok()?;
    for node in stored.get_mut("nodes")?.as_array_mut()?.iter_mut().take(beam::limits::NODES_MAX) {
        let view = views.get(usize::try_from(node.get("view")?.as_u64()?).ok()?)?;
        let others = view.iter().take(beam::limits::NODES_MAX).filter(|other| node["node"] != **other);
        node["sees"] = others.cloned().collect();
    }
    serde_json::from_value(stored).ok()
}

/// The last sample up to `time`, or else the oldest one, with the time at which it was taken. `None` if there is none.
///
/// # Errors
/// If the partition has no leader, or the record is no sample.
pub async fn sample_at(
    core: &dyn Core,
    group: GroupId,
    time: Wall,
    deadline: Mono,
) -> Result<Option<(Wall, Sample)>, OpError> {
    let read = |offset, since| {
        let request = ReadPartition { since, ..ReadPartition::at(group, offset, 1) };
        read_partition(core, deadline, request)
    };
    let ends = read(i64::MAX, Some(time.0.saturating_add(1).max(0))).await?;
    let offset = (ends.begin.unwrap_or(ends.high_watermark) - 1).max(ends.log_start_offset);
    let Some(batch) = read(offset, None).await?.batches.into_iter().next() else {
        return Ok(None);
    };
    let record = stream::record::decode_batch(&batch).ok().and_then(|records| records.into_iter().next());
    let sample = record.and_then(|(_, record)| Some((Wall(record.timestamp), sample_of(&record)?)));
    sample
        .map(Some)
        .ok_or_else(|| OpError::new(ErrorCode::Corrupt, format!("the record at offset {offset} is not a sample")))
}

#[cfg(test)]
mod tests {
    use beam::NodeSample;
    use beam::limits::NODES_MAX;

    use super::*;

    #[test]
    fn the_largest_cluster_fits_a_record_when_it_is_split() {
        let name = |n: usize| format!("shop@shop-{n:03}.shop.default.svc.cluster.local");
        let node = |n| {
            let sees = (0..NODES_MAX).filter(|other| *other != n && (*other < 9) == (n < 9)).map(name).collect();
            NodeSample { node: name(n), sees, ..NodeSample::default() }
        };
        let sample = Sample { nodes: (0..NODES_MAX).map(node).collect(), ..Sample::default() };
        let record = sample_record("shop", Wall(5), &sample);
        assert!(record.value.as_ref().unwrap().len() < base::limits::RECORD_BATCH_BYTES_MAX / 4);
        assert_eq!(sample_of(&record), Some(sample));
        for other in ["", "7", "[]", r#"{"views":[],"nodes":[{"view":0}]}"#, r#"{"views":[[]],"nodes":[0]}"#] {
            assert_eq!(sample_of(&Record { value: Some(other.into()), ..record.clone() }), None, "{other}");
        }
    }
}
