//! Replaces the values of a source's settings that muster does not have, so that they keep no topic from being copied.

use stream::mirror::source::SourceSetting;
use stream::topic::{self, CLEANUP_POLICY, RETENTION_BYTES, RETENTION_MS};

const FOR_EVER: &str = "9223372036854775807";
const TOMBSTONES_MS: &str = "delete.retention.ms";

/// The settings that the copy gets, and a note on each that has another meaning than at the source. Where a setting decides what
/// is deleted, the copy keeps everything.
pub(super) fn adapted(settings: &[SourceSetting]) -> (Vec<SourceSetting>, Vec<String>) {
    let has_effect = |setting: &&SourceSetting| topic::find(&setting.key).is_ok_and(|known| known.effect().is_some());
    let (mut fit, unfit): (Vec<_>, Vec<_>) = settings
        .iter()
        .filter(has_effect)
        .cloned()
        .partition(|setting| topic::check_config(&setting.key, &setting.value).is_ok());
    let mut notes = Vec::new();
    for SourceSetting { key, value, .. } in unfit {
        let instead = match key.as_str() {
            CLEANUP_POLICY => vec![(CLEANUP_POLICY, "delete"), (RETENTION_MS, "-1"), (RETENTION_BYTES, "-1")],
            RETENTION_MS | RETENTION_BYTES => vec![(key.as_str(), "-1")],
            TOMBSTONES_MS | "min.compaction.lag.ms" => vec![(key.as_str(), FOR_EVER)],
            _ => Vec::new(),
        };
        for (key, value) in &instead {
            fit.retain(|setting| setting.key != *key);
            fit.push(SourceSetting { key: (*key).to_owned(), value: (*value).to_owned(), is_own: true });
        }
        // This is Redpanda's default, and means the same there.
        if (key.as_str(), value.as_str()) != (TOMBSTONES_MS, "-1") {
            let here = Vec::from_iter(instead.iter().map(|(key, value)| format!("{key}={value}"))).join(", ");
            let here = if here.is_empty() { "is not copied".to_owned() } else { format!("becomes {here}") };
            notes.push(format!("muster does not have {key}={value}, which {here}"));
        }
    }
    (fit, notes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_unfit_value_deletes_nothing() {
        for (given, expected, notes) in [
            ("delete.retention.ms=-1", "delete.retention.ms=9223372036854775807", 0),
            ("retention.ms=5 cleanup.policy=", "cleanup.policy=delete retention.ms=-1 retention.bytes=-1", 1),
            ("retention.ms=-7 retention.bytes=9", "retention.bytes=9 retention.ms=-1", 1),
            ("compression.type=none retention.ms=5", "retention.ms=5", 1),
        ] {
            let setting =
                |(key, value): (&str, &str)| SourceSetting { key: key.into(), value: value.into(), is_own: false };
            let found = adapted(&Vec::from_iter(given.split(' ').filter_map(|text| text.split_once('=')).map(setting)));
            let settings = Vec::from_iter(found.0.iter().map(|setting| format!("{}={}", setting.key, setting.value)));
            assert_eq!((settings.join(" ").as_str(), found.1.len()), (expected, notes), "{given}");
        }
    }
}
