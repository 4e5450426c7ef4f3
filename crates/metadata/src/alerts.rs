//! The alerts that were announced. They are part of the state so that the next leader does not announce them again.

use base::simulation::{Plant, planted};
use base::{NodeId, Wall};
use minicbor::{Decode, Encode};
use serde_json::json;

use crate::apply::{Applied, Context};
use crate::{CommandResult, Metadata};

/// What tells one alert from another.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Default, Encode, Decode)]
pub struct AlertKey {
    /// Such as `disk_filling`. A text, so that a new kind needs no new cluster version.
    #[n(0)]
    pub kind: String,
    /// What it is about, such as the name of a node.
    #[n(1)]
    pub subject: String,
}

/// How urgent an alert is.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default, Encode, Decode, strum::IntoStaticStr)]
#[cbor(index_only)]
#[strum(serialize_all = "lowercase")]
pub enum AlertSeverity {
    #[default]
    #[n(0)]
    Warning,
    #[n(1)]
    Critical,
}

impl AlertSeverity {
    /// As people and programs see it.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        self.into()
    }
}

/// Something that an operator has to look after.
#[derive(Clone, PartialEq, Eq, Debug, Default, Encode, Decode)]
pub struct Alert {
    #[n(0)]
    pub key: AlertKey,
    #[n(1)]
    pub severity: AlertSeverity,
    /// What is wrong, in one line that names the subject.
    #[n(2)]
    pub summary: String,
    /// What to do about it.
    #[n(3)]
    pub remedy: String,
    /// The node whose report it rests on. While that node is silent, the alert stays as it is.
    #[n(4)]
    pub reported_by: Option<NodeId>,
}

/// An alert that was announced and is not cleared yet.
#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
pub struct AlertRecord {
    #[n(0)]
    pub alert: Alert,
    #[n(1)]
    pub raised: Wall,
}

/// A change to the alerts. Repeating it has no effect.
#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
pub enum AlertChange {
    /// Announces the alert, unless it is raised already with at least this severity.
    #[n(0)]
    Raise(#[n(0)] Box<Alert>),
    #[n(1)]
    Clear(#[n(0)] AlertKey),
}

impl Metadata {
    /// Whether raising this alert would announce it.
    #[must_use]
    pub fn is_new_alert(&self, alert: &Alert) -> bool {
        self.alerts.get(&alert.key).is_none_or(|known| known.alert.severity < alert.severity)
            || planted(Plant::AlertRaisedAgain)
    }

    pub(crate) fn change_alert(&mut self, context: Context, change: &AlertChange) -> Applied {
        match change {
            AlertChange::Raise(alert) if self.is_new_alert(alert) => {
                let Alert { key, severity, summary, remedy, .. } = &**alert;
                let raised = self.alerts.get(key).map_or(context.now, |known| known.raised);
                self.alerts.insert(key.clone(), AlertRecord { alert: Alert::clone(alert), raised });
                let event = json!({
                    "event": "alert.raised", "alert": key.kind, "subject": key.subject, "severity": severity.as_str(),
                    "summary": summary, "remedy": remedy,
                });
                self.publish(context, &key.subject, event);
            }
            AlertChange::Raise(_) => {}
            AlertChange::Clear(key) => {
                if let Some(AlertRecord { alert, raised }) = self.alerts.remove(key) {
                    let event = json!({
                        "event": "alert.cleared", "alert": key.kind, "subject": key.subject,
                        "severity": alert.severity.as_str(), "raised_ms": raised.0,
                    });
                    self.publish(context, &key.subject, event);
                }
            }
        }
        Ok(CommandResult::Done)
    }
}
