//! Makes a text index of records. It holds their words and places, but not the records.

use std::sync::LazyLock;

use datafusion::error::Result;
use jiter::{Jiter, JiterError, Peek};
use stream::record::RecordRef;
use tantivy::schema::{
    FAST, Field, IndexRecordOption, JsonObjectOptions, OwnedValue, Schema, TextFieldIndexing, TextOptions,
};
use tantivy::tokenizer::{LowerCaser, RemoveLongFilter, SimpleTokenizer, TextAnalyzer, TokenizerManager};
use tantivy::{Directory, Index, SingleSegmentIndexWriter, TantivyDocument};

use crate::error::external;
use crate::records::{Decoder, as_text, is_valid, lenient};

const INDEX_MEMORY_BYTES: usize = 256 << 20;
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
        fields: schema.add_json_field("_fields", JsonObjectOptions::from(words).set_expand_dots_enabled()),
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
        if let Some(value) = decoder.value(record) {
            match value.json().filter(|json| is_valid(json)).map(|json| words_of(&mut lenient(json), &mut document)) {
                Some(Ok(OwnedValue::Object(members))) => fields = members,
                Some(Ok(other)) if other != OwnedValue::Null => fields.push(("_value".into(), other)),
                _ => fields.push((
                    "_value".into(),
                    leaf(&String::from_utf8_lossy(value.json().or(record.value).unwrap_or_default()), &mut document),
                )),
            }
        }
        fields.extend(decoder.key(record).map(|key| ("_key".into(), leaf(&key, &mut document))));
        for (name, value) in record.headers().map_err(crate::error::corrupt)? {
            fields.extend(
                value.map(|value| (format!("_headers.{}", name.to_lowercase()), leaf(&as_text(value), &mut document))),
            );
        }
        document.add_field_value(LAYOUT.fields, &OwnedValue::Object(fields));
        self.0.add_document(document).map_err(external)?;
        Ok(self.has_room())
    }

    pub(super) fn has_room(&self) -> bool {
        self.0.mem_usage() < INDEX_MEMORY_BYTES.min(crate::watchdog::memory_bytes_max() / 4)
    }

    pub fn finish(self) -> Result<Index> {
        self.0.finalize().map_err(external)
    }
}

fn leaf(text: &str, document: &mut TantivyDocument) -> OwnedValue {
    document.add_text(LAYOUT.text, text);
    OwnedValue::Str(text.to_owned())
}

/// Adds each leaf to the document's text. Numbers are words as they are written, so that a field is found whatever its type.
fn words_of(json: &mut Jiter<'_>, document: &mut TantivyDocument) -> Result<OwnedValue, JiterError> {
    Ok(match json.peek()? {
        Peek::Null => json.known_null().map(|()| OwnedValue::Null)?,
        Peek::String => leaf(json.known_str()?, document),
        Peek::Array => {
            let mut items = Vec::new();
            let mut next = json.known_array()?;
            while next.is_some() {
                items.push(words_of(json, document)?);
                next = json.array_step()?;
            }
            OwnedValue::Array(items)
        }
        Peek::Object => {
            let mut members = Vec::new();
            let mut next = json.known_object()?;
            while let Some(name) = next.map(str::to_lowercase) {
                members.push((name, words_of(json, document)?));
                next = json.next_key()?;
            }
            OwnedValue::Object(members)
        }
        other => {
            let start = json.current_index();
            json.known_skip(other)?;
            leaf(&String::from_utf8_lossy(json.slice_to_current(start)), document)
        }
    })
}
