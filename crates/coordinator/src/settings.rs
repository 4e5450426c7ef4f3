//! The times that an operator can set for the coordinators of a cluster.

use base::{Millis, limits};

/// Each field names the broker setting that it stands for. A change applies to later requests.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Settings {
    /// `group.min.session.timeout.ms`
    pub session_timeout_min: Millis,
    /// `group.max.session.timeout.ms`
    pub session_timeout_max: Millis,
    /// `group.initial.rebalance.delay.ms`
    pub initial_delay: Millis,
    /// `group.consumer.session.timeout.ms`
    pub consumer_session_timeout: Millis,
    /// `group.consumer.heartbeat.interval.ms`
    pub consumer_heartbeat_interval: Millis,
    /// `offsets.retention.minutes`
    pub offsets_retention: Millis,
    /// `transaction.max.timeout.ms`
    pub transaction_timeout_max: Millis,
    /// `transactional.id.expiration.ms`
    pub transactional_id_retention: Millis,
    /// Rises whenever the cluster may have lost entries of coordinators or partitions, which retires all transactional producers.
    pub setbacks: u32,
}

impl Settings {
    /// The defaults, which are those of Apache Kafka.
    pub const DEFAULT: Settings = Settings {
        session_timeout_min: limits::GROUP_SESSION_TIMEOUT_MIN,
        session_timeout_max: limits::GROUP_SESSION_TIMEOUT_MAX,
        initial_delay: limits::GROUP_INITIAL_DELAY,
        consumer_session_timeout: limits::CONSUMER_SESSION_TIMEOUT,
        consumer_heartbeat_interval: limits::CONSUMER_HEARTBEAT_INTERVAL,
        offsets_retention: limits::OFFSETS_RETENTION,
        transaction_timeout_max: limits::TRANSACTION_TIMEOUT_MAX,
        transactional_id_retention: limits::TRANSACTIONAL_ID_RETENTION,
        setbacks: 0,
    };
}
