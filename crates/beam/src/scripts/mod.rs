//! The scripts that nodes evaluate, and how one is run.
//!
//! A script is a sequence of Erlang expressions, which the node parses and interprets. Its inputs are bound variables, and
//! `?NAME` stands for a constant of `limits`. It returns its last value (see `term::json`), or throws `{not_found, Parts}`,
//! `{refused, Parts}` or `{invalid, Parts}`.
//!
//! A script is sent only after the node has spawned a process for it. So a node that was stopped does not, when it
//! continues, carry out requests that failed long ago.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::{Instant, timeout_at};

use crate::protocol::connection::{Connection, Remote};
use crate::protocol::signal::Signal;
use crate::protocol::time_until;
use crate::term::codec::encode;
use crate::term::{Term, atom, binary, integer, json, list, parse, tuple};
use crate::{Error, NodeName, limits};

/// The text of these files, as it is sent. All but the last define helpers.
macro_rules! source {
    ($($file:literal),+) => {{
        static SOURCE: std::sync::LazyLock<String> = std::sync::LazyLock::new(|| {
            let files = [$(include_str!(concat!(env!("CARGO_MANIFEST_DIR"), "/src/scripts/", $file, ".erl"))),+];
            $crate::scripts::prepare(&files.concat())
        });
        SOURCE.as_str()
    }};
}
pub(crate) use source;

/// Removes comment lines and indentation, and inserts the constants.
pub(crate) fn prepare(source: &str) -> String {
    macro_rules! constants {
        ($($name:ident),+) => { [$((concat!("?", stringify!($name)), limits::$name)),+] };
    }
    let constants = constants!(
        APPLICATIONS_MAX,
        CHILDREN_MAX,
        COPIED_BYTES_MAX,
        FRAME_BYTES_MAX,
        ITEM_CHARS_MAX,
        ITEMS_MAX,
        QUEUES_SAMPLED,
        RESULT_CHARS_MAX,
        SUPERVISOR_QUEUE_MAX,
        TREE_ENTRIES_MAX,
        WATCHED_MAX,
        WATCHED_SUPERVISOR_BYTES_MAX,
        WORKER_HEAP_BYTES_PER_PROCESS,
        WORKER_HEAP_BYTES
    );
    let lines: Vec<_> =
        source.lines().map(str::trim).filter(|line| !line.is_empty() && !line.starts_with('%')).collect();
    constants.iter().fold(lines.join("\n"), |text, (name, value)| text.replace(name, &value.to_string()))
}

#[derive(Clone)]
pub(crate) struct Script {
    source: &'static str,
    inputs: Vec<(Term, Term)>,
    /// Whether it visits many processes, so that few should run at a time.
    pub is_scan: bool,
    /// Whether its inputs may add atoms to the node. If not, an unknown atom means that nothing is found.
    creates_atoms: bool,
    lease: Option<Duration>,
    messages_max: usize,
}

/// A script that is running. Dropping this ends it.
pub(crate) struct Running {
    remote: Remote,
    node: String,
}

pub(crate) enum Output {
    /// The script has sent this to `Owner`.
    Message(Term),
    Finished {
        result: Result<Term, Error>,
        peers: Vec<NodeName>,
    },
}

impl Script {
    pub(crate) fn new(source: &'static str) -> Self {
        Self { source, inputs: Vec::new(), is_scan: false, creates_atoms: true, lease: None, messages_max: 0 }
    }

    pub(crate) fn scan(source: &'static str) -> Self {
        Self { is_scan: true, ..Self::new(source) }
    }

    /// For names that any viewer can make up: a node never frees an atom.
    pub(crate) fn lookup(source: &'static str) -> Self {
        Self { creates_atoms: false, ..Self::new(source) }
    }

    /// A script that sends messages, and runs for as long as it is renewed within `lease`.
    pub(crate) fn stream(source: &'static str, lease: Duration, messages_max: usize) -> Self {
        Self { lease: Some(lease), messages_max, ..Self::new(source) }
    }

    pub(crate) fn with(mut self, variable: &str, value: Term) -> Self {
        self.inputs.push((atom(variable), value));
        self
    }

    pub(crate) async fn start(&self, connection: &Arc<Connection>, deadline: Instant) -> Result<Running, Error> {
        let node = connection.peer.name.clone();
        let spawn = async {
            let mut remote = connection.spawn(bootstrap(), self.messages_max + 2).await?;
            Some((remote.receive().await?, remote))
        };
        let remote = match timeout_at(deadline, spawn).await {
            Ok(Some((Signal::Exit(reason), _))) => return Err(guard_failure(&reason, &node)),
            Ok(Some((_, remote))) if Instant::now() < deadline => remote,
            Ok(None) => return Err(Error::Disconnected { node }),
            _ => return Err(Error::Silent { node }),
        };
        let mut inputs = Term::Map(self.inputs.clone());
        parse::localize(&mut inputs, &node, connection.peer.creation);
        let bindings = [
            ("Owner", Term::Pid(remote.owner.clone())),
            ("Timeout", integer(self.lease.unwrap_or(time_until(deadline)).as_millis())),
            ("Source", binary(self.source)),
            // The worker decodes them. In the message itself, a pid that is out of range would close the connection.
            ("Inputs", Term::Binary(encode(&inputs))),
            ("Decoding", if self.creates_atoms { list([]) } else { list([atom("safe")]) }),
        ];
        remote
            .send(tuple([binary(source!("guard")), Term::Map(bindings.map(|(name, term)| (atom(name), term)).into())]));
        Ok(Running { remote, node })
    }
}

impl Running {
    pub(crate) fn renew(&self) {
        self.remote.send(atom("renew"));
    }

    /// Cancel-safe.
    pub(crate) async fn next(&mut self) -> Output {
        let node = self.node.clone();
        let failure = match self.remote.receive().await {
            Some(Signal::Message(message)) => return Output::Message(message),
            Some(Signal::Exit(reason)) => match reason.tagged() {
                Some(("muster", [outcome, Term::List(peers)])) => {
                    let peers = peers.iter().filter_map(|peer| json::text(peer, &node).parse().ok()).collect();
                    return Output::Finished { result: result_of(outcome, node), peers };
                }
                _ => guard_failure(&reason, &node),
            },
            Some(Signal::Spawned(_)) | None => Error::Disconnected { node },
        };
        Output::Finished { result: Err(failure), peers: Vec::new() }
    }
}

/// The guard could not be spawned, or has ended without an outcome. After a crash, `reason` is `{Error, Stack}`.
fn guard_failure(reason: &Term, node: &str) -> Error {
    Error::Refused(match json::text(reason.fields().first().unwrap_or(reason), node).as_str() {
        "system_limit" => format!("{node}: the process table is full: look for a leak, or raise +P"),
        reason => format!("{node}: muster's process on the node has ended with the reason {reason:.100}"),
    })
}

fn result_of(outcome: &Term, node: String) -> Result<Term, Error> {
    let message = |text| format!("{node}: {}", json::text(text, &node));
    Err(match outcome.tagged() {
        Some(("ok", [value])) => return Ok(value.clone()),
        Some(("invalid", [text])) => Error::Invalid(message(text)),
        Some(("not_found", [text])) => Error::NotFound(message(text)),
        Some(("refused", [text])) => Error::Refused(message(text)),
        Some(("timeout", _)) => Error::Timeout { node },
        Some(("killed", _)) => Error::TooLarge { node },
        _ => Error::Unexpected { reason: json::text(outcome.fields().last().unwrap_or(outcome), &node), node },
    })
}

/// In the abstract format: `receive {S, B} -> evaluate the text S with the bindings B after SCRIPT_WAIT_MAX -> ok end`.
fn bootstrap() -> Term {
    let form = |kind: &str, parts: &[Term]| Term::Tuple([&[atom(kind), integer(0)], parts].concat());
    let literal = |name: &str| form("atom", &[atom(name)]);
    let call = |module: &str, function: &str, arguments| {
        form("call", &[form("remote", &[literal(module), literal(function)]), arguments])
    };
    let second = |of| call("erlang", "element", list([form("integer", &[integer(2)]), of]));
    let [source, bindings] = ["S", "B"].map(|name| form("var", &[atom(name)]));
    let pattern = form("tuple", &[list([source.clone(), bindings.clone()])]);
    let tokens = second(call("erl_scan", "string", list([call("erlang", "binary_to_list", list([source]))])));
    let expressions = second(call("erl_parse", "parse_exprs", list([tokens])));
    let body = call("erl_eval", "exprs", list([expressions, bindings, literal("none")]));
    let clause = form("clause", &[list([pattern]), list([]), list([body])]);
    let wait = form("integer", &[integer(limits::SCRIPT_WAIT_MAX.as_millis())]);
    form("receive", &[list([clause]), wait, list([literal("ok")])])
}
