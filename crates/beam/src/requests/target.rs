//! Finds the process that a user means.

use std::collections::BTreeSet;
use std::time::Duration;

use schemars::JsonSchema;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use tokio::time::Instant;

use crate::cluster::halfway_to;
use crate::error::quoted;
use crate::events::listed;
use crate::limits::ATOM_CHARS_MAX;
use crate::protocol::deadline_in;
use crate::scripts::{Script, source};
use crate::term::parse::{self, Language};
use crate::term::{Term, atom, json};
use crate::{Cluster, Error, NodeName};

/// Modules for `{via, Module, Key}`. Viewers may look processes up, so they must not choose what code runs.
const REGISTRIES: &[&str] = &["global", "gproc", "syn", "Elixir.Registry", "Elixir.Horde.Registry"];

/// A process, as a user names it.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct Target {
    /// A node's name, in full or up to the `@`. Without it, only one node may have such a process.
    pub node: Option<String>,
    /// `<0.123.0>`, `#PID<0.123.0>`, `0.123.0`, a registered name, `{global, Name}` or `{via, Registry, Key}`. It may
    /// begin with `name@host/`.
    pub process: String,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Intent {
    Read,
    /// There must be no doubt which process is meant.
    Change,
}

impl Target {
    fn parse(&self) -> Result<(Option<&str>, Term), Error> {
        let text = self.process.trim();
        let qualified = text.split_once('/').and_then(|(node, rest)| Some((node.parse().ok()?, node, rest)));
        let is_given = |node: &NodeName| self.node.as_ref().is_none_or(|it| it == node.as_str() || it == node.name());
        let (node, text) = match qualified {
            None => (self.node.as_deref(), text),
            Some((name, node, rest)) if is_given(&name) => (Some(node), rest),
            Some(_) => return Err(Error::Invalid(format!("{} is not on the given node: name only one", quoted(text)))),
        };
        let invalid = || Error::invalid(text, "a process", "use a pid like <0.123.0>, a name, or {global, Name}");
        let process = if text.starts_with(|c: char| c.is_ascii_digit()) {
            parse::term(&format!("<{text}>"), Language::Erlang).map_err(|_| invalid())?
        } else {
            match parse::term(text, Language::Erlang) {
                // Reports show names without quotes, whatever characters they have.
                Err(_) if text.starts_with(char::is_alphabetic) && text.chars().count() <= ATOM_CHARS_MAX => atom(text),
                parsed => parsed?,
            }
        };
        match (&process, process.tagged()) {
            (Term::Pid(_) | Term::Atom(_), _) | (_, Some(("global", [_]))) => Ok((node, process)),
            (_, Some(("via", [Term::Atom(module), _]))) if REGISTRIES.contains(&module.as_str()) => Ok((node, process)),
            (_, Some(("via", _))) => {
                Err(Error::invalid(text, "in a known registry", &format!("use one of {}", REGISTRIES.join(", "))))
            }
            _ => Err(invalid()),
        }
    }
}

impl Cluster {
    /// The node and the pid of `target`.
    pub(super) async fn locate(
        &self,
        target: &Target,
        intent: Intent,
        deadline: Instant,
    ) -> Result<(NodeName, Term), Error> {
        let (name, process) = target.parse()?;
        // If the intended process has just ended, its pid may well exist on exactly one other node.
        if intent == Intent::Change && matches!(process, Term::Pid(_)) {
            self.select_one(name, deadline).await?;
        }
        let script = Script::lookup(source!("locate")).with("Process", process);
        let deadline = if name.is_some() { deadline } else { halfway_to(deadline) };
        let (mut found, mut searched, mut failure) = (BTreeSet::new(), Vec::new(), None);
        for (node, answer) in self.ask_some(name, &script, deadline).await? {
            match answer {
                Ok(Term::Pid(pid)) => found.extend([(pid.node.parse::<NodeName>()?, pid)]),
                Ok(_) | Err(Error::NotFound(_)) => searched.push(node),
                Err(error) => failure = Some(error),
            }
        }
        let (nodes, process): (Vec<_>, _) =
            (found.iter().map(|(node, _)| node.clone()).collect(), quoted(&target.process));
        match (found.pop_first(), failure) {
            _ if nodes.len() > 1 => {
                Err(Error::Invalid(format!("{process} exists on {}: say which node you mean", listed(&nodes))))
            }
            (Some((node, _)), Some(error)) if intent == Intent::Change => Err(Error::Invalid(format!(
                "{process} exists on {node}, but not every node answered: say which node you mean ({error})"
            ))),
            (Some((node, pid)), _) => Ok((node, Term::Pid(pid))),
            (None, Some(error)) if searched.is_empty() => Err(error),
            (None, failure) => {
                let doubt = failure.map(|error| format!(" ({error})")).unwrap_or_default();
                Err(Error::NotFound(format!("there is no process {process} on {}{doubt}", listed(&searched))))
            }
        }
    }

    /// Runs `script` on the node of `target`, with `Pid` bound.
    pub(super) async fn ask_about<T: DeserializeOwned>(
        &self,
        target: &Target,
        intent: Intent,
        script: Script,
        timeout: Duration,
    ) -> Result<T, Error> {
        let deadline = deadline_in(timeout);
        let (node, pid) = self.locate(target, intent, deadline).await?;
        json::report(&self.ask(&node, &script.with("Pid", pid), deadline).await?, node.as_str())
    }
}
