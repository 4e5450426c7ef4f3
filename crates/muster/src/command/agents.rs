//! The arguments of `mcp`.

use clap::{ArgAction, Command};

use super::{examples, option, switch};

pub(super) fn mcp() -> Command {
    Command::new("mcp")
        .about("Offer muster's operations to an AI agent, by the Model Context Protocol")
        .long_about(
            "The agent's program starts this command, and talks to it over standard input and output. Operations that change \
             something are only offered with --allow. Calls use your login, so the agent can do no more than you can.",
        )
        .arg(
            option("allow", "TOOLS", "Also offer these: a tool such as vm_stop, a subject such as vm, or all. May be repeated")
                .action(ArgAction::Append)
                .value_delimiter(','),
        )
        .arg(
            option("only", "TOOLS", "Offer nothing but these: a subject such as topic, or a tool. May be repeated")
                .action(ArgAction::Append)
                .value_delimiter(','),
        )
        .arg(switch("list", "Only print the tools that would be listed"))
        .after_help(examples(&[
            ("muster mcp", "read-only"),
            ("muster mcp --allow kv,vm_start,vm_stop", "also change keys, start and stop VMs"),
            ("muster mcp --only topic,group", "read topics and groups, and nothing else"),
            ("muster mcp --allow all --list", "show the tools and subjects"),
        ]))
}
