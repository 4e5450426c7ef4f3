//! Asks a node to examine its host.

use base::{NodeId, Wall};
use minicbor::{Decode, Encode};
use rpc::human;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::HostCall;
use crate::limits::{CLOCK_SKEW_ERROR, CLOCK_SKEW_WARNING};

/// Asks a node for the time of day.
#[derive(Encode, Decode)]
pub struct GetTime;

impl HostCall for GetTime {
    const SERVICE: &'static str = "doctor.time";
    const IS_QUESTION: bool = true;
    type Answer = Wall;
}

/// Asks a node to check its host and its connections.
#[derive(Encode, Decode)]
pub struct Examine;

impl HostCall for Examine {
    const SERVICE: &'static str = "doctor.examine";
    const IS_QUESTION: bool = true;
    type Answer = Examination;
}

#[derive(Default, Encode, Decode)]
pub struct Examination {
    /// About its own host.
    #[n(0)]
    pub findings: Vec<Finding>,
    /// One for each other member.
    #[n(1)]
    pub links: Vec<Link>,
}

/// How one node reaches another.
#[derive(Encode, Decode)]
pub struct Link {
    #[n(0)]
    pub to: NodeId,
    /// The round trip in microseconds, or why there is no connection.
    #[n(1)]
    pub round_trip_us: Result<u64, String>,
    /// Why the address that the other gives to Kafka clients does not accept a connection.
    #[n(2)]
    pub kafka_error: Option<String>,
    /// Why the TCP port that the other offers for replication does not accept a connection.
    #[n(3)]
    pub tcp_error: Option<String>,
    /// A node with another key answers at the other's address.
    #[n(4)]
    pub has_stranger: Option<bool>,
    /// The address from which the other's own connection comes.
    #[n(5)]
    pub calls_from: Option<String>,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Encode, Decode, Serialize, Deserialize, JsonSchema)]
#[cbor(index_only)]
#[serde(rename_all = "snake_case")]
pub enum Severity {
    #[n(0)]
    Ok,
    #[n(1)]
    Warning,
    #[n(2)]
    Error,
}

/// The result of one check.
#[derive(Clone, Debug, Encode, Decode, Serialize, Deserialize, JsonSchema)]
pub struct Finding {
    /// The node that it is about; null for a host that was checked without its node.
    #[n(0)]
    pub node: Option<String>,
    /// Such as `ports`, `clock`, `disk-sync` or `peers`.
    #[n(1)]
    pub check: String,
    #[n(2)]
    pub severity: Severity,
    #[n(3)]
    pub message: String,
    /// What to do; null if all is well.
    #[n(4)]
    pub remedy: Option<String>,
}

impl Finding {
    pub fn ok(check: &str, message: impl Into<String>) -> Finding {
        Finding { node: None, check: check.to_owned(), severity: Severity::Ok, message: message.into(), remedy: None }
    }

    /// The node works, but worse than it could.
    pub fn warning(check: &str, message: impl Into<String>, remedy: impl Into<String>) -> Finding {
        Finding { severity: Severity::Warning, remedy: Some(remedy.into()), ..Finding::ok(check, message) }
    }

    /// The node does not work, or will not.
    pub fn error(check: &str, message: impl Into<String>, remedy: impl Into<String>) -> Finding {
        Finding { severity: Severity::Error, ..Finding::warning(check, message, remedy) }
    }

    /// Judges a clock that is `ahead_ms` ahead of that of `reference`.
    #[must_use]
    pub fn of_clock_skew(ahead_ms: i64, reference: &str) -> Finding {
        let (check, skew) = ("clock-skew", ahead_ms.unsigned_abs());
        if skew < CLOCK_SKEW_WARNING.0 {
            return Finding::ok(check, format!("the clock agrees with that of {reference}"));
        }
        let direction = if ahead_ms > 0 { "ahead of" } else { "behind" };
        let message = format!("the clock is {} {direction} that of {reference}", human::duration(skew));
        let remedy = "synchronize the clocks of all hosts, for example with `timedatectl set-ntp true` or chrony";
        let severity = if skew < CLOCK_SKEW_ERROR.0 { Severity::Warning } else { Severity::Error };
        Finding { severity, ..Finding::warning(check, message, remedy) }
    }
}
