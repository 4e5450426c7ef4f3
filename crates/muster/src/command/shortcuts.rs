//! Everyday verbs without their noun: `muster ls` stands for `muster vm ls`.

use std::ffi::OsString;

use clap::{Arg, Command, value_parser};
use frontends::cli::{examples, switch};

const OF_VMS: [&str; 3] = ["exec", "ls", "rm"];

pub(super) fn add(all: Command) -> Command {
    let copy = |verb: &'static str| {
        let original = all.find_subcommand("vm")?.find_subcommand(verb)?;
        let about = format!("{} (`vm {}`)", original.get_about()?, original.get_name());
        let command = Command::new(verb).about(about).args(original.get_arguments());
        Some(command.after_help(original.get_after_help().cloned().unwrap_or_default()))
    };
    let copies: Vec<_> = OF_VMS.into_iter().filter_map(copy).collect();
    all.subcommands(copies).subcommand(logs())
}

fn logs() -> Command {
    Command::new("logs")
        .about("Show the output of a VM, an app or a job")
        .long_about("`vm logs`, `app logs` and `job logs` have further flags.")
        .arg(super::required("name", "NAME", "The VM, app or job"))
        .arg(switch("follow", "Continue with new lines").short('f'))
        .arg(
            Arg::new("tail")
                .long("tail")
                .short('n')
                .value_name("N")
                .value_parser(value_parser!(u32))
                .help("Begin with this many of the last lines; not for jobs"),
        )
        .after_help(examples(&[("muster logs -f web", "all that web has printed, then new lines as they come")]))
}

/// Puts the noun before a verb that lacks it.
pub(crate) fn expand(words: &[OsString]) -> Vec<OsString> {
    let mut words = words.to_vec();
    let mut at = 1;
    while let Some(word) = words.get(at).and_then(|word| word.to_str()) {
        match word {
            "--api" | "--deadline" | "--output" | "-o" => at += 2,
            _ if word.starts_with('-') || word == "help" => at += 1,
            _ if OF_VMS.contains(&word) => words.insert(at, "vm".into()),
            _ => break,
        }
    }
    words
}
