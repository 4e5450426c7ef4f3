//! The commands that come with a package: its service, completion and man pages.

use std::path::{Path, PathBuf};

use clap::builder::{OsStringValueParser, TypedValueParser};
use clap::{Command, value_parser};
use node::SETTINGS;

use super::{asks_no_node, examples, flag, group, path, required, switch};

pub(super) fn commands() -> [Command; 4] {
    let completion = Command::new("completion")
        .about("Print the completion script for a shell")
        .long_about("It completes commands, flags and the names of objects in your cluster. The packages install the scripts for \
             bash, zsh and fish.")
        .arg(required("shell", "SHELL", "Which shell").value_parser(value_parser!(clap_complete::Shell)))
        .after_help(examples(&[("muster completion fish > ~/.config/fish/completions/muster.fish", "for one user")]));
    let man = Command::new("man")
        .about("Write a man page for each command")
        .long_about("The packages install them: try `man muster-vm-create`.")
        .arg(required("dir", "DIR", "Where to write them").value_parser(path()))
        .after_help(examples(&[("muster man ~/.local/share/man/man1", "for one user")]));
    [init(), service(), completion, man].map(asks_no_node)
}

fn settings() -> impl Iterator<Item = clap::Arg> {
    // An empty path removes its setting.
    let path_or_none = OsStringValueParser::new().try_map(|text| match text.is_empty() {
        true => Ok(PathBuf::new()),
        false => node::parse_path(text.as_ref(), Path::new("")),
    });
    SETTINGS.iter().filter(|setting| setting.key != "data_dir").filter_map(move |setting| {
        flag(setting).map(|arg| if setting.is_path() { arg.value_parser(path_or_none.clone()) } else { arg })
    })
}

fn init() -> Command {
    Command::new("init")
        .about("Make this host's service the first node of a cluster with logins")
        .long_about(
            "Requires logins, opens the ports for other nodes, Kafka clients and the API, and prints the administrator's \
             password and the commands for further hosts and for your own machine. It finds this host's address, and saves the \
             flags in /etc/muster/node.toml. A node that has been used keeps its data. It needs the package; without one, use \
             `muster up`.",
        )
        .arg(switch("set-aside", "Form a new cluster although this host has had a node; its data is kept in a subdirectory"))
        .args(settings())
        .after_help(examples(&[
            ("muster init", "on the first host"),
            ("muster init --peer-advertise 203.0.113.5:7401", "if other hosts reach it only at this public address"),
        ]))
}

fn service() -> Command {
    let now = || switch("now", "Do not wait for the node's turn, even if that costs a majority");
    let configure = Command::new("configure")
        .about("Change settings of the service, and restart it")
        .long_about(
            "Writes the flags to /etc/muster/node.toml and restarts the node in its turn. A flag that may be repeated replaces \
             the whole list, and an empty value removes a setting. If the node does not start with the new settings, it gets the old ones back.",
        )
        .arg(now())
        .args(settings())
        .after_help(examples(&[("muster service configure --peer-listen 10.0.0.1:7401", "so that other hosts can join")]));
    let restart = Command::new("restart")
        .about("Restart the service when the cluster can spare it")
        .long_about(
            "Waits until no other node is restarting and every Raft group keeps its majority without this one, so it is safe \
             to run on all hosts at once. VMs keep running. The packages run it after an upgrade.",
        )
        .arg(now())
        .arg(switch("if-outdated", "Only if the node is running, and its binary has been replaced"))
        .after_help(examples(&[("muster service restart", "after editing /etc/muster/node.toml")]));
    let stop = Command::new("stop")
        .about("Stop the service and its VMs")
        .long_about("`systemctl stop muster` leaves the VMs running. `systemctl start muster` starts everything again.")
        .after_help(examples(&[("muster service stop", "before moving the data directory")]));
    let status = Command::new("status")
        .about("Check that the service's node is ready")
        .long_about(
            "Fails with the reason if it is not. It also tells whether an upgrade is waiting for the node's turn.",
        )
        .after_help(examples(&[("muster service status", "after an upgrade")]));
    let adopt = Command::new("adopt")
        .about("Start the node in the data directory, although it has run on another machine")
        .long_about(
            "A node that has been used does not start on a copy of its machine, nor from an older copy of its data, nor in place of another cluster's node. Use this \
             after you have moved the whole system, or replaced all its network cards. The original must never run again.",
        )
        .after_help(examples(&[("muster service adopt", "after moving the host to other hardware")]));
    group("service", "Configure, restart and stop the node that a package installed")
        .subcommands([configure, restart, status, stop, adopt])
}
