//! The settings of one share group, with Kafka's names and defaults.

use std::ops::RangeInclusive;

use base::Millis;

pub const DEAD_LETTER_TOPIC: &str = "errors.deadletterqueue.topic.name";

/// Each key with its default and the values that it takes.
pub const SETTINGS: [(&str, &str, &str); 10] = [
    ("errors.deadletterqueue.copy.record.enable", "false", "true or false"),
    (DEAD_LETTER_TOPIC, "", "the name of a topic"),
    ("share.auto.offset.reset", "latest", "earliest, latest, or by_duration: with a duration such as PT1H"),
    ("share.delivery.count.limit", "5", "1 to 100"),
    ("share.heartbeat.interval.ms", "5000", "100 to 60000"),
    ("share.isolation.level", "read_uncommitted", "read_committed or read_uncommitted"),
    ("share.partition.max.record.locks", "2000", "1 to 10000"),
    ("share.record.lock.duration.ms", "30000", "1000 to 3600000"),
    ("share.renew.acknowledge.enable", "true", "true or false"),
    ("share.session.timeout.ms", "45000", "1000 to 3600000"),
];

/// The place where a group begins in a partition that it has not read.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum StartPosition {
    Earliest,
    Latest,
    Ago(Millis),
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ShareSettings {
    pub copies_dead_letters: bool,
    pub dead_letter_topic: Option<String>,
    pub start: StartPosition,
    pub deliveries_max: u16,
    pub heartbeat_interval: Millis,
    pub reads_committed: bool,
    /// Records of a partition that were delivered and are not finished.
    pub pending_max: u32,
    pub lock_duration: Millis,
    pub allows_renewal: bool,
    pub session_timeout: Millis,
}

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum SettingError {
    #[error("{0:.80} is no setting of a share group; they are {keys}", keys = SETTINGS.map(|(key, ..)| key).join(", "))]
    Unknown(String),
    #[error("{key} must be {accepted}")]
    Value { key: &'static str, accepted: &'static str },
    #[error("share.heartbeat.interval.ms must be less than share.session.timeout.ms")]
    HeartbeatTooRare,
}

impl Default for ShareSettings {
    fn default() -> ShareSettings {
        ShareSettings {
            copies_dead_letters: false,
            dead_letter_topic: None,
            start: StartPosition::Latest,
            deliveries_max: 5,
            heartbeat_interval: Millis(5_000),
            reads_committed: false,
            pending_max: 2_000,
            lock_duration: Millis(30_000),
            allows_renewal: true,
            session_timeout: Millis(45_000),
        }
    }
}

impl ShareSettings {
    /// The defaults with these changes.
    ///
    /// # Errors
    /// Names the first wrong setting.
    pub fn parse<'a>(
        changes: impl IntoIterator<Item = (&'a String, &'a String)>,
    ) -> Result<ShareSettings, SettingError> {
        let mut settings = ShareSettings::default();
        for (key, value) in changes {
            let (key, _, accepted) = SETTINGS
                .into_iter()
                .find(|(known, ..)| known == key)
                .ok_or_else(|| SettingError::Unknown(key.clone()))?;
            settings
                .set(key, value.trim())
                .filter(|()| value.len() <= 255)
                .ok_or(SettingError::Value { key, accepted })?;
        }
        if settings.heartbeat_interval < settings.session_timeout {
            Ok(settings)
        } else {
            Err(SettingError::HeartbeatTooRare)
        }
    }

    /// The defaults with those stored changes that this release understands.
    pub fn stored<'a>(changes: impl IntoIterator<Item = (&'a String, &'a String)>) -> ShareSettings {
        let mut settings = ShareSettings::default();
        for (key, value) in changes {
            settings.set(key, value.trim());
        }
        settings
    }

    fn set(&mut self, key: &str, value: &str) -> Option<()> {
        let number = |range: RangeInclusive<u64>| value.parse().ok().filter(|number| range.contains(number));
        match (key, value.to_ascii_lowercase().as_str()) {
            ("errors.deadletterqueue.copy.record.enable", flag) => self.copies_dead_letters = flag.parse().ok()?,
            (DEAD_LETTER_TOPIC, _) => self.dead_letter_topic = (!value.is_empty()).then(|| value.to_owned()),
            ("share.auto.offset.reset", "earliest") => self.start = StartPosition::Earliest,
            ("share.auto.offset.reset", "latest") => self.start = StartPosition::Latest,
            ("share.auto.offset.reset", other) => {
                self.start = StartPosition::Ago(iso_duration(other.strip_prefix("by_duration:p")?)?)
            }
            ("share.delivery.count.limit", _) => self.deliveries_max = number(1..=100)? as u16,
            ("share.heartbeat.interval.ms", _) => self.heartbeat_interval = Millis(number(100..=60_000)?),
            ("share.isolation.level", "read_committed") => self.reads_committed = true,
            ("share.isolation.level", "read_uncommitted") => self.reads_committed = false,
            ("share.partition.max.record.locks", _) => self.pending_max = number(1..=10_000)? as u32,
            ("share.record.lock.duration.ms", _) => self.lock_duration = Millis(number(1_000..=3_600_000)?),
            ("share.renew.acknowledge.enable", flag) => self.allows_renewal = flag.parse().ok()?,
            ("share.session.timeout.ms", _) => self.session_timeout = Millis(number(1_000..=3_600_000)?),
            _ => return None,
        }
        Some(())
    }
}

/// An ISO 8601 duration after its `P`, as Java reads it: days, and then a time.
fn iso_duration(text: &str) -> Option<Millis> {
    let (days, time) = text.split_once('d').unwrap_or(("0", text));
    let time = if time.is_empty() && !text.is_empty() {
        jiff::SignedDuration::ZERO
    } else {
        format!("p{time}").parse().ok()?
    };
    days.parse::<u64>().ok()?.checked_mul(86_400_000)?.checked_add(time.as_millis().try_into().ok()?).map(Millis)
}
