//! The settings of tiered storage (KIP-405, KIP-950).

use super::{Retention, number};

pub const REMOTE_STORAGE: &str = "remote.storage.enable";
pub const DELETE_ON_DISABLE: &str = "remote.log.delete.on.disable";
pub(super) const COPY_DISABLE: &str = "remote.log.copy.disable";
pub(super) const LOCAL_MS: &str = "local.retention.ms";
pub(super) const LOCAL_BYTES: &str = "local.retention.bytes";

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Tiering {
    /// The disks keep these records, and all that are not uploaded.
    pub local: Retention,
    pub uploads: bool,
}

/// Whether a boolean setting is true.
#[must_use]
pub fn is_set(config: &[(String, String)], wanted: &str) -> bool {
    config.iter().any(|(key, value)| key == wanted && value.trim().eq_ignore_ascii_case("true"))
}

#[must_use]
pub fn is_for_tiers(key: &str) -> bool {
    [REMOTE_STORAGE, DELETE_ON_DISABLE, COPY_DISABLE, LOCAL_MS, LOCAL_BYTES].contains(&key)
}

/// Whether releases without tiered storage refuse this value.
#[must_use]
pub fn needs_tiers(key: &str, value: &str) -> bool {
    key == REMOTE_STORAGE && value.trim().eq_ignore_ascii_case("true")
        || [LOCAL_MS, LOCAL_BYTES].contains(&key) && value.trim() != "-2"
}

impl Tiering {
    /// It is `None` unless a topic with these settings is tiered.
    #[must_use]
    pub fn of(config: &[(String, String)]) -> Option<Tiering> {
        let bound =
            |key, total| number::<i64>(config, key).filter(|it| *it != -2).map_or(total, |it| u64::try_from(it).ok());
        let total = is_set(config, REMOTE_STORAGE).then(|| Retention::of(config))?;
        let local = Retention { ms: bound(LOCAL_MS, total.ms), bytes: bound(LOCAL_BYTES, total.bytes), ..total };
        Some(Tiering { local, uploads: !is_set(config, COPY_DISABLE) })
    }
}
