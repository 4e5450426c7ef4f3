//! Turns a script's answer into a report, by way of JSON.
//!
//! Maps become objects, `undefined` becomes null, and atoms, binaries and pids become printable text. Scripts mark what
//! needs more: `{name, Atom}` is text even if it is `true`, `{lines, Binary}` keeps its line breaks, `{function, {M, F, A}}`
//! is written in the language of its module, and `{join, Parts}` is concatenated.

use serde::de::DeserializeOwned;
use serde_json::Value;

use super::{ELIXIR_PREFIX, Term};
use crate::Error;
use crate::error::{printable, quoted};

/// `node` is the node that answered.
pub(crate) fn report<T: DeserializeOwned>(term: &Term, node: &str) -> Result<T, Error> {
    serde_json::from_value(value(term, node))
        .map_err(|error| Error::Unexpected { node: node.to_owned(), reason: quoted(&error.to_string()) })
}

fn value(term: &Term, node: &str) -> Value {
    match term {
        Term::Atom(name) if name == "undefined" => Value::Null,
        Term::Atom(name) if name == "true" || name == "false" => Value::Bool(name == "true"),
        Term::Integer(number) => u64::try_from(number).map_or(Value::Null, Value::from),
        Term::List(elements) => elements.iter().map(|element| value(element, node)).collect(),
        Term::Map(pairs) => pairs.iter().map(|(key, term)| (text(key, node), value(term, node))).collect(),
        _ => Value::String(text(term, node)),
    }
}

pub(crate) fn text(term: &Term, node: &str) -> String {
    match (term, term.tagged()) {
        (Term::Atom(name), _) => printable(name.strip_prefix(ELIXIR_PREFIX).unwrap_or(name), false),
        (Term::Binary(bytes), _) => printable(&String::from_utf8_lossy(bytes), false),
        (Term::Integer(number), _) if number.bits() <= 64 => number.to_string(),
        (Term::Pid(pid), _) if pid.node == node => format!("<0.{}.{}>", pid.id, pid.serial),
        (Term::Pid(pid), _) => format!("{}/<0.{}.{}>", printable(&pid.node, false), pid.id, pid.serial),
        (_, Some(("name", [name]))) => text(name, node),
        (_, Some(("lines", [Term::Binary(bytes)]))) => printable(&String::from_utf8_lossy(bytes), true),
        (_, Some(("join", [Term::List(parts)]))) => parts.iter().map(|part| text(part, node)).collect(),
        (_, Some(("function", [function]))) => match function.fields() {
            [module @ Term::Atom(name), function, arity] => {
                let separator = if name.starts_with(ELIXIR_PREFIX) { '.' } else { ':' };
                format!("{}{separator}{}/{}", text(module, node), text(function, node), text(arity, node))
            }
            _ => "unknown".to_owned(),
        },
        _ => "unknown".to_owned(),
    }
}
