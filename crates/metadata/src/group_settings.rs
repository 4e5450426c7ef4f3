//! The settings of share groups. They are here because they can be set before their group exists, and every node needs them.

use std::collections::BTreeMap;

use base::ErrorCode;
use coordinator::limits::GROUP_ID_BYTES_MAX;
use coordinator::share::{DEAD_LETTER_TOPIC, ShareSettings};

use crate::apply::{Applied, Refusal, invalid, refuse};
use crate::limits::GROUPS_WITH_SETTINGS_MAX;
use crate::{CommandResult, Metadata};

impl Metadata {
    #[must_use]
    pub fn share_settings(&self, group: &str) -> ShareSettings {
        ShareSettings::stored(self.group_settings.get(group).into_iter().flatten())
    }

    /// A group's settings after the changes; `None` resets one. This is asked before they are proposed, never while
    /// they are applied, because releases accept different values.
    ///
    /// # Errors
    /// Names the first wrong setting.
    pub fn changed_group_settings(
        &self,
        group: &str,
        changes: &[(String, Option<String>)],
    ) -> Result<BTreeMap<String, String>, Refusal> {
        if group.is_empty() || group.len() > GROUP_ID_BYTES_MAX {
            return Err(invalid(format!("the name of a group has 1 to {GROUP_ID_BYTES_MAX} bytes")));
        }
        let settings = self.merged_group_settings(group, changes);
        let parsed = ShareSettings::parse(&settings).map_err(invalid)?;
        if let Some(name) = parsed.dead_letter_topic.filter(|_| changes.iter().any(|(key, _)| key == DEAD_LETTER_TOPIC))
        {
            self.check_writable(&name)?;
            self.check_unlinked(&name)?;
            if self.topics.get(&name).is_none_or(|topic| stream::topic::Compaction::of(&topic.config).is_some()) {
                return Err(invalid(format!("the dead-letter topic {name} must exist, and must not be compacted")));
            }
        }
        Ok(settings)
    }

    fn merged_group_settings(&self, group: &str, changes: &[(String, Option<String>)]) -> BTreeMap<String, String> {
        let mut settings = self.group_settings.get(group).cloned().unwrap_or_default();
        for (key, value) in changes {
            match value {
                Some(value) => settings.insert(key.clone(), value.clone()),
                None => settings.remove(key),
            };
        }
        settings
    }

    pub(crate) fn configure_group(&mut self, group: &str, changes: &[(String, Option<String>)]) -> Applied {
        let settings = self.merged_group_settings(group, changes);
        if settings.is_empty() {
            self.group_settings.remove(group);
        } else if self.group_settings.len() < GROUPS_WITH_SETTINGS_MAX || self.group_settings.contains_key(group) {
            self.group_settings.insert(group.to_owned(), settings);
        } else {
            return refuse(
                ErrorCode::FailedPrecondition,
                format!("{GROUPS_WITH_SETTINGS_MAX} groups have settings, the maximum"),
            );
        }
        Ok(CommandResult::Done)
    }
}
