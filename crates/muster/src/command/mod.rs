//! The command line: what starts processes is written here, everything else is drawn from the registry.

mod agents;
mod apply;
mod build;
mod diagnose;
mod guest;
mod help;
mod lab;
mod login;
mod service;
pub(crate) mod shortcuts;
mod sql;

#[cfg(test)]
pub(crate) use help::details;

use clap::builder::{PathBufValueParser, PossibleValuesParser, StyledStr, TypedValueParser};
use clap::error::{ContextKind, ContextValue, ErrorKind};
use clap::{Arg, ArgAction, ArgMatches, Command, value_parser};
use frontends::cli::{Detail, examples, group, switch};
use node::{Group, SETTINGS, Setting};
use ports::Ports;
use rpc::Registry;

/// Where the API is, if nothing else is said.
pub(crate) const API_DEFAULT: &str = "127.0.0.1:7400";
/// Names a node's API, if `--api` does not.
pub(crate) const API_ENV: &str = "MUSTER_API";

/// The parser of the command line, with its help texts.
fn command(registry: &Registry<Ports>, detail: Detail<'_>) -> Command {
    help::arrange(build(registry, detail))
}

/// Every command with its arguments and texts.
pub(crate) fn tree(registry: &Registry<Ports>) -> Command {
    build(registry, Detail::All)
}

fn build(registry: &Registry<Ports>, detail: Detail<'_>) -> Command {
    let mut remote = frontends::cli::commands(registry, detail);
    let node = match remote.iter().position(|command| command.get_name() == "node") {
        Some(at) => remote.remove(at),
        None => Command::new("node"),
    };
    let all = group("muster", "Turns Linux machines into a cluster: microVMs, a Kafka-compatible log, keys and locks")
        .version(env!("CARGO_PKG_VERSION"))
        .args(global_args())
        .subcommand(asks_no_node(node_flags(up())))
        .subcommand(asks_no_node(node_flags(join())))
        .subcommand(asks_no_node(dev()))
        .subcommand(asks_no_node(demo()))
        .subcommand(agents::mcp())
        .subcommand(apply::apply())
        .subcommand(node_command(node))
        .subcommands(login::commands())
        .subcommands(service::commands())
        .subcommand(asks_no_node(recover()))
        .subcommand(asks_no_node(log()))
        .subcommand(asks_no_node(Command::new("version").about("Print the version")))
        .subcommands(remote)
        .mut_subcommand("diff", apply::diff)
        .mut_subcommand("image", |image| image.subcommand(build::build()));
    help::describe(shortcuts::add(guest::add(lab::add(diagnose::add(sql::add(all))), registry, detail)))
}

/// Flags of every command.
fn global_args() -> [Arg; 4] {
    [
        option("api", "HOST:PORT", format!("The node to ask [default: ${API_ENV}, your last login, or {API_DEFAULT}]")),
        option("deadline", "TIME", "How long the node may try, such as 5s [default: 30s for most commands]")
            .value_parser(|text: &str| node::parse_duration("it", text)),
        option("output", "FORMAT", "Text for people, or data for programs")
            .short('o')
            .value_parser(PossibleValuesParser::new(["human", "json", "yaml", "csv"]))
            .default_value("human"),
        switch("json", "Short for --output json").conflicts_with("output"),
    ]
    .map(|arg| arg.global(true).help_heading("Global options"))
}

/// A command that is carried out here: flags about the node to ask are not shown.
fn asks_no_node(command: Command) -> Command {
    let [api, deadline, ..] = global_args();
    command.arg(api.hide(true)).arg(deadline.hide(true))
}

/// Parses a command line.
///
/// # Errors
/// Help, version and misuse, as clap tells of them; also a verb that is only one letter away is suggested, and a deadline for
/// what asks no node is refused.
pub(crate) fn parse(registry: &Registry<Ports>, words: &[std::ffi::OsString]) -> Result<ArgMatches, clap::Error> {
    let words = &*crate::job::name_output_topic(words);
    let words = &shortcuts::expand(words)[..];
    let new_parser = || command(registry, Detail::ForLine(words));
    let mut parser = new_parser();
    let matches = parser.try_get_matches_from_mut(words);
    let matches =
        matches.or_else(|error| frontends::cli::with_dashes(&new_parser(), words, error)).map_err(|mut error| {
            // clap's own measure misses short words: "vn" for "vm".

            let Some(ContextValue::String(wrong)) = error.get(ContextKind::InvalidSubcommand) else { return error };
            let before =
                words.iter().skip(1).take_while(|word| *word != wrong.as_str()).filter_map(|word| word.to_str());
            let command = new_parser();
            let group = before.fold(&command, |at, word| at.find_subcommand(word).unwrap_or(at));
            let names = group.get_subcommands().flat_map(|verb| verb.get_all_aliases().chain([verb.get_name()]));
            let near = rpc::nearest(wrong, names.collect::<Vec<_>>()).map(str::to_owned);
            if let Some(near) = near {
                error.insert(ContextKind::SuggestedSubcommand, ContextValue::Strings(vec![near]));
            }
            error
        })?;
    if let Some(verb) = asks_nobody(&matches).filter(|_| matches.contains_id("deadline")) {
        let problem = format!("--deadline is for what a node is asked: `muster {verb}` has none");
        return Err(parser.error(ErrorKind::ArgumentConflict, problem));
    }
    Ok(matches)
}

/// The verb that was said, if it is carried out here and not by the node that the command line names.
fn asks_nobody(matches: &ArgMatches) -> Option<&str> {
    match matches.subcommand()? {
        ("node", args) if args.subcommand().is_none() => Some("node --config"),
        ("image", args) if args.subcommand_name() == Some("fetch-kernel") => Some("image fetch-kernel"),
        (
            verb @ ("up" | "init" | "join" | "dev" | "demo" | "recover" | "log" | "version" | "service" | "completion"
            | "man"),
            _,
        ) => Some(verb),
        _ => None,
    }
}

fn up() -> Command {
    Command::new("up")
        .about("Start a node on this machine")
        .long_about(
            "The first start creates a new cluster of one node; later ones continue with the data in --data-dir. To add a node to \
             an existing cluster, use `muster join`. Ctrl-C stops the node. MUSTER_LOG sets how much it logs to stderr: \
             error, warn, info, debug or trace, also for one part (info,transport=debug).",
        )
        .after_help(examples(&[
            ("muster up", "data in ./muster-data, Kafka on port 9092, the API on 7400"),
            ("muster up --kafka-listen localhost:19092", "another port for Kafka clients"),
            ("muster up --peer-listen 10.0.0.1:7401", "so that nodes on other hosts can join"),
        ]))
}

fn join() -> Command {
    Command::new("join")
        .about("Start a node on this machine and join a cluster")
        .long_about(
            "Make a token with `muster token create` on a node of the cluster.\n\nIf muster was installed from a package, \
             this makes its service a member and returns. It finds this host's address, and saves the flags in \
             /etc/muster/node.toml.\n\nOtherwise, or with --data-dir, the node runs in the foreground. Between hosts, set \
             --peer-listen to an address of this host. Once the node is a member, `muster up` starts it again.",
        )
        .arg(required("token", "TOKEN", "What `muster token create` printed; - reads it from standard input"))
        .arg(switch("set-aside", "Join although the service's node has been used; its data is kept in a subdirectory"))
        .after_help(examples(&[(
            "muster join muster1_... --peer-listen 10.0.0.2:7401 --kafka-listen 10.0.0.2:9092",
            "on a second host",
        )]))
}

/// `muster node --config FILE` starts a node; `muster node list` is an operation.
fn node_command(operations: Command) -> Command {
    operations
        .about("Start a node from a configuration file; list, drain and remove nodes")
        .subcommand_required(false)
        .arg_required_else_help(true)
        .args_conflicts_with_subcommands(true)
        .arg(
            option("config", "FILE", "Start a node with the settings in this file (TOML)")
                .required(true)
                .value_parser(path()),
        )
        .arg(switch("check", "Only check the file and print all settings; start nothing").requires("config"))
        .arg(parent_arg())
        .after_help(examples(&[
            ("muster node --config /etc/muster.toml", "start a node"),
            ("muster node --config /etc/muster.toml --check", "show the settings that it would have"),
            ("muster node list", "show the nodes of the cluster"),
        ]))
}

fn recover() -> Command {
    Command::new("recover")
        .about("Rebuild a cluster from one surviving node after a majority is lost for good")
        .long_about(
            "Without --yes it only reports what the node has and what would be lost. With --yes the node becomes the whole \
             cluster, which is irreversible: records and changes that only other nodes had are lost, and so are partitions \
             without a replica here and join tokens. All other nodes are removed; they can join again with empty data \
             directories. Never do this while a majority may come back.\n\nRecover only one node: two recovered ones would be two \
             clusters with the same id, whose nodes refuse each other. Repeating --yes changes nothing until other nodes have \
             joined.",
        )
        .arg(data_dir("").required(true).help("Data directory of the surviving node, which must be stopped"))
        .arg(
            option("others", "FILE", "Compare with another survivor's report (made with -o json). May be repeated")
                .action(ArgAction::Append)
                .value_parser(path()),
        )
        .arg(switch("inspect", "Only report; this is the default").conflicts_with("yes"))
        .arg(switch("yes", "Make this node the whole cluster. This is irreversible"))
        .after_help(examples(&[
            ("muster recover --data-dir /var/lib/muster", "what is there, and what would be lost"),
            ("muster recover --data-dir /var/lib/muster -o json > node2.json", "the same as a file, to compare survivors"),
            ("muster recover --data-dir /var/lib/muster --others node2.json --yes", "recover"),
        ]))
}

fn log() -> Command {
    let inspect = Command::new("inspect")
        .about("Print and check the log of a stopped node")
        .long_about(
            "Shows the files, the replicas and whether a node can start with them. Changes nothing. If the log is damaged, the exit \
             status is 1.",
        )
        .arg(
            required("dir", "DIR", "The node's data directory, or a copy of the directory `journal` in it")
                .value_parser(path()),
        )
        .arg(
            option("records", "GROUP", "Print each record of one group instead: __meta, TOPIC/PARTITION or its number; `all` prints those of all groups"),
        )
        .after_help(examples(&[
            ("muster log inspect /var/lib/muster", "what is there, and whether it is sound"),
            ("muster log inspect /var/lib/muster --records orders/0", "the batches of a partition"),
            ("muster log inspect /var/lib/muster --records all -o json", "everything, one JSON object a line"),
        ]));
    group("log", "Check the log of a stopped node").subcommand(inspect)
}

fn dev() -> Command {
    let command = Command::new("dev")
        .about("Start a cluster of several nodes on this machine")
        .long_about(
            "Each node is a process of its own. The listen flags are for the first node; the others use the same address and the \
             ports that follow (Kafka 9093, 9094, ...; API 7410, 7420, ...), or any free port if one is taken. Port 0 \
             means free ports for all. Starting it again with the same --data-dir continues with the same cluster. Ctrl-C \
             stops all nodes.",
        )
        .arg(
            option("nodes", "N", "How many nodes, up to 32 [default: 3, or as many as the data directory has]")
                .value_parser(value_parser!(u16).range(1..=32)),
        )
        .after_help(examples(&[
            ("muster dev", "three nodes, data in ./muster-dev"),
            ("muster dev --nodes 5", "five nodes"),
            ("muster dev --api-listen localhost:17400", "the APIs on ports 17400, 17410 and 17420"),
        ]));
    local_cluster(command, "./muster-dev")
}

fn demo() -> Command {
    let command = Command::new("demo")
        .about("Show what muster does: three nodes, a VM's console in Kafka, an app that outlives a node")
        .arg(switch("exit", "Stop everything at the end instead of waiting for Ctrl-C"))
        .after_help(examples(&[
            ("muster demo", "until Ctrl-C; on other ports if the default ones are taken"),
            ("muster demo --exit", "stop when everything was shown"),
        ]));
    local_cluster(command, "a temporary directory")
}

/// The settings that can be chosen for a cluster on this machine.
fn local_cluster(command: Command, directory: &str) -> Command {
    let keys = ["kernel", "kafka_listen", "api_listen", "peer_listen"];
    command.arg(data_dir(directory)).args(keys.iter().filter_map(|key| node::setting(key)).filter_map(flag))
}

/// Every setting of a node as a flag.
fn node_flags(command: Command) -> Command {
    command.args(SETTINGS.iter().filter_map(flag)).arg(parent_arg())
}

fn flag(setting: &Setting) -> Option<Arg> {
    let name = setting.flag?;
    let default = match setting.default() {
        none if none == "none" => String::new(),
        default => format!(" [default: {default}]"),
    };
    let arg = option(name, setting.value_name, format!("{}{default}", setting.help));
    let arg = if setting.is_list() { arg.action(ArgAction::Append) } else { arg };
    let arg = if setting.is_path() { arg.value_parser(path()) } else { arg };
    Some(if setting.group == Group::Node { arg } else { arg.help_heading(setting.group.title()) })
}

fn data_dir(default: &str) -> Arg {
    option("data-dir", "DIR", format!("Where the nodes keep all their data [default: {default}]")).value_parser(path())
}

/// A path, in which `~` is the home directory also where the shell does not see to that (`--data-dir=~/x`).
fn path() -> impl TypedValueParser<Value = std::path::PathBuf> {
    PathBufValueParser::new().try_map(|path| node::parse_path(&path, std::path::Path::new("")))
}

/// The process that started this one: the node ends when it does.
fn parent_arg() -> Arg {
    Arg::new("parent").long("parent").hide(true).value_name("PID").value_parser(value_parser!(i32))
}

/// A flag with a value: `--name VALUE`.
fn option(name: &'static str, value: &'static str, help: impl Into<StyledStr>) -> Arg {
    Arg::new(name).long(name).value_name(value).help(help.into())
}

/// A positional argument that must be given.
fn required(name: &'static str, value: &'static str, help: &'static str) -> Arg {
    Arg::new(name).required(true).value_name(value).help(help)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_command_line_contradicts_itself_nowhere() {
        command(&operations::registry().unwrap(), Detail::All).debug_assert();
    }

    #[test]
    fn a_line_gets_the_same_help_as_from_the_whole_tree() {
        let registry = operations::registry().unwrap();
        let mut whole = command(&registry, Detail::All);
        let mut lines = vec!["muster --help".to_owned(), "muster help vm create".to_owned()];
        for group in whole.get_subcommands() {
            for name in group.get_all_aliases().chain([group.get_name()]) {
                lines.push(format!("muster {name} --help"));
                let verbs = group.get_subcommands().flat_map(|verb| verb.get_all_aliases().chain([verb.get_name()]));
                lines.extend(verbs.map(|verb| format!("muster {name} {verb} --help")));
            }
        }
        for line in lines {
            let words: Vec<std::ffi::OsString> = line.split(' ').map(Into::into).collect();
            let words = shortcuts::expand(&words);
            let help = command(&registry, Detail::ForLine(&words)).try_get_matches_from(&words).unwrap_err();
            assert_eq!(help.to_string(), whole.try_get_matches_from_mut(&words).unwrap_err().to_string(), "{line}");
        }
    }

    fn parse(line: &str) -> Result<ArgMatches, String> {
        let words: Vec<_> = shlex::split(line).unwrap().into_iter().map(Into::into).collect();
        super::parse(&operations::registry().unwrap(), &words).map_err(|error| error.to_string())
    }

    #[test]
    fn every_example_in_the_docs_parses_to_a_valid_input() {
        let registry = operations::registry().unwrap();
        for spec in registry.specs() {
            assert!(!spec.examples.is_empty(), "{} has no example", spec.name);
            assert!(!spec.docs.is_empty(), "{} has no docs", spec.name);
            for example in spec.examples {
                let matches = parse(example.command).unwrap_or_else(|error| panic!("{}: {error}", example.command));
                match frontends::cli::wanted(&registry, &matches) {
                    Ok(wanted) => assert_eq!(wanted.unwrap().spec.name, spec.name, "{}", example.command),
                    // The reader's files do not exist here.
                    Err(error) => assert!(error.message.contains("cannot read"), "{}: {error}", example.command),
                }
            }
        }
    }

    #[test]
    fn unknown_verbs_and_flags_suggest_the_nearest() {
        for (line, expect) in [
            ("muster vn list", "'vm'"),
            ("muster statsu", "'status'"),
            ("muster vm crate web", "'create'"),
            ("muster vm create web --cpu 2", "'--cpus'"),
            ("muster vm create web --memroy 2", "'--memory'"),
            ("muster up --data-dri x", "'--data-dir'"),
            ("muster dev --node 3", "'--nodes'"),
            ("muster vm list --outptu json", "'--output'"),
        ] {
            let error = parse(line).unwrap_err();
            assert!(error.contains("similar") && error.contains(expect), "{line}: {error}");
        }
    }

    #[test]
    fn a_deadline_is_for_calls_alone() {
        for (line, verb) in [
            ("muster up --deadline 5s", "up"),
            ("muster --deadline 5s up", "up"),
            ("muster join muster1_x --deadline 5s", "join"),
            ("muster node --config x.toml --deadline 5s", "node --config"),
            ("muster dev --deadline 5s", "dev"),
            ("muster demo --deadline 5s", "demo"),
            ("muster recover --data-dir x --deadline 5s", "recover"),
            ("muster log inspect x --deadline 5s", "log"),
            ("muster version --deadline 5s", "version"),
        ] {
            let error = parse(line).expect_err(line);
            assert!(error.contains(&format!("--deadline is for what a node is asked: `muster {verb}`")), "{error}");
            assert!(parse(&line.replace("--deadline 5s", "")).is_ok(), "{line}");
        }
        for line in ["muster --deadline 5s status", "muster node list --deadline 5s"] {
            assert!(parse(line).is_ok(), "{line}");
        }
    }

    #[test]
    fn node_is_a_start_and_a_noun() {
        let config = parse("muster node --config x.toml").unwrap();
        assert!(config.subcommand_matches("node").unwrap().subcommand().is_none());
        assert!(parse("muster node list -o json").is_ok());
        assert!(parse("muster node").is_err());
        assert!(parse("muster node --config x.toml list").is_err());
    }
}
