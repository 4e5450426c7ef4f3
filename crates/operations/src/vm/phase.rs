//! A VM's phase in the output of an operation.

pub use compute::VmPhase;
use serde::{Deserialize, Serialize};

const PHASES: [VmPhase; 9] = [
    VmPhase::Pending,
    VmPhase::Starting,
    VmPhase::Booting,
    VmPhase::Running,
    VmPhase::Restarting,
    VmPhase::Stopping,
    VmPhase::Stopped,
    VmPhase::Failed,
    VmPhase::Deleting,
];

/// A phase as a node reports it. In JSON it is the phase's name.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(from = "String", into = "String")]
pub enum ReportedPhase {
    Known(VmPhase),
    /// A phase of a newer release.
    Unknown(String),
}

impl ReportedPhase {
    /// The name of the phase, such as `Running`.
    #[must_use]
    pub fn as_str(&self) -> &str {
        match self {
            ReportedPhase::Known(phase) => phase.as_str(),
            ReportedPhase::Unknown(name) => name,
        }
    }
}

impl From<String> for ReportedPhase {
    fn from(name: String) -> ReportedPhase {
        match PHASES.into_iter().find(|phase| phase.as_str() == name) {
            Some(phase) => ReportedPhase::Known(phase),
            None => ReportedPhase::Unknown(name),
        }
    }
}

impl From<ReportedPhase> for String {
    fn from(phase: ReportedPhase) -> String {
        phase.as_str().to_owned()
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_phase_of_a_newer_release_keeps_its_name() {
        let running = ReportedPhase::Known(VmPhase::Running);
        for (name, phase) in [("Running", running), ("Migrating", ReportedPhase::Unknown("Migrating".into()))] {
            assert_eq!(json!(phase), name);
            assert_eq!(ReportedPhase::deserialize(json!(name)).unwrap(), phase);
        }
    }
}
