//! The arguments of those `beam` verbs that need no muster node.

use std::ffi::OsString;

use beam_lab::limits::CLUSTER_SIZE_MAX;
use clap::{Arg, ArgAction, Command, value_parser};

use super::{asks_no_node, examples, group, option, path, required, switch};

pub(super) fn add(all: Command) -> Command {
    let verbs = [test(), cluster(), partition(), delay(), heal(), doctor()];
    all.mut_subcommand("beam", |beam| beam.subcommands(verbs.map(asks_no_node)))
}

fn verb(name: &'static str, about: &'static str) -> Command {
    let directory = option("dir", "DIR", "Where logs are kept, and a cluster is found [default: ./muster-beam]");
    Command::new(name).about(about).arg(directory.value_parser(path()))
}

fn timeout(default: &'static str, help: &'static str) -> Arg {
    option("timeout", "TIME", help).default_value(default).value_parser(|text: &str| node::parse_duration("it", text))
}

fn program() -> Arg {
    let arg = Arg::new("command").value_name("COMMAND").required(true).num_args(1..).trailing_var_arg(true);
    arg.value_parser(value_parser!(OsString)).help("The program and its arguments")
}

fn groups() -> Arg {
    Arg::new("groups").value_name("GROUP").num_args(1..).help("Node names, separated by commas; @host may be left out")
}

fn network_flags() -> [Arg; 3] {
    [
        option("lab", "DIR", "Be the lab of the parent process").hide(true).value_parser(path()),
        option("epmd-port", "PORT", "Answer as EPMD on this port [default: a free one]")
            .value_parser(value_parser!(u16)),
        switch(
            "prevent-overlapping-partitions",
            "Let `global` disconnect further nodes after a partition, as it does in production",
        ),
    ]
}

fn test() -> Command {
    verb("test", "Run tests whose Erlang nodes can be partitioned")
        .long_about(
            "Needs no running muster, root or EPMD. Every node that the command starts connects through a proxy, which \
             `muster beam partition`, `delay` and `heal` control, as does the HTTP API at $MUSTER_BEAM_URL. Afterwards, all \
             processes are ended and only logs remain. The exit code is the command's, or 125 if muster fails.",
        )
        .args(network_flags())
        .arg(program())
        .after_help(examples(&[("muster beam test -- mix test", "ExUnit"), ("muster beam test -- rebar3 ct --sname ct", "Common Test")]))
}

fn cluster() -> Command {
    let node = required("node", "NODE", "Its name, such as a");
    let shell = "muster beam cluster exec -- iex --name me@127.0.0.1 --remsh c@127.0.0.1";
    group("cluster", "Start and stop Erlang nodes on this machine").subcommands([
        start(),
        verb("status", "Show the nodes with their connections, and the partition and delays in force"),
        verb("exec", "Run a program that can connect to the nodes")
            .arg(program())
            .after_help(examples(&[(shell, "a shell on c")])),
        verb("kill", "Kill a node with SIGKILL").arg(node.clone()),
        verb("restart", "Kill a node if it runs, start it again and connect it").arg(node),
        verb("stop", "End all nodes; their logs are kept"),
    ])
}

fn start() -> Command {
    let count = |least: i64| value_parser!(u8).range(least..=CLUSTER_SIZE_MAX.into());
    verb("start", "Start connected nodes in the background")
        .long_about("They are called a@127.0.0.1, b@127.0.0.1 and so on. Returns once all of them see each other.")
        .args([
            option("size", "N", "How many nodes").default_value("3").value_parser(count(1)),
            option("elixir", "N", "Run Elixir on all nodes, or on the last N").num_args(0..=1).value_parser(count(0)),
            option("pa", "DIR", "Add directories to the code path")
                .num_args(1..)
                .action(ArgAction::Append)
                .value_parser(path()),
            option("app", "NAME", "Start this application on each node. May be repeated").action(ArgAction::Append),
            option("erl", "FLAGS", "More flags for erl").action(ArgAction::Append).allow_hyphen_values(true),
            timeout("2m", "How long the nodes may take to see each other"),
            switch("foreground", "Keep running; the nodes end with this process"),
            switch("launched", "Report to a launcher").hide(true),
        ])
        .args(network_flags())
        .after_help(examples(&[
            ("muster beam cluster start --size 3", "three Erlang nodes"),
            ("muster beam cluster start --elixir --pa _build/dev/lib/*/ebin --app shop", "your application on each"),
        ]))
}

fn partition() -> Command {
    verb("partition", "Cut the network between groups of test nodes")
        .long_about("For nodes of `muster beam test` or `muster beam cluster`. Nodes in no group still reach all others. It replaces an earlier partition.")
        .arg(groups().required(true))
        .arg(switch("silent", "Keep connections open, so that nodes notice it only after net_ticktime"))
        .after_help(examples(&[("muster beam partition a,b c", "c loses a and b")]))
}

fn delay() -> Command {
    let parse = |text: &str| {
        rpc::parse_time(text).or((text == "0").then_some(0)).ok_or("it must be a duration with its unit, such as 200ms")
    };
    verb("delay", "Add latency between test nodes")
        .arg(required("time", "TIME", "In each direction; 0 removes it").value_parser(parse))
        .arg(groups())
        .after_help(examples(&[
            ("muster beam delay 50ms", "on all links"),
            ("muster beam delay 2s a,b c", "only to and from c"),
        ]))
}

fn heal() -> Command {
    verb("heal", "Remove the partition and all delays between test nodes")
        .long_about("Nodes of `muster beam cluster` are connected again. In a test, that is left to your code.")
}

fn doctor() -> Command {
    let file = |name, help| option(name, "FILE", help).value_parser(path());
    Command::new("doctor")
        .about("Explain why an Erlang node does not start or connect")
        .long_about("Checks EPMD, the name and the cookie file, and tries a handshake with each --node. Exits with 1 if it finds a problem.")
        .args([
            option("name", "NAME", "The long name of a node that you want to start here"),
            option("sname", "NAME", "The same for a short name").conflicts_with("name"),
            option("node", "NAME@HOST[:PORT]", "A node to connect to. May be repeated").action(ArgAction::Append).value_parser(str::parse::<beam::Seed>),
            file("cookie-file", "The file with its cookie [default: ~/.erlang.cookie]"),
            option("epmd-port", "PORT", "The port of EPMD [default: $ERL_EPMD_PORT, or 4369]").value_parser(value_parser!(u16).range(1..)),
            file("tls-ca", "Connect with TLS, and trust this certificate authority (PEM)"),
            file("tls-cert", "A client certificate (PEM)").requires_all(["tls-ca", "tls-key"]),
            file("tls-key", "Its private key (PEM)").requires("tls-cert"),
            option("tls-server-name", "NAME", "The name in the node's certificate [default: its host]").requires("tls-ca"),
            timeout("10s", "How long each check may take"),
        ])
        .after_help(examples(&[
            ("muster beam doctor --sname app", "why does Node.start fail?"),
            ("muster beam doctor --node app@10.0.0.5 --cookie-file COOKIE", "why does Node.connect fail?"),
        ]))
}
