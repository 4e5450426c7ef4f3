//! The statements that drivers send about their session. They change no data, so the engine never sees them.

use query_protocol::POSTGRES_SETTINGS;

use crate::copy::CopyOut;
use crate::error::{Error, INVALID_VALUE, NOT_SUPPORTED, Result};

/// Drivers set these by themselves, and no result depends on them.
const HARMLESS: [&str; 8] = [
    "application_name",
    "client_encoding",
    "client_min_messages",
    "datestyle",
    "extra_float_digits",
    "timezone",
    "characteristics",
    "transaction",
];

#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Command {
    Empty,
    Begin,
    /// With its tag.
    End(&'static str),
    /// A statement without an effect, with its tag.
    Ignored(&'static str),
    /// The same for a setting that the client may rely on, with its name.
    IgnoredSetting(String),
    Show(&'static str, &'static str),
    ShowTimeout,
    /// In seconds; `None` for the default.
    Timeout {
        seconds: Option<u64>,
        is_local: bool,
    },
    Savepoint(String),
    Release(String),
    RollbackTo(String),
    Copy(CopyOut),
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
        if let Some((word, rest)) = statement.split_at_checked("copy".len())
            && word.eq_ignore_ascii_case("copy")
            && rest.starts_with(|c: char| c.is_whitespace() || c == '(')
        {
            return CopyOut::parse(rest).map(Command::Copy);
        }
        let is_local = statement.split_whitespace().nth(1).is_some_and(|word| word.eq_ignore_ascii_case("local"));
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
            ["rollback" | "abort"] | ["rollback", "work" | "transaction"] | ["rollback", "and", ..] => {
                Command::End("ROLLBACK")
            }
            ["rollback", .., name] => Command::RollbackTo(name.to_owned()),
            ["savepoint", name] => Command::Savepoint(name.to_owned()),
            ["release", .., name] => Command::Release(name.to_owned()),
            ["close", "all"] => Command::Ignored("CLOSE CURSOR ALL"),
            ["unlisten", _] => Command::Ignored("UNLISTEN"),
            ["set", "statement_timeout", "0" | "default"] | ["reset", "statement_timeout" | "all"] => {
                Command::Timeout { seconds: None, is_local }
            }
            ["set", "statement_timeout", ref value @ ..] => {
                Command::Timeout { seconds: Some(seconds(&value.concat())?), is_local }
            }
            ["show", "statement_timeout"] => Command::ShowTimeout,
            ["set", "timezone", zone, ..] if !["utc", "gmt", "etc/utc", "default"].contains(&zone) => {
                return Err(Error::new(NOT_SUPPORTED, "the time zone is always UTC; use `at time zone` in the query"));
            }
            ["set", "role" | "authorization", ..] => {
                return Err(Error::new(NOT_SUPPORTED, "a connection keeps the rights of its login"));
            }
            ["set", name, ..] if !HARMLESS.contains(&name) => Command::IgnoredSetting(rpc::human::shorten(name, 80)),
            ["set", ..] => Command::Ignored("SET"),
            ["reset", ..] => Command::Ignored("RESET"),
            ["discard", "all"] => Command::Discard,
            ["deallocate", "all"] => Command::Deallocate(None),
            ["deallocate", _] => Command::Deallocate(Some(spelled[1].to_owned())),
            ["show", wanted] => POSTGRES_SETTINGS
                .iter()
                .find(|(name, _)| name.eq_ignore_ascii_case(wanted))
                .map_or(Command::Query, |(name, value)| Command::Show(name, value)),
            _ => Command::Query,
        })
    }
}

/// The notice for the settings that a client gives when it connects, which have no effect.
pub(crate) fn startup_notice<'a>(parameters: impl Iterator<Item = (&'a String, &'a String)>) -> Option<String> {
    let is_ignored = |(name, value): &(&String, &String)| match name.to_lowercase().as_str() {
        "user" | "database" => false,
        "timezone" => !["utc", "gmt", "etc/utc"].contains(&value.to_lowercase().as_str()),
        name => !value.is_empty() && !HARMLESS.contains(&name) && !name.starts_with("_pq_."),
    };
    let ignored: Vec<_> = parameters
        .filter(is_ignored)
        .map(|(name, value)| rpc::human::shorten(&format!("{name}={value}"), 80))
        .collect();
    (!ignored.is_empty())
        .then(|| format!("muster ignores {}; times are in UTC, and `SET statement_timeout` works", ignored.join(", ")))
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
            ("set statement_timeout to '10min'", Command::Timeout { seconds: Some(600), is_local: false }),
            ("SET LOCAL statement_timeout=1500", Command::Timeout { seconds: Some(2), is_local: true }),
            ("set search_path = a", Command::IgnoredSetting("search_path".into())),
            ("ROLLBACK TO SAVEPOINT \"_pg3_1\"", Command::RollbackTo("_pg3_1".into())),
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
