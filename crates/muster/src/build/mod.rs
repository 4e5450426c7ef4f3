//! Builds images with BuildKit in a VM. The cluster needs no state for that: the VM belongs to a lease of this process, and the
//! result is an ordinary import. So however a build is interrupted, it leaves no VM and no part of an image.

mod attempt;
mod cache;
mod input;
mod network;
mod options;
mod transcript;

use std::collections::BTreeMap;
use std::os::unix::ffi::OsStringExt;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use base::ErrorCode;
use clap::ArgMatches;
use compose::{Build, BuildSecret, Dockerfile};
use rpc::{OpError, human};
use rustix::process::Signal;

use self::attempt::Attempt;
pub(crate) use self::input::Input;
use self::options::Options;
use crate::guest::api::Api;
use crate::guest::events::{Event, Events};
use crate::guest::leased::{self, LEASE_TTL_S};
use crate::requests::{LeaseRevoke, VmInspect, VmWaitUntil};
use crate::{image, output, remote, terminal};

const LOOK_EVERY: Duration = Duration::from_secs(2);
/// A build outlasts a restart of its node's daemon, if that takes less than this.
const SILENCE_MAX: Duration = Duration::from_secs(30);

/// An image to build.
pub(crate) struct Job {
    pub name: String,
    /// Its `source` in the cluster.
    pub source: String,
    /// The build uses the cache of this project.
    pub project: String,
    pub input: Input,
}

/// `muster image build`.
pub(crate) fn run(args: &ArgMatches) -> anyhow::Result<()> {
    let args = args.subcommand_matches("build").expect("the caller has seen that verb");
    let name = args.get_one::<String>("name").expect("it is required");
    metadata::valid_image_name(name).map_err(|reason| OpError::field("name", format!("is refused: {reason}")))?;
    let input = Input::read(typed_build(args)?, None)?;
    let client = remote::client(args);
    let is_built = input.build.no_cache
        || image::available(&client, name)?.and_then(|it| it.fingerprint).as_ref() != Some(&input.fingerprint);
    if is_built {
        let project = args.get_one::<String>("project").cloned().unwrap_or_else(|| project_of(name));
        let source = format!("a build of {}", input.build.context.display());
        build_all(args, vec![Job { name: name.clone(), source, project, input }])?;
    }
    let result = serde_json::json!({ "built": is_built, "image": image::available(&client, name)? });
    output::print_result(
        remote::format(args),
        &result,
        format!("image {name} is {}", if is_built { "built" } else { "up to date" }),
    )
}

/// All tags of an image share a cache, but not with a Compose project of that name.
fn project_of(image: &str) -> String {
    let repository =
        image.rsplit_once(':').filter(|(_, tag)| !tag.contains('/')).map_or(image, |(repository, _)| repository);
    let label = compose::label(repository);
    compose::label(&format!("{label:.40}-{:.6}", blake3::hash(repository.as_bytes()).to_hex().as_str()))
}

fn typed_build(args: &ArgMatches) -> Result<Build, OpError> {
    let all = |flag| args.get_many::<String>(flag).into_iter().flatten();
    let argument = |text: &String| match text.split_once('=') {
        Some((name, value)) => Some((name.to_owned(), value.to_owned())),
        None => Some((text.clone(), std::env::var(text).ok()?)),
    };
    Ok(Build {
        context: args.get_one::<PathBuf>("folder").expect("it is required").clone(),
        dockerfile: args.get_one::<PathBuf>("file").cloned().map_or(Dockerfile::Default, Dockerfile::Path),
        arguments: all("build-arg").filter_map(argument).collect(),
        target: args.get_one("target").cloned(),
        secrets: all("secret").map(|text| typed_secret(text)).collect::<Result<_, _>>()?,
        secret_files: Vec::new(),
        no_cache: args.get_flag("no-cache"),
    })
}

/// Reads Docker's form of `--secret`. An error does not quote it, because it may be the value itself.
fn typed_secret(text: &str) -> Result<(String, BuildSecret), OpError> {
    let malformed = || OpError::invalid_argument("--secret must be id=ID,src=FILE or id=ID,env=VARIABLE");
    let parts: BTreeMap<_, _> =
        text.split(',').map(|part| part.split_once('=')).collect::<Option<_>>().ok_or_else(malformed)?;
    let is_known = |key: &&str| ["id", "src", "source", "env", "type"].contains(key);
    let id = parts.get("id").filter(|_| parts.keys().all(is_known)).ok_or_else(malformed)?;
    let secret = match parts.get("src").or(parts.get("source")) {
        Some(path) => BuildSecret::File(path.into()),
        None => {
            let value = std::env::var_os(parts.get("env").unwrap_or(id));
            BuildSecret::Value(
                value
                    .ok_or_else(|| OpError::invalid_argument(format!("the variable for the secret {id} is not set")))?
                    .into_vec(),
            )
        }
    };
    Ok(((*id).to_owned(), secret))
}

/// Builds one after the other, and stops at the first failure.
pub(crate) fn build_all(args: &ArgMatches, jobs: Vec<Job>) -> anyhow::Result<()> {
    if jobs.is_empty() {
        return Ok(());
    }
    let options = Options::from(args)?;
    let api = Api::new(&remote::api(args), args);
    let events = Events::catch()?;
    for job in jobs {
        let name = job.name.clone();
        terminal::complain(&format!("building image {name} ({})", job.input.context.size_text()));
        let vm = format!("{}-build-{:.6}", job.project, crate::guest::random_id()?);
        let lease = leased::hold(&api)?;
        let attempt = Attempt {
            api: api.clone(),
            options: options.clone(),
            format: remote::format(args),
            job,
            vm: vm.clone(),
            lease,
        };
        events.spawn(move || attempt.run().map(|()| 0));
        let outcome = supervise(&api, &events, &vm, options.timeout);
        // If this fails, the lease expires.
        let _ = api.once(&LeaseRevoke { lease });
        if !outcome.as_ref().is_err_and(|error| error.code.is_outage()) {
            let _ = api.once(&VmWaitUntil { name: &vm, until: "gone", timeout_s: LEASE_TTL_S });
        }
        outcome.map_err(|error| OpError {
            message: format!("image {name} was not built: {}", error.message),
            field: None,
            ..error
        })?;
    }
    events.release();
    Ok(())
}

/// Waits for the attempt, a signal, the timeout, or the death of the VM's node.
fn supervise(api: &Api, events: &Events, vm: &str, timeout: Duration) -> Result<(), OpError> {
    let began = Instant::now();
    let mut heard = began;
    while began.elapsed() < timeout {
        match events.next(LOOK_EVERY) {
            Some(Event::Done(outcome)) => return outcome.map(drop).map_err(as_op_error),
            Some(Event::Signal(signal)) if signal != Signal::WINCH => {
                return Err(OpError::failed_precondition("it was interrupted"));
            }
            _ => {}
        }
        let is_silent = api
            .once(&VmInspect { name: vm })
            .map_or_else(|error| error.code.is_outage(), |it| it.vm.state == "Unknown");
        if !is_silent {
            heard = Instant::now();
        } else if heard.elapsed() > SILENCE_MAX {
            return Err(OpError::new(ErrorCode::Unreachable, "its node has stopped answering")
                .hint("run the command again; the VM is deleted when that node returns or is removed"));
        }
    }
    Err(OpError::failed_precondition(format!("it did not end within {}", human::duration(timeout.as_millis() as u64)))
        .hint("--build-timeout gives it more time"))
}

fn as_op_error(error: anyhow::Error) -> OpError {
    error.downcast().unwrap_or_else(|error| OpError::failed_precondition(format!("{error:#}")))
}
