//! The spellings that people know from other tools, derived for all operations alike.

use rpc::{Measure, Spec};

/// Verbs that mean the same. A command gets those that its group does not use otherwise.
const SYNONYMS: &[&[&str]] = &[&["list", "ls"], &["delete", "rm", "remove"], &["inspect", "describe", "show"]];

/// Verbs that take several names.
const REPEATABLE: &[&str] =
    &["delete", "describe", "inspect", "pause", "restart", "resume", "start", "stop", "suspend"];

/// Further names of the operation's verb, among `all` operations.
pub(crate) fn synonyms(spec: &Spec, all: &[&Spec]) -> Vec<&'static str> {
    let Some((group, verb)) = spec.name.split_once('.').filter(|_| spec.command_words().len() == 2) else {
        return Vec::new();
    };
    let is_taken = |word: &str| {
        all.iter().any(|other| {
            other
                .name
                .split_once('.')
                .is_some_and(|(noun, own)| noun == group && (own == word || other.aliases.contains(&word)))
        })
    };
    SYNONYMS
        .iter()
        .filter(|words| words.contains(&verb))
        .flat_map(|words| *words)
        .copied()
        .filter(|word| !is_taken(word))
        .collect()
}

/// The argument that may be given several times, for one call each.
pub(crate) fn repeatable(spec: &Spec) -> Option<&'static str> {
    let [field] = *spec.positional else { return None };
    // An Erlang term that lacks its quotes falls into several words.
    let (_, verb) = spec.name.split_once('.').filter(|(group, _)| *group != "beam")?;
    (REPEATABLE.contains(&verb) && spec.requires(field)).then_some(field)
}

/// Whether the operation's switches take `=false`. It keeps the settings that are left out, so omitting one turns nothing off.
pub(crate) fn switches_off(spec: &Spec) -> bool {
    spec.name == "link.update"
}

/// `memory` for the field `memory_mib`.
pub(crate) fn without_unit(spec: &Spec, field: &str) -> Option<String> {
    Measure::of(field)?;
    let (stem, _) = field.rsplit_once('_')?;
    spec.fields().all(|(other, _)| other != stem).then(|| stem.replace('_', "-"))
}
