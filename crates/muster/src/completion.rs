//! Completion in shells. The script calls muster for each Tab, which asks the cluster for the names of its objects.

use std::sync::mpsc::sync_channel;
use std::time::Duration;

use anyhow::Context;
use clap::{ArgMatches, Command, ValueHint};
use clap_complete::env::Shells;
use clap_complete::{ArgValueCandidates, CompleteEnv, CompletionCandidate, Shell};
use serde_json::{Value, json};

use crate::client::Client;
use crate::requests::{REGISTRY, spec};
use crate::{command, remote, terminal};

/// The script sets this to the name of its shell.
const VARIABLE: &str = "MUSTER_COMPLETE";
/// A prompt must not hang because a node does.
const ANSWER_WITHIN: Duration = Duration::from_secs(3);

/// Where the names of one kind of object come from.
struct Kind {
    noun: &'static str,
    operation: &'static str,
    rows: &'static str,
    field: &'static str,
}

const fn named(noun: &'static str, operation: &'static str, rows: &'static str) -> Kind {
    Kind { noun, operation, rows, field: "name" }
}

const KINDS: &[Kind] = &[
    named("api-token", "api-token.list", "tokens"),
    named("app", "app.list", "apps"),
    named("beam", "beam.list", "clusters"),
    named("group", "group.list", "groups"),
    named("image", "image.list", "images"),
    named("job", "job.list", "jobs"),
    Kind { field: "key", ..named("kv", "kv.list", "keys") },
    named("lock", "lock.list", "locks"),
    named("node", "node.list", "nodes"),
    named("schema", "schema.list", "subjects"),
    named("secret", "secret.list", "secrets"),
    named("project", "project.list", "projects"),
    named("template", "template.list", "templates"),
    named("topic", "topic.list", "topics"),
    named("user", "user.list", "users"),
    named("vm", "vm.list", "vms"),
    named("volume", "volume.list", "volumes"),
    named("link", "link.list", "links"),
    named("webhook", "webhook.list", "webhooks"),
];

/// `muster completion SHELL`.
pub(crate) fn script(args: &ArgMatches) -> anyhow::Result<()> {
    let shell = *args.get_one::<Shell>("shell").context("name a shell")?;
    let mut script = Vec::new();
    let shells = Shells::builtins();
    let completer = shells.completer(&shell.to_string()).context("this shell is not supported")?;
    completer.write_registration(VARIABLE, "muster", "muster", "muster", &mut script)?;
    if shell == Shell::Zsh {
        // A file in `fpath` is first read when Tab is pressed, and has to complete at once.
        script.extend(b"[[ $funcstack[1] != _muster ]] || _clap_dynamic_completer_muster\n");
    }
    if shell == Shell::Bash {
        script.extend(include_bytes!("completion.bash"));
    }
    terminal::write(&script)
}

/// If a shell asks for completions, prints them and ends the process.
pub(crate) fn answer_shell() {
    let tree = || {
        command::tree(&REGISTRY).mut_subcommands(|group| {
            let noun = group.get_name().to_owned();
            with_names(&noun, group)
        })
    };
    CompleteEnv::with_factory(tree).var(VARIABLE).complete();
}

fn with_names(noun: &str, command: Command) -> Command {
    let is_new = command.get_name() == "create";
    let command = command.mut_subcommands(|verb| with_names(noun, verb));
    command.mut_args(|arg| {
        let id = arg.get_id().as_str();
        let nouns = match (noun, id) {
            _ if !arg.get_action().takes_values() => return arg,
            ("logs", "name") => vec!["vm", "app", "job"],
            ("events", "name") => vec!["vm", "app", "job", "node", "topic"],
            ("exec", "name") => vec!["vm", "app"],
            ("rm", "name") | ("template", "from") => vec!["vm"],
            ("beam", "node") => Vec::new(),
            (_, "name" | "key" | "subject") if is_new => return arg,
            (_, "name" | "key" | "subject" | "cluster" | "cluster_flag") => vec![noun],
            _ => vec![id],
        };
        let kinds: Vec<_> = KINDS.iter().filter(|kind| nouns.contains(&kind.noun)).collect();
        let is_path = ["path", "source", "target", "store", "files"].contains(&id)
            || arg.get_value_names().is_some_and(|names| names.iter().any(|name| name == "FILE" || name == "DIR"));
        if is_path {
            arg.value_hint(ValueHint::AnyPath)
        } else if kinds.is_empty() {
            arg
        } else {
            arg.add(ArgValueCandidates::new(move || candidates(kinds.clone())))
        }
    })
}

fn candidates(kinds: Vec<&'static Kind>) -> Vec<CompletionCandidate> {
    let (names_tx, names_rx) = sync_channel(1);
    let ask = move || {
        let api = typed_api();
        let client = Client::new(&api.clone().unwrap_or_else(remote::default_api)).with_failover(api.is_none());
        let _ = names_tx.send(kinds.iter().flat_map(|kind| kind.names(&client)).collect::<Vec<_>>());
    };
    // Notes would garble the prompt.
    terminal::stop_complaining();
    let _ = std::thread::Builder::new().spawn(ask);
    // Bash inserts a name without quotes, and keys and groups can be named anything.
    let is_plain =
        |name: &String| !name.starts_with('-') && name.chars().all(|c| c.is_alphanumeric() || "-_./:@+".contains(c));
    names_rx
        .recv_timeout(ANSWER_WITHIN)
        .unwrap_or_default()
        .into_iter()
        .filter(is_plain)
        .map(CompletionCandidate::new)
        .collect()
}

/// The value of `--api` in the line.
fn typed_api() -> Option<String> {
    let words: Vec<_> = std::env::args_os().map(|word| word.to_string_lossy().into_owned()).collect();
    let line = words.join(" ").replace("--api=", "--api ");
    Some(line.split_once(" --api ")?.1.split(' ').next()?.to_owned())
}

impl Kind {
    fn names(&self, client: &Client) -> Vec<String> {
        let spec = spec(self.operation);
        let input: Value = spec
            .fields()
            .filter(|(field, _)| ["stale", "keys_only", "without_sizes"].contains(field))
            .map(|(field, _)| (field, json!(true)))
            .collect();
        let answer = client.value(spec, &input).unwrap_or_default();
        answer[self.rows]
            .as_array()
            .into_iter()
            .flatten()
            .filter_map(|row| Some(row[self.field].as_str()?.to_owned()))
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_list_has_the_field_that_is_completed() {
        for Kind { operation, rows, field, .. } in KINDS {
            let pointer = format!("/properties/{rows}/items/properties/{field}");
            assert!(spec(operation).output().pointer(&pointer).is_some(), "{operation} lacks {pointer}");
        }
    }
}
