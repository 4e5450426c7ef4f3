//! The arguments of `mcp`.

use clap::{Arg, ArgAction, Command};

use super::examples;

pub(super) fn mcp() -> Command {
    Command::new("mcp")
        .about("Offer muster's operations to an AI agent, by the Model Context Protocol")
        .long_about(
            "The agent's program starts this command, and talks to it over standard input and output. Operations that change \
             something are only offered with --allow. Calls use your login, so the agent can do no more than you can.",
        )
        .arg(
            Arg::new("allow").long("allow").value_name("TOOLS").action(ArgAction::Append).value_delimiter(',')
                .help("Also offer these: a tool such as vm_stop, a subject such as vm, or all. May be repeated"),
        )
        .arg(
            Arg::new("only").long("only").value_name("TOOLS").action(ArgAction::Append).value_delimiter(',')
                .help("Offer nothing but these: a subject such as topic, or a tool. May be repeated"),
        )
        .arg(Arg::new("list").long("list").action(ArgAction::SetTrue).help("Only print the tools that would be listed"))
        .after_help(examples(&[
            ("muster mcp", "read-only"),
            ("muster mcp --allow kv,vm_start,vm_stop", "also change keys, start and stop VMs"),
            ("muster mcp --only topic,group", "read topics and groups, and nothing else"),
            ("muster mcp --allow all --list", "show the tools and subjects"),
        ]))
}
