//! The arguments of `run`, `vm exec`, `vm cp`, `vm console` and `image fetch-kernel`.

use clap::{Arg, ArgAction, Command};
use frontends::cli::Detail;
use ports::Ports;
use rpc::Registry;

use super::{examples, option, required};

/// Fields of `vm.create` that `run` sets itself.
const SET_BY_RUN: [&str; 6] = ["name", "image", "attached", "owner", "restart", "failover"];

pub(super) fn add(all: Command, registry: &Registry<Ports>, detail: Detail<'_>) -> Command {
    let arguments = |verb, operation| {
        let operation = registry.get(operation).filter(|_| detail.includes(verb));
        operation.map(|operation| frontends::cli::arguments(operation.spec())).unwrap_or_default()
    };
    let exec = |command: Command| {
        let is_for_http = |arg: &Arg| ["stdin", "encoding", "timeout_s"].contains(&arg.get_id().as_str());
        Command::new("exec")
            .about(command.get_about().cloned().unwrap_or_default())
            .long_about(command.get_long_about().cloned().unwrap_or_default())
            .after_help(command.get_after_help().cloned().unwrap_or_default())
            .args(arguments("exec", "vm.exec").into_iter().filter(|arg| !is_for_http(arg)))
            .args(stream_flags())
    };
    let all = all.mut_subcommand("image", |image| image.subcommand(super::asks_no_node(fetch_kernel())));
    all.subcommand(run(arguments("run", "vm.create"))).mut_subcommand("vm", |vm| {
        vm.mut_subcommand("exec", exec).subcommand(cp()).subcommand(console(arguments("console", "vm.logs")))
    })
}

fn stream_flags() -> [Arg; 5] {
    let flag = |name: &'static str, letter| Arg::new(name).long(name).short(letter).action(ArgAction::SetTrue);
    [
        flag("tty", 't').help("Give it a terminal [default: if input and output are terminals]"),
        flag("no-tty", 'T').conflicts_with("tty").help("Give it no terminal"),
        flag("no-stdin", 'n').help("Give it no input"),
        // For those who are used to `docker run -it`.
        flag("interactive", 'i').hide(true),
        option("timeout", "TIME", "End the command after this time, such as 30s, with exit code 124")
            .value_parser(|text: &str| node::parse_duration("it", text)),
    ]
}

fn run(of_create: Vec<Arg>) -> Command {
    Command::new("run")
        .about("Run a command in a fresh virtual machine, and remove it afterwards")
        .long_about(
            "Streams input and output, and ends with the command's exit code, or with 125 if muster fails. Ctrl-C is \
             passed on; a second one kills the command. If no node was named and none runs here, a temporary one is used.",
        )
        .arg(required("image", "IMAGE", "An image of the cluster or of a registry, an archive or a directory").index(1).required(false))
        .arg(option("name", "NAME", "The VM's name [default: a random one]"))
        .args(stream_flags())
        .groups((!of_create.is_empty()).then(|| clap::ArgGroup::new("origin").args(["image", "template"]).required(true)))
.args(of_create.into_iter().filter(|arg| !SET_BY_RUN.contains(&arg.get_id().as_str())))
        .after_help(examples(&[
            ("muster run minimal", "a shell in the built-in image"),
            ("muster run ./rootfs --egress none --timeout 30s -- ./job", "untrusted code"), ("muster run --template python -- python3 job.py", "in a clone, without booting"),
        ]))
}

fn fetch_kernel() -> Command {
    Command::new("fetch-kernel")
        .about("Download the guest kernel, for hosts that are offline or lack apt")
        .long_about(
            "Writes vmlinuz and its modules to a directory, and needs no node. It uses this machine's apt if that has a \
             kernel. Otherwise it downloads from a Debian mirror, with curl, xz and tar.",
        )
        .arg(required("dir", "DIR", "A new or empty directory").value_parser(clap::value_parser!(std::path::PathBuf)))
        .arg(option("mirror", "URL", "A Debian mirror to use in place of apt [default without apt: https://deb.debian.org/debian]"))
        .after_help(examples(&[("muster image fetch-kernel kernel", "then start nodes with --kernel kernel/vmlinuz")]))
}

fn cp() -> Command {
    Command::new("cp")
        .about("Copy a file or folder into or out of a virtual machine")
        .long_about("If the target is a folder, the copy is made inside it. SOURCE/. copies what a folder contains.")
        .arg(required("source", "SOURCE", "A local path, or VM:PATH"))
        .arg(required("target", "TARGET", "VM:PATH, or a local path"))
        .arg(
            Arg::new("user")
                .long("user")
                .short('u')
                .value_name("USER[:GROUP]")
                .help("Act as this user in the VM, who then owns the copies [default: root]"),
        )
        .after_help(examples(&[
            ("muster vm cp site web:/srv", "into web"),
            ("muster vm cp web:/etc/hosts .", "out of it"),
        ]))
}

/// It also takes the flags of `vm logs`, for scripts that use it as an alias.
fn console(of_logs: Vec<Arg>) -> Command {
    Command::new("console")
        .about("Attach to the serial console of a virtual machine")
        .long_about("Shows the latest output and passes on what you type. Enter starts a shell, Ctrl-] detaches.")
        .args(of_logs.into_iter().map(|arg| if arg.is_positional() { arg } else { arg.hide(true) }))
        .after_help(examples(&[("muster vm console web", "also works without network or guest agent")]))
}
