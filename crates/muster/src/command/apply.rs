//! The arguments of `apply`.

use clap::Command;

use super::{examples, option, switch};

pub(super) fn apply() -> Command {
    let file = option("file", "FILE", "A manifest in YAML or JSON, or a Compose file; - reads it from standard input");
    Command::new("apply")
        .about("Make topics, volumes, VMs, apps, jobs, users and ACLs match a file")
        .long_about(
            "Checks the whole file, shows the difference, and asks before it changes anything. Objects that the file does not \
             name are left alone; `state: absent` deletes one. Settings that an entry leaves out go back to their defaults. \
             `muster export` writes such a file.",
        )
        .arg(file.short('f').required(true))
        .arg(switch("yes", "Do not ask for confirmation").short('y'))
        .arg(switch("wait", "Follow the roll-outs of its apps; fail if one does"))
        .arg(switch("dry-run", "Only show the difference, as `muster diff` does"))
        .arg(switch("allow-data-loss", "Allow changes that delete records, volumes or kept root disks"))
        .after_help(examples(&[
            ("muster apply -f shop.yaml", "show the difference, and ask"),
            ("muster apply -f shop.yaml --yes", "in a script"),
            ("muster apply -f compose.yaml --wait", "run the services of a Compose file as apps"),
        ]))
}
