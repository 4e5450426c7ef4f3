//! "Did you mean": the candidate nearest to a mistyped word.

/// The candidate within a third of the word's length (at least 1, counting swaps as one), if there is one; ties go to
/// the first. Words beyond 64 characters have no neighbours, so that hostile input costs nothing.
pub fn nearest<'a>(word: &str, candidates: impl IntoIterator<Item = &'a str>) -> Option<&'a str> {
    let word: String = word.chars().take(65).flat_map(char::to_lowercase).collect();
    let length = word.chars().count();
    if length == 0 || length > 64 {
        return None;
    }
    let limit = (length / 3).max(1);
    let distance = |candidate: &&str| {
        let other: String = candidate.chars().take(65).flat_map(char::to_lowercase).collect();
        strsim::osa_distance(&word, &other)
    };
    candidates.into_iter().min_by_key(distance).filter(|best| distance(best) <= limit)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn near_words_are_found_and_far_ones_are_not() {
        let fields = ["cpus", "memory_mib", "image", "node"];
        for (typed, expect) in [
            ("cpu", Some("cpus")),
            ("cups", Some("cpus")),
            ("memory", None),
            ("memory_mb", Some("memory_mib")),
            ("Node", Some("node")),
            ("colour", None),
            ("", None),
        ] {
            assert_eq!(nearest(typed, fields), expect, "{typed:?}");
        }
        assert_eq!(nearest(&"x".repeat(1_000_000), fields), None);
    }
}
