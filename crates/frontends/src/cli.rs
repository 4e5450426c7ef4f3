//! The command line of a registry: `muster NOUN VERB POSITIONAL --flags`, one command per operation.

use std::collections::BTreeMap;
use std::ffi::OsString;

use clap::builder::{PossibleValuesParser, StyledStr};
use clap::error::{ContextKind, ContextValue, ErrorKind};
use clap::{Arg, ArgAction, ArgMatches, Command};
use rpc::{Local, Measure, OpError, Registry, Spec};
use serde_json::{Map, Value};

use crate::habits;
use crate::http::{coerce, kind};
use crate::local;

/// What a command line asks for.
#[derive(Clone, Debug)]
pub struct Wanted<'r> {
    pub spec: &'r Spec,
    /// Checked against the operation's schema.
    pub input: Value,
    /// The operation to carry out afterwards, with its input.
    pub then: Option<(&'r Spec, Value)>,
    /// The same for each further name that was given.
    pub others: Vec<Wanted<'r>>,
    pub verbose: bool,
}

/// Which commands are built with their arguments and long help. Building all of them takes longer than most calls.
#[derive(Clone, Copy, Debug)]
pub enum Detail<'a> {
    /// All commands, as completions and manuals need them.
    All,
    /// The commands that this command line could select. The others have only their names and summaries.
    ForLine(&'a [OsString]),
}

impl Detail<'_> {
    /// Whether a command or group of this name is among them.
    #[must_use]
    pub fn includes(self, name: &str) -> bool {
        match self {
            Detail::All => true,
            Detail::ForLine(words) => words.iter().any(|word| word == name),
        }
    }
}

/// The commands of all operations, grouped by their first word, in order.
pub fn commands<C: Send + Sync + 'static>(registry: &Registry<C>, detail: Detail<'_>) -> Vec<Command> {
    let mut groups: BTreeMap<&str, Vec<Command>> = BTreeMap::new();
    let mut alone = Vec::new();
    let all: Vec<_> = registry.specs().collect();
    for spec in registry.specs().filter(|spec| spec.flag_of().is_none()) {
        let command = |word: &'static str, group: Option<&str>| {
            let synonyms = habits::synonyms(spec, &all);
            let command = Command::new(word).about(spec.summary).visible_aliases(spec.aliases).aliases(&synonyms);
            let is_named =
                detail.includes(word) || spec.aliases.iter().chain(&synonyms).any(|alias| detail.includes(alias));
            if is_named && group.is_none_or(|group| detail.includes(group)) {
                with_details(command, spec).args(flags(registry, spec))
            } else {
                command
            }
        };
        match spec.command_words().as_slice() {
            [word] => alone.push(command(word, None)),
            [group, verb, ..] => groups.entry(group).or_default().push(command(verb, Some(group))),
            [] => {}
        }
    }
    for (name, verbs) in groups {
        let names: Vec<&str> = verbs.iter().map(Command::get_name).collect();
        alone.push(group(name, format!("{name}: {}", names.join(", "))).subcommands(verbs));
    }
    alone.sort_by(|a, b| a.get_name().cmp(b.get_name()));
    alone
}

/// The flags of an operation's command that stand for other operations.
fn flags<C: Send + Sync + 'static>(registry: &Registry<C>, base: &Spec) -> impl Iterator<Item = Arg> {
    let words = base.command_words();
    let flag = move |spec: &Spec| {
        let (_, flag) = spec.flag_of().filter(|(of, _)| *of == words)?;
        Some(switch(flag, spec.summary))
    };
    registry.specs().filter_map(flag)
}

fn with_details(command: Command, spec: &Spec) -> Command {
    let mut command = command.long_about(format!("{}.\n\n{}", spec.summary, spec.docs)).args(arguments(spec));
    if let Some(then) = spec.follow_up {
        command = command.arg(switch(then.flag, then.help));
    }
    if spec.has_verbose_text() {
        command = command.arg(switch("verbose", "Show more details").short('v'));
    }
    if !spec.examples.is_empty() {
        let lines: Vec<_> = spec.examples.iter().map(|example| (example.command, example.says)).collect();
        command = command.after_help(examples(&lines));
    }
    command
}

/// The end of a help text: command lines, and what each does.
pub fn examples(lines: &[(&str, &str)]) -> String {
    let width = lines.iter().map(|(line, _)| line.len()).max().unwrap_or(0);
    let lines = lines.iter().map(|(line, does)| format!("\n  {line:<width$}  {does}"));
    format!("Examples:{}", lines.collect::<String>())
}

/// A flag without a value: `--name`.
pub fn switch(name: &'static str, help: &'static str) -> Arg {
    Arg::new(name).long(name).action(ArgAction::SetTrue).help(help)
}

/// A command that only holds other commands, and shows its help if none is named.
pub fn group(name: &str, about: impl Into<StyledStr>) -> Command {
    Command::new(name.to_owned()).about(about.into()).subcommand_required(true).arg_required_else_help(true)
}

/// The arguments and flags for an operation's input. Their ids are the names of the fields.
#[must_use]
pub fn arguments(spec: &Spec) -> Vec<Arg> {
    let short = |name: &str| spec.short.iter().find(|(field, _)| *field == name).map(|(_, letter)| *letter);
    let mut all = Vec::new();
    for (index, field) in spec.positional.iter().chain(&spec.trailing).enumerate() {
        if let Some((name, schema)) = spec.fields().find(|(name, _)| name == field) {
            let arg = argument(name, schema).index(index + 1).value_name(name.to_uppercase().replace('_', "-"));
            let arg = if habits::repeatable(spec) == Some(name) { arg.num_args(1..) } else { arg };
            all.push(arg.required(spec.requires(name)).last(spec.trailing == Some(name)));
            if let Some(letter) = short(name) {
                let arg = argument(name, schema).id(alternative(name)).long(flag(spec, name)).short(letter);
                all.push(arg.conflicts_with(*field).help("The same as the argument"));
            }
        }
    }
    for (name, schema) in spec.fields().filter(|(name, _)| !is_positional(spec, name)) {
        let arg = argument(name, schema).long(flag(spec, name)).short(short(name)).required(spec.requires(name));
        let arg = arg.visible_aliases(habits::without_unit(spec, name)).hide(spec.hidden.contains(&name));
        let arg = if kind(schema) == "boolean" && habits::switches_off(spec) { with_optional_value(arg) } else { arg };
        match local::of(spec, name) {
            Some(how) => all.extend(local::arguments(how, arg)),
            None => all.push(arg),
        }
    }
    all
}

/// Lets a switch be written `--name=false` too.
fn with_optional_value(switch: Arg) -> Arg {
    let switch = switch.action(ArgAction::Set).value_parser(clap::value_parser!(bool)).value_name("BOOL");
    switch.num_args(0..=1).require_equals(true).default_missing_value("true")
}

fn is_positional(spec: &Spec, field: &str) -> bool {
    spec.positional.contains(&field) || spec.trailing == Some(field)
}

pub(crate) fn flag(spec: &Spec, field: &str) -> String {
    match local::of(spec, field) {
        Some(rpc::Local::Files) => "file".to_owned(),
        Some(rpc::Local::Secret) => field.replace('_', "-") + "-file",
        _ => field.replace('_', "-"),
    }
}

/// The id of the flag that stands in for a positional argument.
fn alternative(field: &str) -> String {
    format!("{field}_flag")
}

fn argument(name: &str, schema: &Value) -> Arg {
    let mut help =
        schema.get("description").and_then(Value::as_str).unwrap_or_default().trim_end_matches('.').to_owned();
    let default = match schema.get("default") {
        None | Some(Value::Null | Value::Bool(_) | Value::Object(_) | Value::Array(_)) => String::new(),
        Some(default) => format!(" [default: {}]", rpc::human::text(default)),
    };
    let arg = Arg::new(name.to_owned()).value_name(name.to_uppercase().replace('_', "-"));
    let arg = match (kind(schema), Measure::of(name)) {
        ("boolean", _) => return arg.help(help).action(ArgAction::SetTrue),
        ("array", _) => arg.action(ArgAction::Append),
        ("object", _) => arg.action(ArgAction::Append).value_name("KEY=VALUE"),
        ("integer", Some(measure)) => {
            help.push_str(&format!("; a unit may follow, such as {}", measure.example));
            arg.value_name("N")
        }
        ("integer" | "number", _) => arg.value_name("N"),
        _ => arg,
    };
    let arg = arg.help(help + &default).allow_negative_numbers(true);
    match choices(schema) {
        choices if choices.is_empty() => arg,
        choices => arg.value_parser(PossibleValuesParser::new(choices)),
    }
}

/// The texts that an enumeration allows.
fn choices(schema: &Value) -> Vec<String> {
    let listed = schema.get("enum").and_then(Value::as_array).into_iter().flatten();
    let options = ["oneOf", "anyOf"].iter().filter_map(|key| schema.get(key)?.as_array()).flatten();
    let nested = options.flat_map(|option| {
        option.get("const").into_iter().chain(option.get("enum").and_then(Value::as_array).into_iter().flatten())
    });
    listed.chain(nested).filter_map(Value::as_str).map(str::to_owned).collect()
}

/// Parses words again of which one begins with a dash and is no flag, so that clap refused them with `error`. Where a value is
/// required, as in `muster kv put jvm -Xmx512m`, the word is taken for that, unless it looks like a mistyped flag.
///
/// # Errors
/// The same error, with a tip that passes the whole word as a value.
pub fn with_dashes(command: &Command, words: &[OsString], mut error: clap::Error) -> Result<ArgMatches, clap::Error> {
    let context = |kind| match error.get(kind) {
        Some(ContextValue::String(text)) => Some(text.as_str()),
        _ => None,
    };
    // Of `-Xmx512m` clap names only `-X`. A flag without its value, such as `-o`, is the last word.
    let dashed = |word: &&str| word.len() > 1 && word.starts_with('-');
    let mut texts = words.iter().filter_map(|word| word.to_str()).take_while(|word| *word != "--").filter(dashed);
    let word = match (error.kind(), context(ContextKind::InvalidArg), context(ContextKind::InvalidValue)) {
        (ErrorKind::UnknownArgument, Some(wrong), _) if wrong.starts_with('-') => {
            texts.find(|word| word.starts_with(wrong))
        }
        (ErrorKind::InvalidValue, _, Some("")) => {
            texts.last().filter(|word| words.last().is_some_and(|last| last == word))
        }
        _ => None,
    };
    let leaf = words
        .iter()
        .filter_map(|word| word.to_str())
        .fold(command, |leaf, word| leaf.find_subcommand(word).unwrap_or(leaf));
    let Some(word) = word else {
        if error.kind() == ErrorKind::UnknownArgument
            && leaf.get_positionals().any(Arg::is_last_set)
            && !words.iter().any(|word| word == "--")
        {
            error.insert(ContextKind::Suggested, ContextValue::StyledStrs(vec!["put '--' before the command".into()]));
        }
        return Err(error);
    };
    let like_a_flag = error.get(ContextKind::SuggestedArg).is_some();
    if error.kind() == ErrorKind::UnknownArgument
        && !like_a_flag
        && let Ok(matches) = taking_dashes(command.clone()).try_get_matches_from(words)
    {
        return Ok(matches);
    }

    if leaf.get_positionals().next().is_some() {
        let tip = StyledStr::from(format!("to pass '{word}' as a value, use '-- {word}'"));
        error.insert(ContextKind::Suggested, ContextValue::StyledStrs(vec![tip]));
    }
    Err(error)
}

/// The same commands, whose required positional arguments may be anything that is no flag.
fn taking_dashes(command: Command) -> Command {
    let command = command.mut_args(|arg| match arg.is_positional() && arg.is_required_set() {
        // With several names, an unknown flag such as `--dry-run` would be one of them, and the others would be deleted.
        true if arg.get_num_args().is_some() => arg.num_args(1).allow_hyphen_values(true),
        true => arg.allow_hyphen_values(true),
        false => arg,
    });
    command.mut_subcommands(taking_dashes)
}

/// What the matched words ask for; `None` if they are no operation's.
///
/// # Errors
/// An input that the operation's schema refuses, naming the field.
pub fn wanted<'r, C: Send + Sync + 'static>(
    registry: &'r Registry<C>,
    matches: &ArgMatches,
) -> Result<Option<Wanted<'r>>, OpError> {
    let mut words = Vec::new();
    let mut at = matches;
    while let Some((word, inner)) = at.subcommand() {
        words.push(word);
        at = inner;
    }
    let Some(base) = registry.specs().find(|spec| spec.command_words() == words) else { return Ok(None) };
    let flagged = |spec: &&Spec| spec.flag_of().is_some_and(|(of, flag)| of == words && at.get_flag(flag));
    let spec = registry.specs().find(flagged).unwrap_or(base);
    let input = Value::Object(fields(spec, at)?);
    let mut first = one_call(registry, spec, at, input.clone())?;
    if let Some((field, schema)) = spec.fields().find(|(field, _)| Some(*field) == habits::repeatable(spec)) {
        for name in at.get_many::<String>(field).into_iter().flatten().skip(1) {
            let mut input = input.clone();
            input[field] = coerce(field, schema, std::slice::from_ref(name))?;
            first.others.push(one_call(registry, spec, at, input)?);
        }
    }
    Ok(Some(first))
}

fn one_call<'r, C: Send + Sync + 'static>(
    registry: &'r Registry<C>,
    spec: &'r Spec,
    at: &ArgMatches,
    mut input: Value,
) -> Result<Wanted<'r>, OpError> {
    rpc::validate(spec.input(), &mut input).map_err(|error| as_typed(spec, error))?;
    // A dry run leaves nothing to wait for.
    let then = match spec.follow_up.filter(|then| at.get_flag(then.flag) && input["dry_run"] != true) {
        None => None,
        Some(then) => registry.get(then.operation).map(|next| {
            let known = spec.positional.iter().filter(|name| next.spec().fields().any(|(field, _)| field == **name));
            let shared = known.filter_map(|name| Some(((*name).to_owned(), input.get(*name)?.clone())));
            (next.spec(), Value::Object(shared.collect::<Map<_, _>>()))
        }),
    };
    Ok(Wanted { spec, input, then, others: Vec::new(), verbose: spec.has_verbose_text() && at.get_flag("verbose") })
}

/// The input that was given with any of an operation's [`arguments`], not yet validated.
///
/// # Errors
/// A value that is given twice, or a local file that cannot be used. The error names the flag, as in [`as_typed`].
pub fn fields(spec: &Spec, matches: &ArgMatches) -> Result<Map<String, Value>, OpError> {
    let mut input = Map::new();
    for (name, schema) in spec.fields() {
        if let Some(value) = field(spec, name, schema, matches).map_err(|error| as_typed(spec, error))? {
            input.insert(name.to_owned(), value);
        }
    }
    Ok(input)
}

/// The text of a file that is given for a field; `-` is standard input.
///
/// # Errors
/// If it cannot be read, or is no text.
pub fn read_text(spec: &Spec, field: &str, path: &str) -> Result<String, OpError> {
    local::lines(path).map_err(|problem| as_typed(spec, OpError::field(field, problem.to_string())))
}

fn field(spec: &Spec, name: &str, schema: &Value, matches: &ArgMatches) -> Result<Option<Value>, OpError> {
    let given = |id: &str| -> Vec<String> {
        matches.try_get_many::<String>(id).ok().flatten().into_iter().flatten().cloned().collect()
    };
    let mut texts = [given(name), given(&alternative(name))].concat();
    if habits::repeatable(spec) == Some(name) {
        texts.truncate(1);
    }
    if let Some(Local::Environment) = local::of(spec, name) {
        let of_files = local::read_env_files(&given(local::ENV_FILE))
            .map_err(|problem| OpError::field(local::ENV_FILE, problem.to_string()))?;
        texts = [of_files, texts].concat();
    }
    Ok(match (local::of(spec, name), kind(schema)) {
        (Some(how), _) => local::value(how, &texts).map_err(|problem| OpError::field(name, problem.to_string()))?,
        (None, "boolean") if habits::switches_off(spec) => {
            matches.try_get_one::<bool>(name).ok().flatten().copied().map(Value::Bool)
        }
        (None, "boolean") => matches!(matches.try_get_one(name), Ok(Some(true))).then_some(Value::Bool(true)),
        _ if texts.is_empty() => None,
        (None, "integer") => Some(coerce(name, schema, &counted(name, texts))?),
        _ => Some(coerce(name, schema, &texts)?),
    })
}

/// Values with a unit as the number that the field wants: `512M` as 512 where it counts MiB.
fn counted(name: &str, texts: Vec<String>) -> Vec<String> {
    let Some(measure) = Measure::of(name) else { return texts };
    texts.into_iter().map(|text| measure.count(&text).map_or(text, |count| count.to_string())).collect()
}

/// The same error for somebody who typed flags and arguments: it calls a field as the command line does.
#[must_use]
pub fn as_typed(spec: &Spec, error: OpError) -> OpError {
    let Some(field) = error.field.as_deref() else { return error };
    // An entry of a map or list, such as `labels.zone`, is given with the flag of the whole.
    let name = field.split(['.', '[']).next().unwrap_or(field);
    let typed = |name: &str| match is_positional(spec, name) {
        true => format!("<{}>", name.to_uppercase().replace('_', "-")),
        false => format!("--{}", flag(spec, name)),
    };
    let rename = |text: &str| {
        let named = text.replacen(&format!("`{field}`"), &format!("{}{}", typed(name), &field[name.len()..]), 1);
        spec.fields().fold(named, |text, (name, _)| text.replace(&format!("`{name}`"), &typed(name)))
    };
    OpError { message: rename(&error.message), hint: error.hint.as_deref().map(rename), ..error }
}

#[cfg(test)]
mod tests {
    use rpc::{Call, Method, Operation};
    use schemars::JsonSchema;
    use serde::Deserialize;

    use super::*;

    #[derive(Deserialize, JsonSchema)]
    #[allow(dead_code)]
    struct Put {
        key: String,
        value: String,
        ttl_s: Option<u32>,
        expect: Option<String>,
    }

    #[derive(Deserialize, JsonSchema)]
    #[allow(dead_code)]
    struct List {
        prefix: Option<String>,
        keys_only: Option<bool>,
    }

    #[derive(Deserialize, JsonSchema)]
    #[allow(dead_code)]
    struct Update {
        name: String,
        tls: Option<bool>,
    }

    fn registry() -> Registry<()> {
        let put = |_: Call<()>, _: Put| async { Ok(0) };
        let list = |_: Call<()>, _: List| async { Ok(0) };
        let update = |_: Call<()>, _: Update| async { Ok(0) };
        Registry::new(vec![
            Operation::new("kv.put", "Set a key", (Method::Put, "/v1/kv/{key}"), put).positional(&["key", "value"]),
            Operation::new("kv.list", "List keys", (Method::Get, "/v1/kv"), list).positional(&["prefix"]),
            Operation::new("link.update", "Change a link", (Method::Post, "/v1/links/{name}/update"), update)
                .positional(&["name"]),
        ])
        .unwrap()
    }

    /// The input that a line stands for, or what is said instead.
    fn input(line: &str) -> Result<Value, String> {
        let registry = registry();
        let command = Command::new("muster").subcommands(commands(&registry, Detail::All));
        let words: Vec<OsString> = line.split(' ').map(OsString::from).collect();
        let matches = command.clone().try_get_matches_from(&words);
        let matches =
            matches.or_else(|error| with_dashes(&command, &words, error)).map_err(|error| error.to_string())?;
        Ok(wanted(&registry, &matches).unwrap().unwrap().input)
    }

    #[test]
    fn an_update_switches_on_and_off_or_keeps_the_setting() {
        for (words, tls) in [("old", None), ("--tls old", Some(true)), ("old --tls=false", Some(false))] {
            let update = input(&format!("muster link update {words}")).unwrap();
            assert_eq!((update["name"].as_str(), update["tls"].as_bool()), (Some("old"), tls), "{words}");
        }
        assert!(input("muster link update old --tls=off").unwrap_err().contains("true, false"));
    }

    #[test]
    fn values_may_begin_with_a_dash() {
        for value in ["-5", "-1.5", "-1e5", "-", "-Xmx512m", "-rf", "--verbose", "-- -5", "-- --ttl-s"] {
            let put = input(&format!("muster kv put k {value}")).unwrap_or_else(|error| panic!("{value}: {error}"));
            assert_eq!(put, serde_json::json!({ "key": "k", "value": value.trim_start_matches("-- ") }));
        }
        assert_eq!(input("muster kv put -k -v --ttl-s 5").unwrap()["ttl_s"], 5);
        assert_eq!(input("muster kv put k 8 --expect -7").unwrap()["expect"], "-7");
        assert_eq!(input("muster kv list -5").unwrap()["prefix"], "-5");
    }

    #[test]
    fn a_mistyped_flag_is_no_value_and_the_tip_has_the_whole_word() {
        for (line, tips) in [
            ("muster kv put k --ttl-", &["'--ttl-s'", "'-- --ttl-'"][..]),
            ("muster kv put k v -Xmx512m", &["unexpected argument '-X'"]),
            ("muster kv put k --ttl-s", &["a value is required", "'-- --ttl-s'"]),
            ("muster kv list -Xmx512m", &["'-- -Xmx512m'"]),
            ("muster kv list --keys", &["'--keys-only'", "'-- --keys'"]),
        ] {
            let said = input(line).expect_err(line);
            assert!(tips.iter().all(|tip| said.contains(tip)), "{line}: {said}");
        }
    }
}
