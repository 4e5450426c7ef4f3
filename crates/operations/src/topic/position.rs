//! Where in a partition something begins, as people say it.

use base::{ErrorCode, GroupId};
use engine::{PartitionBatches, ReadPartition};
use jiff::Timestamp;
use ports::Ports;
use records::read_partition;
use rpc::{Call, OpError};

/// See the module.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Position {
    Earliest,
    Latest,
    Offset(i64),
    /// The first record that is not older, in milliseconds since 1970.
    Time(i64),
}

impl Position {
    /// Reads what the caller gave in `field`.
    ///
    /// # Errors
    /// It is none of them.
    pub fn parse(field: &str, text: &str) -> Result<Position, OpError> {
        match text {
            "earliest" => Ok(Position::Earliest),
            "latest" => Ok(Position::Latest),
            number if number.starts_with(|first: char| first.is_ascii_digit()) && !number.contains('-') => {
                let offset = number.parse().map(Position::Offset);
                offset.map_err(|_| OpError::field(field, format!("is {text:?}, which is no offset")))
            }
            time => time.parse::<Timestamp>().map(|time| Position::Time(time.as_millisecond())).map_err(|_| {
                let expected = "expected `earliest`, `latest`, an offset, or a time such as 2026-01-31T10:00:00Z";
                OpError::field(field, format!("is {text:?}: {expected}"))
            }),
        }
    }

    /// The offset in one partition that it means now. An offset outside of what is there becomes the nearest one.
    pub async fn locate(self, call: &Call<Ports>, group: GroupId) -> Result<i64, OpError> {
        self.within(&ends(call, group, self.time()).await?)
    }

    pub fn time(self) -> Option<i64> {
        match self {
            Position::Time(time) => Some(time),
            _ => None,
        }
    }

    /// Like [`locate`](Self::locate), given the leader's answer for its [`time`](Self::time).
    pub fn within(self, ends: &PartitionBatches) -> Result<i64, OpError> {
        let offset = match self {
            Position::Earliest => ends.log_start_offset,
            Position::Latest => ends.high_watermark,
            Position::Offset(offset) => offset,
            Position::Time(_) => ends.begin.ok_or_else(|| {
                let message = "the node that leads a partition cannot look for a time yet: upgrade muster there";
                OpError::new(ErrorCode::UnsupportedVersion, message)
            })?,
        };
        Ok(offset.clamp(ends.log_start_offset, ends.high_watermark.max(ends.log_start_offset)))
    }
}

/// Where a partition begins and ends, by the word of its leader.
pub(crate) async fn ends(call: &Call<Ports>, group: GroupId, since: Option<i64>) -> Result<PartitionBatches, OpError> {
    let read = ReadPartition { since, ..ReadPartition::at(group, i64::MAX, 1) };
    read_partition(&*call.context.core, call.deadline, read).await
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn positions_are_read_as_people_write_them() {
        let parsed = |text| Position::parse("from", text).map_err(|refused| refused.message);
        for (text, position) in [
            ("earliest", Position::Earliest),
            ("latest", Position::Latest),
            ("1200", Position::Offset(1_200)),
            ("1970-01-02T00:00:00Z", Position::Time(86_400_000)),
            ("1970-01-01T01:00:00.5+01:00", Position::Time(500)),
        ] {
            assert_eq!(parsed(text), Ok(position), "{text}");
        }
        for wrong in ["", "yesterday", "-3", "12x", "99999999999999999999", "2026-01-31"] {
            let refused = parsed(wrong).expect_err(wrong);
            assert!(refused.contains(&format!("{wrong:?}")), "{refused}");
        }
    }
}
