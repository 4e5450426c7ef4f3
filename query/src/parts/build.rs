//! Builds one part from the log. It gets its name only when it is whole and on disk.

use std::fs::{DirBuilder, File};
use std::ops::Range;
use std::os::unix::fs::DirBuilderExt;
use std::path::Path;

use datafusion::error::Result;
use query_protocol::Summary;
use query_protocol::parts::{DRAFT, Kind, Part};
use tantivy::directory::MmapDirectory;

use super::{MANIFEST, Manifest, parquet, path_of};
use crate::error::external;
use crate::records::{Column, Decoder, LogReader};
use crate::search::Indexer;

/// Enough for a part of the largest size, whatever the node allows a query.
pub const BUILD_MEMORY_BYTES: usize = 1 << 30;
const PART_RECORDS_MAX: usize = 1 << 20;
const PART_BYTES_MAX: usize = 256 << 20;

/// If the records change meanwhile, it leaves only a draft, which the node removes.
pub async fn build(topic: String, partition: u32, kind: Kind, offsets: Range<i64>) -> Result<Summary> {
    let topic = crate::table::ask_for_topic(topic, Some(partition)).await?;
    let Some(partition) = topic.partitions.first() else { return Ok(Summary::default()) };
    let offsets = offsets.start.max(partition.extent.start)..offsets.end.min(partition.extent.end);
    let draft = path_of(&format!("{DRAFT}-{}", std::process::id()));
    DirBuilder::new().recursive(true).mode(0o700).create(&draft)?;
    let mut indexer = match kind {
        Kind::Index => Some(Indexer::new(MmapDirectory::open(&draft).map_err(external)?)?),
        Kind::Columns => None,
    };
    let mut manifest = Manifest { rules: super::RULES, ..Manifest::default() };
    let mut decoder = Decoder::new(&topic);
    let mut log = LogReader::new(&topic.name, partition, offsets.clone());
    let (mut records, mut bytes) = (0, 0);
    log.visit(|record| {
        if let Some(value) = decoder.value(record) {
            manifest.survey.observe(&value);
        }
        records += 1;
        bytes += decoder.key(record).map_or(0, |key| key.len()) + record.value.map_or(0, <[u8]>::len);
        let has_room = indexer.as_mut().map_or(Ok(true), |it| it.add(partition.number, record, &mut decoder))?;
        Ok(has_room && records < PART_RECORDS_MAX && bytes < PART_BYTES_MAX)
    })
    .await?;
    let part = Part {
        kind,
        start: offsets.start,
        end: log.position(),
        stamp: partition.extent.stamp(offsets.start),
        is_full: !log.is_done(),
    };
    let mut has_changed = log.has_changed;
    manifest.schemas = decoder.used;
    if let Some(indexer) = indexer {
        indexer.finish()?;
    } else {
        // The types are known only now, and reading twice needs less memory than keeping the records.
        manifest.columns = Column::all(manifest.survey.fields(topic.value_schema));
        let mut log = LogReader::new(&topic.name, partition, part.start..part.end);
        let rows = crate::records::Rows::new(&manifest.columns, partition.number, Decoder::new(&topic));
        manifest.groups = parquet::write(&draft, &mut log, rows).await?;
        has_changed |= log.has_changed;
    }
    if has_changed || offsets.is_empty() {
        return Ok(Summary::default());
    }
    publish(&draft, &manifest, &part.path(partition.group))?;
    Ok(Summary { is_truncated: part.is_full, ..Summary::default() })
}

fn publish(draft: &Path, manifest: &Manifest, name: &str) -> std::io::Result<()> {
    let json = serde_json::to_vec(manifest)?;
    std::fs::write(draft.join(MANIFEST), [&crc32c::crc32c(&json).to_be_bytes()[..], &json].concat())?;
    for entry in draft.read_dir()? {
        File::open(entry?.path())?.sync_all()?;
    }
    File::open(draft)?.sync_all()?;
    std::fs::rename(draft, path_of(name))
}
