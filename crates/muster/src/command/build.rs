//! The arguments of `image build`, and those that `apply` shares with it.

use std::path::PathBuf;

use clap::{Arg, ArgAction, Command, value_parser};

use super::{examples, option, required, switch};

pub(super) fn build() -> Command {
    Command::new("build")
        .about("Build an image from a Dockerfile")
        .long_about(
            "Sends the folder, without what its .dockerignore lists, to BuildKit in a VM of the cluster. Progress goes to \
             standard error. If nothing has changed since the image was built, no VM starts. A failed build changes nothing.",
        )
        .arg(required("name", "NAME", "Its name in the cluster. An image of that name is replaced"))
        .arg(required("folder", "FOLDER", "The context of the build").value_parser(value_parser!(PathBuf)))
        .arg(option("file", "FILE", "The Dockerfile [default: FOLDER/Dockerfile]").short('f').value_parser(value_parser!(PathBuf)))
        .arg(option("build-arg", "NAME[=VALUE]", "The value of an ARG; without one, that of your variable").action(ArgAction::Append))
        .arg(option("target", "STAGE", "The stage to build [default: the last]"))
        .arg(option("secret", "SECRET", "For RUN --mount=type=secret: id=ID,src=FILE or id=ID,env=VARIABLE").action(ArgAction::Append))
        .arg(option("project", "NAME", "Use the cache of this project [default: one for the image's name]"))
        .args(builder_flags())
        .after_help(examples(&[
            ("muster image build shop .", "from the Dockerfile in this folder"),
            ("muster image build shop . --secret id=npm,env=NPM_TOKEN", "with a token that stays out of the image"),
        ]))
}

pub(super) fn builder_flags() -> [Arg; 6] {
    [
        switch("no-cache", "Build even if nothing has changed, run every step, and look for newer base images"),
        option("build-timeout", "TIME", "Give a build up after this long")
            .default_value("1h")
            .value_parser(|text: &str| node::parse_duration("it", text)),
        option("build-cpus", "N", "Virtual CPUs of a build's VM")
            .default_value("1")
            .value_parser(value_parser!(u32).range(1..=256)),
        option("build-memory-mib", "MIB", "Memory of a build's VM")
            .default_value("2048")
            .value_parser(value_parser!(u32).range(256..)),
        option("builder", "IMAGE", "The image with BuildKit [default: $MUSTER_BUILDER, or the official one]"),
        option(
            "builder-config",
            "FILE",
            "A buildkitd.toml, for mirrors and registries without TLS [default: $MUSTER_BUILDER_CONFIG]",
        ),
    ]
    .map(|arg| arg.help_heading("Builds"))
}
