//! docs/reference/command-line.md

use std::fmt::Write;

use clap::{Arg, Command};

use super::check;
use crate::command::{details, tree};

fn built() -> Command {
    let mut command = tree(&operations::registry().unwrap());
    command.build();
    command
}

#[test]
fn global_options() {
    let command = built();
    check("command-line", "global options", &table(command.get_arguments().filter(|arg| arg.is_global_set())));
}

#[test]
fn commands() {
    let mut text = String::new();
    for command in built().get_subcommands_mut() {
        describe(command, &mut text);
    }
    check("command-line", "commands", &text);
}

/// A command, and those below it.
fn describe(command: &mut Command, text: &mut String) {
    if command.get_name() == "help" {
        return;
    }
    let is_group = command.has_subcommands() && command.is_subcommand_required_set();
    let level = if command.get_bin_name().is_some_and(|name| name.split(' ').count() > 2) { "###" } else { "##" };
    let name = command.get_bin_name().unwrap_or_default().to_owned();
    let about = command.get_about().map(ToString::to_string).unwrap_or_default();
    let _ = writeln!(text, "{level} {name}\n\n{about}.\n");
    if !is_group {
        if let Some(long) = command.get_long_about().map(ToString::to_string) {
            let _ = writeln!(text, "{}\n", details(command, &long));
        }
        let usage = command.render_usage().to_string();
        let aliases: Vec<&str> = command.get_visible_aliases().collect();
        let _ = writeln!(text, "```\n{}\n```\n", usage.trim_start_matches("Usage:").trim());
        if !aliases.is_empty() {
            let _ = writeln!(text, "Also called `{}`.\n", aliases.join("`, `"));
        }
        let like_up = ["muster join", "muster service configure"].contains(&name.as_str());
        let repeated = |arg: &Arg| like_up && node::SETTINGS.iter().any(|it| it.flag == Some(arg.get_id().as_str()));
        let own = |arg: &&Arg| !arg.is_global_set() && !arg.is_hide_set() && arg.get_id() != "help" && !repeated(arg);
        if command.get_arguments().any(|arg| own(&arg)) {
            let _ = writeln!(text, "{}", table(command.get_arguments().filter(own)));
        }
        if command.get_arguments().any(repeated) {
            let _ = writeln!(text, "It also takes the flags of [muster up](#muster-up).\n");
        }
        if let Some(examples) = command.get_after_help().map(ToString::to_string) {
            let lines: Vec<String> = examples.lines().skip(1).map(commented).collect();
            let _ = writeln!(text, "```\n{}\n```\n", lines.join("\n"));
        }
    }
    for command in command.get_subcommands_mut() {
        describe(command, text);
    }
}

/// An example whose explanation the shell takes for a comment.
fn commented(line: &str) -> String {
    let line = line.trim();
    let Some((command, says)) = line.split_once("  ") else { return line.to_owned() };
    let says = says.trim_start();
    let gap = " ".repeat(line.len() - command.len() - says.len());
    format!("{command}{gap}# {says}")
}

fn table<'a>(args: impl Iterator<Item = &'a Arg>) -> String {
    let mut text = "| Argument | Meaning | Default |\n|---|---|---|\n".to_owned();
    for arg in args {
        let help = arg.get_help().map(ToString::to_string).unwrap_or_default();
        let (help, default) = help.split_once(" [default: ").unwrap_or((&help, ""));
        let given = arg.get_default_values().iter().filter_map(|value| value.to_str()).next();
        let default = given.filter(|_| arg.get_action().takes_values()).unwrap_or(default.trim_end_matches(']'));
        let short = arg.get_short().map(|letter| format!("`-{letter}`, ")).unwrap_or_default();
        let values: Vec<String> =
            arg.get_possible_values().iter().map(|value| format!("`{}`", value.get_name())).collect();
        let values = if values.is_empty() || !arg.get_action().takes_values() {
            String::new()
        } else {
            format!(": {}", values.join(", "))
        };
        let _ =
            writeln!(text, "| {short}`{arg}` | {}{values} | {default} |", help.replace('\n', " ").replace('|', "\\|"));
    }
    text
}
