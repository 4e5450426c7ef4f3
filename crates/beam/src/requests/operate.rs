//! Requests that change a node. None is ever repeated.

use std::time::Duration;

use super::language_atom;
use super::target::Intent;
use crate::limits::INPUT_BYTES_MAX;
use crate::protocol::deadline_in;
use crate::scripts::{Script, source};
use crate::term::parse::{self, Function, Language};
use crate::term::{Term, atom, binary, json, optional, tuple};
use crate::{Affected, Cluster, Error, Restarted, Returned, Target};

const LANGUAGES: [Language; 2] = [Language::Erlang, Language::Elixir];

impl Cluster {
    /// Sends an exit signal. The reason is a term, by default `kill`, which cannot be trapped.
    ///
    /// # Errors
    /// If the target is missing or in doubt, its node does not answer, or the node needs it to run.
    pub async fn kill(&self, target: &Target, reason: Option<&str>, timeout: Duration) -> Result<Affected, Error> {
        self.affect(target, "kill", reason.or(Some("kill")), timeout).await
    }

    /// Makes an OTP process stop handling messages until it is resumed, even if muster goes away.
    ///
    /// # Errors
    /// Like [`Cluster::kill()`], and if the process is blocked or does not handle system messages.
    pub async fn suspend(&self, target: &Target, timeout: Duration) -> Result<Affected, Error> {
        self.affect(target, "suspend", None, timeout).await
    }

    /// Lets a suspended process continue.
    ///
    /// # Errors
    /// Like [`Cluster::suspend()`].
    pub async fn resume(&self, target: &Target, timeout: Duration) -> Result<Affected, Error> {
        self.affect(target, "resume", None, timeout).await
    }

    /// Sends a term. One that is valid in both languages is read as Elixir if the node runs Elixir.
    ///
    /// # Errors
    /// If the message is not a term, the target is missing or in doubt, or its node does not answer.
    pub async fn send(&self, target: &Target, message: &str, timeout: Duration) -> Result<Affected, Error> {
        self.affect(target, "send", Some(message), timeout).await
    }

    async fn affect(
        &self,
        target: &Target,
        action: &str,
        term: Option<&str>,
        timeout: Duration,
    ) -> Result<Affected, Error> {
        let mut readings = Vec::new();
        if let Some(text) = term {
            for language in LANGUAGES {
                readings.push((language_atom(language), parse::term(text, language)?));
            }
        }
        let script = Script::new(source!("name", "show", "behaviour", "affect"))
            .with("Action", atom(action))
            .with("Readings", Term::Map(readings));
        self.ask_about(target, Intent::Change, script, timeout).await
    }

    /// Has a supervisor stop a child and start it again. `target` is the child, or the supervisor if a child id is given.
    ///
    /// # Errors
    /// If the supervisor is blocked or dynamic, the child is missing or temporary, or it does not start.
    pub async fn restart(&self, target: &Target, child: Option<&str>, timeout: Duration) -> Result<Restarted, Error> {
        let child = child.map(|text| {
            let readings = LANGUAGES.into_iter().filter_map(|language| parse::term(text, language).ok());
            tuple([binary(text), Term::List(readings.collect())])
        });
        let script = Script::new(source!("name", "show", "supervisors", "restart")).with("Child", optional(child));
        self.ask_about(target, Intent::Change, script, timeout).await
    }

    /// Calls `lists:seq` or `String.upcase` with `arguments`, or a whole call such as `lists:seq(1, 3)`. Terms are read and
    /// written in the language of the function's name. `node` can be left out if there is only one.
    ///
    /// # Errors
    /// If the input is wrong, the function is missing or raises an exception, or it exceeds the timeout or the heap.
    pub async fn call(
        &self,
        node: Option<&str>,
        function: &str,
        arguments: &[String],
        timeout: Duration,
    ) -> Result<Returned, Error> {
        let deadline = deadline_in(timeout);
        let Function { language, module, name: Some(name), arity, arguments: inline } = parse::function(function)?
        else {
            return Err(Error::invalid(function, "a function", "write module:function or Module.function"));
        };
        if arguments.iter().map(String::len).sum::<usize>() > INPUT_BYTES_MAX {
            return Err(Error::Invalid(format!("the arguments are longer than {INPUT_BYTES_MAX} bytes")));
        }
        let arguments = match inline {
            None => arguments.iter().map(|text| parse::term(text, language)).collect::<Result<_, _>>()?,
            Some(inline) if arguments.is_empty() => inline,
            Some(_) => return Err(Error::Invalid("give the arguments in parentheses or separately, not both".into())),
        };
        if let Some(arity) = arity.filter(|arity| usize::from(*arity) != arguments.len()) {
            return Err(Error::Invalid(format!("the arity is {arity}, but the call has {}", arguments.len())));
        }
        let script = Script::new(source!("show", "call"))
            .with("Module", module)
            .with("Function", name)
            .with("Arguments", Term::List(arguments))
            .with("Language", language_atom(language));
        let node = self.select_one(node, deadline).await?;
        json::report(&self.ask(&node, &script, deadline).await?, node.as_str())
    }
}
