//! The statements that drivers send about their session. They change no data, so the engine never sees them.

use crate::error::{Error, INVALID_VALUE, NOT_SUPPORTED, Result};

/// None of them can be changed.
pub(crate) const FIXED: [(&str, &str); 12] = [
    ("server_version", "15.0 (muster)"),
    ("server_version_num", "150000"),
    ("server_encoding", "UTF8"),
    ("client_encoding", "UTF8"),
    ("DateStyle", "ISO, MDY"),
    ("TimeZone", "UTC"),
    ("integer_datetimes", "on"),
    ("standard_conforming_strings", "on"),
    ("default_transaction_read_only", "on"),
    ("transaction_read_only", "on"),
    ("transaction_isolation", "read committed"),
    ("search_path", "public, system"),
];

#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Command {
    Empty,
    Begin,
    /// With its tag.
    End(&'static str),
    /// A statement without an effect, with its tag.
    Ignored(&'static str),
    Show(&'static str, &'static str),
    /// In seconds; `None` for the default.
    Timeout(Option<u64>),
    /// `None`: all statements.
    Deallocate(Option<String>),
    Discard,
    Query,
}

impl Command {
    pub fn of(text: &str) -> Result<Command> {
        let statement = match query_protocol::text::statements(text).all[..] {
            [] => return Ok(Command::Empty),
            [one] => one,
            _ => return Ok(Command::Query),
        };
        let is_noise =
            |word: &str| ["", "to", "session", "local", "prepare"].iter().any(|noise| word.eq_ignore_ascii_case(noise));
        let spelled: Vec<_> = statement
            .split(|c: char| c.is_whitespace() || "='\"".contains(c))
            .filter(|word| !is_noise(word))
            .take(6)
            .collect();
        let lowered = spelled
            .join(" ")
            .to_lowercase()
            .replace("time zone", "timezone")
            .replace("transaction isolation level", "transaction_isolation");
        Ok(match lowered.split(' ').collect::<Vec<_>>()[..] {
            ["begin" | "start", ..] => Command::Begin,
            ["commit" | "end", ..] => Command::End("COMMIT"),
            ["rollback" | "abort"] | ["rollback", "work" | "transaction"] => Command::End("ROLLBACK"),
            ["set", "statement_timeout", "0" | "default"] | ["reset", "statement_timeout" | "all"] => {
                Command::Timeout(None)
            }
            ["set", "statement_timeout", ref value @ ..] => Command::Timeout(Some(seconds(&value.concat())?)),
            ["set", "timezone", zone, ..] if !["utc", "gmt", "etc/utc", "default"].contains(&zone) => {
                return Err(Error::new(NOT_SUPPORTED, "the time zone is always UTC; use `at time zone` in the query"));
            }
            ["set", "role" | "authorization", ..] => {
                return Err(Error::new(NOT_SUPPORTED, "a connection keeps the rights of its login"));
            }
            ["set", ..] => Command::Ignored("SET"),
            ["reset", ..] => Command::Ignored("RESET"),
            ["discard", "all"] => Command::Discard,
            ["deallocate", "all"] => Command::Deallocate(None),
            ["deallocate", _] => Command::Deallocate(Some(spelled[1].to_owned())),
            ["show", wanted] => FIXED
                .iter()
                .find(|(name, _)| name.eq_ignore_ascii_case(wanted))
                .map_or(Command::Query, |(name, value)| Command::Show(name, value)),
            _ => Command::Query,
        })
    }
}

fn seconds(value: &str) -> Result<u64> {
    let ms = value.parse().ok().or_else(|| rpc::parse_time(&value.replace("min", "m")));
    let ms = ms.filter(|ms| (1..=query_protocol::limits::QUERY_TIME_MAX.0).contains(ms));
    ms.map(|ms| ms.div_ceil(1_000))
        .ok_or_else(|| Error::new(INVALID_VALUE, "statement_timeout is a time of up to a day, such as '10min'"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_statements_of_drivers_are_recognized() {
        for (text, command) in [
            ("BEGIN READ ONLY", Command::Begin),
            (" -- ping", Command::Empty),
            ("SET extra_float_digits = 3;", Command::Ignored("SET")),
            ("set statement_timeout to '10min'", Command::Timeout(Some(600))),
            ("SET statement_timeout=1500", Command::Timeout(Some(2))),
            ("SHOW TRANSACTION ISOLATION LEVEL", Command::Show("transaction_isolation", "read committed")),
            ("DEALLOCATE \"S_1\"", Command::Deallocate(Some("S_1".into()))),
            ("show tables", Command::Query),
            ("begin; select 1", Command::Query),
        ] {
            assert_eq!(Command::of(text).unwrap(), command, "{text}");
        }
        for refused in ["set time zone 'Europe/Berlin'", "set role reader", "set statement_timeout = soon"] {
            assert!(Command::of(refused).is_err(), "{refused}");
        }
    }
}
