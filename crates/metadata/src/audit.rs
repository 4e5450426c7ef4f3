//! The topic of the audit trail.
//!
//! The first release did not reserve its name. A user's topic of that name stays theirs until they delete it.

use auth::{AccessMode, AuditPartition};
use base::{ErrorCode, GroupId};

use crate::apply::{Applied, Context, Refusal, refuse};
use crate::{CommandResult, Metadata, OwnTopic, free_topic_name};

/// The topic that changes and refusals are written to.
pub const AUDIT_TOPIC: &str = "muster.audit";

impl Metadata {
    /// Whether the audit trail exists or can be started.
    ///
    /// # Errors
    /// A user's topic has its name.
    pub fn check_audit_name(&self) -> Result<(), Refusal> {
        if self.audit_started || !self.topics.contains_key(AUDIT_TOPIC) {
            return Ok(());
        }
        refuse(
            ErrorCode::FailedPrecondition,
            format!("the audit trail needs the name of your topic {AUDIT_TOPIC}: copy its records, then delete it"),
        )
    }

    /// A partition of the audit trail, once that is started.
    #[must_use]
    pub fn audit_group(&self, partition: AuditPartition) -> Option<GroupId> {
        self.topics.get(AUDIT_TOPIC).filter(|_| self.audit_started)?.partitions.get(partition as usize).copied()
    }

    /// Whether clients may write to the topic.
    ///
    /// # Errors
    /// With a sentence that says whose it is.
    pub fn check_writable(&self, name: &str) -> Result<(), Refusal> {
        crate::topics::refuse_own(name, self.own_topic(name))
    }

    /// Whether clients may create the topic. Until logins are on, names that the first release allowed stay free.
    ///
    /// # Errors
    /// With a sentence that says whose it is.
    pub fn check_new_name(&self, name: &str) -> Result<(), Refusal> {
        if self.access.mode == AccessMode::Off { self.check_writable(name) } else { free_topic_name(name) }
    }

    /// Which of muster's own topics an existing one is.
    #[must_use]
    pub fn own_topic<'a>(&self, name: &'a str) -> Option<OwnTopic<'a>> {
        if name == crate::OFFSETS_TOPIC {
            return self.offsets_topic().map(|_| OwnTopic::Offsets);
        }
        if name == crate::HISTORY_TOPIC {
            return self.history_topic().map(|_| OwnTopic::History);
        }
        OwnTopic::of(name).filter(|own| match own {
            OwnTopic::Audit => self.audit_started,
            OwnTopic::Samples { cluster } => self.attachments.contains_key(*cluster),
            OwnTopic::Events | OwnTopic::Console { .. } | OwnTopic::Offsets | OwnTopic::History => true,
        })
    }

    pub(crate) fn start_audit(&mut self, context: Context) -> Applied {
        self.check_audit_name()?;
        self.ensure_audit_started(context);
        Ok(CommandResult::Done)
    }

    /// Starts the audit trail. The caller must have passed [`Self::check_audit_name`] before it changed any state.
    pub(crate) fn ensure_audit_started(&mut self, context: Context) {
        if !self.audit_started {
            self.audit_started = true;
            self.ensure_own_topic(context, AUDIT_TOPIC, AuditPartition::ALL.len() as u32);
        }
    }
}
