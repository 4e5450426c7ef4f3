//! The command line's additions to `sql` and `topic export`.

use clap::{Arg, Command};

use super::{option, path, required, switch};

pub(super) fn add(all: Command) -> Command {
    all.mut_subcommand("sql", sql).mut_subcommand("topic", |topic| topic.mut_subcommands(export))
}

fn sql(command: Command) -> Command {
    let optional = |arg: Arg| match arg.get_id().as_str() {
        "query" => arg
            .required(false)
            .help("Statements, separated by semicolons. Without any, it prompts for them or reads standard input")
            .long_help(None),
        _ => arg,
    };
    command
        .mut_args(optional)
        .arg(option("file", "FILE", "Read the statements from this file").short('f').value_parser(path()))
}

fn export(command: Command) -> Command {
    // Only the command that is called has its arguments.
    if command.get_name() != "export" || command.get_positionals().next().is_none() {
        return command;
    }
    let s3 = [
        option("endpoint", "URL", "An S3 service other than Amazon's [default: $AWS_ENDPOINT_URL]"),
        option("region", "NAME", "The bucket's region [default: $AWS_REGION, or us-east-1]"),
        option("access-key-id", "ID", "The id of the access key [default: $AWS_ACCESS_KEY_ID]"),
        option("secret-access-key-file", "FILE", "Its secret [default: $AWS_SECRET_ACCESS_KEY]").value_parser(path()),
        option("session-token-file", "FILE", "The token of a temporary key [default: $AWS_SESSION_TOKEN]")
            .value_parser(path()),
        switch("virtual-host", "Address the bucket as BUCKET.HOST, not as HOST/BUCKET"),
    ];
    let to = required("to", "TO", "A new or empty directory on this machine, or s3://BUCKET/PREFIX").index(2);
    command.arg(to).args(s3.map(|arg| arg.help_heading("S3")))
}
