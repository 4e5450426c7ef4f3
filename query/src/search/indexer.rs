//! Makes a text index of records. It holds their words and places, but not the records.

use std::sync::LazyLock;

use datafusion::error::Result;
use serde_json::Value;
use stream::record::RecordRef;
use tantivy::schema::{FAST, Field, IndexRecordOption, OwnedValue, Schema, TextFieldIndexing, TextOptions};
use tantivy::tokenizer::{LowerCaser, RemoveLongFilter, SimpleTokenizer, TextAnalyzer, TokenizerManager};
use tantivy::{Directory, Index, SingleSegmentIndexWriter, TantivyDocument};

use crate::error::external;
use crate::records::{Decoder, as_text};

const INDEX_MEMORY_BYTES: usize = 128 << 20;
/// Only sizes the first table of words.
const START_MEMORY_BYTES: usize = 4 << 20;
/// Long enough for digests and other ids.
const WORD_BYTES_MAX: usize = 256;
pub(super) const PARTITION: &str = "_partition";
pub(super) const OFFSET: &str = "_offset";

pub(super) struct Layout {
    pub schema: Schema,
    /// The words of the key, the value and the headers.
    pub text: Field,
    /// The words by the path of their field.
    pub fields: Field,
    partition: Field,
    offset: Field,
}

pub(super) static LAYOUT: LazyLock<Layout> = LazyLock::new(|| {
    let words = TextOptions::default()
        .set_indexing_options(TextFieldIndexing::default().set_index_option(IndexRecordOption::WithFreqsAndPositions));
    let mut schema = Schema::builder();
    Layout {
        text: schema.add_text_field("_text", words.clone()),
        fields: schema.add_json_field("_fields", words),
        partition: schema.add_i64_field(PARTITION, FAST),
        offset: schema.add_i64_field(OFFSET, FAST),
        schema: schema.build(),
    }
});

pub(super) fn analyzer() -> TextAnalyzer {
    TextAnalyzer::builder(SimpleTokenizer::default())
        .filter(RemoveLongFilter::limit(WORD_BYTES_MAX))
        .filter(LowerCaser)
        .build()
}

pub(super) fn tokenizers() -> TokenizerManager {
    let tokenizers = TokenizerManager::new();
    tokenizers.register("default", analyzer());
    tokenizers
}

pub struct Indexer(SingleSegmentIndexWriter);

impl Indexer {
    pub fn new(directory: impl Directory) -> Result<Indexer> {
        let builder = Index::builder().schema(LAYOUT.schema.clone()).tokenizers(tokenizers());
        builder.single_segment_index_writer(directory, START_MEMORY_BYTES).map(Indexer).map_err(external)
    }

    /// Returns whether there is room for more.
    pub fn add(&mut self, partition: u32, record: &RecordRef<'_>, decoder: &mut Decoder) -> Result<bool> {
        let mut document = TantivyDocument::new();
        document.add_i64(LAYOUT.partition, partition.into());
        document.add_i64(LAYOUT.offset, record.offset);
        let mut fields = Vec::new();
        let mut add = |name: String, value| fields.push((name, words_of(value, &mut document)));
        if let Some(value) = decoder.value(record) {
            match value.json().and_then(|json| serde_json::from_slice(json).ok()) {
                Some(Value::Object(members)) => members.into_iter().for_each(|(name, value)| add(name, value)),
                _ if value.json().is_none() => {
                    add("_value".into(), String::from_utf8_lossy(record.value.unwrap_or_default()).into())
                }
                other => add("_value".into(), other.unwrap_or_else(|| value.text().into())),
            }
        }
        add("_key".into(), decoder.key(record).into());
        for (name, value) in record.headers().map_err(crate::error::corrupt)? {
            add("_headers".into(), Value::from_iter([(name, value.map(as_text))]));
        }
        document.add_field_value(LAYOUT.fields, &OwnedValue::Object(fields));
        self.0.add_document(document).map_err(external)?;
        Ok(self.has_room())
    }

    pub(super) fn has_room(&self) -> bool {
        self.0.mem_usage() < INDEX_MEMORY_BYTES
    }

    pub fn finish(self) -> Result<Index> {
        self.0.finalize().map_err(external)
    }
}

/// Adds each leaf to the document's text. Numbers count as words, so that a field is found whatever its type.
fn words_of(value: Value, document: &mut TantivyDocument) -> OwnedValue {
    let text = match value {
        Value::Null => return OwnedValue::Null,
        Value::Array(items) => {
            return OwnedValue::Array(items.into_iter().map(|item| words_of(item, document)).collect());
        }
        Value::Object(members) => {
            return OwnedValue::Object(
                members.into_iter().map(|(name, value)| (name, words_of(value, document))).collect(),
            );
        }
        Value::String(text) => text,
        other => other.to_string(),
    };
    document.add_text(LAYOUT.text, &text);
    OwnedValue::Str(text)
}
