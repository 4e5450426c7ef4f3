//! The registry's routes and rules against the real tables, without sockets and worker processes.

mod avro;
mod data;
mod json;
mod protobuf;
mod random;
mod routes;

use metadata::CommandResult;
use metadata::schemas::{Format, Store};
use schemas::{Check, Checked, Code, Error, Plan, Request, Source};
use serde_json::Value;

fn source(format: Format, text: impl ToString) -> Source {
    Source { format, text: text.to_string(), imports: Vec::new() }
}

fn parse(new: Source) -> Result<Checked, String> {
    Check { new, earlier: Vec::new(), backward: false, forward: false }.run()
}

/// In which directions the change is compatible: `full`, `backward`, `forward` or `none`.
fn directions(old: Source, new: Source) -> &'static str {
    let check = Check { new, earlier: vec![(1, old)], backward: true, forward: true };
    match &check.run().unwrap_or_else(|reason| panic!("{reason}: {check:?}")).incompatibilities[..] {
        [] => "full",
        [only] if only.starts_with("version 1 cannot read") => "backward",
        [_] => "forward",
        _ => "none",
    }
}

/// Each line is `DIRECTIONS | OLD | NEW`; `whole` makes a schema of each side.
fn check_changes(format: Format, whole: impl Fn(&str) -> String, table: &str) {
    for line in table.trim().lines() {
        let [expect, old, new] = line.split('|').map(str::trim).collect::<Vec<_>>()[..] else { panic!("{line}") };
        assert_eq!(directions(source(format, whole(old)), source(format, whole(new))), expect, "{line}");
    }
}

/// `line` is `METHOD /path?query`.
fn plan(store: &Store, line: &str, body: &str) -> Result<Plan, Error> {
    let (method, target) = line.split_once(' ').expect("a method and a path");
    let (path, query) = target.split_once('?').unwrap_or((target, ""));
    let query = query.split('&').filter_map(|pair| pair.split_once('=')).map(|(key, value)| (key.into(), value.into()));
    let request = Request {
        method: method.into(),
        path: path.into(),
        query: query.collect(),
        body: body.to_owned().into(),
        extended: false,
        caller: auth::Principal::local(),
    };
    schemas::plan(store, &request, &|check| check.run().map_err(|message| Error { code: Code::InvalidSchema, message }))
}

fn call(store: &mut Store, line: &str, body: &str) -> Result<Value, Error> {
    let mut plan = plan(store, line, body)?;
    match plan.change.take().map_or(CommandResult::Done, |change| store.apply(store.revision, &change)) {
        CommandResult::Refused { code, message } => Err(Error::of_cluster(code, &message)),
        result => Ok(serde_json::from_str(&plan.body(&result)).expect("JSON")),
    }
}
