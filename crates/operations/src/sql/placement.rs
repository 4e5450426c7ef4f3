//! Decides which node runs a query.

use base::NodeId;
use metadata::Metadata;
use ports::keeper;

/// The keeper of the first topic with files that the text seems to name. A wrong guess only makes the query slower.
pub(super) fn keeper_for_text(metadata: &Metadata, sql: &str) -> Option<NodeId> {
    let words = sql.split(|c: char| !c.is_ascii_alphanumeric() && !"._-".contains(c)).filter(|word| !word.is_empty());
    let searched = words.clone().skip_while(|word| !word.eq_ignore_ascii_case("search"));
    searched.chain(words).find_map(|word| {
        let plain = word.trim_start_matches("public.").to_lowercase();
        keeper(metadata, metadata.topics.get(word).or_else(|| metadata.topics.get(&plain))?)
    })
}
