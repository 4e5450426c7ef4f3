//! How `--help` reads: a line that says what the command does, a paragraph, its own flags first, examples last.

use std::fmt::Write;

use clap::Command;

/// Columns of the paragraphs.
const WIDTH: usize = 100;

/// The commands of `muster --help`, by what somebody wants to do. What is missing here comes last.
const SECTIONS: &[(&str, &[&str])] = &[
    ("Start nodes", &["up", "init", "join", "service", "dev", "demo"]),
    (
        "Use the cluster",
        &[
            "status", "events", "run", "ls", "logs", "exec", "rm", "app", "project", "job", "vm", "image", "template",
            "volume", "secret", "topic", "sql", "group", "schema", "kv", "lock", "lease", "beam",
        ],
    ),
    ("Keep settings in files", &["apply", "diff", "export"]),
    ("Control access", &["login", "logout", "whoami", "access", "user", "api-token", "acl", "sso", "tls", "audit"]),
    (
        "Operate the cluster",
        &[
            "node", "token", "cluster", "webhook", "backup", "link", "tier", "recover", "log", "replica", "task",
            "version",
        ],
    ),
    ("Find faults", &["doctor", "top", "ps", "tree", "debug"]),
    ("For programs", &["mcp", "command", "console"]),
];

/// What the commands of a group are for.
const GROUPS: &[(&str, &str)] = &[
    ("app", "Deploy, scale and update services with several replicas"),
    ("project", "List and delete what Compose files have created"),
    ("job", "Run programs to their end: on request, on a schedule, or for each record"),
    ("template", "Save running VMs, so that clones start without booting"),
    ("vm", "Create, watch and delete virtual machines"),
    ("image", "Build, pull, import and delete the images that VMs boot"),
    ("volume", "Create, snapshot and delete disks that outlive virtual machines"),
    ("secret", "Store passwords and keys for VMs and webhooks"),
    ("webhook", "Send the cluster's events to other services"),
    ("backup", "Back up the cluster, and restore it or parts of it"),
    ("link", "Copy a Kafka or another muster with the same offsets, and take over from it"),
    ("tier", "Keep the older records of topics in S3 or a directory"),
    ("command", "Control a command in a VM step by step, as `vm exec` does"),
    ("console", "Read and write a serial console, as `vm console` does"),
    ("topic", "Create, configure, write, read and delete topics"),
    ("group", "Show consumer groups, and change where they continue"),
    ("beam", "Test, watch and operate Erlang and Elixir clusters"),
    ("kv", "Read, write and watch keys"),
    ("schema", "Show the subjects and schemas of the schema registry"),
    ("lock", "Take and release locks"),
    ("lease", "Make and renew leases, which hold keys and locks for a limited time"),
    ("access", "Switch logins on and off"),
    ("user", "Create and invite users, and give them roles"),
    ("acl", "Allow and deny operations to Kafka clients"),
    ("api-token", "Create and revoke tokens for CI, Prometheus and scripts"),
    ("token", "Make join tokens for new nodes"),
    ("sso", "Set up single sign-on, and give groups their roles"),
    ("cluster", "Change the cluster's settings, see its balance, and control its version"),
    ("replica", "Show the replicas of Raft groups"),
    ("tls", "Show, issue and replace certificates"),
    ("task", "Show the tasks inside the nodes"),
];

/// The same commands with their help arranged.
pub(super) fn arrange(command: Command) -> Command {
    let template = format!(
        "{{about-with-newline}}\n{{usage-heading}} {{usage}}\n{}\n{{options}}{{after-help}}",
        sections(&command)
    );
    command.mut_subcommands(paragraph).help_template(template)
}

/// Groups say what they are for instead of listing their verbs.
pub(super) fn describe(command: Command) -> Command {
    command.mut_subcommands(|group| match GROUPS.iter().find(|(name, _)| *name == group.get_name()) {
        Some((_, about)) => group.about(*about),
        None => group,
    })
}

/// One help for `-h` and `--help`: clap spreads the long one over three lines a flag.
fn paragraph(command: Command) -> Command {
    let command = command.mut_subcommands(paragraph);
    let Some(long) = command.get_long_about().map(ToString::to_string) else { return command };
    let template = format!(
        "{{about-with-newline}}\n{}\n\n{{usage-heading}} {{usage}}\n\n{{all-args}}{{after-help}}",
        wrap(details(&command, &long))
    );
    command.long_about(None::<&str>).help_template(template)
}

/// What a long text says beyond the first line, which some repeat.
pub(crate) fn details<'a>(command: &Command, long: &'a str) -> &'a str {
    let about = command.get_about().map(ToString::to_string).unwrap_or_default();
    long.strip_prefix(&about).map_or(long, |rest| rest.trim_start_matches('.')).trim()
}

fn sections(command: &Command) -> String {
    let header = command.get_styles().get_header();
    let listed = |name: &str| SECTIONS.iter().any(|(_, names)| names.contains(&name));
    let others = command.get_subcommands().map(Command::get_name).filter(|name| !listed(name)).collect();
    let width = command.get_subcommands().map(|command| command.get_name().len()).max().unwrap_or(0);
    let mut text = String::new();
    let sections = SECTIONS.iter().map(|(title, names)| (*title, names.to_vec())).chain([("Other", others)]);
    for (title, names) in sections.filter(|(_, names)| !names.is_empty()) {
        let _ = writeln!(text, "\n{header}{title}:{header:#}");
        for found in names.iter().filter_map(|name| command.find_subcommand(name)) {
            let about = found.get_about().map(ToString::to_string).unwrap_or_default();
            let _ = writeln!(text, "  {:<width$}  {about}", found.get_name());
        }
    }
    let _ = write!(text, "\n{header}Global options:{header:#}");
    text
}

/// Breaks lines between words.
fn wrap(text: &str) -> String {
    let mut out = String::new();
    for line in text.lines() {
        let mut column = 0;
        for word in line.split(' ') {
            let length = word.chars().count();
            if column > 0 && column + 1 + length > WIDTH {
                out.push('\n');
                column = 0;
            } else if column > 0 {
                out.push(' ');
                column += 1;
            }
            out.push_str(word);
            column += length;
        }
        out.push('\n');
    }
    out.trim_end().to_owned()
}
