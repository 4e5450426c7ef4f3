//! The files of parts. Each part is a directory with a manifest, and a Parquet file or a text index.

mod build;
mod parquet;

use std::ops::{Range, RangeInclusive};
use std::path::PathBuf;
use std::sync::OnceLock;

use datafusion::parquet::arrow::arrow_reader::ArrowReaderMetadata;
use query_protocol::parts::{DRAFT, Part};
use serde::{Deserialize, Serialize};

pub use self::build::{BUILD_MEMORY_BYTES, build};
pub use self::parquet::{GROUP_BYTES, writer_properties};
use crate::records::{Column, Problems, SchemaUse, Survey};

/// Holds a CRC-32C, and then JSON.
const MANIFEST: &str = "manifest";

static DIRECTORY: OnceLock<PathBuf> = OnceLock::new();

pub fn set_directory(directory: PathBuf) {
    DIRECTORY.get_or_init(|| directory);
}

fn path_of(name: &str) -> PathBuf {
    DIRECTORY.get().expect("it is set first").join(name)
}

#[derive(Debug, Default, Serialize, Deserialize)]
pub struct Manifest {
    /// Of all records of the part.
    pub survey: Survey,
    schemas: SchemaUse,
    /// Those of the Parquet file, if there is one.
    columns: Vec<Column>,
    pub groups: Vec<RowGroup>,
    /// The [`RULES`] by which it was built.
    #[serde(default)]
    rules: u32,
}

/// Counts the changes to how records become columns. Release 0.3.0 has 0: it blanked records with a NaN and times at the end
/// of 9999, and did not unwrap those of Kafka Connect.
const RULES: u32 = 1;

impl Manifest {
    /// Whether today's rules could give its records other values.
    fn has_old_rules(&self) -> bool {
        self.rules < RULES
            && (self.survey.has_envelopes() || self.groups.iter().any(|group| !group.problems.is_empty()))
    }
}

/// The groups of a part cover all of its offsets that have records.
#[derive(Debug, Serialize, Deserialize)]
pub struct RowGroup {
    pub offsets: Range<i64>,
    pub times: RangeInclusive<i64>,
    rows: usize,
    pub problems: Problems,
    /// The CRC-32C of each column chunk. The Parquet library writes none.
    checksums: Vec<u32>,
}

#[derive(Debug)]
pub struct OpenPart {
    name: String,
    pub manifest: Manifest,
    footer: OnceLock<Option<ArrowReaderMetadata>>,
}

impl OpenPart {
    /// `None` if it is gone, damaged or outdated, or was decoded with a schema that the caller may not read.
    pub fn open(topic: &query_protocol::Topic, group: u64, part: &Part) -> Option<OpenPart> {
        let name = part.path(group);
        let manifest = std::fs::read(path_of(&name).join(MANIFEST)).ok().and_then(|bytes| {
            let (checksum, json) = bytes.split_first_chunk()?;
            serde_json::from_slice::<Manifest>(json)
                .ok()
                .filter(|_| crc32c::crc32c(json) == u32::from_be_bytes(*checksum))
        });
        let manifest = manifest.filter(|it| !it.schemas.is_outdated(topic) && !it.has_old_rules());
        if manifest.is_none() {
            discard(&name);
        }
        Some(OpenPart { name, manifest: manifest.filter(|it| it.schemas.is_readable())?, footer: OnceLock::new() })
    }

    pub fn directory(&self) -> PathBuf {
        path_of(&self.name)
    }

    /// Removes a damaged part. The node builds it again.
    pub fn discard(&self) {
        discard(&self.name);
    }
}

fn discard(name: &str) {
    let draft = path_of(&format!("{DRAFT}-{name}"));
    let _ = std::fs::rename(path_of(name), &draft).and_then(|()| std::fs::remove_dir_all(draft));
}
