//! Ranks the records of a topic by BM25. Records that no part covers are indexed in memory first, so none is missed.

mod indexer;
mod syntax;

use std::cell::LazyCell;
use std::ops::Range;

use base::ErrorCode;
use datafusion::error::Result;
use query_protocol::limits::RANKED_UNINDEXED_MAX;
use query_protocol::parts::Kind;
use query_protocol::{Error, Hit, Output, Summary, Topic};
use tantivy::directory::RamDirectory;
use tantivy::query::{Bm25StatisticsProvider, Bm25Weight, EnableScoring, TermQuery};
use tantivy::schema::Field;
use tantivy::{Index, IndexReader, ReloadPolicy, Searcher, TantivyError, Term};

pub use self::indexer::Indexer;
use crate::error::{corrupt, external};
use crate::parts::OpenPart;
use crate::records::{Decoder, LogReader};
use crate::table::{OpenPiece, ask_for_topic, open_pieces};
use crate::{node, report};

pub async fn run(topic: String, text: &str, partition: Option<u32>, limit: usize) -> Result<Summary> {
    let search = Search::new(text, Some(limit))?;
    let hits = search.rank(&ask_for_topic(topic, partition).await?, RANKED_UNINDEXED_MAX).await?;
    node::emit(&Output::Hits { hits, words: search.pattern.words() });
    Ok(Summary::default())
}

#[derive(Debug)]
pub struct Search {
    pattern: syntax::Pattern,
    pub limit: usize,
}

impl Search {
    pub fn new(text: &str, limit: Option<usize>) -> Result<Search> {
        Ok(Search { pattern: syntax::parse(text)?, limit: limit.unwrap_or(usize::MAX) })
    }

    /// Best first. Equal scores keep one order, so a smaller limit gives the beginning of the same list.
    pub async fn rank(&self, topic: &Topic, unindexed_max: u64) -> Result<Vec<Hit>> {
        self.collect(&Indexes::open(topic, unindexed_max).await?).map_err(corrupt)
    }

    fn collect(&self, indexes: &Indexes) -> tantivy::Result<Vec<Hit>> {
        let Some((first, _)) = indexes.0.first() else { return Ok(Vec::new()) };
        let query = self.pattern.query(&|term| indexes.has_prefix(term));
        let weight = query.weight(EnableScoring::enabled_from_statistics_provider(indexes, first))?;
        // Tantivy skips a word's last block by this bound, which a long record can exceed.
        let bound = match query
            .downcast_ref::<TermQuery>()
            .map(TermQuery::term)
            .filter(|term| term.field() == indexer::LAYOUT.text)
        {
            Some(term) => Some(Bm25Weight::for_terms(indexes, std::slice::from_ref(term))?.max_score()),
            None => None,
        };
        let keep_best = |hits: &mut Vec<Hit>| {
            hits.sort_by(|a, b| b.score.total_cmp(&a.score));
            hits.truncate(self.limit);
        };
        let mut hits = Vec::new();
        let mut threshold = f32::MIN;
        let topic_average = average_length(indexes)?;
        for (searcher, wanted) in &indexes.0 {
            for segment in searcher.segment_readers().iter().filter(|segment| segment.num_docs() > 0) {
                // Many segments have none of the best hits.
                let column = |name| segment.fast_fields().i64(name).map(|it| it.values);
                let places = LazyCell::new(|| Ok((column(indexer::PARTITION)?, column(indexer::OFFSET)?)));
                let mut damage: Option<TantivyError> = None;
                // Tantivy skips blocks by the segment's average length. A score differs by at most the ratio of the averages.
                let ratio = average_length(searcher)? / topic_average;
                let bound = bound.filter(|_| ratio.is_normal());
                let lowered = |threshold: f32| {
                    bound.map_or(f32::MIN, |bound| 0.999 * bound.min(threshold / ratio.max(1.0 / ratio)))
                };
                weight.for_each_pruning(lowered(threshold), segment, &mut |document, score| {
                    if score <= threshold {
                        return lowered(threshold);
                    }
                    let Ok((partitions, offsets)) = &*places else {
                        damage = places.as_ref().err().cloned();
                        return f32::MAX;
                    };
                    let hit = Hit {
                        partition: partitions.get_val(document) as u32,
                        offset: offsets.get_val(document),
                        score,
                    };
                    if wanted.contains(&hit.offset) {
                        hits.push(hit);
                    }
                    if hits.len() / 2 >= self.limit {
                        keep_best(&mut hits);
                        threshold = hits.last().map_or(f32::MAX, |worst| worst.score);
                    }
                    lowered(threshold)
                })?;
                damage.map_or(Ok(()), Err)?;
            }
        }
        keep_best(&mut hits);
        Ok(hits)
    }
}

fn average_length(index: &dyn Bm25StatisticsProvider) -> tantivy::Result<f32> {
    Ok(index.total_num_tokens(indexer::LAYOUT.text)? as f32 / index.total_num_docs()? as f32)
}

/// Each with the offsets that count.
struct Indexes(Vec<(Searcher, Range<i64>)>);

fn searcher(index: Index) -> tantivy::Result<Searcher> {
    index.reader_builder().reload_policy(ReloadPolicy::Manual).try_into().map(|reader: IndexReader| reader.searcher())
}

/// Also loads the dictionary of words, which tantivy would do later, for one part after the other.
fn open_part(part: &OpenPart) -> Option<Searcher> {
    let opened = Index::open_in_dir(part.directory()).and_then(searcher);
    let loaded = opened.and_then(|searcher| searcher.total_num_tokens(indexer::LAYOUT.text).map(|_| searcher));
    loaded.inspect_err(|_| part.discard()).ok()
}

impl Indexes {
    async fn open(topic: &Topic, unindexed_max: u64) -> Result<Indexes> {
        let mut indexes = Indexes(Vec::new());
        let mut gaps = Vec::new();
        let pieces: Vec<_> =
            topic.partitions.iter().flat_map(|partition| open_pieces(topic, partition, Kind::Index)).collect();
        let opening =
            pieces.iter().map(|piece| piece.part.clone()).map(|part| tokio::spawn(async move { open_part(&*part?) }));
        let opening: Vec<_> = opening.collect();
        for (piece, opened) in pieces.into_iter().zip(opening) {
            report::advance(|progress| progress.total += piece.length());
            match opened.await.map_err(external)? {
                Some(searcher) => {
                    report::advance(|progress| progress.from_files += piece.length());
                    indexes.0.push((searcher, piece.offsets));
                }
                None => gaps.push(piece),
            }
        }
        let unindexed: u64 = gaps.iter().map(OpenPiece::length).sum();
        if unindexed > unindexed_max {
            let message = format!(
                "{unindexed} records of {} are in no text index, and a ranked search allows {unindexed_max}",
                topic.name
            );
            let hint = "scan with `--order newest`; `muster topic files` shows how far the index is, and on which node";
            return Err(external(Error::new(ErrorCode::FailedPrecondition, message).hint(hint)));
        }
        if !gaps.is_empty() {
            indexes.add_from_log(topic, gaps).await?;
        }
        Ok(indexes)
    }

    fn has_prefix(&self, term: &Term) -> bool {
        let prefix = term.serialized_value_bytes();
        let mut all = self
            .0
            .iter()
            .flat_map(|(searcher, _)| searcher.segment_readers())
            .flat_map(|it| it.inverted_index(term.field()));
        all.any(|index| {
            index
                .terms()
                .range()
                .ge(prefix)
                .into_stream()
                .is_ok_and(|mut terms| terms.advance() && terms.key().starts_with(prefix))
        })
    }

    async fn add_from_log(&mut self, topic: &Topic, gaps: Vec<OpenPiece<'_>>) -> Result<()> {
        let mut indexer = Indexer::new(RamDirectory::create())?;
        let mut decoder = Decoder::new(topic);
        for OpenPiece { partition, offsets, .. } in gaps {
            let mut log = LogReader::new(&topic.name, partition, offsets);
            while !log.is_done() {
                let before = log.position();
                let step_end = before + crate::records::BATCH_ROWS as i64;
                log.visit(
                    |record| Ok(indexer.add(partition.number, record, &mut decoder)? && record.offset < step_end),
                )
                .await?;
                report::advance(|progress| progress.from_log += log.position().abs_diff(before));
                if !indexer.has_room() {
                    self.add(std::mem::replace(&mut indexer, Indexer::new(RamDirectory::create())?))?;
                }
            }
        }
        self.add(indexer)
    }

    fn add(&mut self, indexer: Indexer) -> Result<()> {
        self.0.push((searcher(indexer.finish()?).map_err(external)?, 0..i64::MAX));
        Ok(())
    }
}

/// Scores use the statistics of the whole topic, so that those of different parts can be compared.
impl Bm25StatisticsProvider for Indexes {
    fn total_num_tokens(&self, field: Field) -> tantivy::Result<u64> {
        self.0.iter().map(|(searcher, _)| searcher.total_num_tokens(field)).sum()
    }

    fn total_num_docs(&self) -> tantivy::Result<u64> {
        self.0.iter().map(|(searcher, _)| searcher.total_num_docs()).sum()
    }

    fn doc_freq(&self, term: &Term) -> tantivy::Result<u64> {
        self.0.iter().map(|(searcher, _)| searcher.doc_freq(term)).sum()
    }
}
