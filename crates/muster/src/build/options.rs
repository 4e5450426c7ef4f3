//! The settings of the VM in which images are built.

use std::time::Duration;

use base::Millis;
use clap::ArgMatches;
use rpc::OpError;

const BUILDER_DEFAULT: &str =
    "moby/buildkit:v0.35.1@sha256:baf6138eb8c37644800c7c913fba051e840ebb9ba13eaf92d92ef9a1712d0b4c";
/// BuildKit would keep the output of each step in the cache, and a step may print a secret.
const NO_HISTORY: &str = "\n[history]\nmaxEntries = 0\n";

#[derive(Clone)]
pub(super) struct Options {
    pub image: String,
    /// The text of `buildkitd.toml`.
    pub config: String,
    pub cpus: u32,
    pub memory_mib: u32,
    pub timeout: Duration,
}

impl Options {
    pub fn from(args: &ArgMatches) -> Result<Options, OpError> {
        const HAS_DEFAULT: &str = "the flag has a default";
        let setting = |flag, variable| {
            args.get_one::<String>(flag).cloned().or(std::env::var(variable).ok()).filter(|it| !it.is_empty())
        };
        let config = setting("builder-config", "MUSTER_BUILDER_CONFIG")
            .map(|path| super::input::read_text(path.as_ref()))
            .transpose()?;
        Ok(Options {
            image: setting("builder", "MUSTER_BUILDER").unwrap_or(BUILDER_DEFAULT.to_owned()),
            config: config.unwrap_or_default() + NO_HISTORY,
            cpus: *args.get_one("build-cpus").expect(HAS_DEFAULT),
            memory_mib: *args.get_one("build-memory-mib").expect(HAS_DEFAULT),
            timeout: Duration::from_millis(args.get_one::<Millis>("build-timeout").expect(HAS_DEFAULT).0),
        })
    }
}
