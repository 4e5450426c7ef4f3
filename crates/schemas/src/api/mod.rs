//! The routes. Each is a function of the request and the tables.

pub(crate) mod candidate;
mod delete;
mod read;
mod register;
mod rights;
mod settings;
mod view;

use metadata::CommandResult;
use metadata::schemas::{Change, Format, Mode, NUMBER_MAX, Store, Subject, Version};
use serde_json::{Value, json};

use crate::limits::SUBJECT_NAME_BYTES_MAX;
use crate::{Check, Checked, Code, Error, Request};

/// Runs a [`Check`].
pub type Checker<'a> = &'a dyn Fn(&Check) -> Result<Checked, Error>;

/// What a request comes to.
#[derive(Debug)]
pub struct Plan {
    /// To be applied before the answer is given.
    pub change: Option<Change>,
    /// A string is sent as it is.
    answer: Value,
}

impl Plan {
    fn answer(answer: Value) -> Plan {
        Plan { change: None, answer }
    }

    /// The body of the answer, given the result of the change.
    #[must_use]
    pub fn body(mut self, result: &CommandResult) -> String {
        if let CommandResult::SchemaRegistered { id } = result {
            self.answer["id"] = json!(id);
        }
        match self.answer {
            Value::String(text) => text,
            other => other.to_string(),
        }
    }
}

/// Decides what to answer and what to change.
///
/// # Errors
/// What the client is told instead.
pub fn plan(store: &Store, request: &Request, checker: Checker) -> Result<Plan, Error> {
    let call = Call { store, request, checker };
    let segments = request.segments()?;
    // `:.:` names the default context, which is the only one.
    let segments: Vec<_> = segments.iter().map(|segment| segment.strip_prefix(":.:").unwrap_or(segment)).collect();
    call.authorize(&segments)?;
    match (request.method.as_str(), &segments[..]) {
        ("GET" | "HEAD", path) => call.get(path).map(Plan::answer),
        ("POST", ["subjects", subject]) => call.look_up(subject).map(Plan::answer),
        ("POST", ["subjects", subject, "versions"]) => call.register(subject),
        ("POST", ["compatibility", "subjects", subject, "versions", version @ ..]) if version.len() <= 1 => {
            call.test(subject, version.first().copied()).map(Plan::answer)
        }
        ("DELETE", ["subjects", subject]) => call.delete_subject(subject),
        ("DELETE", ["subjects", subject, "versions", version]) => call.delete_version(subject, version),
        ("PUT", ["config", subject @ ..]) => call.set_config(scope(subject)?),
        ("DELETE", ["config", subject @ ..]) => call.delete_config(scope(subject)?),
        ("PUT", ["mode", subject @ ..]) => call.set_mode(scope(subject)?),
        ("DELETE", ["mode", subject @ ..]) => call.delete_mode(scope(subject)?),
        (_, path) if call.get(path) == Err(no_such_path()) => Err(no_such_path()),
        _ => Err(Code::NoSuchMethod.because("HTTP 405 Method Not Allowed")),
    }
}

struct Call<'a> {
    store: &'a Store,
    request: &'a Request,
    checker: Checker<'a>,
}

impl Call<'_> {
    fn get(&self, path: &[&str]) -> Result<Value, Error> {
        match path {
            [""] => Ok(json!({})),
            ["contexts"] => Ok(json!(["."])),
            ["schemas"] => self.schemas(),
            ["schemas", "types"] => Ok(json!(Format::NAMES)),
            ["schemas", "guids", guid, part @ ..] => self.by_guid(guid, part),
            ["schemas", "ids", id, part @ ..] => self.by_id(id, part),
            ["subjects"] => self.subjects(),
            ["subjects", subject, "metadata"] => self.by_metadata(subject),
            ["subjects", subject, "versions"] => self.versions(subject),
            ["subjects", subject, "versions", version, part @ ..] => self.by_version(subject, version, part),
            ["config", subject @ ..] => self.config(scope(subject)?),
            ["mode", subject @ ..] => self.mode(scope(subject)?),
            _ => Err(no_such_path()),
        }
    }

    /// A subject that has versions; soft-deleted ones count if `deleted`.
    fn subject(&self, name: &str, deleted: bool) -> Result<&Subject, Error> {
        let found = self.store.subjects.get(name).filter(|subject| subject.listed(deleted).next().is_some());
        found.map(AsRef::as_ref).ok_or_else(|| no_such_subject(name))
    }

    /// Its versions, newest first; none if there is no such subject.
    fn history(&self, name: &str, deleted: bool) -> impl Iterator<Item = (u32, Version)> {
        self.store.subjects.get(name).into_iter().flat_map(move |subject| subject.listed(deleted).rev())
    }

    /// A version by its number; `None` is the latest.
    fn version(&self, name: &str, number: Option<u32>, deleted: bool) -> Result<(u32, Version), Error> {
        let found =
            self.subject(name, deleted)?.listed(deleted).rfind(|(own, _)| number.is_none_or(|number| number == *own));
        found.ok_or_else(|| Code::VersionNotFound.because(format!("Version {} not found.", number.unwrap_or(0))))
    }

    fn ensure_writable(&self, subject: Option<&str>) -> Result<(), Error> {
        if matches!(self.store.mode(subject), Mode::ReadWrite | Mode::Import) {
            return Ok(());
        }
        let what = subject.map_or("The registry".into(), |name| format!("Subject {name}"));
        Err(Code::NotPermitted.because(format!("{what} is in read-only mode")))
    }
}

/// The subject whose settings are meant; `None` for the global ones.
fn scope<'a>(rest: &[&'a str]) -> Result<Option<&'a str>, Error> {
    match rest {
        [] | [""] => Ok(None),
        [subject] => check_name(subject).map(|()| Some(*subject)),
        _ => Err(no_such_path()),
    }
}

fn check_name(subject: &str) -> Result<(), Error> {
    if subject.starts_with(":.") {
        return Err(Code::InvalidSubject.because("Contexts other than the default one are not supported"));
    }
    if !(1..=SUBJECT_NAME_BYTES_MAX).contains(&subject.len()) || subject.contains(char::is_control) {
        let message = format!("A subject must have 1 to {SUBJECT_NAME_BYTES_MAX} bytes and no control characters");
        return Err(Code::InvalidSubject.because(message));
    }
    Ok(())
}

/// `None` is the latest.
fn version_number(text: &str) -> Result<Option<u32>, Error> {
    match text.parse() {
        Ok(number @ 1..=NUMBER_MAX) => Ok(Some(number)),
        _ if text == "-1" || text.eq_ignore_ascii_case("latest") => Ok(None),
        _ => Err(Code::InvalidVersion.because(format!(
            "The specified version '{text}' is not a valid version id: use 1 to 2^31-1, or \"latest\""
        ))),
    }
}

fn no_such_path() -> Error {
    Code::NoSuchPath.because("HTTP 404 Not Found")
}

fn no_such_subject(name: &str) -> Error {
    Code::SubjectNotFound.because(format!("Subject '{name}' not found."))
}

fn no_such_schema() -> Error {
    Code::SchemaNotFound.because("Schema not found")
}
