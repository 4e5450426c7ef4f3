//! What the command line adds to `top` and `doctor`, and `debug bundle`.

use clap::{Arg, ArgAction, Command};
use node::SETTINGS;

use super::{examples, flag, group, option, path, switch};

const HOST: &str = "This host";
/// The other flags of `muster join` are accepted too, so that its command line can be checked as it is.
const SHOWN: [&str; 4] = ["data_dir", "peer_listen", "kafka_listen", "api_listen"];

pub(super) fn add(all: Command) -> Command {
    all.mut_subcommand("top", top).mut_subcommand("doctor", doctor).subcommand(debug())
}

fn top(command: Command) -> Command {
    command.arg(switch("once", "Print once and exit, as when the output is not a terminal"))
}

/// Which node on this host is meant.
fn host_args() -> impl Iterator<Item = Arg> {
    let config = option("config", "FILE", "The node's configuration file [default: that of the packaged service]")
        .value_parser(path());
    let flags = SETTINGS.iter().filter_map(|setting| Some(flag(setting)?.hide(!SHOWN.contains(&setting.key))));
    [config].into_iter().chain(flags.map(|flag| flag.conflicts_with("config"))).map(|arg| arg.help_heading(HOST))
}

fn doctor(command: Command) -> Command {
    command
        .long_about(
            "In a cluster, every node checks its clock, disk, limits, QEMU and KVM, and its connections to other nodes. \
             The exit status is 1 if there is an error.\n\nIf no node runs here, or with a token or one of the options for \
             this host, it checks whether a node could start here. It takes the flags of `muster join` for that. With a \
             token it also calls the members, compares clocks and checks the token, without using it up.",
        )
        .arg(Arg::new("token").value_name("TOKEN").help("A join token; - reads it from standard input"))
        .arg(switch("all", "Also show the checks that passed").short('a'))
        .arg(switch("strict", "Exit with 1 for warnings too"))
        .arg(switch("local", "Check only this host, without asking a node").help_heading(HOST))
        .args(host_args())
        .after_help(examples(&[
            ("muster doctor", "check the cluster"),
            ("sudo muster doctor muster1_...", "check this host before it joins"),
            ("muster doctor --config node.toml", "find out why a node does not start"),
        ]))
}

fn debug() -> Command {
    let bundle = Command::new("bundle")
        .about("Collect what a maintainer needs into one file, without secrets")
        .long_about(
            "Writes a .tar.gz with the state of the cluster, the doctor's findings, recent events, and each node's settings, \
             metrics and recent log. It has names and addresses, but no records, values of keys, consoles, settings of VMs, \
             passwords, tokens or private keys. If no node answers, it has what this host can tell.",
        )
        .arg(Arg::new("file").value_name("FILE").value_parser(path()).help("A new file [default: muster-bundle-TIME.tar.gz]"))
        .arg(
            option("log", "FILE", "Add the end of this log file. May be repeated; the service's journal is always added")
                .action(ArgAction::Append)
                .value_parser(path()),
        )
        .arg(switch("local", "Collect only from this host, without asking a node").help_heading(HOST))
        .args(host_args())
        .after_help(examples(&[
            ("sudo muster debug bundle", "to attach to a bug report"),
            ("muster debug bundle --config node.toml --log node.log", "with a node that does not start"),
        ]));
    group("debug", "Collect information for a bug report").subcommand(bundle)
}
