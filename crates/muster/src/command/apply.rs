//! The arguments of `apply` and `diff`.

use clap::{Arg, ArgAction, Command};

use super::{examples, option, switch};

fn file_flags() -> [Arg; 4] {
    [
        option(
            "file",
            "FILE",
            "A manifest in YAML or JSON, or Compose files, which are merged; - is standard input \
             [default: compose.yaml or docker-compose.yml here, with its override file]",
        )
        .short('f')
        .action(ArgAction::Append),
        switch("prune", "Delete the apps of a Compose project whose services have left the file; their volumes stay"),
        switch("build", "Also build the services that name an `image`"),
        option("host-paths", "MODE", "Treat folders outside the Compose project like those inside: copy them")
            .value_parser(["volumes"]),
    ]
}

/// Keeps the texts of the command that is generated for `manifest.plan`.
pub(super) fn diff(generated: Command) -> Command {
    Command::new("diff")
        .about(generated.get_about().cloned().unwrap_or_default())
        .long_about(generated.get_long_about().cloned().unwrap_or_default())
        .after_help(generated.get_after_help().cloned().unwrap_or_default())
        .args(file_flags())
        .args(generated.get_arguments().filter(|arg| arg.get_id() == "steps").cloned())
}

pub(super) fn apply() -> Command {
    Command::new("apply")
        .about("Make topics, volumes, VMs, apps, jobs, users and ACLs match a file")
        .long_about(
            "Checks the whole file, shows the difference, and asks before it changes anything. Objects that the file does not \
             name are left alone; `state: absent` deletes one. Settings that an entry leaves out go back to their defaults. \
             `muster export` writes such a file.",
        )
.args(file_flags())
        .arg(switch("yes", "Do not ask for confirmation").short('y'))
        .arg(switch("wait", "Follow the roll-outs of its apps; fail if one does"))
        .arg(switch("dry-run", "Only show the difference, as `muster diff` does"))
        .arg(switch("allow-data-loss", "Allow changes that delete records, volumes or kept root disks"))
.args(super::build::builder_flags())
        .after_help(examples(&[
            ("muster apply -f shop.yaml", "show the difference, and ask"),
            ("muster apply -f shop.yaml --yes", "in a script"),
            ("muster apply --wait", "build and run the Compose project in this folder"),
        ]))
}
